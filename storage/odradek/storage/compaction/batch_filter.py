"""What both kinds of compaction do with a batch, once they have marked the records that go.

* A transaction marker gets a delete horizon once its transaction has no batch left, and is removed after that time,
  unless no batch shows the producer's current epoch.
* A batch without records is kept if it is among the last five of a known producer, to preserve its sequence numbers.
* A batch keeps its offsets, sequences and codec.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Generator
from typing import Final, TypeVar

from odradek.common.native import COMPILED
from odradek.common.slices import Steps
from odradek.proto.kafka.compression import GZIP, compressed_pieces, decompress_steps
from odradek.proto.kafka.record_batch import (
    DEFAULT_DECOMPRESSION_LIMIT,
    DELETE_HORIZON,
    HEADER_SIZE,
    NO_TIMESTAMP,
    TRANSACTIONAL,
    BatchHeader,
    assemble,
    assemble_steps,
)
from odradek.proto.kafka.records import RecordError, wrap
from odradek.proto.kafka.schema import Buffer
from odradek.storage.compaction.loop import DROP, TOMBSTONE, copy_records
from odradek.storage.disk.maintenance_steps import BlockingJob, in_worker
from odradek.storage.log.retention import NEVER
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.segment.gaps import emptied
from odradek.storage.validation.batch_validator import compression_level

T = TypeVar("T")
Work = Generator[BlockingJob | None, None, T]

STEP_RECORDS: Final = 512 if COMPILED else 64
_STEP_BYTES: Final = 256 * 1024
_CODEC_BYTES_MAX: Final = 64 * 1024
"""Larger batches are compressed and decompressed in a worker thread. For slow gzip the limit is a sixteenth of this."""
_ABORTS_WINDOW: Final = 1024
"""The size of the offset range whose aborted transactions are read from the transaction index at a time."""
_LATEST_HORIZON_MS: Final = 1 << 62


def step_records(count: int, data: bytes) -> int:
    """Return how many of a batch's records one step takes: fewer if they are large."""
    return (
        min(STEP_RECORDS, count * _STEP_BYTES // len(data) + 1) if len(data) > _STEP_BYTES else STEP_RECORDS
    )


class BatchFilter(ABC):
    """Filters the batches of one pass over a log, in order. Methods raise DiskError."""

    def __init__(self, log: PartitionLog, now_ms: int, *, may_purge: bool) -> None:
        self._log = log
        self._passed_ms = now_ms if may_purge else -1
        self._new_horizon_ms = min(now_ms + log.config.delete_retention_ms, _LATEST_HORIZON_MS)
        self.horizon_ms = NEVER
        """The earliest delete horizon among the tombstones and markers that were kept."""
        self.purged_end = 0
        """The offset after the last batch from which an expired tombstone or transaction marker was removed."""
        self._unmarked: set[int] = set()  # producers with a kept batch whose marker is still to come
        self._window = range(0)
        self._aborts: dict[int, list[range]] = {}

    @abstractmethod
    def clean(self, header: BatchHeader, batch: bytes) -> Work[Buffer | None]:
        """Return what is left of the next batch: None, `batch` itself, or a new batch."""

    def _without_dropped(
        self, header: BatchHeader, batch: bytes, data: bytes | None, marks: bytearray
    ) -> Work[Buffer | None]:
        """Return what `marks` leave of a batch. `data` has its uncompressed records, if those are at hand."""
        kept = len(marks) - marks.count(DROP)
        if not kept and not self._is_among_last(header):
            return None
        if header.attributes & TRANSACTIONAL:
            self._unmarked.add(header.producer_id)
        if not kept:
            return emptied(header)
        if kept == header.record_count and TOMBSTONE not in marks:
            return batch
        return (yield from self._rewrite(header, batch, data, marks))

    def _clean_marker(self, header: BatchHeader, batch: bytes) -> Work[Buffer | None]:
        if header.producer_id in self._unmarked:
            self._unmarked.remove(header.producer_id)
            return batch
        entry = self._log.producers.state.entry(header.producer_id)
        if entry is not None and entry.epoch == header.producer_epoch and not entry.batches:
            return batch
        if self._has_expired(header) or not header.record_count:
            self.purged_end = header.last_offset + 1
            return None
        return (yield from self._rewrite(header, batch, None, bytearray([TOMBSTONE])))

    def _has_expired(self, header: BatchHeader) -> bool:
        return header.has_delete_horizon and header.base_timestamp <= self._passed_ms and self._may_go(header)

    def _may_go(self, header: BatchHeader) -> bool:
        """Whether the tombstones or the marker in this batch may ever be removed."""
        return True

    def _is_among_last(self, header: BatchHeader) -> bool:
        entry = self._log.producers.state.entry(header.producer_id)
        if entry is None or entry.epoch != header.producer_epoch or not entry.batches:
            return False
        return header.base_offset + header.last_offset_delta >= entry.batches[0].last_offset

    def _is_aborted(self, header: BatchHeader) -> Work[bool]:
        offset = header.base_offset
        if offset not in self._window:
            self._window, self._aborts = range(offset, offset + _ABORTS_WINDOW), {}
            while (aborted := self._log.producers.aborted(offset, self._window.stop)) is None:
                yield from self._log.producers.rebuild_index()
                yield None  # on a failed disk the rebuild does nothing, so let the caller end the compaction
            for producer_id, first, marker in aborted:
                self._aborts.setdefault(producer_id, []).append(range(first, marker))
        return any(offset in txn for txn in self._aborts.get(header.producer_id, ()))

    def _rewrite(
        self, header: BatchHeader, batch: bytes, data: bytes | None, marks: bytearray
    ) -> Work[Buffer]:
        """The batch without its dropped records, and with a delete horizon if it has a tombstone."""
        attributes, base_ms = header.attributes, header.base_timestamp
        if TOMBSTONE in marks:
            if not header.has_delete_horizon:
                attributes, base_ms = attributes | DELETE_HORIZON, self._new_horizon_ms
            if self._may_go(header):
                self.horizon_ms = min(self.horizon_ms, base_ms)
        if attributes == header.attributes and DROP not in marks:
            return batch
        if data is None:
            data = (yield from self._inflate(header, batch)) if header.codec else batch[HEADER_SIZE:]
        area, pos, shift_ms, newest = bytearray(), 0, wrap(header.base_timestamp - base_ms), -(2**63)
        step = step_records(len(marks), data)
        try:
            for at in range(0, len(marks), step):
                copies, delta, pos = copy_records(data, pos, marks[at : at + step], shift_ms)
                area += copies
                newest = max(newest, delta)
                yield None
        except RecordError:  # a transaction marker has not been decoded before
            return batch
        newest_ms = max(NO_TIMESTAMP, min(header.base_timestamp + newest, header.max_timestamp))
        header = header._replace(
            attributes=attributes,
            base_timestamp=base_ms,
            max_timestamp=header.max_timestamp if header.is_log_append_time else newest_ms,
            record_count=len(marks) - marks.count(DROP),
        )
        codec = header.codec
        if not codec and len(area) <= _CODEC_BYTES_MAX:
            return assemble(header, area)
        pieces = compressed_pieces(codec, area, compression_level(codec, self._log.config))
        return (yield from self._run_codec(codec, len(area), assemble_steps(header, pieces)))

    def _inflate(self, header: BatchHeader, batch: bytes) -> Work[bytes]:
        steps = decompress_steps(header.codec, memoryview(batch)[HEADER_SIZE:], DEFAULT_DECOMPRESSION_LIMIT)
        return self._run_codec(header.codec, len(batch), steps)

    def _run_codec(self, codec: int, size: int, steps: Steps[T]) -> Work[T]:
        """Run a compression or decompression, in a worker thread if it is large. Codecs release the GIL meanwhile."""
        if not codec or size * (16 if codec == GZIP else 1) <= _CODEC_BYTES_MAX:
            return (yield from steps)
        results: list[T] = []

        def job() -> Steps[None]:
            results.append((yield from steps))

        yield from in_worker(self._log.log_dir.path, job())
        return results[0]
