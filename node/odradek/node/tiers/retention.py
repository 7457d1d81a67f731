"""Computes up to which offset the leader of a tiered partition deletes records, locally or in both tiers.

`retention.ms` and `retention.bytes` count each record once, in whichever tier it is. They hold even if the store is
away, and then delete records that were never uploaded. `local.retention.*` frees only what the store has. Both delete
whole objects or segments, from the oldest on. The generators raise DiskError.
"""

from __future__ import annotations

from collections.abc import Callable

from odradek.common.slices import Steps
from odradek.node.metadata.tiers import TierImage
from odradek.storage.directory.partition_offsets import PartitionOffsets
from odradek.storage.log.local_log import LocalLog
from odradek.storage.log.retention import SegmentSummary
from odradek.storage.log_config import LogConfig
from odradek.storage.partition.upkeep import checked_summary
from odradek.storage.segment.segment import Segment

RetentionRule = Callable[[LocalLog, LogConfig, TierImage, int], Steps[int]]


class _Limits:
    """Applies a limit of age and one of size to the objects or segments of a partition, from the oldest on."""

    def __init__(self, retention_ms: int, retention_bytes: int, size: int, now_ms: int) -> None:
        self._retention_ms = retention_ms
        self._excess = size - retention_bytes if retention_bytes >= 0 else -1
        self._now_ms = now_ms
        self.end_offset = 0
        """The end of the last one that goes."""

    def deletes(self, oldest: SegmentSummary) -> bool:
        if oldest.size > self._excess and not oldest.is_overdue(self._retention_ms, self._now_ms):
            return False
        self._excess -= oldest.size
        self.end_offset = oldest.end_offset
        return True


def expired_end(local: LocalLog, config: LogConfig, tier: TierImage, now_ms: int) -> Steps[int]:
    """Return the offset below which the records exceed the retention of both tiers together, or 0."""
    if not config.is_deleted or (config.retention_ms < 0 and config.retention_bytes < 0):
        return 0
    start = max(tier.end_offset, local.offsets.log_start)
    only_local = [one for one in local.segments if one.size and one.next_offset > start]
    sizes = [size_from(local, segment, start) for segment in only_local]
    limits = _Limits(config.retention_ms, config.retention_bytes, tier.stored.size + sum(sizes), now_ms)

    for remote in tier.stored:
        if not limits.deletes(
            SegmentSummary(remote.base_offset, remote.end_offset, remote.size, remote.newest_ms)
        ):
            return limits.end_offset
        yield
    for segment, size in zip(only_local, sizes, strict=True):
        summary = yield from checked_summary(local, segment, local.summary, config.retention_ms, now_ms)
        if summary.end_offset > local.offsets.high_watermark:
            break
        if not limits.deletes(summary._replace(size=size)):
            break
        yield
    return limits.end_offset


def freed_end(local: LocalLog, config: LogConfig, tier: TierImage, now_ms: int) -> Steps[int]:
    """Return the offset below which the local segments are stored and exceed the local retention, or 0.

    That may be the log's end. An empty log needs no leader epoch, because every later leader continues the stored
    records (`partition/tier_fit`), and a follower that may differ before them starts over (`follower/catch_up`)."""
    segments = [one for one in local.segments if one.size and one.next_offset > local.offsets.log_start]
    size = sum(segment.size for segment in segments)
    limits = _Limits(config.local_ms, config.local_bytes, size, now_ms)
    end = stored_end(local.offsets, tier)
    for segment in segments:
        if segment.next_offset > end or not limits.deletes(_local_summary(local, segment, now_ms)):
            break
        yield
    return limits.end_offset


def stored_end(offsets: PartitionOffsets, tier: TierImage) -> int:
    """Return the offset below which a replica's records may leave its disk."""
    return min(tier.end_offset, offsets.last_stable)


def _local_summary(local: LocalLog, segment: Segment, now_ms: int) -> SegmentSummary:
    """Describe a segment for local retention. With a timestamp in the future, it counts as old as its file.

    One producer with a wrong clock would otherwise keep this segment and all later ones on the disks."""
    summary = local.summary(segment)
    if summary.max_timestamp <= now_ms:
        return summary
    return summary._replace(max_timestamp=local.log_dir.disk.stat(segment.log_path).modified_ms)


def size_from(local: LocalLog, segment: Segment, offset: int) -> int:
    """Return the bytes of a segment from the batch with `offset` on. Raises DiskError."""
    if offset <= segment.base_offset:
        return segment.size
    local.segments.use(segment)
    return segment.size - segment.locate(offset)
