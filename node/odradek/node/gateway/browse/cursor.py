"""Tracks one partition during a call: its ends, the reader's place, and the records that wait for the page. Pure.

A log can be fetched only forward. So a backward reader fetches a *window* that should end at its position. It guesses
the start from the last fetch, and tries a later one if the fetch has not reached the position.
"""

from __future__ import annotations

import math
from typing import Final

from odradek.node.gateway.browse.bookmark import Place
from odradek.node.gateway.browse.scan import BatchScan, PageRecord
from odradek.node.offsets_view.log import SLOT, state_index
from odradek.proto.kafka.errors import ErrorCode

_WINDOW_PART: Final = 0.8
"""How much of a fetch a window should fill. One that does not fit is fetched in vain."""
_WINDOW_GROWTH: Final = 4
_TAKEN_MIN: Final = 8


class PageCursor:
    """The reader's state in one partition. `is_view` is for `__consumer_offsets`.

    The place is always right for a token: before the first pending record, or after all that was scanned."""

    def __init__(self, index: int, leader: int, place: Place, *, is_backward: bool, is_view: bool) -> None:
        self.index = index
        self.leader = leader
        self.is_placed = place.position is not None
        self.position = place.position or 0
        self.time_ms, self._window_start = place[1:]
        self.start = self.end = 0
        self.error = ErrorCode.NONE
        self.passed_offsets = 0
        self.pending: list[PageRecord] = []
        """The next record is the last."""
        self.pending_bytes = 0
        self._is_backward = is_backward
        self._is_view = is_view
        self._after_pending = place
        self._taken = 0

    @property
    def place(self) -> Place:
        return Place(self.position, self.time_ms, self._window_start) if self.is_placed else Place()

    @property
    def remaining(self) -> int:
        if self.error:
            return 0
        return max(0, self.position - self.start if self._is_backward else self.end - self.position)

    @property
    def turn(self) -> tuple[float, bool, int]:
        """The key by which partitions are merged. At the same time, one that needs no fetch comes first.

        A record without a timestamp is taken at once, or it would hide all that are behind it."""
        if self.time_ms is None or self.time_ms < 0:
            return -math.inf, not self.pending, self.index
        return -self.time_ms if self._is_backward else self.time_ms, not self.pending, self.index

    def move_to(self, position: int) -> None:
        """Jump, as when retention has deleted the records at the place."""
        self.is_placed, self.position, self.time_ms, self._window_start = True, position, None, None

    def fetch_offset(self, wanted: int) -> int:
        """Return where the next fetch begins. `wanted` is how many records the page lacks."""
        if not self._is_backward:
            return self.position
        if self._window_start is None:
            self._window_start = self._aligned(self.position - wanted, self.position)
        return max(self.start, min(self._window_start, self.position - 1))

    def share_of(self, wanted: int, partitions: int) -> int:
        """Return how many records to decode: at first those that the page probably takes, then twice as many."""
        self._taken = min(wanted, max(_TAKEN_MIN, 2 * wanted // partitions, 2 * self._taken))
        return self._taken

    def narrow(self, offset: int, fetched_end: int) -> None:
        """Choose a later window, because the fetch from `offset` has ended before the position."""
        span = max(1, int(_WINDOW_PART * (fetched_end - offset)), (self.position - offset) // _WINDOW_GROWTH)
        self._window_start = max(fetched_end, self._aligned(self.position - span, fetched_end - 1))

    def take(self, scan: BatchScan, fetched_part: float) -> None:
        """Take the result of a scan. `fetched_part` is the size of its batches, as a part of what a fetch may have."""
        window_start = self._window_start
        if self._is_backward and scan.position == scan.low:
            span = max(1, int(_WINDOW_PART * (scan.fetched_end - scan.low) / fetched_part))
            if scan.is_empty:
                span = max(span, _WINDOW_GROWTH * (scan.high - scan.low))
            window_start = self._aligned(scan.low - span, scan.low)
        self._after_pending = Place(
            scan.position, self.time_ms if scan.time_ms is None else scan.time_ms, window_start
        )
        self.pending, self.pending_bytes = scan.found[::-1], sum(one.size for one in scan.found)
        self._advance()

    def pop(self) -> PageRecord:
        record = self.pending.pop()
        self.pending_bytes -= record.size
        self._advance()
        return record

    def drop_pending(self) -> None:
        self.pending.clear()
        self.pending_bytes = 0

    def _advance(self) -> None:
        position: int | None
        if self.pending:
            position, self.time_ms = self.pending[-1].offset + self._is_backward, self.pending[-1].timestamp
        else:
            position, self.time_ms, self._window_start = self._after_pending
        assert position is not None
        self.passed_offsets += abs(position - self.position)
        self.position = position

    def _aligned(self, offset: int, seen: int) -> int:
        """Return an offset at or below `offset` from which to fetch. `seen` is one that a fetch has shown to be safe.

        A fetch from the middle of a state that the view does not have would make it start again from that state, and
        lose the earlier records."""
        offset = max(0, offset)
        is_unsafe = self._is_view and state_index(offset) not in (0, state_index(seen))
        return offset - offset % SLOT if is_unsafe else offset
