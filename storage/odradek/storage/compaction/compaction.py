"""Compacts one log without blocking the event loop: rewrites its segments with the records that `batch_cleaner` keeps.

A pass maps the keys of as many dirty records as its buffer holds, and rewrites the log up to the last of them. Passes
repeat until the planned range is clean. Segments are replaced from the oldest on, each durably before the next, so a
tombstone or a transaction marker is never removed before the records that it hides. Small segments are merged.

Compaction stops if the log is truncated, moved, deleted or no longer a compacted topic. Retention removes no files
meanwhile. The CRC and the offset of every batch are checked, because a new CRC would hide corruption.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from contextlib import closing
from typing import Final

from google_crc32c import value as crc32c

from odradek.common.slices import as_long_as
from odradek.proto.kafka.record_batch import (
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC,
    OFFSET_OF_ATTRIBUTES,
    BatchHeader,
    parse_header,
)
from odradek.storage.compaction.batch_cleaner import STEP_RECORDS, BatchCleaner, Work
from odradek.storage.compaction.plan import CompactionPlan
from odradek.storage.compaction.segment_swap import CleanedSegment
from odradek.storage.disk.maintenance_steps import BlockingJob, MaintenanceSteps, in_worker
from odradek.storage.disk.port import DiskError, DiskFullError, File, NotCachedError, warming
from odradek.storage.log.cleaner_checkpoint import CleanerCheckpoint
from odradek.storage.log.local_log import LocalLog
from odradek.storage.log.partition_log import PartitionLog
from odradek.storage.segment.segment import MAX_RELATIVE_OFFSET, CorruptSegmentError, Segment
from odradek.storage.segment.sizing import PARTS, segment_limit

_READ_BYTES: Final = 64 * 1024
_WARMED_BYTES: Final = 4 << 20
_BATCH_RECORDS: Final = STEP_RECORDS // 8
"""The overhead of one batch, as a number of records, in the count that decides when to yield to the event loop."""
_MERGED_MAX: Final = 16
"""The most segments merged into one, because their files are renamed without yielding to the event loop."""


class Compaction:
    """One run of the log cleaner over one log. Construct it right after computing `plan`, and call `run` once."""

    def __init__(self, log: PartitionLog, plan: CompactionPlan, now_ms: int, buffer_bytes: int) -> None:
        local = log.load()
        assert local is not None and plan.is_due, f"{log.name}: {plan}"
        self._log = log
        self._local: LocalLog = local
        self._plan = plan
        self._buffer_bytes = buffer_bytes
        self.now_ms = now_ms
        """The current time, kept up to date by the caller. Delete horizons and `file.delete.delay.ms` count from it."""
        self._version = local.segments.generation, local.segments[0].base_offset
        self._output: CleanedSegment | None = None
        self.is_cancelled = False
        """Set by the caller to stop the compaction at its next `yield`."""
        self.has_failed = False
        self.read_bytes = 0
        self.written_bytes = 0

    def run(self) -> MaintenanceSteps:
        """Compact the log. Raises nothing. If the generator is closed early, loading the log later cleans up."""
        log, local, log_dir = self._log, self._local, self._local.log_dir
        local.is_compacting = not local.is_truncating
        try:
            with closing(self._passes()) as passes:
                for step in passes:
                    yield step
                    is_cut = self._version != (local.segments.generation, local.segments[0].base_offset)
                    if is_cut or not local.is_compacting or self.is_cancelled or not log_dir.responds:
                        break
        except DiskError as error:
            self._on_error(error)
        finally:
            local.is_compacting = False
            if self._output is not None:
                self._output.segment.unload()
        if self._is_usable():
            try:
                if self._output is not None:
                    yield from as_long_as(self._is_usable, self._output.give_up())
            except DiskError as error:
                self._on_error(error)
            log.request_maintenance()

    def _is_usable(self) -> bool:
        return self._local.log_dir.responds and self._log.is_loaded and self._log.load() is self._local

    def _on_error(self, error: DiskError) -> None:
        self.has_failed = True
        log_dir = self._local.log_dir
        if isinstance(error, DiskFullError):
            log_dir.warnings.warn("compaction", "compaction waits until the disk has free space: %s", error)
        else:
            log_dir.on_error(error)

    def _passes(self) -> MaintenanceSteps:
        local, end = self._local, self._plan.end_offset
        yield None  # the log may have changed since the plan was made
        while True:
            segments = [segment for segment in local.segments if segment.base_offset < end]
            dirty = range(max(local.cleaned.first_dirty, segments[0].base_offset), end)
            cleaner = BatchCleaner(
                self._log, dirty, self.now_ms, self._buffer_bytes, may_purge=self._plan.may_purge
            )
            yield from self._map_keys(cleaner, segments)
            left = deque(segment for segment in segments if segment.base_offset < cleaner.mapped_end)
            while left:
                yield from self._replace_some(cleaner, left)
            yield from cleaner.release()
            if cleaner.mapped_end >= end:
                return

    def _map_keys(self, cleaner: BatchCleaner, segments: list[Segment]) -> MaintenanceSteps:
        for segment in segments:
            for batches in self._read(segment) if segment.next_offset > cleaner.mapped_end else ():
                if not isinstance(batches, list):
                    yield batches
                    continue
                for header, batch in batches:
                    if header.base_offset + header.last_offset_delta >= cleaner.mapped_end:
                        if not cleaner.has_room(header):
                            return
                        yield from cleaner.add_keys(header, batch)

    def _clean(self, cleaner: BatchCleaner, segment: Segment, output: CleanedSegment) -> MaintenanceSteps:
        for batches in self._read(segment):
            if not isinstance(batches, list):
                yield batches
                continue
            for header, batch in batches:
                kept = yield from cleaner.clean(header, batch)
                if kept is None:
                    output.skip(header)
                else:
                    output.keep(kept, header if kept is batch else parse_header(kept))
                    self.written_bytes += len(kept)
            if output.is_due:
                yield from output.write()
        yield from output.write()

    def _replace_some(self, cleaner: BatchCleaner, left: deque[Segment]) -> MaintenanceSteps:
        """Clean one or more of the oldest segments still to be cleaned, and replace them by one new segment."""
        output = self._output = CleanedSegment(self._log, self._local, left[0].base_offset)
        yield from output.create()
        for _ in range(_MERGED_MAX):
            yield from self._clean(cleaner, left.popleft(), output)
            if not left or not self._may_merge(output.segment, left[0]):
                break
        old, horizon_ms = self._local.cleaned, cleaner.horizon_ms
        first_dirty = max(old.first_dirty, min(output.end_offset, cleaner.mapped_end))
        cleaned = CleanerCheckpoint(first_dirty, min(old.horizon_ms, horizon_ms) if left else horizon_ms)
        purge_point = None
        if cleaner.purged_end > output.segment.base_offset:
            purge_point = self._local.purge_point.after_purge(cleaner.purged_end, self.now_ms)
        yield from output.swap(self.now_ms, cleaned, purge_point)
        self._output = None

    def _may_merge(self, output: Segment, segment: Segment) -> bool:
        """Whether `segment` may be merged into the cleaned segment `output`. A small one may exceed the size limit."""
        # If small outputs kept the limit too, the segments of a log that shrinks would never merge.
        config, size = self._log.config, output.size + segment.size
        bytes_max = segment_limit(self._local.segments, config, self._local.log_dir.segment_bounds)
        if size > bytes_max and output.size > bytes_max // 8:
            return False
        if max(size, segment.next_offset - 1 - output.base_offset) > MAX_RELATIVE_OFFSET:
            return False
        if not config.is_deleted or config.retention_ms < 0 or output.max_timestamp < 0:
            return True
        # Retention deletes whole segments, so one that always takes newer records would never be deleted.
        period_ms = config.retention_ms // PARTS + 1
        return output.max_timestamp // period_ms >= segment.max_timestamp // period_ms

    def _read(self, segment: Segment) -> Iterator[list[tuple[BatchHeader, bytes]] | BlockingJob | None]:
        """Yield a segment's CRC-checked batches in short lists. The caller must re-yield any item that is no list."""
        position, offset, size, wanted = 0, segment.base_offset, segment.size, _READ_BYTES
        with closing(self._local.log_dir.disk.open(segment.log_path)) as file:
            while size - position >= HEADER_SIZE:
                chunk = yield from self._pread(file, position, min(wanted, size - position))
                batches, work, at, wanted = [], 0, 0, _READ_BYTES
                while len(chunk) - at >= HEADER_SIZE:
                    header = parse_header(chunk, at)
                    end = at + header.batch_length + LOG_OVERHEAD
                    if header.base_offset != offset or not at + HEADER_SIZE <= end <= size - position:
                        raise self._damage(segment, offset)
                    if end > len(chunk):
                        wanted = max(wanted, end - at + HEADER_SIZE)
                        break
                    if header.magic != MAGIC or crc32c(chunk[at + OFFSET_OF_ATTRIBUTES : end]) != header.crc:
                        raise self._damage(segment, offset)
                    batches.append((header, chunk[at:end]))
                    at, offset = end, offset + header.last_offset_delta + 1
                    work += header.record_count + _BATCH_RECORDS
                    if work >= STEP_RECORDS:
                        yield batches
                        yield None
                        batches, work = [], 0
                yield batches
                position += at
                self.read_bytes += at
        if offset != segment.next_offset:
            raise self._damage(segment, offset)

    def _pread(self, file: File, position: int, size: int) -> Work[bytes]:
        log_dir = self._local.log_dir
        try:
            data = file.pread_cached(position, size)
        except NotCachedError as miss:
            miss.length = max(size, min(_WARMED_BYTES, file.size - position))
            yield from in_worker(log_dir.path, warming(log_dir.disk, miss))
            data = file.pread(position, size)
        if len(data) < size:
            raise CorruptSegmentError(file.path, f"ends before byte {position + size}")
        yield None
        return data

    def _damage(self, segment: Segment, offset: int) -> CorruptSegmentError:
        error = CorruptSegmentError(segment.log_path, f"no intact batch at offset {offset}")
        self._local.on_unreadable(offset, error)
        return error
