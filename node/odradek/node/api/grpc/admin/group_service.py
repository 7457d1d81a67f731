"""Implements gRPC's GroupService: groups of all types and their committed offsets."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final, TypeVar

from odradek.common.slices import Steps, collect, release, run
from odradek.node.api.grpc.admin.group_descriptions import DESCRIBING, STATES, TYPES, describe_group
from odradek.node.api.grpc.admin.group_lags import list_lags
from odradek.node.api.grpc.arguments import distinct_partitions, non_empty, one_of, required
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.paging import Paging
from odradek.node.api.grpc.records.log_service import timestamp_of
from odradek.node.api.grpc.refusal import StatusError, check, error_message, invalid, is_retriable, refused
from odradek.node.calls.leader_offsets import RETRY_S, look_up, look_up_deadline_s
from odradek.node.calls.partition_requests import PARTITIONS_MAX, ListedOffset, drained
from odradek.node.gateway.admin.unread_records import UnreadSearch, find_unread
from odradek.node.history.lag import unread_offsets
from odradek.node.metadata import guards
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.coordinator_proxy import proxy_of
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import (
    DeleteGroupsRequest,
    DescribeGroupsRequest,
    LeaveGroupRequest,
    ListGroupsRequest,
    ListGroupsResponse,
)
from odradek.proto.kafka.messages.offsets import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetDeleteRequest,
    OffsetDeleteResponse,
    OffsetFetchRequest,
)
from odradek.proto.kafka.messages.share import ShareGroupHeartbeatRequest
from odradek.proto.kafka.messages.streams import StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest
from odradek.proto.kafka.timestamps import EARLIEST, LATEST
from odradek.v1 import group_service_pb2 as pb

LIST_TIMEOUT_S: Final = 2.0
_BY_MEMBERS: Final = (
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.ILLEGAL_GENERATION,
    ErrorCode.REBALANCE_IN_PROGRESS,
)
"""The errors that a commit without a member id gets from a group that has members."""
_AnsweredTopic = TypeVar(
    "_AnsweredTopic",
    OffsetCommitResponse.OffsetCommitResponseTopic,
    OffsetDeleteResponse.OffsetDeleteResponseTopic,
)


async def list_groups(
    call: GrpcCall, request: pb.ListGroupsRequest, *, with_assignors: bool = True
) -> pb.ListGroupsResponse:
    """Ask every node for a page of its groups, and return the first page of the merged result.

    A coordinator that moves during the call may answer at its old node, at its new node, at both or at neither. So the
    result depends on the shards that have answered, and not on the nodes that were expected to lead them."""
    asked = _list_request(request)
    filters: list[int | str] = [*sorted(set(request.states)), *asked.types_filter]
    paging = Paging("groups", filters, request.page_size, request.page_token)
    if paging.after:
        asked.first_group_id = str(paging.after[0])
    leaders = [proxy_of(call.node.image, one) for one in call.node.coordinators.leaders()]
    alive = [broker.broker_id for broker in call.node.image.live_brokers]
    nodes = sorted({one for one in (call.node.node_id, *alive, *leaders) if one is not None})
    parts = await asyncio.gather(*(_groups_at(call, node, asked, paging, with_assignors) for node in nodes))
    answer = await _merged_page(parts, paging)
    moving = _count_moving(leaders, dict(zip(nodes, parts, strict=True)))
    if moving:
        message = f"{moving} of {len(leaders)} coordinators are being elected"
        answer.errors.insert(0, error_message(ErrorCode.COORDINATOR_NOT_AVAILABLE, message))
    return answer


def _list_request(request: pb.ListGroupsRequest) -> ListGroupsRequest:
    """Check the filters, and translate them to Kafka's ListGroups."""
    for state in request.states:
        one_of(state, {name: number for name, number in pb.GroupState.items() if number}, "states")
    for kind in request.types:
        one_of(kind, {name: number for name, number in pb.GroupType.items() if number}, "types")
    return ListGroupsRequest(
        states_filter=[name for name, number in STATES.items() if number in request.states],
        types_filter=[name for name, number in TYPES.items() if number in request.types],
        include_shards=True,
    )


async def _merged_page(parts: Sequence[pb.ListGroupsResponse], paging: Paging) -> pb.ListGroupsResponse:
    """Join the pages of the nodes into one, in which a group that two of them have listed appears once."""
    groups = {group.group_id: group for part in parts for group in part.groups}
    page, token = await run(paging.take(groups, lambda name: (name,)))
    if page and any(part.next_page_token for part in parts):
        token = paging.token((page[-1],))
    errors = [error for part in parts for error in part.errors]
    return pb.ListGroupsResponse(groups=[groups[one] for one in page], next_page_token=token, errors=errors)


