"""Chooses the node that `odradek doctor` and `odradek cluster health` ask about the cluster.

A node that is cut off has outdated metadata, and cannot pass questions on. So if anything is amiss, the command asks
each broker at its own address how it is, and goes on with one that is well. That also finds a broker that only clients
still reach.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Iterable
from typing import Final, NamedTuple

from odradek.client.admin import Admin
from odradek.client.descriptions import Cluster, ClusterNode, NodeCondition, NodeStatus, status_of
from odradek.client.errors import OdradekError
from odradek.common.addresses import format_address
from odradek.v1.cluster_service_pb2 import ListNodesRequest, ListNodesResponse

_TIMEOUT_S: Final = 2.0


class NodeSurvey(NamedTuple):
    """The admin client to go on with, the cluster as its node sees it, and what nodes have told the command itself."""

    admin: Admin
    cluster: Cluster
    conditions: tuple[NodeCondition, ...] = ()


async def survey(admin: Admin) -> NodeSurvey:
    """Find the node with the best view. `admin` must stay open. Raises OdradekError if even GetCluster fails."""
    cluster = await admin.get_cluster()
    request = ListNodesRequest(own_only=True)
    own = await _condition_in(admin._call(request))
    if own is None or (_trouble(own) == (False, 0) and all(node.alive for node in cluster.nodes)):
        return NodeSurvey(admin, cluster)
    others = [node for node in cluster.nodes if node.node_id != own.node_id]
    addresses = [address for node in others if (address := grpc_address(node))]
    answers = await asyncio.gather(*(_condition_in(admin._call_at(one, request)) for one in addresses))
    told = {address: one for address, one in zip(addresses, answers) if one is not None}
    conditions = (own, *told.values())
    best = min(told, key=lambda address: _trouble(told[address]), default=None)
    if best is None or _trouble(told[best]) >= _trouble(own):
        return NodeSurvey(admin, cluster, conditions)
    better = Admin(lambda _, request: admin._call_at(best, request))
    try:
        return NodeSurvey(better, await better.get_cluster(), conditions)
    except OdradekError:
        return NodeSurvey(admin, cluster, conditions)


def grpc_address(node: ClusterNode) -> str | None:
    return next((format_address(one.host, one.port) for one in node.listeners if one.name == "GRPC"), None)


def all_conditions(
    surveyed: Iterable[NodeCondition], statuses: Iterable[NodeStatus]
) -> tuple[NodeCondition, ...]:
    """Return one condition for each node that has told any. Those in `statuses` are the newer ones."""
    listed = (one.condition for one in statuses if one.condition is not None)
    by_id = {one.node_id: one for one in (*surveyed, *listed)}
    return tuple(by_id[node_id] for node_id in sorted(by_id))


def _trouble(condition: NodeCondition) -> tuple[bool, int]:
    """Return a key that sorts the node with the best view of the cluster first."""
    return bool(condition.why_out_of_service) or condition.is_starting, len(condition.unreachable_peers)


async def _condition_in(call: Awaitable[ListNodesResponse]) -> NodeCondition | None:
    """Await a ListNodes for one node. None if the node does not answer, or refuses."""
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            answer = await call
    except (OdradekError, TimeoutError):
        return None
    return status_of(answer.nodes[0]).condition
