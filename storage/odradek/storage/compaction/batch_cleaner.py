"""Decides which records of each batch one pass of log compaction keeps.

First the keys of the dirty batches are mapped. Then all batches from the log start on are cleaned, in order:

* A record is removed if a later one has its key, if it has no key, or if its transaction was aborted.
* A tombstone gets a delete horizon when it is first cleaned, and is removed by a pass after that time.
* So is a transaction marker once its transaction has no batch left, unless no batch shows the producer's current epoch.
* A batch without records is kept if it is among the last five of a known producer, to preserve its sequence numbers.

A batch keeps its offsets, sequences and codec. Earlier releases accepted batches with malformed records. Such a batch
stays as it is and replaces nothing. All tombstones after it stay too, because it may have their keys.

Source: KIP-98, KIP-534; Kafka's Cleaner.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Final, TypeVar

from odradek.common.native import COMPILED
from odradek.common.slices import Steps
from odradek.proto.kafka.compression import GZIP, CompressionError, compressed_pieces, decompress_steps
from odradek.proto.kafka.record_batch import (
    CODEC_MASK,
    CONTROL,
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
from odradek.storage.compaction.loop import DROP, KEY_BYTES, TOMBSTONE, VALUE, KeyMap, copy_records, read_keys
from odradek.storage.disk.maintenance_steps import BlockingJob, MaintenanceSteps, in_worker
from odradek.storage.log.partition_log import PartitionLog
from odradek.storage.log.retention import NEVER
from odradek.storage.segment.gaps import emptied
from odradek.storage.validation.batch_validator import compression_level

T = TypeVar("T")
Work = Generator[BlockingJob | None, None, T]
_Keys = list[bytes | None]

STEP_RECORDS: Final = 512 if COMPILED else 64
_STEP_BYTES: Final = 256 * 1024
_RELEASED_KEYS: Final = 4096
"""Keys that are freed in one step. Freeing a million at once would stop the event loop for up to 50 ms."""
_BUCKETS_MIN: Final = 1 << 16
"""The first batch of a pass is mapped even if it exceeds the buffer, and its keys must not form long chains."""
_CODEC_BYTES_MAX: Final = 64 * 1024
"""Larger batches are compressed and decompressed in a worker thread. For slow gzip the limit is a sixteenth of this."""
_ABORTS_WINDOW: Final = 1024
"""The size of the offset range whose aborted transactions are read from the transaction index at a time."""
_LATEST_HORIZON_MS: Final = 1 << 62


def _step_records(count: int, data: bytes) -> int:
    """Return how many of a batch's records one step takes: fewer if they are large."""
    return (
        min(STEP_RECORDS, count * _STEP_BYTES // len(data) + 1) if len(data) > _STEP_BYTES else STEP_RECORDS
    )


class BatchCleaner:
    """Filters the batches of one compaction pass. Methods raise DiskError if the transaction index is unreadable."""

    def __init__(
        self, log: PartitionLog, dirty: range, now_ms: int, buffer_bytes: int, *, may_purge: bool
    ) -> None:
        self._log = log
        self._first_dirty = dirty.start
        self._passed_ms = now_ms if may_purge else -1
        self._new_horizon_ms = min(now_ms + log.config.delete_retention_ms, _LATEST_HORIZON_MS)
        self._buffer_bytes = self._free_bytes = buffer_bytes
        self._keys = KeyMap(min(len(dirty), max(buffer_bytes // KEY_BYTES, _BUCKETS_MIN)))
        self._marks = bytearray()  # of all mapped records
        self._first_malformed = dirty.stop
        self.mapped_end = dirty.start
        self.horizon_ms = NEVER
        """The earliest delete horizon among the tombstones and markers that were kept."""
        self.purged_end = 0
        """The offset after the last batch from which an expired tombstone or transaction marker was removed."""
        self._next_mark = 0
        self._unmarked: set[int] = set()  # producers with a kept batch whose marker is still to come
        self._window = range(0)
        self._aborts: dict[int, list[range]] = {}

    def has_room(self, header: BatchHeader) -> bool:
        """Whether the buffer holds the next dirty batch, even if all its keys are new. It always holds the first."""
        return header.record_count * (KEY_BYTES + 2) <= self._free_bytes or not self._marks

    def add_keys(self, header: BatchHeader, batch: bytes) -> MaintenanceSteps:
        """Add the keys of the next dirty batch to the key map."""
        self.mapped_end = header.base_offset + header.last_offset_delta + 1
        attributes = header.attributes
        if attributes & CONTROL or (attributes & TRANSACTIONAL and (yield from self._is_aborted(header))):
            return
        _, runs, marks = yield from self._decode(header, batch)
        first = len(self._marks)
        self._marks += marks
        for number, keys in enumerate(runs):
            if number:
                yield None
            size = self._keys.add(keys, self._marks, first + number * len(runs[0]))
            # C has buckets for a buffer full of keys. They take a ninth of it, also if marks fill the rest.
            self._free_bytes = self._buffer_bytes - len(self._marks) * 9 // 8 - KEY_BYTES * size

    def release(self) -> Steps[None]:
        """Free the key map at the end of the pass."""
        while self._keys.release(_RELEASED_KEYS):
            yield

    def clean(self, header: BatchHeader, batch: bytes) -> Work[Buffer | None]:
        """Return what is left of the next batch: None, `batch` itself, or a new batch."""
        attributes, count, data = header.attributes, header.record_count, None
        if attributes & CONTROL:
            return (yield from self._clean_marker(header, batch))
        if attributes & TRANSACTIONAL and (yield from self._is_aborted(header)):
            marks = bytearray()
        elif header.base_offset >= self.mapped_end:
            marks = bytearray([VALUE]) * count
        elif header.base_offset >= self._first_dirty:
            marks = self._marks[self._next_mark : self._next_mark + count]
            self._next_mark += count
        else:
            data, runs, marks = yield from self._decode(header, batch)
            for number, keys in enumerate(runs):
                if number:
                    yield None
                self._keys.drop_replaced(keys, marks, number * len(runs[0]))
            if TOMBSTONE in marks and self._has_expired(header):
                self.purged_end = header.last_offset + 1
                marks = marks.replace(bytes([TOMBSTONE]), bytes([DROP]))
        kept = len(marks) - marks.count(DROP)
        if not kept and not self._is_among_last(header):
            return None
        if attributes & TRANSACTIONAL:
            self._unmarked.add(header.producer_id)
        if not kept:
            return emptied(header)
        if kept == count and TOMBSTONE not in marks:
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
        return header.base_offset < self._first_malformed or header.is_control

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

    # records

    def _decode(self, header: BatchHeader, batch: bytes) -> Work[tuple[bytes, list[_Keys], bytearray]]:
        """Return a batch's uncompressed records, their keys in a list for each step, and their marks."""
        runs, marks, pos, left = [], bytearray(), 0, header.record_count
        try:
            is_compressed = header.attributes & CODEC_MASK
            data = (yield from self._inflate(header, batch)) if is_compressed else batch[HEADER_SIZE:]
            step = _step_records(left, data)
            while True:
                keys, some_marks, pos = read_keys(data, pos, left if left < step else step)
                runs.append(keys)
                marks += some_marks
                if (left := left - step) <= 0:
                    break
                yield None
            if pos != len(data):
                raise RecordError(f"{len(data) - pos} bytes after the last record")
        except (CompressionError, RecordError) as error:
            self._first_malformed = min(self._first_malformed, header.base_offset)
            text = "%s: compaction keeps the malformed batch at offset %d and all later tombstones: %s"
            self._log.log_dir.warnings.warn("malformed", text, self._log.name, header.base_offset, error)
            return b"", [[]], bytearray([VALUE]) * header.record_count
        return data, runs, marks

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
        step = _step_records(len(marks), data)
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