def _count_moving(leaders: Sequence[int | None], parts: Mapping[int, pb.ListGroupsResponse]) -> int:
    """Count the shards for which no node has answered, unless the error of their leader already explains that."""
    answered = {shard for part in parts.values() for shard in part.coordinators}
    failed = {node for node, part in parts.items() if part.errors}
    return sum(shard not in answered and leader not in failed for shard, leader in enumerate(leaders))


async def _groups_at(
    call: GrpcCall, node: int, asked: ListGroupsRequest, paging: Paging, with_assignors: bool
) -> pb.ListGroupsResponse:
    """Return a page of the groups that one node coordinates."""
    answer = pb.ListGroupsResponse()
    try:
        listed = await call.send_to(node, asked, LIST_TIMEOUT_S)
        groups = await run(_describable(call, listed))
        page, answer.next_page_token = await run(paging.take(drained(groups), lambda one: (one.group_id,)))
        assignors = await _assignors(call, node, page) if with_assignors else {}
        for group in page:
            answer.groups.add(
                group_id=group.group_id,
                state=STATES.get(group.group_state),
                type=TYPES.get(group.group_type),
                protocol_type=group.protocol_type,
                assignor=assignors.get(group.group_id),
                coordinator_id=node,
            )
        answer.coordinators.extend(listed.shards or ())
        check(listed.error_code)
    except StatusError as refusal:
        answer.errors.append(error_message(ErrorCode[refusal.reason], f"node {node}: {refusal.message}"))
    return answer


def _describable(call: GrpcCall, listed: ListGroupsResponse) -> Steps[list[ListGroupsResponse.ListedGroup]]:
    """Return the groups that the caller may describe. Kafka's ListGroups shows all with Describe on the cluster."""
    groups = []
    for group in drained(listed.groups):
        if call.node.access.allows(call.context, Operation.DESCRIBE, Resource.GROUP, group.group_id):
            groups.append(group)
        yield
    return groups


async def _assignors(
    call: GrpcCall, node: int, groups: list[ListGroupsResponse.ListedGroup]
) -> dict[str, str | None]:
    """Ask for the assignors of listed groups, which Kafka's ListGroups lacks."""
    found: dict[str, str | None] = {}
    for kind in TYPES:
        ids = [group.group_id for group in groups if group.group_type == kind]
        if ids and kind in DESCRIBING:
            described = await call.send_to(node, DESCRIBING[kind](group_ids=ids), LIST_TIMEOUT_S)
            found |= {one.group_id: one.assignor_name for one in described.groups}
        elif ids:
            classic = await call.send_to(node, DescribeGroupsRequest(groups=ids), LIST_TIMEOUT_S)
            found |= {one.group_id: one.protocol_data for one in classic.groups}
    return found


async def get_group(call: GrpcCall, request: pb.GetGroupRequest) -> pb.GetGroupResponse:
    answer = pb.GetGroupResponse()
    await describe_group(call, required(request.group_id, "group_id"), answer.group)
    return answer


async def delete_group(call: GrpcCall, request: pb.DeleteGroupRequest) -> pb.DeleteGroupResponse:
    """Delete a group that is no queue. A share group's configs go with it, as a topic's do."""
    name = required(request.group_id, "group_id")
    asked = DescribeGroupsRequest(groups=[name], include_rebalances=True)
    (group,) = (await call.send_as_node(asked)).groups
    if group.error_code != ErrorCode.GROUP_ID_NOT_FOUND:
        check(group.error_code, group_id=name)
    may_delete = call.node.access.allows(call.context, Operation.DELETE, Resource.GROUP, name)
    if group.group_type == "share" and may_delete:
        await call.node.router.catch_up()
        if refusal := guards.share_group_deletion(call.node.image, name):
            raise invalid(refusal.message)
        if refusal := guards.deletion_as_group(call.node.image, name):
            check(*refusal, group_id=name)
        await call.node.queues.catalog.native(call).delete(name)
    else:
        response = await call.send(DeleteGroupsRequest(groups_names=[name]))
        check(response.results[0].error_code, group_id=name)
    return pb.DeleteGroupResponse()


async def remove_group_member(
    call: GrpcCall, request: pb.RemoveGroupMemberRequest
) -> pb.RemoveGroupMemberResponse:
    group_id = required(request.group_id, "group_id")
    if not (request.member_id or request.instance_id):
        raise invalid("member is empty: give the member_id or the instance_id of the member to remove")
    member = LeaveGroupRequest.MemberIdentity(
        member_id=request.member_id,
        group_instance_id=request.instance_id or None,
        reason="removed by an administrator",
    )
    response = await call.send(LeaveGroupRequest(group_id=group_id, members=[member]))
    error = response.error_code or response.members[0].error_code
    if error == ErrorCode.UNKNOWN_MEMBER_ID:
        error = await _remove_by_heartbeat(call, request)
    check(error, group_id=group_id)
    return pb.RemoveGroupMemberResponse()


