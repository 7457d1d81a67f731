"""Handles FindCoordinator and the APIs of classic groups, some of which serve all types. Their rules are in `groups`.

Source: Kafka's `GroupCoordinatorService` for the checks before the shard is asked.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import partial
from struct import Struct
from typing import Any, Final, TypeVar

from odradek.common.slices import Steps, collect, release, run
from odradek.node.api.kafka.handlers.queue_ends import find_ends
from odradek.node.api.kafka.replies import FastPath, Reply, SessionRoute
from odradek.node.coordinator.runtime import EXPELLING, Operation
from odradek.node.groups import commands
from odradek.node.groups.commands import GroupDescription, JoinResult, LeaveResult, SyncResult
from odradek.node.groups.group import SHARE, AnyGroup
from odradek.node.groups.records import RebalanceRecord
from odradek.node.groups.shard import GroupShard
from odradek.node.metadata import guards
from odradek.node.metadata.topic_names import CONSUMER_OFFSETS, TRANSACTION_STATE
from odradek.node.node import Node
from odradek.node.requests.api import Answer, Resource
from odradek.node.requests.context import RequestContext
from odradek.node.requests.coordinator_proxy import proxy_of
from odradek.node.runtime.deferred import Deferred
from odradek.proto.amqp.names import PREFIXES as AMQP_PREFIXES
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.classic_group import (
    DeleteGroupsRequest,
    DeleteGroupsResponse,
    DescribeGroupsRequest,
    DescribeGroupsResponse,
    HeartbeatRequest,
    HeartbeatResponse,
    JoinGroupRequest,
    JoinGroupResponse,
    LeaveGroupRequest,
    LeaveGroupResponse,
    ListGroupsRequest,
    ListGroupsResponse,
    SyncGroupRequest,
    SyncGroupResponse,
)
from odradek.proto.kafka.messages.coordinator import FindCoordinatorRequest, FindCoordinatorResponse

_GROUP, _TRANSACTION, _SHARE = range(3)
_INTERNAL_TOPICS: Final = {_GROUP: CONSUMER_OFFSETS, _TRANSACTION: TRANSACTION_STATE}
_LEAVING_PER_STEP: Final = 100

_Command = TypeVar("_Command", bound=commands.JoinGroup | commands.SyncGroup | commands.LeaveGroup)
_R = TypeVar("_R")


def find_coordinator(
    node: Node, context: RequestContext, request: FindCoordinatorRequest, version: int
) -> Steps[Answer[FindCoordinatorResponse]]:
    """Answer at once, unless a client's coordinator was just lost and is being replaced (`cluster/lost_brokers`)."""
    elections = node.lost_brokers.elections(context)
    response = yield from _find_all(node, context, request, version)

    async def later() -> FindCoordinatorResponse:
        await asyncio.wait(elections.values())
        return await run(_find_all(node, context, request, version))

    is_held = elections and any(
        one.node_id in elections or one.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
        for one in (response.coordinators if version >= 4 else [response])
    )
    return later() if is_held else response


def _find_all(
    node: Node, context: RequestContext, request: FindCoordinatorRequest, version: int
) -> Steps[FindCoordinatorResponse]:
    if request.key_type in _INTERNAL_TOPICS:
        node.internal_topics.note_use(_INTERNAL_TOPICS[request.key_type])
    if version >= 4:
        found = yield from collect(
            _find(node, context, request.key_type, key) for key in request.coordinator_keys
        )
        return FindCoordinatorResponse(coordinators=found)
    one = _find(node, context, request.key_type, request.key)
    message = one.error_message or "NONE"
    return FindCoordinatorResponse(
        error_code=one.error_code, error_message=message, node_id=one.node_id, host=one.host, port=one.port
    )


