"""Reads the batches of given offsets from a partition's log, and marks those that a group must not deliver."""

from __future__ import annotations

import asyncio
from bisect import bisect_left, bisect_right, insort_left
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from operator import attrgetter
from typing import Final, NamedTuple

from odradek.common import slices
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.proto.kafka.compression import CompressionError, decompress
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import (
    CODEC_MASK,
    CONTROL,
    HEADER_SIZE,
    LOG_OVERHEAD,
    TRANSACTIONAL,
    BatchHeader,
    InvalidBatchError,
    Record,
    assemble,
    compute_crc,
    iter_headers,
    parse_header,
    record_runs,
)
from odradek.proto.kafka.records import RecordError, scan_run
from odradek.proto.kafka.schema import Buffer
from odradek.storage.disk.port import DiskError
from odradek.storage.log.region import Region
from odradek.storage.log.retention import NEVER
from odradek.storage.partition.fetch_reads import read_damaged_batch
from odradek.storage.segment.gaps import record_places

_FIRST: Final = attrgetter("first")
_END: Final = attrgetter("end")
_READ_BYTES_MAX: Final = 256 * 1024
_AHEAD_OFFSETS_MIN: Final = 32
_FETCHES_AHEAD: Final = 8
"""A read that goes ahead reads enough for so many fetches of the present size."""
_FETCHES_BEFORE_UNPACKING: Final = 3
"""When so many fetches have ended inside a compressed batch, it is decompressed, so that it can be cut."""
_UNPACKED_BYTES_MAX: Final = 1024 * 1024
_CUT_WITH_GAPS_MAX: Final = 2048
"""The most records of a compacted batch that is cut, because its records are located without a pause."""
_DECODED_BYTES_MAX: Final = 16 * 1024 * 1024
_DECODED_RECORD_BYTES: Final = 512
"""About what a decoded record takes in memory besides its value."""
_DISK_WAITS_MAX: Final = 4
"""How often in a row a read waits for the page cache, which may evict the records again. Then it blocks."""


@dataclass(slots=True)
class StoredBatch:
    """A record batch of the log, with the offsets that it covers."""

    first: int
    end: int
    data: Buffer
    has_no_messages: bool
    """Whether it has nothing to deliver: it is a marker, emptied by compaction, or with read_committed aborted."""
    can_be_cut: bool = False
    """Whether a response may have only some of its records. It is uncompressed then."""
    has_gaps: bool = False
    """Whether compaction has removed some of its records."""
    fetches: int = 0
    """How many fetches have ended inside it."""
    is_verified: bool = False
    """Whether `is_intact` has found its checksum right."""
    _offsets: list[int] | None = None  # of its records, if it has gaps and was cut
    _next_number: int = -1  # of the record after the last cut, or -1 before the first
    _next_position: int = HEADER_SIZE

    def is_intact(self) -> bool:
        if not self.is_verified:
            self.is_verified = compute_crc(self.data, 0, len(self.data)) == parse_header(self.data).crc
        return self.is_verified

    def records_between(self, first: int, end: int) -> Buffer | None:
        """Return the encoded records with these offsets, or None if the whole batch is to be sent."""
        if not self.can_be_cut or end - first == self.end - self.first:
            return None
        if self._next_number < 0 and not self._prepare_cut():
            self.can_be_cut = False  # a new CRC would hide the damage from the client
            return None
        if self._offsets is None:
            low = first - self.first
            high = end - self.first
        else:
            low = bisect_left(self._offsets, first)
            high = bisect_left(self._offsets, end)
        if not 0 <= self._next_number <= low:
            self._next_number = 0
            self._next_position = HEADER_SIZE
        start = self._next_position
        if self._next_number < low:
            start = scan_run(self.data, start, self._next_number, low)[-1]
        self._next_number = high
        self._next_position = scan_run(self.data, start, low, high)[-1] if low < high else start
        return self.data[start : self._next_position]

    def count_between(self, first: int, end: int) -> int:
        """Return how many records `records_between` has returned for these offsets of a batch with gaps."""
        assert self._offsets is not None, self.first
        return bisect_left(self._offsets, end) - bisect_left(self._offsets, first)

    def _prepare_cut(self) -> bool:
        """Check the batch, and find the offsets of its records if it has gaps. False if it is damaged."""
        if not self.is_intact():
            return False
        if self.has_gaps:
            positions = record_places(self.data[HEADER_SIZE:], parse_header(self.data).record_count)
            try:
                self._offsets = [self.first + delta for delta, _ in positions]
            except RecordError:
                return False
        return True

    def unpacked(self) -> StoredBatch:
        """Return an uncompressed copy that can be cut, or else this batch."""
        header = parse_header(self.data)
        if header.record_count == self.end - self.first and self.is_intact():
            with suppress(CompressionError):
                records = decompress(header.codec, self.data[HEADER_SIZE:], _UNPACKED_BYTES_MAX)
                data = assemble(header._replace(attributes=header.attributes & ~CODEC_MASK), records)
                return StoredBatch(
                    self.first, self.end, memoryview(data), has_no_messages=False, can_be_cut=True
                )
        return self


