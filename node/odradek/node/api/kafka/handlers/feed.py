"""Handles the requests with which a broker-only node gets the metadata from the controllers (`quorum/feed`)."""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    AnswerControllerRequest,
    AnswerControllerResponse,
    PollControllerRequest,
    PollControllerResponse,
    ReadIndexRequest,
    ReadIndexResponse,
)
from odradek.raft.ports import RaftStoppedError

_QUORUM_TIMEOUT_S: Final = 1.0


async def poll_controller(
    node: Node, context: RequestContext, request: PollControllerRequest, version: int
) -> PollControllerResponse:
    """Return new metadata to a broker. A request without a broker id gets only the voters.

    The metadata has credentials, so only controller listeners serve it: clients may share the inter-broker listener.
    """
    if context.listener not in node.config.controller_listener_names:
        return PollControllerResponse(error_code=ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
    if not node.config.is_controller or not node.quorum.groups:
        return PollControllerResponse(error_code=ErrorCode.NOT_CONTROLLER)
    if request.broker_id in node.quorum.metadata.membership.voters:
        return PollControllerResponse(error_code=ErrorCode.DUPLICATE_BROKER_REGISTRATION)
    if node.controller.is_active and request.applied_index > node.image.applied_index:
        index = await _read_index(node)
        if index is not None and request.applied_index > index:
            return PollControllerResponse(error_code=ErrorCode.OFFSET_OUT_OF_RANGE)
    if _is_of_other_cluster(node, request):
        return PollControllerResponse(error_code=ErrorCode.OFFSET_OUT_OF_RANGE)
    response = PollControllerResponse(node_id=node.node_id)
    if request.broker_id >= 0:
        node.controller.on_broker_request(request.broker_id, request.broker_epoch, context.liveness)
        node.quorum.broker_contact.on_poll(request.broker_id, request.unreachable_controllers)
        response = await node.feed.poll(request, node.quorum.groups)
    addresses = node.quorum.peers.addresses_at(context.listener, node.image.controllers)
    for voter in sorted(node.quorum.metadata.membership.voters):
        host, port = addresses.get(voter, ("", 0))
        if port or voter == node.node_id:
            response.voters.append(response.Voter(node_id=voter, host=host, port=port))
    return response


def answer_controller(
    node: Node, context: RequestContext, request: AnswerControllerRequest, version: int
) -> AnswerControllerResponse:
    node.feed.on_answer(request.broker_id, request.request_id, request.frame)
    return AnswerControllerResponse()


async def read_index(
    node: Node, context: RequestContext, request: ReadIndexRequest, version: int
) -> ReadIndexResponse:
    index = await _read_index(node)
    return (
        ReadIndexResponse(error_code=ErrorCode.NOT_CONTROLLER)
        if index is None
        else ReadIndexResponse(index=index)
    )


def _is_of_other_cluster(node: Node, request: PollControllerRequest) -> bool:
    """Whether this node knows neither the broker nor its topics, although it is not behind. Controllers that have lost
    their disks start a new log, which may grow longer than the old one while a broker is cut off."""
    image = node.image
    return (
        bool(request.topic_ids)
        and request.applied_index <= image.applied_index
        and request.broker_id not in image.brokers
        and not any(one in image.topics_by_id for one in request.topic_ids)
    )


async def _read_index(node: Node) -> int | None:
    try:
        async with asyncio.timeout(_QUORUM_TIMEOUT_S):
            await node.current()
    except (TimeoutError, RaftStoppedError):
        return None
    return node.image.applied_index