def _find(node: Node, context: RequestContext, kind: int, key: str) -> FindCoordinatorResponse.Coordinator:
    """Find the coordinator of one key. As in Kafka the empty group id has one too, and can have committed offsets."""
    found = FindCoordinatorResponse.Coordinator(key=key, node_id=-1, port=-1)
    leader_id = proxy_of(node.image, node.coordinators.leader_of(key))
    if leader_id is None and node.remote_quorum is not None:
        # Name this broker, which retries until a coordinator is elected. librdkafka gives up after three errors.
        leader_id = node.node_id
    if kind not in _INTERNAL_TOPICS:
        found.error_code, found.error_message = ErrorCode.INVALID_REQUEST, _reject(node, context, kind)
    elif leader_id is None or (broker := node.cluster.broker(context, leader_id)) is None:
        found.error_code = ErrorCode.COORDINATOR_NOT_AVAILABLE
        found.error_message = f"the coordinator of '{key}' is being elected"
    else:
        found.node_id, found.host, found.port = leader_id, broker.host, broker.port
    return found


def _reject(node: Node, context: RequestContext, kind: int) -> str:
    """Return the error message for an unsupported kind of key. Logs it too, as some clients show only the code."""
    message = "this cluster does not support this type of coordinator"
    if kind == _SHARE:
        message = "this cluster has no share coordinators: the coordinator of a share group stores its state"
    node.rejections.warn(context, message)
    return message


def _write(
    node: Node, operation: Operation[GroupShard, _Command, _R], command: _Command
) -> Deferred[_R | ErrorCode]:
    """Run an operation on the coordinator shard of the command's group. Resolves to its result, or to an ErrorCode."""
    if not command.group_id:
        return Deferred.resolved(ErrorCode.INVALID_GROUP_ID)
    return node.coordinators.write(GroupShard, command.group_id, operation, command)


def _all(answers: Iterable[Deferred[_R]]) -> Steps[Deferred[list[_R]]]:
    """Combine pending results into one that resolves to a list of the values. Yields to the event loop after each."""
    values: list[Any] = []
    whole: Deferred[list[_R]] = Deferred()
    waiting, is_asking = 0, True

    def on_answer(index: int, value: object) -> None:
        nonlocal waiting
        values[index] = value
        waiting -= 1
        if not waiting and not is_asking:
            whole.resolve(values)

    for index, answer in enumerate(answers):
        values.append(None)
        waiting += 1
        answer.then(partial(on_answer, index))
        yield
    is_asking = False
    return whole if waiting else Deferred.resolved(values)


def join_group(
    node: Node, context: RequestContext, request: JoinGroupRequest, version: int
) -> Deferred[JoinGroupResponse]:
    """Respond when all members have joined, which may take the group's rebalance timeout."""

    def respond(answer: JoinResult | ErrorCode) -> JoinGroupResponse:
        return _joined(
            JoinResult(answer, request.member_id) if isinstance(answer, ErrorCode) else answer, version
        )

    least_ms, most_ms = (
        node.coordinator_config.min_session_timeout_ms,
        node.coordinator_config.max_session_timeout_ms,
    )
    if request.group_id and not least_ms <= request.session_timeout_ms <= most_ms:
        return Deferred.resolved(respond(ErrorCode.INVALID_SESSION_TIMEOUT))
    command = commands.JoinGroup(
        request.group_id,
        request.member_id,
        request.group_instance_id,
        context.client_id or "",
        f"/{context.client_host}",  # Java's way of writing an address, which Kafka's tools show
        request.session_timeout_ms,
        request.rebalance_timeout_ms if version >= 1 else request.session_timeout_ms,
        request.protocol_type,
        tuple(commands.GroupProtocol(protocol.name, protocol.metadata) for protocol in request.protocols),
        known_member_id_required=version >= 4,
        can_skip_assignment=version >= 9,
        reason=request.reason,
        is_connected=None if context.liveness is None else context.liveness.is_connected,
    )
    return _write(node, GroupShard.join, command).map(respond)


