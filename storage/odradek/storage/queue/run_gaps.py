"""The gaps of a run: the offsets whose records compaction has removed.

A gap takes one row, however long it is. It has no keys, and no items in the run's other columns.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections.abc import Iterator
from typing import Any, Final

_ROW: Final = 3


class RunGaps:
    """The places of a run that have no record."""

    __slots__ = ("rows",)

    def __init__(self, rows: Any) -> None:
        self.rows = rows
        """For each gap: its first place, its end, and the number of places in the gaps before it."""

    def add(self, first: int, end: int) -> None:
        if self.rows and self.rows[-2] == first:
            self.rows[-2] = end
        else:
            self.rows.extend((first, end, first - self.records_before(first)))

    def records_before(self, place: int) -> int:
        row = self._row_at(place)
        if row < 0:
            return place
        first, end, removed_before = self.rows[row : row + _ROW]
        return int(place - removed_before - (min(place, end) - first))

    def between(self, low: int, high: int) -> Iterator[range]:
        """Yield the parts of the gaps that lie from the place `low` to `high`."""
        rows = self.rows[max(self._row_at(low), 0) : self._row_at(high) + _ROW]
        for first, end in zip(rows[::_ROW], rows[1::_ROW], strict=True):
            if part := range(max(first, low), min(end, high)):
                yield part

    def _row_at(self, place: int) -> int:
        """Return where the last gap begins in `rows` that starts at or before a place. Negative if there is none."""
        starts = range(0, len(self.rows), _ROW)
        return (bisect_right(starts, place, key=self.rows.__getitem__) - 1) * _ROW


class SpreadColumn:
    """Reads a column that has an item for each record by place. A slice has zeros for the gaps."""

    __slots__ = ("_column", "_gaps")

    def __init__(self, column: Any, gaps: RunGaps) -> None:
        self._column = column
        self._gaps = gaps

    def __getitem__(self, places: int | slice) -> Any:
        if isinstance(places, int):
            return self[places : places + 1][0]
        gaps = self._gaps
        items = self._column[gaps.records_before(places.start) : gaps.records_before(places.stop)]
        spread = array(items.typecode)
        used = 0
        for gap in gaps.between(places.start, places.stop):
            count = gap.start - places.start - len(spread)
            spread += items[used : used + count]
            spread.frombytes(bytes(len(gap) * items.itemsize))
            used += count
        return spread + items[used:]
