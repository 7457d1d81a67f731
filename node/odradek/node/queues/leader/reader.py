"""Reads the batches of given offsets from a partition's log, and tells those that a share group must not deliver."""

from __future__ import annotations

import asyncio
from bisect import bisect_right, insort_left
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from operator import attrgetter
from typing import Final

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
    InvalidBatchError,
    Record,
    assemble,
    compute_crc,
    iter_headers,
    parse_header,
    record_runs,
)
from odradek.proto.kafka.records import scan_run
from odradek.proto.kafka.schema import Buffer
from odradek.storage.disk.port import DiskError
from odradek.storage.log.region import Region
from odradek.storage.log.retention import NEVER

_FIRST: Final = attrgetter("first")
_END: Final = attrgetter("end")
_READ_BYTES_MAX: Final = 256 * 1024
_AHEAD_OFFSETS_MIN: Final = 32
_FETCHES_BEFORE_UNPACKING: Final = 3
"""When so many fetches have ended inside a compressed batch, it is decompressed, so that it can be cut."""
_UNPACKED_BYTES_MAX: Final = 1024 * 1024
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
    is_void: bool
    """Whether it has nothing to deliver: it is a marker, emptied by compaction, or with read_committed aborted."""
    can_be_cut: bool = False
    """Whether it is uncompressed, and has a record for each offset."""
    fetches: int = 0
    """How many fetches have ended inside it."""
    _found: tuple[int, int] | None = None  # the number of a record, and its position

    def is_intact(self) -> bool:
        return compute_crc(self.data, 0, len(self.data)) == parse_header(self.data).crc

    def records_between(self, first: int, end: int) -> Buffer | None:
        """Return the encoded records with these offsets, or None if the whole batch is to be sent."""
        if not self.can_be_cut or end - first == self.end - self.first:
            return None
        if self._found is None and not self.is_intact():
            self.can_be_cut = False  # a new CRC would hide the damage from the client
            return None
        low, high = first - self.first, end - self.first
        number, start = self._found if self._found and self._found[0] <= low else (0, HEADER_SIZE)
        if number < low:
            start = scan_run(self.data, start, number, low)[-1]
        stop = scan_run(self.data, start, low, high)[-1]
        self._found = high, stop
        return self.data[start:stop]

    def unpacked(self) -> StoredBatch:
        """Return an uncompressed copy that can be cut, or else this batch."""
        header = parse_header(self.data)
        if header.record_count == self.end - self.first and self.is_intact():
            with suppress(CompressionError):
                records = decompress(header.codec, self.data[HEADER_SIZE:], _UNPACKED_BYTES_MAX)
                data = assemble(header._replace(attributes=header.attributes & ~CODEC_MASK), records)
                return StoredBatch(self.first, self.end, memoryview(data), is_void=False, can_be_cut=True)
        return self


_DecodedBatch = tuple[StoredBatch, dict[int, Record]]


