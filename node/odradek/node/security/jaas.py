"""The settings of a listener's SASL mechanisms that have Java's form: JAAS entries and the names of classes.

An error names the place and what was expected there, never the text, which has passwords.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Final

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.properties import is_damaged
from odradek.node.config.security import ListenerSecurity
from odradek.proto import text_files

_SETTING: Final = "sasl.jaas.config"
_FILE: Final = "odradek.sasl.jaas.file"
_FLAGS: Final = ("required", "requisite", "sufficient", "optional")
_TOKEN: Final = (
    r"(?as)\s+|//[^\n]*|#[^\n]*|/\*.*?\*/"
    r"""|(?P<quoted>"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*')|(?P<word>[^\s=;{}"'/#]+)|(?P<sign>.)"""
)
_ESCAPES: Final = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))


@dataclass(frozen=True, slots=True)
class Entry:
    module: str
    """The class without its package."""
    options: dict[str, str] = field(repr=False)


class _Reader:
    def __init__(self, text: str, source: str) -> None:
        self._text = text = re.sub(r"\r\n?", "\n", text)
        self._source = source
        self._tokens = [token for token in re.finditer(_TOKEN, text) if token.lastgroup][::-1]

    def sections(self) -> dict[str, list[Entry]]:
        sections: dict[str, list[Entry]] = {}
        while self._tokens:
            entries = sections[self._value("the name of a section")] = []
            self._expect("{")
            while not self._skip("}"):
                entries.append(self._entry())
            self._expect(";")
        return sections

    def sole_entry(self) -> Entry:
        entry = self._entry()
        if self._tokens:
            raise self._error("the end after one login module")
        return entry

    def _entry(self) -> Entry:
        entry = Entry(self._value("the class of a login module").rpartition(".")[2], {})
        if not any(map(self._skip, _FLAGS)):
            raise self._error(f"one of {', '.join(_FLAGS)}")
        while not self._skip(";"):
            name = self._value("an option or ;")
            self._expect("=")
            entry.options[name] = self._value("a value in quotes")
        return entry

    def _value(self, expected: str) -> str:
        if not self._tokens or self._tokens[-1]["sign"]:
            raise self._error(expected)
        if is_damaged(self._tokens[-1][0]):
            raise self._error("text in UTF-8")
        token = self._tokens.pop()
        return token["word"] or re.sub(r"(?s)\\([0-3][0-7]{2}|[0-7]{1,2}|.)", _unescaped, token[0][1:-1])

    def _skip(self, text: str) -> bool:
        return bool(self._tokens and self._tokens[-1][0].lower() == text and self._tokens.pop())

    def _expect(self, sign: str) -> None:
        if not self._skip(sign):
            raise self._error(sign)

    def _error(self, expected: str) -> ConfigError:
        place = "at the end"
        if self._tokens:
            lines = self._text[: self._tokens[-1].start()].split("\n")
            place = f"in line {len(lines)}, column {len(lines[-1]) + 1}"
        return ConfigError(f"{self._source}: expected {expected} {place}")


def entries_of(config: NodeConfig, listener: str, mechanism: str) -> list[Entry]:
    """Those of the mechanism's login module. Raises ConfigError.

    The setting for the listener and the mechanism counts first, then the file. A setting without the mechanism in its
    name, which Kafka ignores, counts last.
    """
    security = config.security_of(listener)
    name, text = security.name_of(_SETTING, mechanism), security.text(_SETTING, mechanism)
    entries = [] if text and name.endswith(f".{mechanism.lower()}.{_SETTING}") else _of_file(config, security)
    if text and not entries:
        entries = [_Reader(text, name).sole_entry()]
    return [entry for entry in entries if entry.module == _module_of(mechanism)]


def missing(listener: str, mechanism: str, what: str) -> ConfigError:
    return ConfigError(
        f"{mechanism} on the listener {listener} needs a {_module_of(mechanism)} {what}: set"
        f" listener.name.{listener.lower()}.{mechanism.lower()}.{_SETTING}, or {_FILE} to a file with the section"
        " KafkaServer"
    )


def kafka_class(security: ListenerSecurity, setting: str, mechanism: str, served: tuple[str, ...]) -> str:
    """The class that the setting names, without its package; empty for none. Raises ConfigError for a plugin."""
    name = security.text(setting, mechanism)
    short = name.rpartition(".")[2]
    if name and not (name.startswith("org.apache.kafka.common.security.") and short in served):
        raise ConfigError(
            f"{security.name_of(setting, mechanism)}={name}: Odradek cannot load Java classes, and of Kafka's own"
            f" it serves {', '.join(served)}"
        )
    return short


def _of_file(config: NodeConfig, security: ListenerSecurity) -> list[Entry]:
    path = config.value(_FILE)
    if not path:
        return []
    try:
        text = text_files.read(str(path))
    except OSError as error:
        raise ConfigError(f"{_FILE}: cannot read {path}: {error.strerror}") from None
    sections = _Reader(text, f"{_FILE}={path}").sections()
    names = [*(f"{name.lower()}.KafkaServer" for name in security.names), "KafkaServer"]
    return next((sections[name] for name in names if name in sections), [])


def _module_of(mechanism: str) -> str:
    return {"PLAIN": "Plain", "OAUTHBEARER": "OAuthBearer"}.get(mechanism, "Scram") + "LoginModule"


def _unescaped(escape: re.Match[str]) -> str:
    return chr(int(escape[1], 8)) if escape[1][0] in "01234567" else _ESCAPES.get(escape[1], escape[1])
