"""The set of offsets that the compaction of finished messages must keep."""

from __future__ import annotations

from bisect import bisect_left, bisect_right


class UnfinishedOffsets:
    """Some ranges of offsets, and all offsets from `end` on."""

    __slots__ = ("borders",)

    def __init__(self, borders: list[int]) -> None:
        assert len(borders) % 2 == 1, len(borders)
        self.borders = borders
        """The first offset and the end of each range, and then `end`. They ascend."""

    def add(self, first: int, stop: int) -> None:
        """Add a range. It must not begin before one that was added earlier."""
        borders = self.borders
        end = borders.pop()
        if borders and first <= borders[-1]:
            stop = max(stop, borders.pop())
            first = borders.pop()
        borders += [min(first, end)] if stop >= end else [first, stop, end]

    @property
    def first(self) -> int:
        return self.borders[0]

    @property
    def end(self) -> int:
        """The offset after the last finished record."""
        return self.borders[-1]

    def __contains__(self, offset: int) -> bool:
        return bisect_right(self.borders, offset) % 2 == 1

    def count(self, first: int, end: int) -> int:
        """Return how many of the offsets from `first` to `end` are in the set."""
        low = bisect_right(self.borders, first)
        high = bisect_left(self.borders, end, low)
        borders = [first] * (low % 2) + self.borders[low:high] + [end] * (high % 2)
        return sum(borders[1::2]) - sum(borders[::2])
