"""The units of times and sizes that people type, in the command and in the console."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from fractions import Fraction

_SPELLINGS: Final = {
    1: "ms msec millis millisecond milliseconds",
    1000: "s sec secs second seconds",
    60_000: "m min mins minute minutes",
    3_600_000: "h hr hrs hour hours",
    86_400_000: "d day days",
    604_800_000: "w week weeks",
}
DURATION_UNITS_MS: Final = {word: unit_ms for unit_ms, words in _SPELLINGS.items() for word in words.split()}
_SIZE: Final = r"(?i)(\d+(?:\.\d+)?)\s*([a-z]*)"
_SIZE_UNITS: Final = {
    "": 1,
    "b": 1,
    **{f"{letter}ib": 1024 ** (power + 1) for power, letter in enumerate("kmgt")},
    **{f"{letter}i": 1024 ** (power + 1) for power, letter in enumerate("kmgt")},
    **{letter: 1024 ** (power + 1) for power, letter in enumerate("kmgt")},
    **{f"{letter}b": 1000 ** (power + 1) for power, letter in enumerate("kmgt")},
}
_DURATION_PART: Final = r"([0-9]+(?:\.[0-9]+)?) *([A-Za-z]+) *"


def exact_duration_ms(text: str, *, may_be_months: bool = False) -> Fraction:
    """Parse a duration with units, such as `250ms`, `1h30m` or `7 days`, into ms.

    `6M` is refused as ambiguous, and so is `6m` where the duration `may_be_months`."""
    from fractions import Fraction  # most commands are given no duration

    parts = re.findall(_DURATION_PART, text)
    units = [unit for _, unit in parts]
    if (
        not parts
        or re.sub(_DURATION_PART, "", text)
        or any(unit.lower() not in DURATION_UNITS_MS for unit in units)
    ):
        raise ValueError(
            f"{text!r} is not a duration: write a number with ms, s, min, h, d or w, such as 90s or 1h30m, and months"
            " or years in days"
        )
    if "M" in units or (may_be_months and units == ["m"]):
        number = next(number for number, unit in parts if unit in "mM")
        raise ValueError(
            f"{text!r} is ambiguous: write {number}min for minutes, or {float(number) * 31:g}d for months"
        )
    return sum((Fraction(number) * DURATION_UNITS_MS[unit.lower()] for number, unit in parts), Fraction())


def parse_duration_ms(text: str) -> int:
    """Parse a duration into whole ms. A bare number is ms."""
    return int(text) if text.isdecimal() else round(exact_duration_ms(text))


def parse_duration_with_unit_ms(text: str) -> int:
    """Parse a duration like `parse_duration_ms`, but refuse a bare number other than 0."""
    if text.isdecimal() and int(text):
        raise ValueError(f"{text!r} is ambiguous: write {text}s for seconds, or {text}ms for milliseconds")
    return parse_duration_ms(text)


def parse_size_bytes(text: str) -> int:
    """Parse a size such as `512`, `64KiB`, `64Ki` or `64k` (all binary) or `10MB` (decimal) into bytes."""
    found = re.fullmatch(_SIZE, text.strip())
    if found is None or found[2].lower() not in _SIZE_UNITS:
        raise ValueError(
            f"{text!r} is not a size: write a number with B, KiB, MiB, GiB, TiB or kB, MB, GB, TB"
        )
    size: float = float(found[1]) * _SIZE_UNITS[found[2].lower()]
    return round(size)