async def _remove_by_heartbeat(call: GrpcCall, request: pb.RemoveGroupMemberRequest) -> int:
    """Send the member's last heartbeat, because LeaveGroup knows no share or streams groups. Returns the error code."""
    (group,) = (
        await call.send(DescribeGroupsRequest(groups=[request.group_id], include_rebalances=True))
    ).groups
    if group.group_type == "share" and request.member_id:
        last = ShareGroupHeartbeatRequest(
            group_id=request.group_id, member_id=request.member_id, member_epoch=-1
        )
        return int((await call.send(last)).error_code)
    if group.group_type != "streams":
        return ErrorCode.UNKNOWN_MEMBER_ID
    member_id = request.member_id
    if not member_id:
        (streams,) = (await call.send(StreamsGroupDescribeRequest(group_ids=[request.group_id]))).groups
        member_id = next(
            (one.member_id for one in streams.members if one.instance_id == request.instance_id), ""
        )
        if not member_id:
            return streams.error_code or ErrorCode.UNKNOWN_MEMBER_ID
    leaving = StreamsGroupHeartbeatRequest(group_id=request.group_id, member_id=member_id, member_epoch=-1)
    return int((await call.send(leaving)).error_code)


async def list_group_offsets(
    call: GrpcCall, request: pb.ListGroupOffsetsRequest
) -> pb.ListGroupOffsetsResponse:
    group_id = required(request.group_id, "group_id")
    paging = Paging("group offsets", [group_id], request.page_size, request.page_token)
    everything = OffsetFetchRequest.OffsetFetchRequestGroup(group_id=group_id, topics=None)
    (group,) = (await call.send(OffsetFetchRequest(groups=[everything]))).groups
    check(group.error_code, group_id=group_id)
    partitions = (
        (topic.name, one.partition_index, one)
        for topic in drained(group.topics)
        for one in drained(topic.partitions)
    )
    page, token = await run(paging.take(partitions, lambda entry: entry[:2]))
    ends = await look_up(call, (((topic, index), LATEST) for topic, index, _ in page))
    starts = await look_up(call, ((key, EARLIEST) for key, end in ends.items() if end.offset >= 0))
    searches = {
        key: UnreadSearch(
            *key, unread_offsets(range(starts[key].offset, ends[key].offset), one.committed_offset)
        )
        for topic, index, one in page
        if (key := (topic, index)) in starts and starts[key].offset >= 0
    }
    asked, deadline_s = searches.values() if request.include_lag_ms else (), look_up_deadline_s(call)
    found = await find_unread(call.node.router, call.context, call.node.image, asked, deadline_s)
    answer = pb.ListGroupOffsetsResponse(next_page_token=token)

    def describe() -> Steps[None]:
        for topic, index, one in page:
            search = searches.get((topic, index))
            answer.offsets.add(
                topic=topic,
                partition=index,
                offset=one.committed_offset,
                leader_epoch=one.committed_leader_epoch,
                metadata=one.metadata,
                high_watermark=ends[topic, index].offset,
                lag_ms=found[search].age_ms(call.node.wall_ms()) if search in found else None,
                lag_records=None if search is None else len(search.offsets),
            )
            yield

    await run(describe())
    return answer


async def list_group_lags(call: GrpcCall, request: pb.ListGroupLagsRequest) -> pb.ListGroupLagsResponse:
    return await list_lags(call, request)


async def set_group_offsets(call: GrpcCall, request: pb.SetGroupOffsetsRequest) -> pb.SetGroupOffsetsResponse:
    group_id = required(request.group_id, "group_id")
    non_empty(request.positions, "positions")
    await run(distinct_partitions(request.positions, "positions"))
    (described,) = (await call.send(DescribeGroupsRequest(groups=[group_id], include_rebalances=True))).groups
    if described.error_code != ErrorCode.GROUP_ID_NOT_FOUND:
        check(described.error_code, group_id=group_id)
    if described.group_type == "share":
        raise invalid(
            f"'{group_id[:200]}' is a share group, which has no committed offsets: use kafka-share-groups"
        )
    if described.members:
        raise refused(ErrorCode.NON_EMPTY_GROUP, group_id=group_id)
    asked = OffsetCommitRequest(group_id=group_id)
    answer = pb.SetGroupOffsetsResponse()
    offsets = await _offsets_of(call, request.positions)

    def add_offsets() -> Steps[None]:
        for one, found in zip(request.positions, drained(offsets), strict=True):
            partition = asked.OffsetCommitRequestPartition(
                partition_index=one.partition,
                committed_offset=found.offset,
                committed_leader_epoch=found.leader_epoch,
                committed_metadata=one.metadata,
            )
            asked.topics.append(asked.OffsetCommitRequestTopic(name=one.topic, partitions=[partition]))
            answer.offsets.add(topic=one.topic, partition=one.partition, offset=found.offset)
            yield

    await run(add_offsets())
    await run(_check_partitions(group_id, asked, (await call.send(asked)).topics))
    return answer


