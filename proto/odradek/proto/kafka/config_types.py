"""Parses, validates and formats config values as Kafka's ConfigDef does: numbers as in Java, booleans, comma lists.

The topic configs are defined in `storage/log_config`, and the broker's in `node/config`. The allowed values of a config
are written in a small notation:

* `""`: anything of the type
* `">=1"`: at least 1
* `"1..9"`: between 1 and 9, both included
* `"-1 1..9"`: -1, or between 1 and 9
* `"a|b|c"`: one of these words (for a list: each element)
* `"i:a|b"`: one of these words, in upper or lower case
* `"n:a|b"`: a list of these words that is not empty
* `"nonempty"`: text or a list that is not empty
* `"replicas"`: `*`, or a list of partition:broker pairs
"""

from __future__ import annotations

import re
from collections.abc import Callable
from enum import IntEnum
from functools import cache
from typing import Final, NamedTuple

ConfigValue = bool | int | float | str | tuple[str, ...] | None

INT64_MAX: Final = 2**63 - 1
OF_NAMES: Final = (
    "super.users",
    "ssl.principal.mapping.rules",
    "sasl.oauthbearer.expected.audience",
    "sasl.oauthbearer.expected.issuer",
    "sasl.oauthbearer.sub.claim.name",
)
"""The settings whose values identify clients. As in Kafka, a no-break space around such a value is not trimmed."""
_UP_TO_SPACE: Final = "".join(map(chr, range(0x21)))
HIDDEN: Final = "(hidden)"
#: Finds a secret setting inside another one's value, where a stray backslash or a missing line break put it.
_SHOWN_CHARACTERS: Final = 300
_SWALLOWED_SECRET: Final = r"(?is)((?:password|passphrase|secret|\.key|jaas\.config)\s*[=:]).*"


class Secret(str):
    """The value of a password. The repr of whatever holds it does not show it."""

    __slots__ = ()

    def __repr__(self) -> str:
        return HIDDEN


class ConfigType(IntEnum):
    """The type of a config, with the number that DescribeConfigs uses for it."""

    BOOLEAN = 1
    STRING = 2
    INT = 3
    SHORT = 4
    LONG = 5
    DOUBLE = 6
    LIST = 7
    CLASS = 8
    PASSWORD = 9


class ConfigError(ValueError):
    """A configuration that cannot be used; the text is a sentence for the operator."""


class InvalidValueError(ConfigError):
    """A config has a value that is not allowed. `value` has passwords hidden, and `allowed` says what is expected."""

    def __init__(self, name: str, value: str, allowed: str) -> None:
        self.name = name
        self.value = re.sub(_SWALLOWED_SECRET, rf"\1{HIDDEN}", value)
        self.allowed = allowed
        # A response cuts a long message, which must not lose its reason.
        shown = self.value[:_SHOWN_CHARACTERS] + ("..." if len(self.value) > _SHOWN_CHARACTERS else "")
        super().__init__(f"{name}={shown} is not valid: {allowed}")


class ConfigDefinition(NamedTuple):
    """The name, type, default and allowed values of one config. `default` is text as in a file, or None."""

    name: str
    type: ConfigType
    default: str | None
    allowed: str
    synonyms: tuple[str, ...] = ()
    documentation: str = ""

    def parse(self, text: str) -> ConfigValue:
        """Parse and validate a value of this config. Raises `InvalidValueError`."""
        value = _read(self.type, text, trim if self.name.endswith(OF_NAMES) else str.strip)
        if value is None or not _is_allowed(self.allowed, value):
            shown = HIDDEN if self.type is ConfigType.PASSWORD or isinstance(text, Secret) else text.strip()
            raise InvalidValueError(self.name, shown, describe_allowed(self.type, self.allowed))
        return value

    @property
    def default_value(self) -> ConfigValue:
        """The default as a value, None where there is none."""
        return None if self.default is None else _read_default(self.type, self.default)


def format_value(value: ConfigValue) -> str | None:
    """The text of a value, such that parsing it gives the value again."""
    if value is None:
        return None
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, tuple):
        return ",".join(value)
    return str(value)


def trim(name: str) -> str:
    """Trim like Java's `String.trim`. `str.strip` also drops Unicode spaces, which would make distinct names equal."""
    return name.strip(_UP_TO_SPACE)


def split_list(text: str, strip: Callable[[str], str] = str.strip) -> tuple[str, ...]:
    """The elements of a comma list, trimmed; an empty text has none."""
    return tuple(map(strip, text.split(","))) if strip(text) else ()