def _joined(result: JoinResult, version: int) -> JoinGroupResponse:
    name = result.protocol_name
    return JoinGroupResponse(
        error_code=result.error,
        generation_id=result.generation,
        protocol_type=result.protocol_type,
        protocol_name="" if name is None and version < 7 else name,
        leader=result.leader_id,
        skip_assignment=result.skip_assignment,
        member_id=result.member_id,
        members=[
            JoinGroupResponse.JoinGroupResponseMember(
                member_id=member.member_id, group_instance_id=member.instance_id, metadata=member.metadata
            )
            for member in result.members
        ],
    )


def sync_group(
    node: Node, context: RequestContext, request: SyncGroupRequest, version: int
) -> Deferred[SyncGroupResponse]:
    """Respond when the group leader's assignment is committed."""
    if version >= 5 and (request.protocol_type is None or request.protocol_name is None):
        return Deferred.resolved(_synced(ErrorCode.INCONSISTENT_GROUP_PROTOCOL))
    command = commands.SyncGroup(
        request.group_id,
        request.generation_id,
        request.member_id,
        request.group_instance_id,
        request.protocol_type,
        request.protocol_name,
        {entry.member_id: entry.assignment for entry in request.assignments},
    )
    return _write(node, GroupShard.sync, command).map(_synced)


def _synced(result: SyncResult | ErrorCode) -> SyncGroupResponse:
    error, assignment, kind, name = SyncResult(result) if isinstance(result, ErrorCode) else result
    return SyncGroupResponse(error_code=error, protocol_type=kind, protocol_name=name, assignment=assignment)


def heartbeat(
    node: Node, context: RequestContext, request: HeartbeatRequest, version: int
) -> Answer[HeartbeatResponse]:
    async def confirmed() -> HeartbeatResponse:
        shard = node.coordinators.shard(request.group_id)
        failure = await shard.confirm() or shard.error  # may be LOAD_IN_PROGRESS, on which clients give up
        return HeartbeatResponse(error_code=ErrorCode.NOT_COORDINATOR if failure else error)

    error = _heartbeat_error(node, _heartbeat_of(request))
    return confirmed() if error in EXPELLING else HeartbeatResponse(error_code=error)


def _heartbeat_of(asked: HeartbeatRequest) -> commands.MemberHeartbeat:
    return commands.MemberHeartbeat(
        asked.group_id, asked.generation_id, asked.member_id, asked.group_instance_id
    )


def _heartbeat_error(node: Node, command: commands.MemberHeartbeat) -> ErrorCode:
    if not command.group_id:
        return ErrorCode.INVALID_GROUP_ID
    shard = node.coordinators.read(GroupShard, command.group_id)
    if isinstance(shard, ErrorCode):
        # No session times out while the groups are loading: the member stays in its group.
        return ErrorCode.NONE if shard is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS else shard
    return shard.heartbeat(command, node.coordinators.monotonic_ms())


def leave_group(
    node: Node, context: RequestContext, request: LeaveGroupRequest, version: int
) -> Steps[Deferred[LeaveGroupResponse]]:
    """Remove members from a group. Before version 3 only one leaves, and its error is that of the response."""

    def respond(result: LeaveResult | ErrorCode) -> LeaveGroupResponse:
        error, left = LeaveResult(result) if isinstance(result, ErrorCode) else result
        member = LeaveGroupResponse.MemberResponse
        return LeaveGroupResponse(
            error_code=left[0].error if version < 3 and left and not error else error,
            members=[
                member(member_id=one.member_id, group_instance_id=one.instance_id, error_code=one.error)
                for one in left
            ],
        )

    asked = request.members if version >= 3 else [request.MemberIdentity(member_id=request.member_id)]

    def leave(start: int) -> Deferred[LeaveGroupResponse]:
        some = asked[start : start + _LEAVING_PER_STEP]
        members = tuple(
            commands.LeavingMember(one.member_id, one.group_instance_id, one.reason) for one in some
        )
        return _write(node, GroupShard.leave, commands.LeaveGroup(request.group_id, members)).map(respond)

    def joined(parts: list[LeaveGroupResponse]) -> LeaveGroupResponse:
        failed = next((part for part in parts if part.error_code), None)
        return failed or LeaveGroupResponse(members=[one for part in parts for one in part.members])

    return (yield from _all(map(leave, range(0, len(asked) or 1, _LEAVING_PER_STEP)))).map(joined)


