"""Handles ShareGroupHeartbeat, ShareGroupDescribe (KIP-932) and BatchedShareHeartbeat, with `groups/share`."""

from __future__ import annotations

from odradek.common.slices import Steps, in_order
from odradek.node.api.kafka.handlers.modern_groups import (
    check_size,
    describe_each,
    heartbeat_of,
    partitions_response,
    require,
    serve,
)
from odradek.node.api.kafka.handlers.spare_members import led_group, release_spares
from odradek.node.coordinator.result import MachineContext, Result, Token
from odradek.node.groups.commands import HeartbeatResult
from odradek.node.groups.group import SHARE, GroupError
from odradek.node.groups.history import topic_name
from odradek.node.groups.modern.group import JOINING, LEAVING, by_scope
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.share.group import ShareGroup
from odradek.node.groups.share.state import ShareStates
from odradek.node.metadata import guards
from odradek.node.metadata.node_bound import EXCLUSIVE, is_node_bound
from odradek.node.node import Node
from odradek.node.queues.errors import ONLY_AMQP_CONSUMERS
from odradek.node.queues.options import options_of
from odradek.node.requests.api import Answer
from odradek.node.requests.context import RequestContext
from odradek.node.runtime.deferred import Deferred
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    BatchedShareHeartbeatRequest,
    BatchedShareHeartbeatResponse,
    WakeShareMemberRequest,
    WakeShareMemberResponse,
)
from odradek.proto.kafka.messages.share import (
    ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
    ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
)

_Described = ShareGroupDescribeResponse


def heartbeat(
    node: Node, context: RequestContext, request: ShareGroupHeartbeatRequest, version: int
) -> Steps[Answer[ShareGroupHeartbeatResponse]]:
    return serve(node, context, request, SHARE, _heartbeat(node, context, request, version))


def _heartbeat(
    node: Node, context: RequestContext, request: ShareGroupHeartbeatRequest, version: int
) -> Steps[Answer[ShareGroupHeartbeatResponse]]:
    names, epoch = request.subscribed_topic_names, request.member_epoch
    require(epoch >= LEAVING, "MemberEpoch is invalid.")
    require(epoch != JOINING or names, "SubscribedTopicNames must be set in first request.")
    if names:
        yield from check_size(request, version)
        for name in names:
            if refusal := guards.share_subscription(node.image, request.group_id, name):
                node.rejections.warn(context, refusal.message, kind="subscription")
                raise GroupError(*refusal)
            yield
    if epoch == JOINING and _may_be_kept_out(node, request):
        yield from release_spares(node, [request.group_id])
    fields: dict[str, object] = {"topics": names and (yield from in_order(set(names)))}
    if epoch == JOINING or request.activation:
        fields |= _single_active_fields(node, request)
    command = heartbeat_of(node, context, request, version, request.member_id, fields)
    # A member that owns nothing has nothing to give up, and so reaches its target with each heartbeat.
    command = command._replace(
        owned=frozenset(), is_full=names is not None, only_existing=request.only_existing
    )
    shard = node.coordinators.shard(command.group_id)

    def respond(result: HeartbeatResult | ErrorCode) -> ShareGroupHeartbeatResponse:
        response = partitions_response(ShareGroupHeartbeatResponse, result)
        if not isinstance(result, ErrorCode):
            response.active_term = result.active_term
            response.must_yield = result.must_yield
        if request.only_existing and shard.is_leading:
            response.topic_ids = list(shard.machine(ShareStates).groups.get(command.group_id, ()))
        return response

    return shard.write(GroupShard, GroupShard.share_heartbeat, command).map(respond)


def _may_be_kept_out(node: Node, join: ShareGroupHeartbeatRequest) -> bool:
    """Whether the group may refuse a join because of a member that is only a spare."""
    group = led_group(node, join.group_id)
    if group is None or not group.reusable_members:
        return False
    settings = node.coordinator_config.of_group(node.image, SHARE, group.group_id)
    return join.member_id.endswith(EXCLUSIVE) or group.size >= settings.max_size


def _single_active_fields(node: Node, request: ShareGroupHeartbeatRequest) -> dict[str, object]:
    """Return the fields of a member's record for a single active consumer. Raises GroupError for any other member."""
    if request.activation and is_node_bound(request.member_id):
        return {
            "activation": request.activation,
            "priority": request.priority,
            "yielded_term": request.yielded_term,
        }
    queue = node.image.declared_queue_of(request.group_id)
    require(queue is None or not options_of(queue).is_single_active, ONLY_AMQP_CONSUMERS)
    return {}


def wake_member(
    node: Node, context: RequestContext, request: WakeShareMemberRequest, version: int
) -> WakeShareMemberResponse:
    node.queues.heartbeats.wake(request.group_id, request.member_id)
    return WakeShareMemberResponse()


def keep_alive(
    node: Node, context: RequestContext, request: BatchedShareHeartbeatRequest, version: int
) -> BatchedShareHeartbeatResponse | Deferred[BatchedShareHeartbeatResponse]:
    shards = node.coordinators.state_machines()
    if not 0 <= request.shard < len(shards):
        return BatchedShareHeartbeatResponse(error_code=ErrorCode.INVALID_REQUEST)
    shard = shards[request.shard]

    def respond(response: BatchedShareHeartbeatResponse | ErrorCode) -> BatchedShareHeartbeatResponse:
        if isinstance(response, ErrorCode):
            return BatchedShareHeartbeatResponse(error_code=response)
        states = shard.machine(ShareStates).groups
        for report in response.groups:
            report.topic_ids = list(states.get(report.group_id, ()))
        return response

    return shard.write(GroupShard, _take_batched_heartbeat, request).map(respond)


def _take_batched_heartbeat(
    groups: GroupShard, request: BatchedShareHeartbeatRequest, token: Token, now: MachineContext
) -> Result[BatchedShareHeartbeatResponse]:
    return groups.shares.batched_heartbeat(request, token, now)


def describe(
    node: Node, context: RequestContext, request: ShareGroupDescribeRequest, version: int
) -> Steps[Answer[ShareGroupDescribeResponse]]:
    yield from release_spares(node, request.group_ids)
    describing = describe_each(node, request, _Described(), ShareGroup, _describe)
    return (yield from serve(node, context, request, SHARE, describing))


def _describe(node: Node, group: ShareGroup) -> Steps[_Described.DescribedGroup]:
    now = node.coordinators.now()
    offered = node.coordinator_config.of_group(now.image, SHARE, group.group_id).assignors
    described = _Described.DescribedGroup(assignor_name=group.assignor(offered))
    for profile, current in [(one.profile, one.current) for one in group.members.values()]:
        topics = [
            _Described.TopicPartitions(topic_id=topic_id, topic_name=name, partitions=numbers)
            for topic_id, numbers in by_scope(current.assigned).items()
            if (name := topic_name(topic_id, now)) is not None
        ]
        member = _Described.Member(
            member_id=profile.member_id,
            rack_id=profile.rack_id,
            member_epoch=current.epoch,
            client_id=profile.client_id,
            client_host=profile.client_host,
            subscribed_topic_names=profile.topics,
            assignment=_Described.Assignment(topic_partitions=topics),
            is_active=profile.active_term > 0,
        )
        described.members.append(member)
        yield
    return described
