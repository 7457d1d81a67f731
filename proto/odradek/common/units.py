"""The units of times and sizes that people type, in the command and in the console."""

from __future__ import annotations

import re
from typing import Final

DURATION_UNITS_MS: Final = {
    "ms": 1,
    "s": 1000,
    "m": 60_000,
    "h": 3_600_000,
    "d": 86_400_000,
    "w": 604_800_000,
}
_SIZE: Final = re.compile(r"(\d+(?:\.\d+)?)\s*([a-z]*)", re.IGNORECASE)
_SIZE_UNITS: Final = {
    "": 1,
    "b": 1,
    **{f"{letter}ib": 1024 ** (power + 1) for power, letter in enumerate("kmgt")},
    **{f"{letter}i": 1024 ** (power + 1) for power, letter in enumerate("kmgt")},
    **{letter: 1024 ** (power + 1) for power, letter in enumerate("kmgt")},
    **{f"{letter}b": 1000 ** (power + 1) for power, letter in enumerate("kmgt")},
}
_DURATION_PART: Final = re.compile(r"(\d+(?:\.\d+)?)(ms|s|m|h|d|w)")


def parse_duration_ms(text: str) -> int:
    """Parse a duration such as `250ms`, `90s`, `1h30m` or `7d` into ms. A bare number is ms."""
    if text.isdecimal():
        return int(text)
    parts = _DURATION_PART.findall(text)
    if not parts or "".join(number + unit for number, unit in parts) != text:
        raise ValueError(
            f"{text!r} is not a duration: write a number with ms, s, m, h, d or w, such as 90s or 1h30m"
        )
    total: float = sum(float(number) * DURATION_UNITS_MS[unit] for number, unit in parts)
    return round(total)


def parse_duration_with_unit_ms(text: str) -> int:
    """Parse a duration like `parse_duration_ms`, but refuse a bare number other than 0."""
    if text.isdecimal() and int(text):
        raise ValueError(f"{text!r} is ambiguous: write {text}s for seconds, or {text}ms for milliseconds")
    return parse_duration_ms(text)


def parse_size_bytes(text: str) -> int:
    """Parse a size such as `512`, `64KiB`, `64Ki` or `64k` (all binary) or `10MB` (decimal) into bytes."""
    found = _SIZE.fullmatch(text.strip())
    if found is None or found[2].lower() not in _SIZE_UNITS:
        raise ValueError(
            f"{text!r} is not a size: write a number with B, KiB, MiB, GiB, TiB or kB, MB, GB, TB"
        )
    size: float = float(found[1]) * _SIZE_UNITS[found[2].lower()]
    return round(size)
