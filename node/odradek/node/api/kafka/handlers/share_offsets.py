"""Handles DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets, on `groups/share/state`.

Source: Kafka 4.4's `GroupCoordinatorService` and `GroupMetadataManager`, for the errors.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import partial
from typing import Final

from odradek.common.slices import Steps, collect, in_order, run
from odradek.node.api.kafka.handlers.modern_groups import why_off
from odradek.node.coordinator.result import MachineContext, Result, Token
from odradek.node.coordinator.runtime import Shard
from odradek.node.groups.group import SHARE, GroupError
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.share.records import QueueEnd, ShareStateTombstone
from odradek.node.groups.share.state import ShareReset, ShareStates, TopicStates
from odradek.node.metadata import guards
from odradek.node.metadata.image import MetadataImage, ResourceType, TopicImage
from odradek.node.node import Node
from odradek.node.queues.admin.resets import unload_at_leaders
from odradek.node.queues.catalog.leader_counts import (
    LEADERS_TIMEOUT_S,
    AskedPartition,
    Purpose,
    count_at_leaders,
)
from odradek.node.queues.limits.limited_topics import listed_topics
from odradek.node.queues.limits.permissions import remove_topics
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import after
from odradek.proto.kafka.codec import encode_to_bytes
from odradek.proto.kafka.error_responses import error_response_steps, with_errors
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ManageSharePartitionRequest,
    RestoreShareGroupRequest,
    RestoreShareGroupResponse,
    ShareAction,
    ShareCounts,
    SharePartitionUpdate,
)
from odradek.proto.kafka.messages.share import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
)
from odradek.proto.kafka.schema import ZERO_UUID

_Group = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseGroup
_Topic = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseTopic
_Partition = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponsePartition
_DeletedTopic = DeleteShareGroupOffsetsResponse.DeleteShareGroupOffsetsResponseTopic
_Place = tuple[str, str, bytes, int]
"""A group id, the name and the id of a topic, and a partition."""
_Stored = dict[_Place, tuple[_Partition, SharePartitionUpdate]]

_UNKNOWN: Final = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
_GUARDED: Final = (ErrorCode.INVALID_REQUEST, ErrorCode.POLICY_VIOLATION)


async def describe(
    node: Node, context: RequestContext, request: DescribeShareGroupOffsetsRequest, version: int
) -> DescribeShareGroupOffsetsResponse:
    """Answer with the stored start offsets, and then let the leaders correct them and add the lag.

    In a queue topic the stored one does not advance, so it is -1 without the leader's answer. That is no error: Java's
    admin client omits a partition that has one, and `--to-current` then resets it to its end. A request for counts
    keeps the stored one, which tells it a silent leader from a partition without state. `only_stored` asks no leader.

    A request for several groups is a listing, for which the leaders count in bulk.
    """
    if message := await _why_off(node):
        return await run(error_response_steps(request, ErrorCode.UNSUPPORTED_VERSION, message))
    shards = await run(collect(node.coordinators.shard(one.group_id) for one in request.groups))
    distinct = dict.fromkeys(shards)
    errors = dict(zip(distinct, await asyncio.gather(*map(Shard.confirm, distinct)), strict=True))
    response, image = DescribeShareGroupOffsetsResponse(), node.image
    stored: _Stored = {}
    by_leader: dict[int, list[AskedPartition]] = {}

    def read() -> Steps[None]:
        for asked, shard in zip(request.groups, shards, strict=True):
            response.groups.append(group := _Group(group_id=asked.group_id, error_code=errors[shard]))
            if not group.error_code:
                states = shard.machine(ShareStates).groups.get(asked.group_id, {})
                group.topics = yield from _stored_topics(asked, states, image, stored)
                ends = shard.machine(ShareStates).ends.get(asked.group_id, {})
                for topic in group.topics if request.include_counts and asked.topics else ():
                    topic.ends_at_deletion = ends[topic.topic_id].offsets if topic.topic_id in ends else []
                    yield
            yield
        for place, (partition, state) in () if request.only_stored else stored.items():
            if not request.include_counts and node.log_config(place[1]).queue_enable:
                partition.start_offset = -1
            if (known := image.partition(place[1], place[3])) is not None and known.leader >= 0:
                on_count = partial(_fill_in, partition, with_counts=request.include_counts)
                by_leader.setdefault(known.leader, []).append(AskedPartition(*place[:2], state, on_count))
            yield

    await run(read())
    purpose = Purpose.LISTING if len(request.groups) > 1 else Purpose.ONE_QUEUE
    await count_at_leaders(node.router, by_leader, purpose)
    return response


def _stored_topics(
    asked: DescribeShareGroupOffsetsRequest.DescribeShareGroupOffsetsRequestGroup,
    states: TopicStates,
    image: MetadataImage,
    stored: _Stored,
) -> Steps[list[_Topic]]:
    """Describe a group's partitions from its state, and note in `stored` those that have a start offset."""
    wanted: Iterable[tuple[str, list[int] | None]]
    if asked.topics is None:
        known = filter(None, map(image.topics_by_id.get, list(states)))
        wanted = yield from in_order((one.name, None) for one in known)
    else:
        wanted = ((one.topic_name, one.partitions) for one in asked.topics)
    topics = []
    for name, indexes in wanted:
        topic = image.topic(name)
        topic_id, count = (ZERO_UUID, 0) if topic is None else (topic.topic_id, len(topic.partitions))
        topics.append(described := _Topic(topic_name=name, topic_id=topic_id))
        of_topic = states.get(topic_id, {})
        # Partitions that were added after the group met the topic start at 0, and have no state until a fetch.
        added = range(next((one.partition_count for one in of_topic.values()), count), count)
        for index in range(count) if indexes is None else indexes:
            partition = _Partition(partition_index=index, start_offset=0 if index in added else -1)
            if (state := of_topic.get(index)) is not None:
                partition.start_offset, partition.leader_epoch = (
                    state.start_offset,
                    max(state.leader_epoch, 0),
                )
            if partition.start_offset >= 0:
                counted = state or SharePartitionUpdate(topic_id=topic_id, partition=index, start_offset=0)
                partition, _ = stored.setdefault(
                    (asked.group_id, name, topic_id, index), (partition, counted)
                )
            if indexes is not None or state is not None or index in added:
                described.partitions.append(partition)
            yield
        yield
    return topics