class _DecodedBatch(NamedTuple):
    """A batch, and its deliverable records by offset."""

    batch: StoredBatch
    records: dict[int, Record]


_Aborts = dict[int, list[range]]
"""By producer id, the offsets from the first record of each aborted transaction to its marker."""


class BatchReader:
    """Reads committed batches, and remembers them until `forget`."""

    def __init__(self, partition: LocalPartition, reads_committed: bool) -> None:
        self._partition = partition
        self.reads_committed = reads_committed
        self.kept: list[StoredBatch] = []
        """The batches that it remembers, by offset."""
        self._last_read: list[StoredBatch] = []
        self._read_end = -1
        self.ahead_end = 0
        """A read that continues the one before may go beyond what is asked for, up to this offset."""
        self._waits = 0
        self._is_waiting = False
        self._decoded: _DecodedBatch | None = None
        self._decoded_at: dict[int, _DecodedBatch] = {}
        """The recent results of `records_at`, by the offsets of their records. Dead letters come in any order."""
        self._decoded_bytes = 0

    def forget(self, below: int = NEVER) -> None:
        """Drop the remembered batches, except those of the last read that have offsets from `below` on."""
        kept = self._last_read
        if kept and kept[0].end <= below:
            del kept[: bisect_right(kept, below, key=_END)]
        if kept and not (kept[0].can_be_cut or kept[0].has_no_messages) and kept[0].first < below:
            kept[0].fetches += 1
            if kept[0].fetches == _FETCHES_BEFORE_UNPACKING:
                kept[0] = kept[0].unpacked()
        self.kept = kept.copy()

    def batch_at(self, offset: int, end: int, on_ready: Callable[[], None]) -> StoredBatch | None:
        """Return the batch that holds `offset`, and read ahead up to `end`. Raises ShareError.

        Returns None if that has to wait for the disk. `on_ready` is then called later."""
        at = bisect_right(self.kept, offset, key=_FIRST)
        if at and offset < self.kept[at - 1].end:
            return self.kept[at - 1]
        return None if self._is_waiting else self._read(offset, end, on_ready)

    def _read(self, offset: int, end: int, on_ready: Callable[[], None]) -> StoredBatch | None:
        committed = self._partition.log.offsets.high_watermark
        if offset >= committed:  # a new leader's is behind at first
            message = f"The high watermark has not reached offset {offset} yet."
            raise ShareError(ErrorCode.OFFSET_NOT_AVAILABLE, message)

        def on_cached() -> None:
            self._is_waiting = False
            on_ready()

        if offset == self._read_end and end < self.ahead_end:
            end = min(self.ahead_end, offset + max(_FETCHES_AHEAD * (end - offset), _AHEAD_OFFSETS_MIN))
        data = self._read_log(offset, end, on_cached if self._waits < _DISK_WAITS_MAX else None)
        self._is_waiting = data is None
        if data is None:
            self._waits += 1
            return None
        self._waits = 0
        if (batches := self._split(data, on_ready)) is None:
            return None
        if not batches or batches[0].end <= offset:
            raise ShareError(ErrorCode.CORRUPT_MESSAGE, f"The log has no batch with offset {offset}.")
        if batches[0].first > offset:  # a hole that compaction has left
            batches.insert(0, StoredBatch(offset, batches[0].first, b"", has_no_messages=True))
        for batch in batches:
            # A known copy stays in use: a response cannot mix its pieces with the compressed batch.
            insort_left(self.kept, batch, key=_FIRST)
        self._last_read = batches
        self._read_end = batches[-1].end
        return batches[0]

    def _read_log(self, offset: int, end: int, on_cached: Callable[[], None] | None) -> Buffer | None:
        """Return whole batches from `offset` on, or None if they are not in the page cache. Raises ShareError."""
        log = self._partition.log
        committed = log.offsets.high_watermark
        # A single record of a backlog is rarely a whole batch, but a new one often is, and is still in memory.
        may_be_whole = end > offset + 1 or committed - offset < _AHEAD_OFFSETS_MIN
        data = log.read(offset, _READ_BYTES_MAX, end, False, on_cached) if may_be_whole else b""
        if data == b"":
            data = log.read(offset, 1, committed, True, on_cached)
        if isinstance(data, ErrorCode):
            return read_after_error(self._partition, offset, data)
        assert not isinstance(data, Region)
        return data

    def _split(self, data: Buffer, on_ready: Callable[[], None]) -> list[StoredBatch] | None:
        """Describe each batch of a read. None if that has to wait for the transaction index."""
        log = self._partition.log
        headers = list(iter_headers(data))
        aborts: _Aborts | None = {}
        if self.reads_committed and headers and log.producers.aborts.runs:
            _, first_header = headers[0]
            _, last_header = headers[-1]
            aborts = self._aborts_between(first_header.base_offset, last_header.last_offset + 1, on_ready)
        if aborts is None:
            return None
        view = memoryview(data)
        gaps_max = 0 if log.queue is None else _CUT_WITH_GAPS_MAX
        batches = []
        for at, header in headers:
            first = header.base_offset
            end = first + header.last_offset_delta + 1
            has_no_messages = bool(header.attributes & CONTROL) or not header.record_count
            if aborts and _is_aborted(header, aborts):
                has_no_messages = True
            # Damage can make any batch seem to have no messages. Its records must wait like any damaged ones.
            if has_no_messages and compute_crc(data, at, header.size) != header.crc:
                has_no_messages = False
            has_gaps = header.record_count != end - first
            can_be_cut = not header.attributes & CODEC_MASK and (
                not has_gaps or header.record_count <= gaps_max
            )
            stop = at + LOG_OVERHEAD + header.batch_length
            batches.append(StoredBatch(first, end, view[at:stop], has_no_messages, can_be_cut, has_gaps))
        return batches

    def _aborts_between(self, first: int, end: int, on_ready: Callable[[], None]) -> _Aborts | None:
        log = self._partition.log
        try:
            found = log.producers.aborted(first, end)
        except DiskError as error:
            raise ShareError(log.log_dir.on_error(error), str(error)) from None
        if found is None:
            slices.later(log.producers.rebuild_index()).add_done_callback(lambda _: on_ready())
            return None
        aborts: _Aborts = {}
        for producer_id, first_offset, marker_offset in found:
            aborts.setdefault(producer_id, []).append(range(first_offset, marker_offset))
        return aborts

    def arrival_of(self, record: Record) -> int:
        """Return the time from which the delay and the age of a record count, for one from the last `records_at`."""
        assert self._decoded is not None
        return parse_header(self._decoded.batch.data).arrival_ms or record.timestamp

    async def records_at(self, offset: int) -> dict[int, Record]:
        """Return the deliverable records of the batch that holds `offset`, by offset. Raises ShareError."""
        self._decoded = self._decoded_at.get(offset, self._decoded)
        if self._decoded is None or not self._decoded.batch.first <= offset < self._decoded.batch.end:
            is_ready = asyncio.Event()
            while (batch := self.batch_at(offset, offset + 1, is_ready.set)) is None:
                await is_ready.wait()
                is_ready.clear()
            self.forget()
            if batch.data and not batch.is_intact():
                raise ShareError(ErrorCode.CORRUPT_MESSAGE, f"The batch with offset {offset} is damaged.")
            records = [] if batch.has_no_messages else await slices.run(decode_batches(batch.data))
            self._decoded = _DecodedBatch(batch, {record.offset: record for record in records})
            self._remember(self._decoded)
        return self._decoded.records

    def _remember(self, decoded: _DecodedBatch) -> None:
        records = decoded.records
        if len(records) < 2:
            return
        size = len(decoded.batch.data) + sum(
            _DECODED_RECORD_BYTES + len(one.value or b"") for one in records.values()
        )
        if self._decoded_bytes + size > _DECODED_BYTES_MAX:
            self._decoded_at.clear()
            self._decoded_bytes = 0
        self._decoded_at.update(dict.fromkeys(records, decoded))
        self._decoded_bytes += size


