"""Applies a leader's list of unfinished offsets to this node's replica of a partition (CompactQueue).

The list deletes records for good. So the replica takes it only from its present leader, and only if both logs have the
same records at those offsets, which after an unclean election they may not.
"""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.common import slices
from odradek.node.log_dirs.cleaner import LogCleaner
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.leader.ports import SharePorts
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import CompactQueueRequest
from odradek.storage.log.leader_epoch_cache import EpochEntry, LeaderEpochCache
from odradek.storage.queue.unfinished import UnfinishedOffsets

_WAIT_S: Final = 5.0
"""How long a request waits for its compaction. That goes on afterwards, and the leader asks again."""


async def compact_replica(ports: SharePorts, cleaner: LogCleaner, request: CompactQueueRequest) -> ErrorCode:
    """Return NONE once the list is applied. After any error, the leader may repeat it."""
    if not _is_well_formed(request):
        return ErrorCode.INVALID_REQUEST
    partition = await _find(ports, request)
    if isinstance(partition, ErrorCode):
        return partition
    if partition.replica.leader_epoch != request.leader_epoch:
        return ErrorCode.FENCED_LEADER_EPOCH
    unfinished = UnfinishedOffsets(request.unfinished)
    has_all = partition.log.offsets.high_watermark >= unfinished.end
    if not _has_records_of_leader(partition, request):
        return ErrorCode.OFFSET_NOT_AVAILABLE
    if cleaner.is_compacting_queue(partition.log):
        return ErrorCode.REQUEST_TIMED_OUT
    compaction = cleaner.compact_queue(partition, unfinished)
    await asyncio.wait([compaction], timeout=_WAIT_S)
    is_applied = compaction.done() and not compaction.cancelled() and compaction.result()
    return ErrorCode.NONE if is_applied and has_all else ErrorCode.REQUEST_TIMED_OUT


def _is_well_formed(request: CompactQueueRequest) -> bool:
    borders = request.unfinished
    return len(borders) % 2 == 1 and borders == sorted(borders) and len(request.epochs) % 2 == 0


async def _find(ports: SharePorts, request: CompactQueueRequest) -> LocalPartition | ErrorCode:
    topic = ports.image().topics_by_id.get(request.topic_id)
    if topic is None:
        return ErrorCode.UNKNOWN_TOPIC_ID
    await slices.run(ports.replicas.prepare(topic.name, request.partition))
    partition = ports.replicas.find_local(topic.name, request.partition)
    if isinstance(partition, ErrorCode):
        return partition
    if partition.topic_id != request.topic_id:
        return ErrorCode.UNKNOWN_TOPIC_ID
    return ErrorCode.INVALID_TOPIC_EXCEPTION if partition.log.queue is None else partition


def _has_records_of_leader(partition: LocalPartition, request: CompactQueueRequest) -> bool:
    """Whether the replica's committed records below the list's end are the leader's. It compacts no others.

    Two logs that have the same leader epoch at an offset are the same up to there."""
    # The record at the list's end counts too, because the logs may begin with it.
    last_offset = min(partition.log.offsets.high_watermark - 1, request.unfinished[-1])
    leaders = LeaderEpochCache(map(EpochEntry, request.epochs[::2], request.epochs[1::2]))
    return 0 <= leaders.epoch_for(last_offset) == partition.log.epoch_at(last_offset)
