r"""Decides whether the backslashes in a `KAFKA_*` environment variable are escapes or literal characters.

Kafka's images write a variable into a properties file, so compose files have `\\w` for `\w`. Other users mean a
backslash literally. The whole value is read in the one way that is plausible for its setting, and unescaped if both
are. docs/reference/settings.md has the rule for operators."""

from __future__ import annotations

import re
from typing import Final

from odradek.node.config import jaas_syntax
from odradek.node.config.definitions import is_password, plain_name
from odradek.node.config.ignored import StartupNote
from odradek.node.config.properties import unescape
from odradek.node.config.providers import REFERENCE
from odradek.proto.kafka.config_types import ConfigError

_JAAS: Final = "sasl.jaas.config"
_RULES: Final = "ssl.principal.mapping.rules"
_ESCAPE: Final = r"\\(u[0-9a-fA-F]{4}|\r?\n[ \t\f]*|.|\Z)"
#: The escapes that properties files usually have. Not \t or \n: a password, name or path has no tab or newline.
_USUAL: Final = r"u....|[\\ :=#!]"
#: Patterns that work only if unescaped: taken literally, `\\w`, `\\.org`, `\$1` and `User\:` map or match wrongly.
_ONLY_ESCAPED: Final = {
    _RULES: r"(?<!\\)((\\\\)+\.?[A-Za-z](?![^/]*/[LU]?\s*(,|\Z))|\\\$\d)|RULE\\:",
    "super.users": r"User\\:|\\;\s*User:",
}
#: Patterns whose backslashes must be literal: in the replacement of a principal mapping rule, before punctuation next
#: to a character class such as [^,], and in a certificate subject as Java formats it.
_ONLY_WRITTEN: Final = {
    _RULES: r"(?<!\\)\\\\(\$\d|[A-Za-z]|[.,]\|\[\^)|\[\^[^]]*\]\|\\\\[.,]",
    "super.users": r"(?<!\\)=(\\ |[^;]*(?<!\\)\\[=#])",
}
_BETWEEN_ELEMENTS: Final = r"[,;] *\\n"


def read_value(name: str, text: str, variable: str) -> tuple[str, StartupNote | None]:
    """Returns a variable's value, unescaped or literal, and a warning if that is a guess. Raises `ConfigError`."""
    escapes = re.findall(_ESCAPE, text)
    is_continued = any("\n" in one for one in escapes)
    if not escapes or (name.startswith("odradek.") and not is_continued):  # not Kafka's settings
        return text, None
    try:
        escaped = unescape(re.sub(_ESCAPE, lambda one: "" if "\n" in one[1] else one[0], text))
    except ConfigError as error:
        if is_continued:
            raise ConfigError(f"{variable}: {error}") from None
        return text, _as_written(variable)
    setting = plain_name(name)
    if "-----BEGIN" in text:
        return escaped, None
    is_valid = {_JAAS: _is_entry, _RULES: _is_balanced}.get(setting)
    if is_valid and not is_continued and is_valid(text) != is_valid(escaped):
        return (text, _as_written(variable)) if is_valid(text) else (escaped, None)
    if is_continued or _is_only_escaped(setting, text):
        drops = any(re.fullmatch(r"[^\\ :=#!tnrf\"\n]", one) for one in escapes)
        return escaped, _as_escapes(variable) if drops else None
    if not all(re.fullmatch(_USUAL, one) for one in escapes) or _is_only_written(setting, text, escaped):
        return text, _as_written(variable)
    return escaped, _as_escapes(variable) if any(len(one) == 1 for one in escapes) else None


def _is_entry(text: str) -> bool:
    try:
        jaas_syntax.sole_entry(re.sub(REFERENCE, "x", text), _JAAS)
    except ConfigError:
        return False
    return True


def _is_balanced(rules: str) -> bool:
    """Whether every group and character class in `ssl.principal.mapping.rules` is closed."""
    rest = re.sub(r"\\.|\[\^?\]?(\\.|[^]\\[])*\]", "", rules)
    return "[" not in rest and rest.count("(") == rest.count(")")


def _is_only_escaped(setting: str, text: str) -> bool:
    if setting in _ONLY_ESCAPED and re.search(_ONLY_ESCAPED[setting], text):
        return True
    return not is_password(setting) and re.search(_BETWEEN_ELEMENTS, text) is not None


def _is_only_written(setting: str, text: str, escaped: str) -> bool:
    if setting == _JAAS:  # JAAS has escapes of its own: unescaped twice, "a\\b" would lose its backslash
        return any(one not in ("\\", '"', "'") for one in re.findall(_ESCAPE, escaped))
    return setting in _ONLY_WRITTEN and re.search(_ONLY_WRITTEN[setting], text) is not None


def _as_written(variable: str) -> StartupNote:
    return StartupNote(
        True,
        f"the backslashes of {variable} count as written; Kafka's images would read them as escapes."
        " Write \\u005c for each backslash that the value has",
    )


def _as_escapes(variable: str) -> StartupNote:
    return StartupNote(
        True,
        f"the backslashes of {variable} are read as escapes, as by Kafka's images: two are one, and a single one"
        " is dropped. Write \\u005c for each backslash that the value has",
    )
