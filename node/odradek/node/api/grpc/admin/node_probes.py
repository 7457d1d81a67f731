"""Asks another node about itself with FindQuorum, for ListNodes and GetQuorum.

A node that does not answer may be down, or only the link to it may be cut. To tell these apart, this node also takes
*detours*: it has other nodes ask, and it tries the node's controller listener.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Iterator
from typing import Final, NamedTuple

from odradek.node.node import Node
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import FindQuorumRequest, FindQuorumResponse
from odradek.raft.ports import Address

_TIMEOUT_S: Final = 2.0
_HEAD_START_S: Final = 0.5
"""How long a node has to answer before the detours begin."""
_RELAYS_MAX: Final = 3
_ANSWERS: Final = (ErrorCode.NONE, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.INVALID_REQUEST)
"""What FindQuorum gets from a controller, from one that is starting, and from a node without a controller listener."""


class NodeProbe(NamedTuple):
    """A node's response, or an error response. If the node is not `is_reachable`, a response came by a detour."""

    response: FindQuorumResponse
    is_reachable: bool


async def probe_node(node: Node, node_id: int) -> NodeProbe:
    """Ask a node directly, and by detours if it does not answer soon. Takes up to `_TIMEOUT_S`."""
    deadline = after(_TIMEOUT_S)
    direct = asyncio.create_task(_until(deadline, _ask_directly(node, node_id, deadline)))
    detours: list[asyncio.Task[FindQuorumResponse]] = []
    try:
        await asyncio.wait([direct], timeout=_HEAD_START_S)
        if not direct.done() or direct.result().error_code not in _ANSWERS:
            detours = [
                asyncio.create_task(_until(deadline, one)) for one in _detours(node, node_id, deadline)
            ]
        response = await direct
        if response.error_code in _ANSWERS:
            return NodeProbe(response, is_reachable=True)
        for detour in detours:
            found = await detour
            if found.condition is not None and found.condition.node_id == node_id:
                return NodeProbe(found, is_reachable=False)
        return NodeProbe(response, is_reachable=False)
    finally:
        for task in (direct, *detours):
            task.cancel()


async def _until(deadline: float, asking: Awaitable[FindQuorumResponse]) -> FindQuorumResponse:
    """Turn a failure into an error response. The router's own deadline does not cover the time to connect."""
    try:
        async with asyncio.timeout_at(deadline):
            return await asking
    except OSError:  # includes TimeoutError
        return FindQuorumResponse(error_code=ErrorCode.BROKER_NOT_AVAILABLE)


async def _ask_directly(node: Node, node_id: int, deadline: float) -> FindQuorumResponse:
    return await node.router.send(node.router.own, FindQuorumRequest(), deadline, to=node_id)


def _detours(node: Node, node_id: int, deadline: float) -> Iterator[Awaitable[FindQuorumResponse]]:
    working = {
        *(node.remote_quorum or node.quorum).voters,
        *(one.broker_id for one in node.image.live_brokers),
    }
    relays = sorted(working - {node.node_id, node_id, *node.unreachable_peers.find()})
    request = FindQuorumRequest(relay_to=node_id)
    for relay in relays[:_RELAYS_MAX]:
        yield node.router.send(node.router.own, request, deadline, to=relay)
    if node.config.is_controller and (address := node.quorum.peers.addresses.get(node_id)):
        yield _ask_controller_listener(node, address)


async def _ask_controller_listener(node: Node, address: Address) -> FindQuorumResponse:
    response = await node.quorum.connections.find_quorum(address)
    if response.cluster_id != node.image.cluster_id:
        raise ConnectionError("a node of another cluster has taken the address")
    return response
