"""Parses the `NAME=VALUE` arguments of settings, and converts values with units, such as `retention.ms=7d`.

The cluster takes only plain numbers, as Kafka does, and the name of a setting tells their unit. A value that could mean
two things is refused, because a retention that is shorter than intended deletes records."""

from __future__ import annotations

import re
from collections.abc import Iterable
from fractions import Fraction
from typing import Final

from odradek.client.cli import exits
from odradek.client.cli.main import complain
from odradek.client.quantities import DURATION_UNITS_MS, parse_size_bytes

_SPELLINGS: Final = {
    "ms": "ms msec millis millisecond milliseconds",
    "s": "s sec secs second seconds",
    "m": "m min mins minute minutes",
    "h": "h hr hrs hour hours",
    "d": "d day days",
    "w": "w week weeks",
}
_UNITS_MS: Final = {
    word: DURATION_UNITS_MS[unit] for unit, words in _SPELLINGS.items() for word in words.split()
}
_PART: Final = re.compile(r"([0-9]+(?:\.[0-9]+)?) *([A-Za-z]+) *")
_TIME_NAME: Final = re.compile(r"\.(ms|millis|secs|seconds|minutes|hours)$")
_SIZE_NAME: Final = re.compile(r"\bbytes\b|\.buffer\.size$|\.throttled\.rate$|_byte_rate$")
_RATE_NAME: Final = re.compile(r"(rate|per\.second)$")
_GROUPED_DIGITS: Final = re.compile(r"[1-9][0-9]{0,2}\.[0-9]{3} *[A-Za-z]")


def parse_settings(texts: Iterable[str]) -> dict[str, str]:
    """Parse arguments of the form `NAME=VALUE` into the values that the cluster takes. Raises CommandError."""
    settings = {}
    for text in texts:
        name, found, value = text.partition("=")
        if not name or not found:
            raise exits.usage(f"{text!r} is not a setting: write NAME=VALUE")
        try:
            settings[name] = without_unit(name, value)
        except ValueError as error:
            raise exits.usage(str(error)) from None
    return settings


def without_unit(name: str, value: str) -> str:
    """Convert a time or a size to the plain number that the setting `name` takes, and return any other value as it is.

    Raises ValueError for a unit that is unknown, ambiguous or of the wrong kind."""
    text = value.strip()
    unit_ms = _UNITS_MS[found[1]] if (found := _TIME_NAME.search(name)) else None
    if not text or not (unit_ms or _SIZE_NAME.search(name)):
        return value
    if re.fullmatch(r"[+-]?[0-9.]+([eE][+-]?[0-9]+)?", text):
        if "retention" in name and unit_ms in (1, None) and text.isdecimal() and 1 < int(text) < 1000:
            unit, other = ("ms", "d") if unit_ms else (" bytes", "GiB")
            complain(f"warning: {name}={text} is {text}{unit}: a value can have a unit, as in {text}{other}")
        return value
    try:
        if "=" in text:
            raise ValueError("give each setting as an argument of its own")
        if _GROUPED_DIGITS.match(text):
            raise ValueError("the dot is ambiguous: it may separate thousands. Write a whole number")
        return str(_time(name, text, unit_ms) if unit_ms else _size(name, text))
    except ValueError as error:
        unlimited = ". -1 means no limit" if re.fullmatch(r"(log\.)?retention\.\w+", name) else ""
        raise ValueError(f"{name}={value}: {error}{unlimited}") from None


def _time(name: str, text: str, unit_ms: int) -> int:
    parts = _PART.findall(text)
    if _PART.sub("", text) or any(unit.lower() not in _UNITS_MS for _, unit in parts):
        raise ValueError(
            "this setting is a time: write a number with ms, s, min, h, d or w, such as 12h or 7d, and months or"
            " years in days"
        )
    units = [unit for _, unit in parts]
    if "M" in units or ("retention" in name and units == ["m"]):
        number = next(number for number, unit in parts if unit in "mM")
        raise ValueError(
            f"this is ambiguous: write {number}min for minutes, or {float(number) * 31:g}d for months"
        )
    total = sum(Fraction(number) * _UNITS_MS[unit.lower()] for number, unit in parts)
    if total % unit_ms:
        raise ValueError(f"this setting takes only whole {name.rpartition('.')[2]}")
    return int(total // unit_ms)


def _size(name: str, text: str) -> int:
    if _RATE_NAME.search(name) and text.endswith("/s"):
        if text.endswith("b/s") and not text.islower():
            raise ValueError("a small b may mean bits: write the bytes per second, such as 10MB")
        text = text.removesuffix("/s")
    size = parse_size_bytes(text)
    if not size and text.strip("0.")[:1].isdecimal():
        raise ValueError("this is less than a byte")
    return size
