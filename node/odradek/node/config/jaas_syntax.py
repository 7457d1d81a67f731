"""Parses JAAS files and the value of `sasl.jaas.config`.

An error names the position and what was expected there, never the text, which has passwords."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Final

from odradek.node.config.properties import is_damaged
from odradek.proto.kafka.config_types import ConfigError

_FLAGS: Final = ("required", "requisite", "sufficient", "optional")
_TOKEN: Final = (
    r"(?as)\s+|//[^\n]*|#[^\n]*|/\*.*?\*/"
    r"""|(?P<quoted>"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*')|(?P<word>[^\s=;{}"'/#]+)|(?P<sign>.)"""
)
_ESCAPES: Final = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))


@dataclass(frozen=True, slots=True)
class JaasEntry:
    """One entry of a JAAS configuration: the class name of a login module, as written, and its options."""

    module: str
    options: dict[str, str] = field(repr=False)


def sections(text: str, source: str) -> dict[str, list[JaasEntry]]:
    """Parses a JAAS file into its sections, by name. Raises ConfigError, whose message begins with `source`."""
    return _Reader(text, source).sections()


def sole_entry(text: str, source: str) -> JaasEntry:
    """Parses the value of `sasl.jaas.config`, which has exactly one entry. Raises ConfigError."""
    return _Reader(text, source).sole_entry()


class _Reader:
    """A recursive-descent parser of JAAS text."""

    def __init__(self, text: str, source: str) -> None:
        self._text = text = re.sub(r"\r\n?", "\n", text)
        self._source = source
        self._tokens = [token for token in re.finditer(_TOKEN, text) if token.lastgroup][::-1]

    def sections(self) -> dict[str, list[JaasEntry]]:
        sections: dict[str, list[JaasEntry]] = {}
        while self._tokens:
            entries = sections[self._value("the name of a section")] = []
            self._expect("{")
            while not self._skip("}"):
                entries.append(self._entry())
            self._expect(";")
        return sections

    def sole_entry(self) -> JaasEntry:
        entry = self._entry()
        if self._tokens:
            raise self._error("the end after one login module")
        return entry

    def _entry(self) -> JaasEntry:
        entry = JaasEntry(self._value("the class of a login module"), {})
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


def _unescaped(escape: re.Match[str]) -> str:
    return chr(int(escape[1], 8)) if escape[1][0] in "01234567" else _ESCAPES.get(escape[1], escape[1])
