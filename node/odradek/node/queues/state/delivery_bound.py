"""Limits what a leader delivers between two writes, so that its crash makes few records `maybe_delivered`. Pure.

No delivery waits for its lock to be stored. Instead each write has a delivery bound: for each lane, a cursor that is a
little ahead of the deliveries. The leader delivers only records that the stored bound has passed. The writes that store
acknowledgements also advance the bound, so a fetch waits for a write only if deliveries speed up, or go to another
lane. A *lane* has the records of one priority and tenant, and its *cursor* is a position among them.

For example, a queue has one lane with 1,000 records, none of them delayed, and a stored bound of 32.

| What happens                                | Stored bound | Result                                                |
|---------------------------------------------|--------------|-------------------------------------------------------|
| A fetch locks offsets 0 to 9                | 32           | They are delivered at once                            |
| A write stores their acknowledgements       | 82           | 10 were locked, so it lies 32 + 4 * 10 past offset 10 |
| A fetch locks 10 to 59                      | 82           | They are delivered at once                            |
| A fetch locks 60 to 99                      | 82           | They are put back, and the fetch waits for a write    |
| The leader crashes before that is stored    | 82           | The next leader flags 10 to 81 as `redelivered`       |

Without a bound it would have to flag 10 to 999. It flags 60 to 81 needlessly, but misses no record that was delivered.

Invariants: the bound only advances, and each new one lies past all records that were locked before it.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from odradek.node.queues.state.maybe_delivered import covering
from odradek.node.queues.state.open_records import Span
from odradek.node.queues.state.progress import flattened
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.proto.queue_headers import DEFAULT_LANE
from odradek.storage.disk.port import DiskError
from odradek.storage.log.retention import NEVER
from odradek.storage.queue.lanes import Cursor

_RECORDS_AHEAD_MIN: Final = 32
_RECORDS_AHEAD_MAX: Final = 10_000
"""The fastest consumers acquire a few thousand records between two writes."""
_WRITES_AHEAD: Final = 4
"""The bound lasts for so many writes, if each has as many deliveries as the last."""
_DUE_AHEAD_MS: Final = 1_000


class DeliveryBound:
    """The delivery bound of one queue, from its load on. It only advances."""

    __slots__ = ("_locked", "_queue", "_reached", "_stored", "_written")

    def __init__(self, queue: ShareQueue) -> None:
        self._queue = queue
        self._stored: dict[int, Cursor] = {}
        self._written: dict[int, Cursor] = {}
        """The bound of the last write, which may not be stored yet."""
        ready = queue.open.ready.get(DEFAULT_LANE)
        self._reached = {DEFAULT_LANE: ready[0].first if ready else queue.cursors[DEFAULT_LANE].offset}
        """The lanes in which records were locked since that write, each with the offset after them."""
        self._locked = 0
        """How many those records are."""

    def admits(self, spans: Iterable[Span]) -> bool:
        """Whether newly locked records may be delivered. If not, they may after the next write."""
        is_within = True
        for span in spans:
            self._locked += span.end - span.first
            if span.end > self._reached.get(span.lane, 0):
                self._reached[span.lane] = span.end
            stored = self._stored.get(span.lane)
            if stored is None or span.end > stored.offset:
                is_within = False
                continue
            cursor = self._queue.cursors[span.lane]
            if (cursor.due_ms, cursor.due_offset) > (stored.due_ms, stored.due_offset):
                is_within = False
        return is_within

    def advance(self, log: LogMoment) -> None:
        """Put a new bound into the queue's progress, which is about to be written."""
        count = min(_RECORDS_AHEAD_MIN + _WRITES_AHEAD * self._locked, _RECORDS_AHEAD_MAX)
        for lane, reached in self._reached.items():
            if self._has_room(lane, max(reached, log.end_offset) + count - _RECORDS_AHEAD_MIN // 2, log):
                continue
            ahead = self._ahead(lane, reached, count, log)
            assert ahead.offset >= reached, (
                f"lane {lane} is locked up to {reached}, beyond its new bound {ahead}"
            )
            self._written[lane] = covering(ahead, self._written.get(lane, ahead))
        if self._written != self._stored:
            self._queue.progress.delivery_bound = flattened(self._written)
        self._reached.clear()
        self._locked = 0

    def on_stored(self) -> None:
        self._stored = self._written.copy()

    def _has_room(self, lane: int, end: int, log: LogMoment) -> bool:
        """Whether a lane's bound admits all offsets below `end`. A quiet queue then need not read the index."""
        written = self._written.get(lane)
        if written is None or (log.queue_index is not None and log.queue_index.has_delays(lane)):
            return False
        cursor = self._queue.cursors[lane]
        is_due_covered = (cursor.due_ms, cursor.due_offset) <= (written.due_ms, written.due_offset)
        return is_due_covered and end <= written.offset

    def _ahead(self, lane: int, reached: int, count: int, log: LogMoment) -> Cursor:
        """Return where a lane's cursor would be after `count` more deliveries."""
        index = log.queue_index
        cursor = self._queue.cursors[lane]
        has_delays = index is not None and index.has_delays(lane)
        # Without delays, a cursor takes many more records than are delivered.
        start = cursor._replace(offset=max(cursor.offset, reached) if has_delays else reached)
        if index is not None:
            end = min(log.end_offset, index.end_offset)
            due_ms = log.wall_ms + _DUE_AHEAD_MS
            with suppress(DiskError):  # the next fetch reports it
                taken = index.take(lane, start, self._queue.progress.first_offset, end, due_ms, count, None)
                if taken.next_ms == 0:  # more records are ready
                    return taken.cursor
                beyond_log = max(end, start.offset) + count - taken.count
                return covering(
                    taken.cursor, Cursor(beyond_log, due_ms, NEVER) if has_delays else Cursor(beyond_log)
                )
        return start._replace(offset=start.offset + count)
