"""Keeps a restore, a standby or a migration from filling a topic faster than its segments are uploaded.

Producers are never held back like that. But these commands bring a whole history, which may be many times the disks.
"""

from __future__ import annotations

from typing import Final

from odradek.node.metadata.tiers import TierImage
from odradek.node.partition.partition import LocalPartition
from odradek.node.tiers.copying import upload_start, waiting_segment
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.standby import FENCED
from odradek.storage.partition.append_result import AppendResult

WAITING_SEGMENTS_MAX: Final = 3


def filling_refusal(partition: LocalPartition, tier: TierImage, upload_problem: str) -> AppendResult | None:
    """Return the retriable error for restored batches, if too many segments of the partition wait for their upload."""
    if not _is_behind(partition, tier):
        return None
    if not upload_problem:
        return AppendResult.failed(
            ErrorCode.THROTTLING_QUOTA_EXCEEDED, "it waits for its uploads to tiered storage"
        )
    if partition.log.config.restore_id.startswith(FENCED):  # a promotion must not depend on the store
        return None
    return AppendResult.failed(
        ErrorCode.KAFKA_STORAGE_ERROR, f"its uploads to tiered storage fail: {upload_problem}"
    )


def _is_behind(partition: LocalPartition, tier: TierImage) -> bool:
    """A segment with an open transaction does not count, because its marker has yet to be appended."""
    local = partition.log.local
    if local is None or waiting_segment(partition, tier) is None:
        return False
    first = local.segments.number_of(upload_start(partition, tier))
    return local.segments.number_of(partition.last_stable_offset) - first >= WAITING_SEGMENTS_MAX
