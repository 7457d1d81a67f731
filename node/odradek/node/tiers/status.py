"""Describes the state of a partition that this broker leads: its local log, what waits for its upload, and its gaps."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from odradek.common.slices import Steps
from odradek.node.metadata.tiers import TierImage
from odradek.node.partition.partition import LocalPartition
from odradek.node.tiers.copying import upload_start, waiting_segment
from odradek.node.tiers.uploads import Uploads
from odradek.proto.kafka.messages.tiers import LeaderTiers, UnreadableOffsets
from odradek.storage.disk.port import DiskError
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.segment.segment import Segment

_OBJECTS_PER_STEP: Final = 256


def leader_status(
    partition: LocalPartition, tier: TierImage, uploads: Uploads, now_ms: int
) -> Steps[LeaderTiers]:
    log = partition.log
    local_start = log.log_start_offset
    status = LeaderTiers(
        topic_id=partition.topic_id,
        partition=partition.index,
        local_start_offset=max(local_start, tier.first_offset),
    )
    segments = [] if log.local is None else list(log.local.segments)
    status.local_bytes = sum(one.size for one in segments)

    oldest = waiting_segment(partition, tier)
    if oldest is not None:
        start = upload_start(partition, tier)
        status.waiting_bytes = sum(one.size for one in segments[:-1] if one.next_offset > start)
        since_ms = _last_write_ms(log, oldest)
        if (waiting := uploads.waiting.get(partition)) is not None:
            # Retention deletes the oldest segments during an outage too, and that must not hide its length.
            since_ms = min(since_ms, waiting.since_ms)
            status.upload_error = uploads.problem_of(partition)
        status.waiting_ms = max(0, now_ms - since_ms)
        if undecided := log.producers.state.open_transactions(oldest.next_offset):
            status.transaction_producer_id, status.transaction_offset = undecided[0]

    gaps = yield from find_gaps(tier, local_start)
    for gap in gaps:
        status.gaps.append(
            UnreadableOffsets(
                topic_id=partition.topic_id,
                partition=partition.index,
                start_offset=gap.start,
                end_offset=gap.stop,
            )
        )
    return status


def _last_write_ms(log: PartitionLog, segment: Segment) -> int:
    """Return when a segment was last written. Unlike a timer, that survives a restart and a change of the leader.

    Timestamps alone would make a replay of old records look like a long wait."""
    modified_ms = 0
    if log.log_dir.responds:
        with suppress(DiskError):
            modified_ms = log.log_dir.disk.stat(segment.log_path).modified_ms
    return max(modified_ms, segment.max_timestamp)


def find_gaps(tier: TierImage, local_start: int) -> Steps[list[range]]:
    """Return the offsets from the first one on that are in neither tier, as after a restore of older metadata."""
    gaps = []
    offset = tier.first_with(local_start)
    for count, remote in enumerate(tier.stored, 1):
        if offset < min(remote.base_offset, local_start):
            gaps.append(range(offset, min(remote.base_offset, local_start)))
        offset = remote.end_offset
        if not count % _OBJECTS_PER_STEP:
            yield
    if offset < local_start:
        gaps.append(range(offset, local_start))
    return gaps