def _fill_in(partition: _Partition, counts: ShareCounts, *, with_counts: bool) -> None:
    partition.start_offset = counts.start_offset
    partition.lag = counts.lag
    partition.counts = encode_to_bytes(counts, 0) if with_counts else b""


async def alter(
    node: Node, context: RequestContext, request: AlterShareGroupOffsetsRequest, version: int
) -> AlterShareGroupOffsetsResponse:
    """Set start offsets, and create the group if there is none. With `only_missing`, only where it has none."""
    await node.current()  # a client may have created the topic just now
    response, group_id = AlterShareGroupOffsetsResponse(), request.group_id
    offsets = await run(_checked_offsets(request, response, node.image))
    if not offsets and bool(await run(with_errors(response, _GUARDED))):
        return response  # without creating the group
    try:
        states = await _states(node, context, request, version, may_have_members=request.only_missing)
    except GroupError as refusal:
        return AlterShareGroupOffsetsResponse(error_code=refusal.error, error_message=refusal.message)
    if request.only_existing and group_id not in node.coordinators.shard(group_id).machine(GroupShard).groups:
        message = f"Share group {group_id} was deleted."
        return AlterShareGroupOffsetsResponse(error_code=ErrorCode.GROUP_ID_NOT_FOUND, error_message=message)
    present = states.groups.get(group_id, {})
    if request.only_missing:
        offsets = [
            one
            for one in offsets
            if (state := present.get(one[0].topic_id, {}).get(one[1])) is None or state.start_offset < 0
        ]

    def reset(shard: GroupShard, command: ShareReset, token: Token, now: MachineContext) -> Result[ErrorCode]:
        out = states.reset(command, token, now)
        shard.create_share_group(
            group_id, now, out
        )  # in the same entry, so that no member finds it without them
        return out

    replaced = _with_state(present, offsets)
    error = await node.coordinators.write(GroupShard, group_id, reset, ShareReset(group_id, offsets)).wait()
    if error:
        return AlterShareGroupOffsetsResponse(error_code=error)
    if not request.only_missing:
        await unload_at_leaders(node.router, group_id, replaced)
    return response


def _with_state(
    states: TopicStates, offsets: list[tuple[TopicImage, int, int]]
) -> list[tuple[TopicImage, int]]:
    return [(topic, index) for topic, index, _ in offsets if index in states.get(topic.topic_id, ())]