def describe_allowed(kind: ConfigType, allowed: str) -> str:
    """Describe the allowed values in words, for the end of an error message."""
    noun = _NOUNS[kind]
    if allowed == "":
        return f"expected {noun}"
    if allowed == "nonempty":
        return f"expected {noun} that is not empty"
    if allowed == "replicas":
        return "expected * or a list of partition:broker pairs such as 0:1,1:2"
    if "|" in allowed:
        words = ", ".join(allowed.removeprefix("i:").removeprefix("n:").split("|"))
        return f"expected {'a list of' if kind is ConfigType.LIST else 'one of'} {words}"
    parts = []
    for alternative in allowed.split():
        if alternative.startswith(">="):
            parts.append(f"at least {alternative[2:]}")
        elif ".." in alternative:
            low, high = alternative.split("..")
            parts.append(f"from {low} to {high}")
        else:
            parts.append(alternative)
    return f"expected {noun}, {' or '.join(parts)}"


_BITS: Final = {ConfigType.SHORT: 16, ConfigType.INT: 32, ConfigType.LONG: 64}
_NOUNS: Final = {
    ConfigType.BOOLEAN: "true or false",
    ConfigType.STRING: "text",
    ConfigType.INT: "a whole number of 32 bits",
    ConfigType.SHORT: "a whole number of 16 bits",
    ConfigType.LONG: "a whole number of 64 bits",
    ConfigType.DOUBLE: "a number",
    ConfigType.LIST: "a comma-separated list without empty elements",
    ConfigType.CLASS: "a class name",
    ConfigType.PASSWORD: "text",
}


def _read(kind: ConfigType, text: str, strip: Callable[[str], str] = str.strip) -> ConfigValue:
    """The value, or None where the text is not of the type."""
    text = strip(text)
    if kind is ConfigType.BOOLEAN:
        return {"true": True, "false": False}.get(text.lower())
    if kind in (ConfigType.INT, ConfigType.SHORT, ConfigType.LONG):
        return _read_whole_number(text, _BITS[kind])
    if kind is ConfigType.DOUBLE:
        return _read_decimal(text)
    if kind is ConfigType.LIST:
        elements = split_list(text, strip)
        # An element given twice counts once, as in Kafka.
        return tuple(dict.fromkeys(elements)) if all(elements) else None
    return Secret(text) if kind is ConfigType.PASSWORD else text


@cache
def _read_default(kind: ConfigType, text: str) -> ConfigValue:
    return _read(kind, text)


def _read_whole_number(text: str, bits: int) -> int | None:
    digits = text[1:] if text[:1] in ("+", "-") else text
    # The length too: Python refuses to convert thousands of digits, with an error of its own.
    if not (digits.isascii() and digits.isdigit() and len(digits) <= 40):
        return None
    number = int(text)
    return number if -(1 << bits - 1) <= number < 1 << bits - 1 else None


def _read_decimal(text: str) -> float | None:
    if text[-1:] in ("f", "F", "d", "D"):
        text = text[:-1]
    # Python would also read digits with underscores, infinity, and "not a number".
    if not text.isascii() or any(character not in "+-.0123456789eE" for character in text):
        return None
    try:
        return float(text)
    except ValueError:
        return None


def _is_replica(element: str) -> bool:
    partition, _, broker = element.partition(":")
    return element.isascii() and partition.isdigit() and broker.isdigit()


def _is_allowed(allowed: str, value: ConfigValue) -> bool:
    if allowed == "":
        return True
    if allowed == "nonempty":
        return bool(value)
    if isinstance(value, tuple):
        if allowed == "replicas":
            return value == ("*",) or all(_is_replica(element) for element in value)
        if allowed.startswith("n:"):
            return bool(value) and all(_is_word(allowed[2:], element) for element in value)
        return all(_is_word(allowed, element) for element in value)
    if isinstance(value, str):
        return _is_word(allowed, value)
    assert isinstance(value, int | float), (allowed, value)
    return any(_in_range(alternative, value) for alternative in allowed.split())


def _is_word(allowed: str, word: str) -> bool:
    if allowed.startswith("i:"):
        return word.upper() in allowed[2:].upper().split("|")
    return word in allowed.split("|")


def _in_range(alternative: str, value: float) -> bool:
    if alternative.startswith(">="):
        return value >= float(alternative[2:])
    if ".." in alternative:
        low, high = alternative.split("..")
        return float(low) <= value <= float(high)
    return value == float(alternative)
