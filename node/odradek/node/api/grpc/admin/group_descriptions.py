"""Describes a group of any type as gRPC's `Group`, from the Kafka request that describes its type.

DescribeGroups comes first: fields of our own in its response have the group's type and its rebalances.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

from odradek.common.addresses import format_address
from odradek.common.slices import Steps, in_order, run
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.refusal import check, refused
from odradek.node.groups.classic.consumer_protocol import (
    CONSUMER_PROTOCOL_TYPE,
    MalformedAssignmentError,
    decode_assignment,
)
from odradek.node.metadata.image import MetadataImage
from odradek.node.requests.coordinator_proxy import proxy_of
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import DescribeGroupsRequest, DescribeGroupsResponse
from odradek.proto.kafka.messages.consumer_group import (
    ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse,
)
from odradek.proto.kafka.messages.share import ShareGroupDescribeRequest, ShareGroupDescribeResponse
from odradek.proto.kafka.messages.streams import StreamsGroupDescribeRequest, StreamsGroupDescribeResponse
from odradek.proto.kafka.schema import Request
from odradek.v1 import group_service_pb2 as pb

STATES: Final = {
    "Empty": pb.GROUP_STATE_EMPTY,
    "PreparingRebalance": pb.GROUP_STATE_PREPARING_REBALANCE,
    "CompletingRebalance": pb.GROUP_STATE_COMPLETING_REBALANCE,
    "Stable": pb.GROUP_STATE_STABLE,
    "Dead": pb.GROUP_STATE_DEAD,
    "Assigning": pb.GROUP_STATE_ASSIGNING,
    "Reconciling": pb.GROUP_STATE_RECONCILING,
    "NotReady": pb.GROUP_STATE_NOT_READY,
}
TYPES: Final = {
    "classic": pb.GROUP_TYPE_CLASSIC,
    "consumer": pb.GROUP_TYPE_CONSUMER,
    "streams": pb.GROUP_TYPE_STREAMS,
    "share": pb.GROUP_TYPE_SHARE,
}
_Described = ConsumerGroupDescribeResponse | StreamsGroupDescribeResponse | ShareGroupDescribeResponse
DESCRIBING: Final[dict[str, Callable[..., Request[_Described]]]] = {
    "consumer": ConsumerGroupDescribeRequest,
    "streams": StreamsGroupDescribeRequest,
    "share": ShareGroupDescribeRequest,
}
"""The requests for the types that DescribeGroups does not describe."""
_ATTEMPTS: Final = 3
_CLASSIC_MEMBER: Final = 0


async def describe_group(call: GrpcCall, group_id: str, group: pb.Group) -> None:
    """Fill `group`, which is part of a response, so that a large one is not copied. Raises StatusError."""
    asked = DescribeGroupsRequest(groups=[group_id], include_generations=True, include_rebalances=True)
    for _ in range(_ATTEMPTS):
        response = await call.send(asked)
        (first,) = response.groups
        kind = first.group_type or "classic"
        if kind not in DESCRIBING:
            check(first.error_code, group_id=group_id)
            group.generation = max([0, *response.generations])
            await run(_add_classic(group, first))
            break
        (found,) = (await call.send(DESCRIBING[kind](group_ids=[group_id]))).groups
        if found.error_code != ErrorCode.GROUP_ID_NOT_FOUND:  # else it has just changed its type
            check(found.error_code, found.error_message, group_id=group_id)
            group.state = STATES.get(found.group_state, pb.GROUP_STATE_UNSPECIFIED)
            group.protocol_type, group.assignor = kind, found.assignor_name or ""
            group.generation, group.assignment_epoch = found.group_epoch, found.assignment_epoch
            if isinstance(found, StreamsGroupDescribeResponse.DescribedGroup):
                await run(_add_streams(group, found, call.node.image))
            elif isinstance(found, ShareGroupDescribeResponse.DescribedGroup):
                await run(_add_share(group, found))
            else:
                await run(_add_consumer(group, found))
            break
    else:
        message = "the group keeps changing its type"
        raise refused(ErrorCode.COORDINATOR_NOT_AVAILABLE, message, group_id=group_id)
    coordinator_id = proxy_of(call.node.image, call.node.router.owner(asked))
    group.group_id, group.type = group_id, TYPES[kind]
    group.coordinator_id = -1 if coordinator_id is None else coordinator_id
    group.rebalances.extend(map(_rebalance, first.rebalances))


def _add_classic(group: pb.Group, described: DescribeGroupsResponse.DescribedGroup) -> Steps[None]:
    group.state = STATES.get(described.group_state, pb.GROUP_STATE_UNSPECIFIED)
    group.protocol_type, group.assignor = described.protocol_type, described.protocol_data
    for one in described.members:
        member = group.members.add(
            member_id=one.member_id,
            instance_id=one.group_instance_id,
            client_id=one.client_id,
            client_host=one.client_host,
            epoch=group.generation,
            is_classic=True,
        )
        if described.protocol_type == CONSUMER_PROTOCOL_TYPE:
            with suppress(MalformedAssignmentError):
                assignment = yield from decode_assignment(one.member_assignment)
                yield from _add_partitions(member.partitions, assignment)
        yield


def _add_consumer(group: pb.Group, described: ConsumerGroupDescribeResponse.DescribedGroup) -> Steps[None]:
    for one in described.members:
        member = _add_member(group, one)
        member.is_classic = one.member_type == _CLASSIC_MEMBER
        member.topics.extend((yield from in_order(one.subscribed_topic_names)))
        member.topic_pattern = one.subscribed_topic_regex or ""
        for partitions, assignment in (
            (member.partitions, one.assignment),
            (member.target_partitions, one.target_assignment),
        ):
            by_topic = {topic.topic_name: topic.partitions for topic in assignment.topic_partitions}
            yield from _add_partitions(partitions, by_topic)
        yield


def _add_share(group: pb.Group, described: ShareGroupDescribeResponse.DescribedGroup) -> Steps[None]:
    for one in described.members:
        member = _add_member(group, one)
        member.topics.extend((yield from in_order(one.subscribed_topic_names)))
        by_topic = {topic.topic_name: topic.partitions for topic in one.assignment.topic_partitions}
        for partitions in member.partitions, member.target_partitions:
            yield from _add_partitions(partitions, by_topic)
        yield


def _add_streams(
    group: pb.Group, described: StreamsGroupDescribeResponse.DescribedGroup, image: MetadataImage
) -> Steps[None]:
    sources: dict[str, list[str]] = {}
    if described.topology is not None:
        group.topology_epoch = described.topology.epoch
        for part in described.topology.subtopologies or ():
            topics = sorted([*part.source_topics, *(topic.name for topic in part.repartition_source_topics)])
            group.subtopologies.add(subtopology_id=part.subtopology_id, source_topics=topics)
            sources[part.subtopology_id] = topics
            yield
    for one in described.members:
        member = _add_member(group, one)
        member.process_id = one.process_id
        if one.user_endpoint is not None:
            member.endpoint = format_address(one.user_endpoint.host, one.user_endpoint.port)
        for tasks, partitions, assignment in (
            (member.tasks, member.partitions, one.assignment),
            (member.target_tasks, member.target_partitions, one.target_assignment),
        ):
            read: dict[str, list[int]] = {}
            for role, subtopology_id, index in _tasks(assignment):
                tasks.add(subtopology_id=subtopology_id, partition=index, role=role)
                for topic in sources.get(subtopology_id, ()) if role == pb.TASK_ROLE_ACTIVE else ():
                    if image.partition(topic, index) is not None:  # a source may have fewer than others
                        read.setdefault(topic, []).append(index)
                yield
            yield from _add_partitions(partitions, read)
        yield


def _tasks(assignment: StreamsGroupDescribeResponse.Assignment) -> Iterator[tuple[pb.TaskRole, str, int]]:
    for role, tasks in (
        (pb.TASK_ROLE_ACTIVE, assignment.active_tasks),
        (pb.TASK_ROLE_STANDBY, assignment.standby_tasks),
        (pb.TASK_ROLE_WARMUP, assignment.warmup_tasks),
    ):
        for one in sorted(tasks, key=lambda one: one.subtopology_id):
            for index in sorted(one.partitions):
                yield role, one.subtopology_id, index


def _add_member(
    group: pb.Group,
    one: ConsumerGroupDescribeResponse.Member
    | ShareGroupDescribeResponse.Member
    | StreamsGroupDescribeResponse.Member,
) -> pb.GroupMember:
    member: pb.GroupMember = group.members.add(
        member_id=one.member_id,
        instance_id=getattr(one, "instance_id", None),
        client_id=one.client_id,
        client_host=one.client_host,
        epoch=one.member_epoch,
        rack=one.rack_id,
    )
    return member


def _add_partitions(partitions: Any, by_topic: Mapping[str, list[int]]) -> Steps[None]:
    for topic, indexes in (yield from in_order(by_topic.items())):
        for index in sorted(indexes):
            partitions.add(topic=topic, partition=index)
            yield


def _rebalance(one: DescribeGroupsResponse.Rebalance) -> pb.Rebalance:
    return pb.Rebalance(
        type=TYPES.get(one.group_type),
        epoch=one.epoch,
        start_time_ms=one.started_ms,
        duration_ms=one.duration_ms,
        is_in_progress=one.is_in_progress,
        cause=one.cause,
        reason=one.reason,
        further_causes=one.further_causes,
        waited_for=one.waited_for,
        waited_client=one.waited_client,
        waited_ms=one.waited_ms,
        moved=one.moved,
        moves=[
            pb.RebalanceMove(
                name=move.name,
                partitions=move.partitions,
                from_member=move.from_member,
                to_member=move.to_member,
            )
            for move in one.moves
        ],
    )