def _checked_offsets(
    request: AlterShareGroupOffsetsRequest, response: AlterShareGroupOffsetsResponse, image: MetadataImage
) -> Steps[list[tuple[TopicImage, int, int]]]:
    """Return the offsets that are valid, and put the outcome of each into the response."""
    offsets = {}
    for asked in request.topics:
        name, topic = asked.topic_name, image.topic(asked.topic_name)
        result = response.AlterShareGroupOffsetsResponseTopic(
            topic_name=name, topic_id=ZERO_UUID if topic is None else topic.topic_id
        )
        response.responses.append(result)
        refusal = guards.share_subscription(image, request.group_id, name)
        if refusal is None and not request.only_missing:
            refusal = guards.share_offset_change(image, request.group_id, name)
        for one in asked.partitions:
            index = one.partition_index
            result.partitions.append(
                outcome := response.AlterShareGroupOffsetsResponsePartition(partition_index=index)
            )
            if topic is None or not 0 <= index < len(topic.partitions):
                outcome.error_code, outcome.error_message = _UNKNOWN, "There is no such topic or partition."
            elif refusal is not None:
                outcome.error_code, outcome.error_message = refusal
            elif one.start_offset < -1:
                outcome.error_code = ErrorCode.INVALID_REQUEST
                outcome.error_message = (
                    "A start offset must be at least 0, or -1 for share.auto.offset.reset."
                )
            else:
                offsets[name, index] = topic, index, one.start_offset
            yield
        yield
    return list(offsets.values())


async def delete(
    node: Node, context: RequestContext, request: DeleteShareGroupOffsetsRequest, version: int
) -> DeleteShareGroupOffsetsResponse:
    """Drop a group's state in some topics. It then starts there by `share.auto.offset.reset` again.

    A queue no longer reads those topics."""
    await node.current()  # the metadata of a starting node lacks queues
    response, group_id, image = DeleteShareGroupOffsetsResponse(), request.group_id, node.image
    known: dict[bytes, _DeletedTopic] = {}

    def look_up() -> Steps[None]:
        for one in request.topics:
            result = response.DeleteShareGroupOffsetsResponseTopic(topic_name=one.topic_name)
            if (topic := image.topic(one.topic_name)) is None:
                result.error_code, result.error_message = _UNKNOWN, "There is no such topic."
            elif refusal := guards.share_offset_change(image, group_id, topic.name):
                result.error_code, result.error_message = refusal
            else:
                result.topic_id = topic.topic_id
                result = known.setdefault(topic.topic_id, result)
            response.responses.append(result)
            yield

    await run(look_up())
    own = image.config(ResourceType.GROUP, group_id)
    try:
        if known and guards.is_kept_queue(own):
            states = await _states(node, context, request, version, must_exist=True)
            await _keep_needed_topics(node, image, group_id, set(states.groups.get(group_id, ())), known)
        limited = set(listed_topics(own)).intersection(result.topic_name for result in known.values())
        if limited:
            await _states(node, context, request, version, must_exist=True)
            if await remove_topics(node.router, group_id, sorted(limited)):
                return DeleteShareGroupOffsetsResponse(error_code=ErrorCode.COORDINATOR_NOT_AVAILABLE)
        states = await _states(node, context, request, version, must_exist=True)
    except GroupError as refusal:
        return DeleteShareGroupOffsetsResponse(error_code=refusal.error, error_message=refusal.message)
    for topic_id in known.keys() - states.groups.get(group_id, {}).keys():
        result = known.pop(topic_id)
        result.error_code, result.error_message = _UNKNOWN, "There is no offset information to delete."
    tombstone = ShareStateTombstone(group_id=group_id, topic_ids=list(known))
    deleted = [
        (image.topics_by_id[topic_id], index)
        for topic_id in known
        for index in states.groups[group_id][topic_id]
    ]
    error = await node.coordinators.write(ShareStates, group_id, ShareStates.delete, tombstone).wait()
    if error:
        return DeleteShareGroupOffsetsResponse(error_code=error)
    await unload_at_leaders(node.router, group_id, deleted)
    return response


