"""Parses the argument -o/--offset, which says where to begin in a partition.

start, end       the ends of the partition (also: earliest/beginning, latest)
47               this offset
+10, -10         so many records after the start, or before the end
@TIME            the first record at or after this time, in a form that `arguments/times` accepts
"""

from __future__ import annotations

from typing import Final, Literal, NamedTuple

from odradek.client.cli.arguments.times import parse_time_ms

ALLOWED: Final = "start, end, an offset N, +N (after the start), -N (before the end), or @TIME"

_START: Final = ("start", "earliest", "beginning", "oldest")
_END: Final = ("end", "latest", "newest")


class OffsetSpec(NamedTuple):
    """A position as the user wrote it. `value` is an offset, a time in ms since 1970, or a distance in records."""

    kind: Literal["start", "end", "offset", "timestamp"]
    value: int = 0

    @property
    def is_relative(self) -> bool:
        """Whether this is a distance from the start or end offset, which has to be looked up first."""
        return self.kind in ("start", "end") and self.value > 0


def parse_offset_spec(text: str, now_ms: int) -> OffsetSpec:
    """Parse a position. Raises ValueError with a message that lists the allowed forms."""
    if text.lower() in _START:
        return OffsetSpec("start")
    if text.lower() in _END:
        return OffsetSpec("end")
    if text.startswith("@"):
        return OffsetSpec("timestamp", parse_time_ms(text[1:], now_ms))
    if text[1:].isdecimal() and text[0] in "+-":
        return OffsetSpec("start" if text[0] == "+" else "end", int(text[1:]))
    if text.isdecimal():
        return OffsetSpec("offset", int(text))
    try:
        parse_time_ms(text, now_ms)
    except ValueError:
        raise ValueError(f"{text!r} is not a position in a partition: write {ALLOWED}") from None
    raise ValueError(f"{text!r} is a time: write @{text} for the first record at or after it")


def offset_between(spec: OffsetSpec, earliest: int, latest: int) -> int:
    """Resolve a distance from the start or end to an offset between `earliest` and `latest`."""
    assert spec.kind in ("start", "end"), spec
    if spec.kind == "start":
        return min(earliest + spec.value, latest)
    return max(latest - spec.value, earliest)
