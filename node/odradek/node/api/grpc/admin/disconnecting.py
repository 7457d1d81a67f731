"""Serves DisconnectUser: has every node close a user's connections, and reports each node that did not confirm it."""

from __future__ import annotations

import asyncio
import os
from typing import Final

from odradek.node.api.grpc.admin.cluster_service import list_nodes
from odradek.node.api.grpc.arguments import required, short_id
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.refusal import refused
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import CloseConnectionsRequest
from odradek.v1 import cluster_service_pb2 as cluster_pb
from odradek.v1 import security_service_pb2 as pb

_METHOD: Final = "DisconnectUser"
PATIENCE_S: Final = 10.0
_ATTEMPT_S: Final = 2.0
_PAUSE_S: Final = 0.1


async def disconnect_user(call: GrpcCall, request: pb.DisconnectUserRequest) -> pb.DisconnectUserResponse:
    access = call.node.access
    if refusal := access.refusal(call.context, _METHOD, Operation.ALTER, Resource.CLUSTER):
        raise refused(*refusal)
    name = short_id(required(request.name, "name"), "name")
    order = CloseConnectionsRequest(principal=f"User:{name}", order_id=os.urandom(16))
    nodes = (await list_nodes(call, cluster_pb.ListNodesRequest())).nodes
    errors = [ErrorCode.REQUEST_TIMED_OUT.name]  # if the caller leaves first, some nodes may have obeyed
    try:
        outcomes = await asyncio.gather(*(_at_node(call, node, order) for node in nodes))
        errors = [ErrorCode.BROKER_NOT_AVAILABLE.name] if any(one.problem for one in outcomes) else []
    finally:
        access.audit.change(call.context, _METHOD, {"name": name}, errors)
    return pb.DisconnectUserResponse(nodes=outcomes)


async def _at_node(
    call: GrpcCall, node: cluster_pb.NodeStatus, order: CloseConnectionsRequest
) -> pb.NodeDisconnection:
    outcome = pb.NodeDisconnection(node_id=node.node_id, problem="it does not answer")
    if not node.reachable:
        return outcome
    router = call.node.router
    give_up_s = min(after(PATIENCE_S), call.give_up_s)
    while after(0) < give_up_s:
        response = await router.send(router.own, order, min(after(_ATTEMPT_S), give_up_s), to=node.node_id)
        if response.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            outcome.problem = f"it takes no requests from node {call.node.node_id}, which lacks ClusterAction"
            break
        if not response.error_code:
            if response.is_current:
                outcome.closed += response.closed
                outcome.problem = ""
                break
            outcome.closed = response.closed
            outcome.problem = "it cannot get the current metadata, and so may accept an old password again"
        await asyncio.sleep(_PAUSE_S)
    return outcome