async def _keep_needed_topics(
    node: Node, image: MetadataImage, group_id: str, read: set[bytes], asked: dict[bytes, _DeletedTopic]
) -> None:
    """Refuse the topics that a queue must go on reading, and remove them from `asked`. Raises GroupError."""
    keeps_a_topic = any(one in image.topics_by_id for one in read - asked.keys())
    for topic_id in [one for one in asked if one in read]:
        topic = image.topics_by_id[topic_id]
        count = await _count_messages(node, group_id, topic) if keeps_a_topic else 0
        refusal = guards.topic_removal(group_id, topic.name, keeps_a_topic=keeps_a_topic, message_count=count)
        if refusal is not None:
            result = asked.pop(topic_id)
            result.error_code, result.error_message = refusal


async def _count_messages(node: Node, group_id: str, topic: TopicImage) -> int:
    """Return how many unfinished and dead messages a queue has in a topic. Raises GroupError."""
    deadline = after(LEADERS_TIMEOUT_S)
    count = 0
    for index in range(len(topic.partitions)):
        request = ManageSharePartitionRequest(
            group_id=group_id,
            topic=topic.name,
            topic_id=topic.topic_id,
            partition=index,
            action=ShareAction.DESCRIBE,
        )
        answer = await node.router.send(node.router.own, request, deadline)
        if answer.error_code:
            message = f"The messages of queue {group_id} in {topic.name}-{index} cannot be counted now."
            raise GroupError(ErrorCode.COORDINATOR_NOT_AVAILABLE, message)
        count += answer.counts.lag + answer.counts.dead
    return count


async def restore(
    node: Node, context: RequestContext, request: RestoreShareGroupRequest, version: int
) -> RestoreShareGroupResponse:
    """Store a backup's state of a share group, and create the group if there is none."""
    await node.current()
    if request.ends:
        ends = [QueueEnd(topic_id=one.topic_id, offsets=one.offsets) for one in request.ends]
        ended = ShareStateTombstone(group_id=request.group_id, topic_ids=[], ends=ends)
        written = node.coordinators.write(ShareStates, request.group_id, ShareStates.delete, ended)
        return RestoreShareGroupResponse(error_code=await written.wait())
    # Members get no record of a topic that is being restored, so they have no state in it to lose.
    topics = map(node.image.topics_by_id.get, {one.topic_id for one in request.states})
    is_unread = all(topic and node.image.is_being_restored(topic.name) for topic in topics)
    try:
        states = await _states(node, context, request, version, may_have_members=is_unread)
    except GroupError as refusal:
        return RestoreShareGroupResponse(error_code=refusal.error, error_message=refusal.message)

    def put(shard: GroupShard, group_id: str, token: Token, now: MachineContext) -> Result[ErrorCode]:
        out = states.restore(request, token)
        shard.create_share_group(group_id, now, out)
        return out

    error = await node.coordinators.write(GroupShard, request.group_id, put, request.group_id).wait()
    return RestoreShareGroupResponse(error_code=error)


async def _why_off(node: Node) -> str | None:
    if why_off(node, SHARE):
        await node.current()  # clients give up on this error, so the metadata must not be stale
    return why_off(node, SHARE)


async def _states(
    node: Node,
    context: RequestContext,
    request: AlterShareGroupOffsetsRequest | DeleteShareGroupOffsetsRequest | RestoreShareGroupRequest,
    version: int,
    *,
    must_exist: bool = False,
    may_have_members: bool = False,
) -> ShareStates:
    """Return the shard's states if the request may change them in this turn of the loop. Raises GroupError."""
    group_id = request.group_id
    if message := await _why_off(node):
        raise GroupError(ErrorCode.UNSUPPORTED_VERSION, message)
    if not group_id:
        raise GroupError(ErrorCode.INVALID_GROUP_ID, "GroupId can't be empty.")
    if isinstance(shard := node.coordinators.read(GroupShard, group_id), ErrorCode):
        raise GroupError(shard)
    if not node.router.admit(context, request, version):
        raise GroupError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    if (group := shard.groups.get(group_id)) is None:
        if must_exist:
            raise GroupError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} not found.")
    elif group.TYPE != SHARE:
        raise GroupError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {group_id} is not a share group.")
    elif group.size and not may_have_members:
        raise GroupError(ErrorCode.NON_EMPTY_GROUP, f"Group {group_id} has members: stop them first.")
    return node.coordinators.shard(group_id).machine(ShareStates)
