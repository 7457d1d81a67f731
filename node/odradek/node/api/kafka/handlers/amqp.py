"""Handles the requests that nodes send for AMQP's queues, exchanges, bindings, policies, replies and revoked tasks."""

from __future__ import annotations

from functools import partial
from typing import Final, assert_never

from odradek.common.slices import Steps
from odradek.node.controller.item_error import ItemError
from odradek.node.controller.queues import amqp_topology, move_tasks, sns_topology
from odradek.node.metadata.amqp_policies import AmqpPolicyRecord
from odradek.node.metadata.amqp_tables import AmqpBindingRecord, AmqpExchangeRecord, DeclaredQueueRecord
from odradek.node.metadata.amqp_vhosts import AmqpVhostRecord
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.move_tasks import MoveTasksRecord
from odradek.node.metadata.records import ControllerResult, Record
from odradek.node.metadata.sns_tables import SnsSubscriptionRecord, SnsTopicRecord
from odradek.node.metadata.tables import TopologyRow
from odradek.node.node import Node
from odradek.node.queues.options import options_of
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.messages.amqp_clients import AwaitClientsRequest, AwaitClientsResponse
from odradek.proto.kafka.messages.between_nodes import (
    AwaitMetadataRequest,
    AwaitMetadataResponse,
    ChangeTopologyRequest,
    ChangeTopologyResponse,
    ForwardRepliesRequest,
    ForwardRepliesResponse,
    RevokeTasksRequest,
    RevokeTasksResponse,
    TopologyChange,
)

_ROW_TYPES: Final[dict[int, type[TopologyRow]]] = {
    TopologyChange.EXCHANGE: AmqpExchangeRecord,
    TopologyChange.BINDING: AmqpBindingRecord,
    TopologyChange.POLICY: AmqpPolicyRecord,
    TopologyChange.VHOST: AmqpVhostRecord,
    TopologyChange.SNS_TOPIC: SnsTopicRecord,
    TopologyChange.SNS_SUBSCRIPTION: SnsSubscriptionRecord,
    TopologyChange.MOVE_TASK: MoveTasksRecord,
}
"""The other changes are those of a queue."""


async def change(
    node: Node, context: RequestContext, request: ChangeTopologyRequest, version: int
) -> ChangeTopologyResponse:
    def operation(image: MetadataImage) -> Steps[ControllerResult[bool]]:
        """Its response is whether the change is complete."""
        try:
            records = yield from _records(node, image, request, row)
        except ItemError as refusal:
            response.error_code, response.error_message = refusal.error, refusal.message
            return ControllerResult([], True)
        part = yield from amqp_topology.first_part(image, records)
        return ControllerResult(part or records, not part)

    response = ChangeTopologyResponse()
    row = decode(_ROW_TYPES.get(request.change, DeclaredQueueRecord), 0, request.row)
    is_complete = False
    while not is_complete:
        is_complete = await node.controller.run(operation)
    response.index = node.image.applied_index
    return response


def _records(
    node: Node, image: MetadataImage, request: ChangeTopologyRequest, row: TopologyRow
) -> Steps[list[Record]]:
    match row:
        case DeclaredQueueRecord():
            return (yield from _queue_records(node, image, request, row))
        case AmqpExchangeRecord():
            return (yield from amqp_topology.change_exchange(image, row))
        case AmqpBindingRecord():
            return (yield from amqp_topology.change_binding(image, row))
        case AmqpPolicyRecord():
            # A node loads `amqp` only when it is used.
            from odradek.node.amqp.policies.changes import change_policy

            return (yield from change_policy(image, row))
        case AmqpVhostRecord():
            return amqp_topology.change_vhost(image, row)
        case SnsTopicRecord():
            return (yield from sns_topology.change_topic(image, row))
        case SnsSubscriptionRecord():
            return sns_topology.change_subscription(image, row)
        case MoveTasksRecord():
            return move_tasks.change_task(image, row, request.topic_id)
        case _:
            assert_never(row)


def _queue_records(
    node: Node, image: MetadataImage, request: ChangeTopologyRequest, queue: DeclaredQueueRecord
) -> Steps[list[Record]]:
    if request.change == TopologyChange.UPDATE_QUEUE:
        return amqp_topology.update_queue(image, queue, request.topic_id)
    if request.change == TopologyChange.MARK_CONSUMED:
        return amqp_topology.mark_consumed(image, queue.key)
    if request.change == TopologyChange.SET_DECLARER:
        return amqp_topology.set_declarer(image, queue)
    if request.change == TopologyChange.DELETE_QUEUE:
        return (yield from amqp_topology.delete_queue(image, queue, request.topic_id))
    of_topic, of_group = (
        dict(one.partition("=")[::2] for one in configs)
        for configs in (request.topic_configs, request.group_configs)
    )
    if queue.sqs is None:
        from odradek.node.amqp.policies.changes import with_policy

        queue = yield from with_policy(image, queue)
    declarer_id = -1 if options_of(queue).is_balanced else request.leader_id
    leader = amqp_topology.choose_leader(
        image, queue, declarer_id, node.quorum.voters, on_host=request.spreads_connections
    )
    create_topics = partial(node.controller.topic_records, image)
    return (yield from amqp_topology.create_queue(image, queue, of_topic, of_group, create_topics, leader))


async def await_metadata(
    node: Node, context: RequestContext, request: AwaitMetadataRequest, version: int
) -> AwaitMetadataResponse:
    if node.image.applied_index < request.index:
        await node.current()
    return AwaitMetadataResponse()


async def await_clients(
    node: Node, context: RequestContext, request: AwaitClientsRequest, version: int
) -> AwaitClientsResponse:
    await node.queues.spares.release(request.spare_groups)
    if node.loaded_amqp is not None:
        await node.loaded_amqp.host_clients.on_request(request)
    return AwaitClientsResponse()


def forward_replies(
    node: Node, context: RequestContext, request: ForwardRepliesRequest, version: int
) -> ForwardRepliesResponse:
    return node.amqp.replies.on_request(request)


async def revoke_tasks(
    node: Node, context: RequestContext, request: RevokeTasksRequest, version: int
) -> RevokeTasksResponse:
    await node.amqp.revocations.on_request(request)
    return RevokeTasksResponse()