class BatchReader:
    """Reads committed batches, and remembers them until `forget`."""

    def __init__(self, partition: LocalPartition, reads_committed: bool) -> None:
        self._partition = partition
        self.reads_committed = reads_committed
        self._batches: list[StoredBatch] = []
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
        if kept and not (kept[0].can_be_cut or kept[0].is_void) and kept[0].first < below:
            kept[0].fetches += 1
            if kept[0].fetches == _FETCHES_BEFORE_UNPACKING:
                kept[0] = kept[0].unpacked()
        self._batches = kept.copy()

    def batch_at(self, offset: int, end: int, on_ready: Callable[[], None]) -> StoredBatch | None:
        """Return the batch that holds `offset`, and read ahead up to `end`. Raises ShareError.

        Returns None if that has to wait for the disk. `on_ready` is then called later."""
        at = bisect_right(self._batches, offset, key=_FIRST)
        if at and offset < self._batches[at - 1].end:
            return self._batches[at - 1]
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
            end = min(self.ahead_end, offset + max(8 * (end - offset), _AHEAD_OFFSETS_MIN))
        log, waits = self._partition.log, on_cached if self._waits < _DISK_WAITS_MAX else None
        # A single record of a backlog is rarely a whole batch, but a new one often is, and is still in memory.
        may_be_whole = end > offset + 1 or committed - offset < _AHEAD_OFFSETS_MIN
        data = log.read(offset, _READ_BYTES_MAX, end, False, waits) if may_be_whole else b""
        if data == b"":
            data = log.read(offset, 1, committed, True, waits)
        if isinstance(data, ErrorCode):
            raise ShareError(data, f"Offset {offset} cannot be read.")
        assert not isinstance(data, Region)
        self._is_waiting, self._waits = data is None, self._waits + 1 if data is None else 0
        if data is None or (batches := self._split(data, on_ready)) is None:
            return None
        if not batches or batches[0].end <= offset:
            raise ShareError(ErrorCode.CORRUPT_MESSAGE, f"The log has no batch with offset {offset}.")
        if batches[0].first > offset:  # a hole that compaction has left
            batches.insert(0, StoredBatch(offset, batches[0].first, b"", True))
        for batch in batches:
            # A known copy stays in use: a response cannot mix its pieces with the compressed batch.
            insort_left(self._batches, batch, key=_FIRST)
        self._last_read, self._read_end = batches, batches[-1].end
        return batches[0]

    def _split(self, data: Buffer, on_ready: Callable[[], None]) -> list[StoredBatch] | None:
        log, view, headers = self._partition.log, memoryview(data), list(iter_headers(data))
        aborted: dict[int, list[tuple[int, int]]] = {}
        if self.reads_committed and headers and log.producers.aborts.runs:
            try:
                found = log.producers.aborted(headers[0][1].base_offset, headers[-1][1].last_offset + 1)
            except DiskError as error:
                raise ShareError(log.log_dir.on_error(error), str(error)) from None
            if found is None:
                slices.later(log.producers.rebuild_index()).add_done_callback(lambda _: on_ready())
                return None
            for producer_id, first, marker in found:
                aborted.setdefault(producer_id, []).append((first, marker))
        batches = []
        for at, header in headers:
            first, is_void = header.base_offset, bool(header.attributes & CONTROL) or not header.record_count
            if aborted and header.attributes & TRANSACTIONAL and not is_void:
                is_void = any(low <= first < high for low, high in aborted.get(header.producer_id, ()))
            end = first + header.last_offset_delta + 1
            can_be_cut = not header.attributes & CODEC_MASK and header.record_count == end - first
            stop = at + LOG_OVERHEAD + header.batch_length
            batches.append(StoredBatch(first, end, view[at:stop], is_void, can_be_cut))
        return batches

    def arrival_of(self, record: Record) -> int:
        """Return the time from which the delay and the age of a record count. It is of the last `records_at`."""
        assert self._decoded is not None
        return parse_header(self._decoded[0].data).arrival_ms or record.timestamp

    async def records_at(self, offset: int) -> tuple[dict[int, Record], int]:
        """Return the deliverable records of the batch that holds `offset`, and the batch's end. Raises ShareError."""
        self._decoded = self._decoded_at.get(offset, self._decoded)
        if self._decoded is None or not self._decoded[0].first <= offset < self._decoded[0].end:
            is_ready = asyncio.Event()
            while (batch := self.batch_at(offset, offset + 1, is_ready.set)) is None:
                await is_ready.wait()
                is_ready.clear()
            self.forget()
            if batch.data and not batch.is_intact():
                raise ShareError(ErrorCode.CORRUPT_MESSAGE, f"The batch with offset {offset} is damaged.")
            records = [] if batch.is_void else await slices.run(decode_batches(batch.data))
            self._decoded = batch, {record.offset: record for record in records}
            self._remember(self._decoded)
        return self._decoded[1], self._decoded[0].end

    def _remember(self, decoded: _DecodedBatch) -> None:
        batch, records = decoded
        if len(records) < 2:
            return
        size = len(batch.data) + sum(
            _DECODED_RECORD_BYTES + len(one.value or b"") for one in records.values()
        )
        if self._decoded_bytes + size > _DECODED_BYTES_MAX:
            self._decoded_at.clear()
            self._decoded_bytes = 0
        self._decoded_at.update(dict.fromkeys(records, decoded))
        self._decoded_bytes += size


def decode_batches(data: Buffer) -> slices.Steps[list[Record]]:
    """Decode the records of all whole batches, except markers. Raises ShareError."""
    records: list[Record] = []
    try:
        for at, header in iter_headers(data):
            for run in () if header.is_control else record_runs(data, at):
                records += run
                yield
    except InvalidBatchError as error:
        raise ShareError(ErrorCode.CORRUPT_MESSAGE, str(error)) from None
    return records
