"""Computes how many of a log's oldest segments retention deletes. It does no I/O.

Rules (Kafka's UnifiedLog.deleteOldSegments): only from the oldest on, without holes, and never a segment with records
at or above the high watermark. A segment is deleted when its newest record is older than `retention.ms`, when the log
without it still has at least `retention.bytes`, or when it ends at or below the log start offset. The active segment
may be deleted too (by age or start offset): the log then rolls first. With `cleanup.policy=compact` only the rule of
the log start offset applies.

A log that waits for its queues loses nothing by age here, nor by a size limit that it has from the cluster. Only its
leader can know what they have finished, so that raises the log start offset (`node/queues/upkeep/retention`), and the
followers take it over. The same holds for both limits of a log with tiered storage (`node/tiers/retention`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from odradek.storage.log_config import LogConfig

NEVER: Final = 0x7FFFFFFFFFFFFFFF


class SegmentSummary(NamedTuple):
    """What retention needs to know of a segment. `end_offset` is exclusive, and `max_timestamp` is in ms or -1."""

    base_offset: int
    end_offset: int
    size: int
    max_timestamp: int

    def is_overdue(self, retention_ms: int, now_ms: int) -> bool:
        return 0 <= retention_ms < now_ms - self.max_timestamp


def plan_retention(
    segments: Sequence[SegmentSummary],
    config: LogConfig,
    log_start_offset: int,
    high_watermark: int,
    now_ms: int,
) -> int:
    """Return how many of `segments` go, oldest first. The last one is active, and may be empty."""
    deletable = 0
    for segment in segments:
        if segment.end_offset > high_watermark or (not segment.size and segment is segments[-1]):
            break
        deletable += 1
    count = _by_start_offset(segments, log_start_offset)
    if config.is_deleted and not config.remote_storage_enable:
        by_age = 0 if config.waits_for_queues else _by_age(segments, config.retention_ms, now_ms)
        by_size = 0 if config.size_waits_for_queues else _by_size(segments, config.retention_bytes)
        count = max(count, by_age, by_size)
    return min(count, deletable)


def _by_start_offset(segments: Sequence[SegmentSummary], log_start_offset: int) -> int:
    count = 0
    for segment in segments:
        if segment.end_offset > log_start_offset:
            break
        count += 1
    return count


def _by_age(segments: Sequence[SegmentSummary], retention_ms: int, now_ms: int) -> int:
    count = 0
    for segment in segments:
        if not segment.is_overdue(retention_ms, now_ms):
            break
        count += 1
    return count


def _by_size(segments: Sequence[SegmentSummary], retention_bytes: int) -> int:
    if retention_bytes < 0:
        return 0
    excess = sum(segment.size for segment in segments) - retention_bytes
    count = 0
    for segment in segments:
        if segment.size > excess:
            break
        excess -= segment.size
        count += 1
    return count
