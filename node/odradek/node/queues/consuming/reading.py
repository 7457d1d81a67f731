"""Turns the acquired ranges of a ShareFetch response into encoded records. Pure."""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from typing import NamedTuple

from odradek.common.slices import Steps
from odradek.node.gateway.consume.reading import RecordReader, TakenRecords
from odradek.proto.kafka.messages.share import ShareFetchResponse
from odradek.proto.kafka.record_batch import iter_headers


class AcquiredRun(NamedTuple):
    """Consecutive offsets that were acquired together. Without `pieces`, the log has no records at them."""

    first_offset: int
    length: int
    delivery_count: int
    pieces: list[bytes]
    """The records, encoded as fields of Delivery."""


class AcquiredReader:
    """Reads the acquired records of one partition. Its batches also have others, and compaction leaves gaps."""

    def __init__(self, fetched: ShareFetchResponse.PartitionData) -> None:
        self._batches = memoryview(fetched.records or b"")
        self._ranges = deque(fetched.acquired_records)
        self._position = 0
        self.epoch, self.risk = fetched.lock_epoch, fetched.risk
        self._has_gaps = False
        self._starts: list[tuple[int, int]] = []
        """The last offset and the position of each batch."""
        self._reader = RecordReader()
        self._after_gap: AcquiredRun | None = None
        """The record that showed where a gap ends. Reading it again would decompress its batch again."""

    @property
    def is_done(self) -> bool:
        return not self._ranges

    def read(self, room: int, *, needs_one: bool) -> Steps[AcquiredRun | None]:
        """Return the next run, with at most `room` bytes unless it `needs_one` record. None if no record fits.

        Raises InvalidBatchError.
        """
        for at, header in () if self._starts else iter_headers(self._batches):
            self._starts.append((header.last_offset, at))
            yield
        acquired = self._ranges[0]
        first, end = max(self._position, acquired.first_offset), acquired.last_offset + 1
        run, self._after_gap = self._after_gap, None
        run = run or (yield from self._read(first, end, acquired.delivery_count, room, int(needs_one)))
        if run is not None:
            self._position = first + run.length
            if self._position == end:
                self._ranges.popleft()
                self._has_gaps = False
        return run

    def _read(self, first: int, end: int, count: int, room: int, least: int) -> Steps[AcquiredRun | None]:
        found = bisect_left(self._starts, (first, 0))
        batches = self._batches[self._starts[found][1] :] if found < len(self._starts) else b""
        while True:
            taken = TakenRecords(first, 1 if self._has_gaps else end - first, room, least)
            is_at_end = yield from self._reader.read(None, batches, (), taken)
            if not taken.count and not is_at_end:
                return None
            if taken.count and taken.last_offset == first + taken.count - 1:
                return AcquiredRun(first, taken.count, count, taken.pieces)
            if taken.count == 1 and taken.last_offset < end:
                self._after_gap = AcquiredRun(taken.last_offset, 1, count, taken.pieces)
                return AcquiredRun(first, taken.last_offset - first, count, [])
            if taken.count <= 1:
                return AcquiredRun(first, end - first, count, [])
            self._has_gaps = True  # only the last offset of a read is known, so read one record at a time