def describe_groups(
    node: Node, context: RequestContext, request: DescribeGroupsRequest, version: int
) -> Steps[DescribeGroupsResponse]:
    response = DescribeGroupsResponse()
    for name in request.groups:
        shard = node.coordinators.read(GroupShard, name)
        group = (
            GroupDescription(shard, name, state="") if isinstance(shard, ErrorCode) else shard.describe(name)
        )
        kind, rebalances = "", []
        if request.include_rebalances and not isinstance(shard, ErrorCode) and name in shard.groups:
            kind, rebalances = shard.groups[name].TYPE, shard.rebalances(name, node.coordinators.now())
        described = yield from _described(group, request.include_authorized_operations)
        described.group_type, described.rebalances = kind, list(map(_rebalance, rebalances))
        response.groups.append(described)
        if request.include_generations:
            response.generations.append(group.generation)
        yield
    return response


def _rebalance(one: RebalanceRecord) -> DescribeGroupsResponse.Rebalance:
    return DescribeGroupsResponse.Rebalance(
        group_type=one.group_type,
        epoch=one.epoch,
        started_ms=one.started_ms,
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
            DescribeGroupsResponse.Move(
                name=move.name,
                partitions=move.partitions,
                from_member=move.from_member,
                to_member=move.to_member,
            )
            for move in one.moves
        ],
    )


def _described(
    group: GroupDescription, with_operations: bool
) -> Steps[DescribeGroupsResponse.DescribedGroup]:
    members = yield from collect(
        DescribeGroupsResponse.DescribedGroupMember(
            member_id=member.member_id,
            group_instance_id=member.instance_id,
            client_id=member.client_id,
            client_host=member.client_host,
            member_metadata=member.metadata,
            member_assignment=member.assignment,
        )
        for member in group.members
    )
    missing = group.error is ErrorCode.GROUP_ID_NOT_FOUND
    return DescribeGroupsResponse.DescribedGroup(
        error_code=group.error,
        error_message=f"Group {group.group_id} not found." if missing else None,
        group_id=group.group_id,
        group_state=group.state,
        protocol_type=group.protocol_type,
        protocol_data=group.protocol_name,
        authorized_operations=Resource.GROUP.authorized_operations(with_operations and not group.error),
        members=members,
    )


