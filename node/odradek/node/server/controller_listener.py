"""The controller listeners of a node: Kafka listeners that also carry Raft (`quorum/controller_connections`).

A peer switches its connection to Raft with the request OpenRaftStream, after TLS and SASL. On a PLAINTEXT listener, one
of an earlier release begins with gRPC at once. Limits on the number of connections are for clients, and do not apply.
"""

from __future__ import annotations

import asyncio
import logging
import sys
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Final, cast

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
from odradek.node.quorum.controller_connections import ControllerConnections
from odradek.node.requests.api import Api, Owner, Route
from odradek.node.requests.context import RequestContext
from odradek.node.security.dialer import Dialer
from odradek.node.server.kafka_listener import context_of, kafka_listener
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.codec import decode_steps
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import OpenRaftStreamRequest, OpenRaftStreamResponse

_HTTP2_START: Final = b"PRI "
"""The first bytes of HTTP/2's preface. As the size of a Kafka frame they would mean more than a gigabyte."""
_FIRST_BYTES_S: Final = 2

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
            if configured.protocol == "PLAINTEXT":
                listener.wrap = partial(_FirstBytes, partial(self._accept_http2, listener.name))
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

    def _accept_http2(self, listener: str, connection: KafkaConnection, transport: asyncio.Transport) -> None:
        if self._refusal(context_of(listener, connection, None), connection):
            transport.abort()
        else:
            self._connections.accept_grpc(transport, _source(connection), _HTTP2_START)

    def _fast_path(self, node: Node, route: SessionRoute) -> FastPath:
        """Return the handler of OpenRaftStream, which bypasses the router because it takes over the connection."""
        return partial(self._open_stream, route)

    def _open_stream(self, route: SessionRoute, frame: memoryview, correlation_id: int) -> Reply:
        connection, reply = route.connection, Reply(route, correlation_id)
        request = slices.finish(decode_steps(OpenRaftStreamRequest, 0, frame, route.body_at))
        refusal = self._refusal(route.context, connection)
        reply.outcome = OpenRaftStreamResponse(
            error_code=ErrorCode.CLUSTER_AUTHORIZATION_FAILED if refusal else ErrorCode.NONE,
            error_message=refusal or None,
            uses_frames=request.uses_frames,
        )
        reply.buffers = reply.encode() or ()
        if not refusal:
            connection.write(reply.buffers)
            if (transport := connection.detach()) is not None:
                self._forget_closed()
                self._of_raft[transport] = connection.principal
                accept = self._connections.accept if request.uses_frames else self._connections.accept_grpc
                accept(transport, _source(connection))
        return reply

    def _refusal(self, context: RequestContext, connection: KafkaConnection) -> str:
        """Return and log why the caller may not be a Raft peer. Empty if it may."""
        access = self._node.access
        if access.is_node(context):
            if access.is_enabled and context.principal not in access.authorizer.super_users:
                text = (
                    "a controller connects as %r, which is not in super.users: add it on all controllers. ACLs count"
                    " only while a quorum runs, so the cluster may not come back after a stop"
                )
                self._refusals.warn(context.principal, text, context.principal)
            return ""
        refusal = (
            f"node {self._node.node_id} does not take {context.principal!r} for a node of the cluster:"
            " name the principals of all nodes in super.users"
        )
        self._refusals.warn(
            refusal, "a Raft connection from %s is rejected: %s", _source(connection), refusal
        )
        return refusal


class _FirstBytes(asyncio.BufferedProtocol):
    """Reads the first bytes of a new connection, and passes it to Raft if they start HTTP/2. Any other connection,
    also one that stays silent, is served as a Kafka connection."""

    def __init__(
        self, for_raft: Callable[[KafkaConnection, asyncio.Transport], None], kafka: KafkaConnection
    ) -> None:
        self._for_raft = for_raft
        self._kafka = kafka
        self._bytes = bytearray(len(_HTTP2_START))
        self._count = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._timer = asyncio.get_running_loop().call_later(_FIRST_BYTES_S, self._hand_over)

    def connection_lost(self, exc: Exception | None) -> None:
        self._timer.cancel()

    def get_buffer(self, sizehint: int) -> memoryview:
        return memoryview(self._bytes)[self._count :]

    def buffer_updated(self, nbytes: int) -> None:
        self._count += nbytes
        if self._count < len(self._bytes):
            return
        self._timer.cancel()
        kafka = self._kafka
        if self._bytes == _HTTP2_START:
            kafka.peer_host, kafka.peer_port = (self._transport.get_extra_info("peername") or ("", 0))[:2]
            self._for_raft(kafka, self._transport)
        else:
            self._hand_over()

    def _hand_over(self) -> None:
        if not self._transport.is_closing():
            self._transport.set_protocol(self._kafka)
            self._kafka.connection_made(self._transport)
            if self._count:
                self._kafka.get_buffer(-1)[: self._count] = self._bytes[: self._count]
                self._kafka.buffer_updated(self._count)


def _source(connection: KafkaConnection) -> str:
    return format_address(connection.peer_host, connection.peer_port)


def _refuse(*_: object) -> OpenRaftStreamResponse:
    """Reject an OpenRaftStream request that reached the ordinary request path, because its header is too long."""
    return OpenRaftStreamResponse(error_code=ErrorCode.INVALID_REQUEST)