def read_after_error(partition: LocalPartition, offset: int, error: ErrorCode) -> Buffer:
    """Return the batch with a wrong checksum at which a read has failed, if no other replica has it. Raises ShareError.

    The queue then serves its other messages, and the damaged ones wait."""
    found: Buffer | ErrorCode = error
    if error == ErrorCode.CORRUPT_MESSAGE:
        is_mendable = partition.awaits_repair
        found = ErrorCode.NOT_LEADER_OR_FOLLOWER if is_mendable else read_damaged_batch(partition.log, offset)
    if isinstance(found, ErrorCode):
        raise ShareError(found, f"Offset {offset} cannot be read.")
    return found


def _is_aborted(header: BatchHeader, aborts: _Aborts) -> bool:
    if not header.attributes & TRANSACTIONAL:
        return False
    return any(header.base_offset in offsets for offsets in aborts.get(header.producer_id, ()))


def decode_batches(data: Buffer) -> slices.Steps[list[Record]]:
    """Decode the records of all whole batches, except markers. Raises ShareError."""
    records: list[Record] = []
    try:
        for at, header in iter_headers(data):
            if header.is_control:
                continue
            for run in record_runs(data, at):
                records += run
                yield
    except InvalidBatchError as error:
        raise ShareError(ErrorCode.CORRUPT_MESSAGE, str(error)) from None
    return records
