"""The controller listeners of a node: Kafka listeners that also carry Raft (`quorum/controller_connections`).

A peer switches its connection to Raft with the request OpenRaftStream, after TLS and SASL. Limits on the number of
connections are for clients, and do not apply.
"""

from __future__ import annotations

import asyncio
import logging
import sys
from collections.abc import Mapping
from dataclasses import replace
from functools import partial

from odradek.common import slices
from odradek.common.addresses import format_address
from odradek.common.durations import new_durations
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.api.kafka.handlers.cluster import is_served_by_controllers
from odradek.node.api.kafka.replies import FastPath, Reply, SessionRoute
from odradek.node.config.listeners import cannot_listen
from odradek.node.net.connection import KafkaConnection
from odradek.node.net.listener import SocketListener
from odradek.node.node import Node
from odradek.node.quorum.controller_connections import ControllerConnections, too_old
from odradek.node.requests.api import Api, Owner, Route
from odradek.node.requests.context import RequestContext
from odradek.node.security.dialer import Dialer
from odradek.node.server.kafka_listener import kafka_listener
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.codec import decode_steps
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import OpenRaftStreamRequest, OpenRaftStreamResponse

log = logging.getLogger(__name__)


class ControllerListeners:
    """Serves a node's controller listeners. They open before the quorum starts, and close after it has stopped."""

    def __init__(self, node: Node, connections: ControllerConnections) -> None:
        self._node = node
        self._connections = connections
        self._refusals = RateLimitedLog(log)
        self.listeners: list[SocketListener] = []
        self._of_raft: dict[asyncio.Transport, str] = {}
        """The sockets that Raft has taken over from the listeners, with the principal of each."""
        node.authenticator.open_logins.add(self._close_logins)

    async def open(self, routes: Mapping[int, Route]) -> None:
        """Bind the controller listeners, and serve the Kafka APIs that controllers answer. Raises ConfigError."""
        node, config = self._node, self._node.config
        served = {key: route for key, route in routes.items() if is_served_by_controllers(route.api)}
        row = Api(ApiKey.OPEN_RAFT_STREAM, 0, 0, _refuse, Owner.ANY, fast_path=self._fast_path)
        served[row.key] = Route(row, _refuse, new_durations(), partial(self._fast_path, node))
        for configured in config.controller_listeners:
            listener = kafka_listener(node, configured.name, served)
            listener.limits = replace(
                listener.limits,
                connections_max=sys.maxsize,
                connections_per_ip_max=sys.maxsize,
                by_address={},
            )
            self.listeners.append(listener)
            try:
                await listener.bind(configured.host, configured.port, config.socket_listen_backlog_size)
                await listener.accept()
            except OSError as error:
                raise cannot_listen(configured.address, "listeners", error) from None
        if self.listeners:
            dialled = config.controller_listener_names[0]
            self._connections.dialer = Dialer(config, dialled, node.certificates, node.reachability)
            if not config.is_alone:
                self._connections.dialer.prepare()

    def close(self) -> None:
        for listener in self.listeners:
            listener.stop_accepting()
            listener.abort_connections()

    def _close_logins(self, principal: str) -> int:
        self._forget_closed()
        found = [transport for transport, its in self._of_raft.items() if its == principal]
        for transport in found:
            transport.abort()
        return len(found)

    def _forget_closed(self) -> None:
        self._of_raft = {one: its for one, its in self._of_raft.items() if not one.is_closing()}

    def _fast_path(self, node: Node, route: SessionRoute) -> FastPath:
        """Return the handler of OpenRaftStream, which bypasses the router because it takes over the connection."""
        return partial(self._open_stream, route)

    def _open_stream(self, route: SessionRoute, frame: memoryview, correlation_id: int) -> Reply:
        connection, reply = route.connection, Reply(route, correlation_id)
        request = slices.finish(decode_steps(OpenRaftStreamRequest, 0, frame, route.body_at))
        refusal = self._refusal(route.context, request)
        reply.outcome = OpenRaftStreamResponse(
            error_code=ErrorCode.CLUSTER_AUTHORIZATION_FAILED if refusal else ErrorCode.NONE,
            error_message=refusal or None,
            uses_frames=True,
        )
        reply.buffers = reply.encode() or ()
        if refusal:
            text = "a Raft connection from %s is rejected: %s"
            self._refusals.warn(refusal, text, _source(connection), refusal)
        else:
            connection.write(reply.buffers)
            if (transport := connection.detach()) is not None:
                self._forget_closed()
                self._of_raft[transport] = connection.principal
                self._connections.accept(transport, _source(connection))
        return reply

    def _refusal(self, context: RequestContext, request: OpenRaftStreamRequest) -> str:
        """Return why the caller may not be a Raft peer. Empty if it may."""
        access = self._node.access
        if not access.is_node(context):
            return (
                f"node {self._node.node_id} does not take {context.principal!r} for a node of the cluster:"
                " name the principals of all nodes in super.users"
            )
        if not request.uses_frames:
            return too_old("the caller")
        if access.is_enabled and context.principal not in access.authorizer.super_users:
            text = (
                "a controller connects as %r, which is not in super.users: add it on all controllers. ACLs count"
                " only while a quorum runs, so the cluster may not come back after a stop"
            )
            self._refusals.warn(context.principal, text, context.principal)
        return ""


def _source(connection: KafkaConnection) -> str:
    return format_address(connection.peer_host, connection.peer_port)


def _refuse(*_: object) -> OpenRaftStreamResponse:
    """Reject an OpenRaftStream request that reached the ordinary request path, because its header is too long."""
    return OpenRaftStreamResponse(error_code=ErrorCode.INVALID_REQUEST)
