"""Decides where a queue begins in a topic. The first of these applies:

1. Where the request says.
2. Where the deleted queue of that name ended, or at the start of a topic of the queue that has come back.
3. By the group's own `share.auto.offset.reset`, if this is the queue's first topic.
4. In a topic that has the queue's name, after what other groups have read. At the end of any other.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import inf
from typing import Final, NamedTuple

from odradek.common.slices import Steps, run
from odradek.node.gateway.admin.leader_offsets import list_offsets
from odradek.node.gateway.call import CallError, ClientCall, check
from odradek.node.gateway.consume.subscription import EARLIEST, LATEST
from odradek.node.metadata.awaited_topics import awaited_by
from odradek.node.metadata.image import ResourceType, TopicImage
from odradek.node.queues.catalog import lookup
from odradek.node.queues.management.restoring import taken_end
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ExportShardRequest,
    ExportShardResponse,
    ShardExport,
    SharePartitionUpdate,
)
from odradek.proto.kafka.messages.share import DescribeShareGroupOffsetsRequest
from odradek.proto.queue_configs import is_queue
from odradek.v1 import queue_service_pb2 as pb
from odradek.v1.record_pb2 import EDGE_EARLIEST

_RESET: Final = "share.auto.offset.reset"


class QueueStart(NamedTuple):
    """Where a queue begins in each partition that exists. It begins at 0 in all others."""

    offsets: list[int]
    skipped: int
    """How many offsets the topic has before these."""
    included: int
    """How many it has from these on."""
    configs: Mapping[str, str]
    """Defaults for the group, by which a repeated or concurrent call decides the same although it finds the topics."""


async def find_start(
    call: ClientCall, request: pb.CreateQueueRequest, topic: str, *, is_first: bool
) -> QueueStart:
    """Return the start in a topic that the queue does not have yet. Raises CallError."""
    found, ended = call.ports.image().topic(topic), []
    if found is not None and not (request.start or request.start_offsets):
        ended = await _ends_at_deletion(call, request.queue, found)
    own = call.ports.image().config(ResourceType.GROUP, request.queue)
    reset = request.configs.get(_RESET, own.get(_RESET)) if is_first else None
    count = 0 if found is None else len(found.partitions)
    earliest, latest = [await _edges(call, topic, count, edge) for edge in (EARLIEST, LATEST)]
    configs = {}
    if found is None or request.start == EDGE_EARLIEST:
        reset = configs[_RESET] = "earliest"
    elif request.start:
        reset = "latest"
    elif topic in awaited_by(call.ports.image(), request.queue):
        reset = "earliest"
    elif topic == request.queue and not (reset or ended or request.start_offsets):
        reset = "earliest"
        if not is_queue(own) and _had_queue(call, topic):
            reset = configs[_RESET] = "latest"
        elif latest != earliest:
            ended = await _read_by_others(call, found)
    _check_offsets(request.start_offsets, topic, latest)
    offsets = list(earliest if ended or reset == "earliest" else latest)
    for index, offset in request.start_offsets.items() or enumerate(ended[:count]):
        offsets[index] = max(min(offset, latest[index]), earliest[index])
    return QueueStart(
        offsets, sum(offsets) - sum(earliest), sum(latest) - sum(offsets), configs if is_first else {}
    )


def _had_queue(call: ClientCall, name: str) -> bool:
    """Whether both topics of a queue are left. Its end is not known if 0.3.0 deleted it, or made the backup."""
    letters = call.ports.log_config(lookup.default_dead_letter_topic(call, name))
    return call.ports.log_config(name).queue_enable and letters.dead_letter_group_enable


async def _read_by_others(call: ClientCall, topic: TopicImage) -> list[int]:
    """Return the furthest position of any other group in each partition. The records before it may be handled."""
    ends: dict[int, int] = {}

    def note(group: ExportShardResponse.Group) -> Steps[None]:
        positions: list[ExportShardResponse.Offset | SharePartitionUpdate] = [*group.offsets, *group.states]
        for one in positions:
            if one.topic_id == topic.topic_id and group.group_id != topic.name:
                end = one.offset if isinstance(one, ExportShardResponse.Offset) else taken_end(one)
                ends[one.partition] = max(end, ends.get(one.partition, 0))
            yield

    for shard in range(call.ports.coordinators.shard_count):
        response = await call.send_as_node(ExportShardRequest(shard=shard, part=ShardExport.GROUPS))
        check(response.error_code, queue=topic.name)
        await run(step for group in response.groups for step in note(group))
    return [ends.get(index, 0) for index in range(len(topic.partitions))]


async def _ends_at_deletion(call: ClientCall, name: str, topic: TopicImage) -> list[int]:
    asked = DescribeShareGroupOffsetsRequest(include_counts=True)
    topics = [asked.DescribeShareGroupOffsetsRequestTopic(topic_name=topic.name)]
    asked.groups = [asked.DescribeShareGroupOffsetsRequestGroup(group_id=name, topics=topics)]
    (group,) = (await call.send_as_node(asked)).groups
    check(group.error_code, group.error_message, queue=name)
    return next((one.ends_at_deletion for one in group.topics if one.topic_id == topic.topic_id), [])


async def _edges(call: ClientCall, topic: str, count: int, edge: int) -> list[int]:
    listed = await list_offsets(call, [(topic, index) for index in range(count)], edge, timeout_s=inf)
    if any(one.error_code for one in listed.values()):
        raise CallError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, topic=topic)
    return [listed[topic, index].offset for index in range(count)]


def _check_offsets(offsets: Mapping[int, int], topic: str, latest: list[int]) -> None:
    for index, offset in offsets.items():
        if not 0 <= index < len(latest):
            message = f"start_offsets: topic '{topic}' has no partition {index}"
            raise CallError(ErrorCode.INVALID_REQUEST, message, field="start_offsets")
        if not 0 <= offset <= latest[index]:
            message = (
                f"start_offsets: partition {index} of topic '{topic}' ends at {latest[index]}, not {offset}"
            )
            raise CallError(ErrorCode.OFFSET_OUT_OF_RANGE, message, field="start_offsets")
