"""Decides where a queue begins in a topic. The first of these applies:

1. Where the client says.
2. Where the deleted queue of that name ended, or at the start of a topic of the queue that was created again.
3. By the group's own `share.auto.offset.reset`, if this is the queue's first topic.
4. At the start of a topic that has the queue's name, and at the end of any other. If others have read from the former,
   only the client knows whether their messages are done, so it must say.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import inf
from operator import gt
from typing import Final, NamedTuple

from odradek.common.slices import Steps, run
from odradek.node.calls.call import CallError, ClientCall, check
from odradek.node.calls.leader_offsets import list_offsets
from odradek.node.metadata.awaited_topics import awaited_by
from odradek.node.metadata.image import ResourceType, TopicImage
from odradek.node.queues.catalog.spec import QueueSpec, StartEdge
from odradek.node.queues.dead_letters.topic_names import default_dead_letter_topic
from odradek.node.queues.state.restoring import taken_end
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ExportShardRequest,
    ExportShardResponse,
    ShardExport,
    SharePartitionUpdate,
)
from odradek.proto.kafka.messages.share import DescribeShareGroupOffsetsRequest
from odradek.proto.kafka.timestamps import EARLIEST, LATEST
from odradek.proto.queue_configs import is_queue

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


class _Choice(NamedTuple):
    """The rule by which a queue begins."""

    edge: StartEdge
    offsets: Mapping[int, int] = {}
    """By partition, where it begins instead of at the edge."""
    is_stored: bool = False
    """Whether the edge becomes the group's default."""


async def find_start(call: ClientCall, spec: QueueSpec, topic: str, *, is_first: bool) -> QueueStart:
    """Return the start in a topic that the queue does not have yet. Raises CallError."""
    found = call.ports.image().topic(topic)
    if found is None:
        _check_offsets(spec.start_offsets, topic, [])
        return QueueStart(offsets=[], skipped=0, included=0, configs={_RESET: "earliest"} if is_first else {})
    ended = [] if spec.start or spec.start_offsets else await _ends_at_deletion(call, spec.name, found)
    earliest = await _edges(call, found, EARLIEST)
    latest = await _edges(call, found, LATEST)
    _check_offsets(spec.start_offsets, topic, latest)
    choice: _Choice | None
    if ended:
        choice = _Choice(StartEdge.EARLIEST, dict(enumerate(ended[: len(latest)])))
    elif (choice := _asked_choice(call, spec, topic, is_first=is_first)) is None:
        if earliest != latest:
            await _require_unread(call, found, earliest)
        choice = _Choice(StartEdge.EARLIEST)
    offsets = list(earliest if choice.edge is StartEdge.EARLIEST else latest)
    for index, offset in choice.offsets.items():
        offsets[index] = max(min(offset, latest[index]), earliest[index])
    return QueueStart(
        offsets,
        skipped=sum(offsets) - sum(earliest),
        included=sum(latest) - sum(offsets),
        configs={_RESET: choice.edge.value} if choice.is_stored and is_first else {},
    )


def _asked_choice(call: ClientCall, spec: QueueSpec, topic: str, *, is_first: bool) -> _Choice | None:
    """Return what the client or the group's config asks for. None if neither does, in the queue's own topic."""
    if spec.start is not None:
        return _Choice(spec.start, spec.start_offsets, is_stored=spec.start is StartEdge.EARLIEST)
    if topic in awaited_by(call.ports.image(), spec.name):
        return _Choice(StartEdge.EARLIEST, spec.start_offsets)
    own = call.ports.image().config(ResourceType.GROUP, spec.name)
    reset = spec.configs.get(_RESET, own.get(_RESET)) if is_first else None
    if topic == spec.name and not (reset or spec.start_offsets):
        return None
    return _Choice(StartEdge.EARLIEST if reset == "earliest" else StartEdge.LATEST, spec.start_offsets)


async def _require_unread(call: ClientCall, topic: TopicImage, earliest: list[int]) -> None:
    """Refuse to choose the start in the queue's own topic if some of its messages may be handled already."""
    own = call.ports.image().config(ResourceType.GROUP, topic.name)
    had_queue = not is_queue(own) and _had_queue(call, topic.name)
    if had_queue or any(map(gt, await _read_by_others(call, topic), earliest)):
        message = (
            f"topic '{topic.name}' has messages that another group or queue has read: create the queue with"
            " --from-start to get them too, or with --from-end to get only later ones (`start` in the API)"
        )
        raise CallError(ErrorCode.POLICY_VIOLATION, message, field="start")


def _had_queue(call: ClientCall, name: str) -> bool:
    """Whether both topics of a queue are left. Its end is not known if 0.3.0 deleted it, or made the backup."""
    dead_letters = call.ports.log_config(default_dead_letter_topic(call.ports.config(), name))
    return call.ports.log_config(name).queue_enable and dead_letters.dead_letter_group_enable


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
    """Return where a deleted queue of this name has ended in each partition, or [] if that is not known."""
    asked = DescribeShareGroupOffsetsRequest(include_counts=True)
    topics = [asked.DescribeShareGroupOffsetsRequestTopic(topic_name=topic.name)]
    asked.groups = [asked.DescribeShareGroupOffsetsRequestGroup(group_id=name, topics=topics)]
    (group,) = (await call.send_as_node(asked)).groups
    check(group.error_code, group.error_message, queue=name)
    return next((one.ends_at_deletion for one in group.topics if one.topic_id == topic.topic_id), [])


async def _edges(call: ClientCall, topic: TopicImage, edge: int) -> list[int]:
    partitions = [(topic.name, index) for index in range(len(topic.partitions))]
    listed = await list_offsets(call, partitions, edge, timeout_s=inf)
    if any(one.error_code for one in listed.values()):
        raise CallError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, topic=topic.name)
    return [listed[one].offset for one in partitions]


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
