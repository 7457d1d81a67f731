"""Decides which messages of a partition may be deleted, and deletes them. Nothing else raises a queue's log start.

A message may go when each queue that reads it has finished it, and the coordinator has stored that. No permission to
delete is stored or reused, so whatever fails, the messages stay.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.admin.actions import manage
from odradek.node.queues.leader.service import ShareService
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.progress import first_dead
from odradek.node.queues.state.queue import ShareQueue
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ManageSharePartitionRequest, ShareAction, ShareCounts


class StoredCount(NamedTuple):
    """The count of one queue in one partition. What it counts as finished is stored as finished."""

    group_id: str
    state: ShareQueue
    """The state that was counted. A reset or a change of leader replaces it."""
    counts: ShareCounts


async def count_stored(shares: ShareService, group_id: str, partition: LocalPartition) -> StoredCount:
    """Expire what is due in one queue, and count it. Raises ShareError."""
    request = ManageSharePartitionRequest(
        group_id=group_id, topic_id=partition.topic_id, partition=partition.index, action=ShareAction.DESCRIBE
    )
    response = await manage(shares, request)
    share = shares.loaded(group_id, (partition.topic_id, partition.index))
    if share is None or (state := share.queue) is None:
        raise ShareError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    # The count may include an accept that is still being written.
    if error := await share.stored().wait():
        raise ShareError(error)
    return StoredCount(group_id, state, response.counts)


def first_needed(shares: ShareService, partition: LocalPartition, count: StoredCount) -> int:
    """Return the first offset that a queue still needs. That is 0 if the count is outdated."""
    share = shares.loaded(count.group_id, (partition.topic_id, partition.index))
    if share is None or share.queue is not count.state:
        return 0
    needed = [count.counts.start_offset, first_dead(count.state.progress.dead_letters)]
    if spans := count.state.open.spans:  # a redrive may have opened a message since the count
        needed.append(spans[0].first)
    return min(needed)


def holds_log(partition: LocalPartition, count: StoredCount) -> bool:
    """Whether a queue needs the log's first record, which it then does until it changes."""
    needed = min(count.counts.start_offset, first_dead(count.state.progress.dead_letters))
    return needed <= partition.log.offsets.log_start


def delete_finished(
    shares: ShareService, partition: LocalPartition, counts: Iterable[StoredCount], end: int
) -> bool:
    """Raise the log start offset towards `end`, and return whether it has moved.

    `counts` must have one count for each queue that reads the partition."""
    replicas = shares.ports.replicas
    if replicas.find(partition.topic, partition.index) is not partition or not shares.ports.lease.is_held():
        return False
    for count in counts:
        end = min(end, first_needed(shares, partition, count))
    return end > partition.log.offsets.log_start and not replicas.delete_before(partition, end)
