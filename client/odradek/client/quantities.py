"""Parses and formats durations and sizes: `90s`, `1h30m`, `64KiB`, `10MB`. A ValueError lists the allowed forms."""

from __future__ import annotations

import re
from typing import Final

from odradek.common.units import DURATION_UNITS_MS
from odradek.common.units import parse_size_bytes as parse_size_bytes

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


def format_size(size_bytes: float) -> str:
    """Format bytes with a binary unit, such as `1.5 MiB`."""
    if size_bytes < 1024:
        return f"{size_bytes:.0f} B"
    for unit in ("KiB", "MiB", "GiB"):
        size_bytes /= 1024
        if size_bytes < 1024:
            return f"{size_bytes:.1f} {unit}"
    return f"{size_bytes / 1024:.1f} TiB"


def format_duration_ms(duration_ms: float) -> str:
    """Format a duration with one unit, such as `850 ms`, `3.2 s`, `4 min` or `2 h`."""
    if duration_ms < 1000:
        return f"{duration_ms:.0f} ms"
    if duration_ms < 120_000:
        return f"{duration_ms / 1000:.1f} s"
    if duration_ms < 7_200_000:
        return f"{duration_ms / 60_000:.0f} min"
    return f"{duration_ms / 3_600_000:.0f} h"
