"""The records of one partition of the view: a compacted log in memory, whose offsets follow from Raft indexes.

The entry with index i of the shard's Raft log owns the SLOT offsets below `i * SLOT`. Its changes are numbered from the
start of that slot. The whole state after the entry, with which a log begins, is numbered from a quarter of the slot on.
The last record of either has the slot's last offset, so a reader finds a record just below the end offset.

So each offset says what its reader has seen, and means the same on every node and after a restart.
"""

from __future__ import annotations

from bisect import bisect_right
from itertools import islice
from typing import Final

from odradek.common.slices import Steps
from odradek.proto.kafka.record_batch import (
    MAGIC,
    BatchHeader,
    Record,
    assemble,
    build_batch,
    iter_records,
    parse_header,
)

SLOT: Final = 1 << 26
_STATE: Final = range(SLOT // 4, SLOT * 3 // 4)
"""Where the state lies in a slot. Tools that ask for the last n records seek to offsets above it."""
_BATCH_RECORDS: Final = 100
_BATCH_BYTES: Final = 16 * 1024
DIRTY_BYTES_MAX = 16 * 1024 * 1024
"""The log is compacted when it has grown by so much. The newest quarter of that stays whole for quick readers."""
_COMPACTED_KEYS_MAX: Final = 200_000
"""The most keys that one compaction replaces, because a larger dict blocks the event loop when it grows."""
_TOMBSTONE_MS: Final = 24 * 3600 * 1000


def state_index(offset: int) -> int:
    """Return the index of the state in the middle of which a reader at `offset` is, or 0 if it is in none."""
    return offset // SLOT + 1 if offset % SLOT in _STATE else 0


def empty_batch(end: int) -> bytes:
    """Build a batch without records, which moves a reader to the offset `end`."""
    return bytes(assemble(BatchHeader(end - 1, 0, -1, MAGIC, 0, 0, 0, -1, -1, -1, -1, -1, 0), b""))


class ViewLog:
    """Holds record batches in the order of their offsets. One writer adds the records of one slot after another."""

    def __init__(self) -> None:
        self.batches: list[bytes] = []
        self.newest_ms = 0
        """The time of records that have none of their own: the latest that is known."""
        self._ends: list[int] = []  # the offset after each batch
        self._open: list[Record] = []
        self._open_bytes = self._next_offset = self._slot_end = 0
        self._is_state = False
        self._clean = 0  # how many batches at the start have no key twice
        self._dirty_bytes = 0

    # -- writing

    def begin(self, index: int, *, is_state: bool = False) -> None:
        self._is_state, self._slot_end = is_state, index * SLOT
        self._next_offset = self._slot_end - SLOT + (_STATE.start if is_state else 0)

    def add(self, key: bytes, value: bytes | None, time_ms: int = 0) -> None:
        if len(self._open) >= _BATCH_RECORDS or self._open_bytes >= _BATCH_BYTES:
            self._close_batch()
        if time_ms > self.newest_ms:
            self.newest_ms = time_ms
        self._open.append(Record(self._next_offset, time_ms or self.newest_ms, key, value))
        self._open_bytes += len(key) + len(value or b"")
        self._next_offset += 1

    def end(self) -> None:
        if self._open:
            self._open[-1] = self._open[-1]._replace(offset=self._slot_end - 1)
            self._close_batch()
        if self._is_state:
            self._clean, self._dirty_bytes = len(self.batches), 0

    def _close_batch(self) -> None:
        limit = self._slot_end - SLOT + (_STATE.stop if self._is_state else _STATE.start)
        assert self._next_offset < limit, (self._next_offset, self._slot_end)
        self.batches.append(bytes(build_batch(self._open)))
        self._ends.append(self._open[-1].offset + 1)
        self._dirty_bytes += len(self.batches[-1])
        self._open, self._open_bytes = [], 0

    def compact(self) -> Steps[None]:
        """Drop replaced records and old tombstones, if the log has grown enough. Nothing may be added meanwhile."""
        if self._dirty_bytes <= DIRTY_BYTES_MAX:
            return
        latest: dict[bytes | None, int] = {}
        until = self._clean
        while self._dirty_bytes > DIRTY_BYTES_MAX // 4 and len(latest) < _COMPACTED_KEYS_MAX:
            latest.update((one.key, one.offset) for one in iter_records(self.batches[until]))
            self._dirty_bytes -= len(self.batches[until])
            until += 1
            yield
        batches, ends, expired_ms = [], [], self.newest_ms - _TOMBSTONE_MS
        for batch in islice(self.batches, until):
            records = iter_records(batch)
            if kept := [
                one
                for one in records
                if latest.get(one.key, 0) <= one.offset and (one.value or one.timestamp > expired_ms)
            ]:
                batches.append(batch if len(kept) == len(records) else bytes(build_batch(kept)))
                ends.append(kept[-1].offset + 1)
            yield
        self.batches[:until], self._ends[:until], self._clean = batches, ends, len(batches)

    # -- reading

    def has_from(self, offset: int) -> bool:
        return bool(self._ends) and self._ends[-1] > offset

    def read(self, offset: int, bytes_max: int) -> bytes:
        """Return whole batches from the one that has `offset` or follows it. Only the first may exceed `bytes_max`."""
        first = until = bisect_right(self._ends, offset)
        while until < len(self.batches):
            bytes_max -= len(self.batches[until])
            if bytes_max < 0 and until > first:
                break
            until += 1
        return b"".join(self.batches[first:until])

    def search(self, time_ms: int | None) -> Steps[Record | None]:
        """Find the first record that is not older than `time_ms`, or with None the first of the newest records."""
        found, found_ms = None, -1
        for batch in self.batches.copy():
            if (batch_ms := parse_header(batch).max_timestamp) > found_ms and batch_ms >= (time_ms or 0):
                found, found_ms = batch, batch_ms
                if time_ms is not None:
                    break
            yield
        least_ms = found_ms if time_ms is None else time_ms
        return next(one for one in iter_records(found) if one.timestamp >= least_ms) if found else None
