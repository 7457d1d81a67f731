"""Compacts one log without blocking the event loop: rewrites its segments with the records that `batch_cleaner` keeps.

A pass maps the keys of as many dirty records as its buffer holds, and rewrites the log up to the last of them. Passes
repeat until the planned range is clean. Segments are replaced from the oldest on, each durably before the next, so a
tombstone or a transaction marker is never removed before the records that it hides. Small segments are merged.
"""

from __future__ import annotations

from collections import deque

from odradek.storage.compaction.batch_cleaner import BatchCleaner
from odradek.storage.compaction.plan import CompactionPlan
from odradek.storage.compaction.rewrite import MERGED_MAX, Rewrite
from odradek.storage.compaction.segment_swap import CleanedSegment
from odradek.storage.disk.maintenance_steps import MaintenanceSteps
from odradek.storage.log.cleaner_checkpoint import CleanerCheckpoint
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.segment.segment import MAX_RELATIVE_OFFSET, Segment
from odradek.storage.segment.sizing import PARTS, segment_limit


class Compaction(Rewrite):
    """One run of the log cleaner over one log. Construct it right after computing `plan`, and call `run` once."""

    def __init__(self, log: PartitionLog, plan: CompactionPlan, now_ms: int, buffer_bytes: int) -> None:
        assert plan.is_due, f"{log.name}: {plan}"
        super().__init__(log, now_ms)
        self._plan = plan
        self._buffer_bytes = buffer_bytes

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

    def _replace_some(self, cleaner: BatchCleaner, left: deque[Segment]) -> MaintenanceSteps:
        """Clean one or more of the oldest segments still to be cleaned, and replace them by one new segment."""
        output = self._output = CleanedSegment(self._log, self._local, left[0].base_offset)
        yield from output.create()
        for _ in range(MERGED_MAX):
            yield from self._clean(cleaner, left.popleft(), output)
            if not left or not self._may_merge(output.segment, left[0]):
                break
        old, horizon_ms = self._local.cleaned, cleaner.horizon_ms
        first_dirty = max(old.first_dirty, min(output.end_offset, cleaner.mapped_end))
        if left:
            horizon_ms = min(old.horizon_ms, horizon_ms)
        cleaned = CleanerCheckpoint(first_dirty, horizon_ms, old.finished_end)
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
