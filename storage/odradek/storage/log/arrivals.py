"""Finds the age of a queue topic's segment, which counts from the arrival of its records."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from itertools import islice

from odradek.proto.kafka.record_batch import BatchHeader
from odradek.storage.log.local_log import LocalLog
from odradek.storage.log.retention import SegmentSummary
from odradek.storage.log_config import LogConfig
from odradek.storage.segment.segment import CorruptSegmentError, Segment
from odradek.storage.validation.arrival import NEAR_MS


def summary_by_arrival(local: LocalLog, segment: Segment, config: LogConfig, now_ms: int) -> SegmentSummary:
    """Describe a segment for retention, with its latest arrival in place of its greatest timestamp. Raises DiskError.

    It reads only if that timestamp would delete the segment now, or lies in the future."""
    found = local.summary(segment)
    if segment.max_timestamp < 0 and _has_only_gaps(local, segment):
        return found._replace(max_timestamp=0)
    if config.retention_ms < 0 or 0 <= now_ms - found.max_timestamp <= config.retention_ms:
        return found
    headers: list[BatchHeader] = []
    if segment.size and segment.max_timestamp >= 0:
        local.segments.use(segment)
        with suppress(CorruptSegmentError):  # retention is how a log gets rid of damage
            # The last batch arrived last, but one from before the topic had a queue does not say when.
            for offset in (segment.max_timestamp_offset, segment.next_offset - 1):
                headers += islice(_batches_back_from(segment, offset), 1)
    times = [header.written_ms for header in headers]
    if headers and not (headers[-1].arrival_ms or headers[-1].is_control):
        # The last batch may have waited in its producer for up to NEAR_MS, while others arrived. The time of the file
        # says for how long, but a copy renews that time, and a power cut may set it back.
        modified_ms = local.log_dir.disk.stat(segment.log_path).modified_ms
        latest_ms = max(modified_ms, found.max_timestamp)
        times.append(min(latest_ms, headers[-1].written_ms + NEAR_MS))
    return found._replace(max_timestamp=max(times, default=found.max_timestamp))


def _batches_back_from(segment: Segment, offset: int) -> Iterator[BatchHeader]:
    """Yield the batches with records, from the one at `offset` to the segment's first.

    A batch that compaction has emptied has lost its arrival, and keeps its producer's time, however wrong."""
    while offset >= segment.base_offset and (found := next(segment.scan(segment.locate(offset)), None)):
        _, header = found
        if header.record_count:
            yield header
        offset = min(offset, header.base_offset) - 1


def _has_only_gaps(local: LocalLog, segment: Segment) -> bool:
    """Whether compaction has left nothing of a segment. The time of its file then says nothing of its age."""
    if not segment.size:
        return False
    local.segments.use(segment)
    with suppress(CorruptSegmentError):
        return not any(header.record_count for _, header in segment.scan(0))
    return False