def list_groups(
    node: Node, context: RequestContext, request: ListGroupsRequest, version: int
) -> Steps[ListGroupsResponse]:
    """List the groups of the shards that this node leads. Filters ignore case."""
    if not request.include_shards and not node.image.live_brokers:
        # Metadata lists only this node now, so the client would take its groups for all groups.
        return ListGroupsResponse(error_code=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    states = {state.strip().lower() for state in request.states_filter}
    kinds = {kind.strip().lower() for kind in request.types_filter}
    response = ListGroupsResponse()
    shards = []
    for number, shard in enumerate(node.coordinators.read_all(GroupShard)):
        if shard is ErrorCode.NOT_COORDINATOR:
            continue
        if isinstance(shard, ErrorCode):
            response.error_code = shard
            continue
        shards.append(number)
        for name, protocol, state, kind in shard.list_groups(request.first_group_id):
            if (not states or state.lower() in states) and (not kinds or kind.lower() in kinds):
                response.groups.append(
                    response.ListedGroup(
                        group_id=name, protocol_type=protocol, group_state=state, group_type=kind
                    )
                )
            yield
    if request.include_shards:
        response.shards = shards
    elif response.error_code:
        yield from release(response.groups)  # a Kafka client could not tell which groups are missing
    return response


async def delete_groups(
    node: Node, context: RequestContext, request: DeleteGroupsRequest, version: int
) -> DeleteGroupsResponse:
    names: dict[str, None] = {}
    await run(names.setdefault(name) for name in request.groups_names)
    # Any share group may be a queue. The metadata of a starting node lacks queues.
    checked = set(await run(collect(name if _may_be_queue(node, name) else None for name in names)))
    if any(checked):
        await node.current()
    ends = await find_ends(node, names)
    is_late = not node.router.admit(context, request, version)

    def delete(name: str) -> Deferred[DeleteGroupsResponse.DeletableGroupResult]:
        if refusal := _deletion_refusal(node, context, request, name):
            result = DeleteGroupsResponse.DeletableGroupResult(group_id=name)
            result.error_code, result.error_message = refusal
            return Deferred.resolved(result)
        answer = Deferred.resolved(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
        if not is_late and (name in checked or not _may_be_queue(node, name)):
            command = commands.DeleteGroup(name, ends.get(name, ()))
            answer = node.coordinators.write(GroupShard, name, GroupShard.delete_group, command)
        return answer.map(
            lambda error: DeleteGroupsResponse.DeletableGroupResult(group_id=name, error_code=error)
        )

    return DeleteGroupsResponse(results=await (await run(_all(map(delete, names)))).wait())


def _led_group(node: Node, name: str) -> AnyGroup | None:
    shard = node.coordinators.read(GroupShard, name)
    return None if isinstance(shard, ErrorCode) else shard.groups.get(name)


def _may_be_queue(node: Node, name: str) -> bool:
    group = _led_group(node, name)
    return name.startswith(AMQP_PREFIXES) or (group is not None and group.TYPE == SHARE)


def _deletion_refusal(
    node: Node, context: RequestContext, request: DeleteGroupsRequest, name: str
) -> guards.Refusal | None:
    """Return why a group must stay. Logs it too, because only version 3 of the response has a message."""
    group = _led_group(node, name)
    if group is not None and group.TYPE != SHARE:
        return None
    refusal = guards.share_group_deletion(node.image, name)
    if refusal is None and group is not None and group.is_empty and not request.deletes_queues:
        refusal = guards.deletion_as_group(node.image, name)
    if refusal is not None:
        node.rejections.warn(context, refusal.message, kind="DeleteGroups", what="DeleteGroups of client")
    return refusal


# -- the fast path of Heartbeat

_KEPT_BYTES_MAX = 1024
# By version: size, correlation id and error. The zeros are the throttle time and counts of tagged fields.
_ANSWERS = [Struct(layout) for layout in (">iih", ">ii4xh", ">ii4xh", ">ii4xh", ">ii5xhx")]


def heartbeat_fast_path(node: Node, route: SessionRoute) -> FastPath:
    """Serve Heartbeat from its frame. A member repeats the same bytes for a generation, so they are decoded once."""
    answer, access = _ANSWERS[route.version], node.access
    last: tuple[bytes, commands.MemberHeartbeat] | None = None

    def take(frame: memoryview, correlation_id: int) -> Reply | None:
        nonlocal last
        if len(frame) > _KEPT_BYTES_MAX:
            return None
        body = frame[route.body_at :].tobytes()
        if last is None or body != last[0]:
            asked = decode(HeartbeatRequest, route.version, body)
            last = body, _heartbeat_of(asked)
        if access.is_enabled and not access.fast_path_allows(route.api, route.context, last[1].group_id):
            return None
        error = _heartbeat_error(node, last[1])
        if error is ErrorCode.NOT_COORDINATOR or error in EXPELLING:
            return None  # the general path forwards it to a controller, or asks the quorum
        reply = Reply(route, correlation_id)
        reply.buffers = (answer.pack(answer.size - 4, correlation_id, error),)
        return reply

    return take