async def delete_group_offsets(
    call: GrpcCall, request: pb.DeleteGroupOffsetsRequest
) -> pb.DeleteGroupOffsetsResponse:
    group_id = required(request.group_id, "group_id")
    non_empty(request.partitions, "partitions")
    asked = OffsetDeleteRequest(group_id=group_id)

    def add_partitions() -> Steps[None]:
        for name, index in drained((yield from distinct_partitions(request.partitions, "partitions"))):
            partition = asked.OffsetDeleteRequestPartition(partition_index=index)
            asked.topics.append(asked.OffsetDeleteRequestTopic(name=name, partitions=[partition]))
            yield

    await run(add_partitions())
    response = await call.send(asked)
    check(response.error_code, group_id=group_id)
    await run(_check_partitions(group_id, asked, response.topics))
    return pb.DeleteGroupOffsetsResponse()


def _check_partitions(
    group_id: str,
    asked: OffsetCommitRequest | OffsetDeleteRequest,
    topics: list[_AnsweredTopic],
) -> Steps[None]:
    yield from release(asked.topics)
    for topic in drained(topics):
        for one in topic.partitions:
            error = ErrorCode.NON_EMPTY_GROUP if one.error_code in _BY_MEMBERS else one.error_code
            check(error, group_id=group_id, topic=topic.name, partition=str(one.partition_index))
            yield


# -- offsets of timestamps and edges


async def _offsets_of(call: GrpcCall, positions: Sequence[pb.GroupPosition]) -> list[ListedOffset]:
    """Resolve starting points, such as earliest or a time, to offsets and leader epochs. Raises StatusError."""
    offsets = []
    for first in range(0, len(positions), PARTITIONS_MAX):
        offsets += await _offsets_of_few(call, positions[first : first + PARTITIONS_MAX])
    return offsets


async def _offsets_of_few(call: GrpcCall, positions: Sequence[pb.GroupPosition]) -> list[ListedOffset]:
    wanted = dict(
        await run(collect(((one.topic, one.partition), _timestamp(call, one)) for one in positions))
    )
    ends: dict[tuple[str, int], ListedOffset] = {}
    hits: dict[tuple[str, int], ListedOffset] = {}
    missing = list(wanted)
    while True:
        # Two requests, because ListOffsets names a partition only once. The end is read first: it answers a time
        # that no record has reached, and must not skip a record that arrives between the two.
        found = await look_up(call, ((key, LATEST) for key in missing))
        ends |= found
        hits |= found | await look_up(
            call, [(key, wanted[key]) for key in missing if not ends[key].error_code]
        )
        missing = [key for key in missing if is_retriable(ErrorCode(hits[key].error_code))]
        if not missing or call.now_s() + RETRY_S >= call.give_up_s:
            pairs = zip(positions, wanted, strict=True)
            return await run(collect(_offset(one, hits[key], ends[key]) for one, key in pairs))
        await asyncio.sleep(RETRY_S)


def _timestamp(call: GrpcCall, one: pb.GroupPosition) -> int:
    """Return the ListOffsets timestamp for a position. An explicit offset gets EARLIEST, for its range check."""
    call.require("SetGroupOffsets", Operation.READ, one.topic)
    kind = one.position.WhichOneof("kind")
    if kind is None:
        raise invalid(
            f"the position of partition {one.partition} of topic '{one.topic}' is missing:"
            " allowed are an offset, a timestamp_ms and an edge"
        )
    return EARLIEST if kind == "offset" else timestamp_of(one.position)


def _offset(one: pb.GroupPosition, hit: ListedOffset, end: ListedOffset) -> ListedOffset:
    details = {"topic": one.topic, "partition": str(one.partition)}
    name = f"partition {one.partition} of topic '{one.topic}'"
    sentences: dict[int, str] = {
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: f"there is no {name}",
        ErrorCode.NETWORK_EXCEPTION: f"the leader of {name} did not answer",
    }
    check(hit.error_code, sentences.get(hit.error_code), **details)
    if one.position.WhichOneof("kind") != "offset":
        return hit if hit.offset >= 0 else end
    offset = one.position.offset
    if not hit.offset <= offset <= end.offset:
        message = f"{name} holds the offsets {hit.offset} to {end.offset}, not {offset}"
        raise refused(ErrorCode.OFFSET_OUT_OF_RANGE, message, **details)
    return ListedOffset(offset=offset, leader_epoch=-1)
