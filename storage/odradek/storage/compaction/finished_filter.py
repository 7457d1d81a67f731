"""Decides what the compaction of finished messages keeps of each batch: its unfinished records."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from odradek.proto.kafka.compression import CompressionError
from odradek.proto.kafka.record_batch import HEADER_SIZE, BatchHeader
from odradek.proto.kafka.records import RecordError
from odradek.proto.kafka.schema import Buffer
from odradek.storage.compaction.batch_filter import STEP_RECORDS, BatchFilter, Work
from odradek.storage.compaction.loop import DROP, VALUE
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.queue.unfinished import UnfinishedOffsets
from odradek.storage.segment.gaps import record_places
from odradek.storage.segment.weight import SegmentWeight


class _MarkedRecords(NamedTuple):
    """The records of a batch, each marked to be kept or dropped."""

    data: bytes
    """Uncompressed."""
    marks: bytearray
    kept_sizes: list[int]


class FinishedFilter(BatchFilter):
    """Removes the records whose offsets are not among `unfinished`. A batch with malformed records goes only whole."""

    def __init__(
        self, log: PartitionLog, unfinished: UnfinishedOffsets, now_ms: int, *, may_purge: bool
    ) -> None:
        super().__init__(log, now_ms, may_purge=may_purge)
        self._unfinished = unfinished

    def pass_over(self, producer_ids: Iterable[int]) -> None:
        """Note that a segment stays as it is. It has transactions of these producers, which need their markers."""
        self._unmarked.update(producer_ids)

    def clean(self, header: BatchHeader, batch: bytes) -> Work[Buffer | None]:
        if header.is_control:
            return (yield from self._clean_marker(header, batch))
        data = None
        count = self._count(header)
        if not count:
            marks = bytearray()
        elif count > header.last_offset_delta:
            marks = bytearray([VALUE]) * header.record_count
        else:
            data, marks, _ = yield from self._mark(header, batch)
        return (yield from self._without_dropped(header, batch, data, marks))

    def keeps_aborted(self, header: BatchHeader) -> Work[bool]:
        """Whether a batch of an aborted transaction has unfinished records, as for a queue with read_uncommitted."""
        if header.is_control or not header.is_transactional or not self._count(header):
            return False
        return (yield from self._is_aborted(header))

    def weigh(self, header: BatchHeader, batch: bytes, weight: SegmentWeight) -> Work[None]:
        """Add about what `clean` would keep of a batch to the weight of its segment."""
        gap_bytes = 0 if header.last_offset + 1 in self._unfinished else HEADER_SIZE
        if header.is_control:
            if header.has_delete_horizon and not self._has_expired(header):
                weight.kept_bytes += len(batch) + gap_bytes
                weight.horizon_ms = min(weight.horizon_ms, header.base_timestamp)
            return
        if not self._count(header):
            weight.kept_bytes += HEADER_SIZE + gap_bytes if self._is_among_last(header) else 0
            return
        kept_bytes = len(batch) - HEADER_SIZE
        largest_bytes = kept_bytes
        if header.record_count > 1:
            records = yield from self._mark(header, batch)
            compression = (len(batch) - HEADER_SIZE) / max(len(records.data), 1)
            kept_bytes = int(sum(records.kept_sizes) * compression)
            largest_bytes = int(max(records.kept_sizes, default=0) * compression)
        weight.kept_bytes += HEADER_SIZE + kept_bytes + gap_bytes
        weight.largest_bytes = max(weight.largest_bytes, HEADER_SIZE + largest_bytes + gap_bytes)

    def _count(self, header: BatchHeader) -> int:
        """Return how many offsets of a batch are unfinished. Some of them may be gaps already."""
        return (
            self._unfinished.count(header.base_offset, header.last_offset + 1) if header.record_count else 0
        )

    def _mark(self, header: BatchHeader, batch: bytes) -> Work[_MarkedRecords]:
        marks = bytearray()
        kept_sizes = []
        try:
            data = (yield from self._inflate(header, batch)) if header.codec else batch[HEADER_SIZE:]
            for delta, size in record_places(data, header.record_count):
                if header.base_offset + delta in self._unfinished:
                    marks.append(VALUE)
                    kept_sizes.append(size)
                else:
                    marks.append(DROP)
                if len(marks) % (STEP_RECORDS // 4) == 0:
                    yield None
        except (CompressionError, RecordError):
            return _MarkedRecords(batch, bytearray([VALUE]) * header.record_count, [len(batch)])
        return _MarkedRecords(data, marks, kept_sizes)
