"""Serves OpenLink, which turns another node's Kafka connection into a link (`net/link`).

Each stream of the link is then served like a connection of its own, with the login of the one that opened the link.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import cast

from odradek.common.durations import new_durations
from odradek.node.api.kafka.replies import FastPath, Reply, SessionRoute
from odradek.node.api.kafka.session import KafkaSession
from odradek.node.net.connection import ConnectionOwner, FrameHandler, KafkaConnection
from odradek.node.net.link import Link, LinkStream
from odradek.node.net.listener import SocketListener
from odradek.node.node import Node
from odradek.node.requests.api import Api, Operation, Owner, Resource, Route
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import OpenLinkResponse


def with_open_link(node: Node, routes: Mapping[int, Route]) -> dict[int, Route]:
    """Return `routes` and one for OpenLink. That bypasses the router, because it takes over the connection."""
    api = Api(
        ApiKey.OPEN_LINK, 0, 0, _refuse, Owner.ANY, Resource.CLUSTER, Operation.CLUSTER_ACTION,
        fast_path=partial(_fast_path, routes),
    )  # fmt: skip
    return {**routes, api.key: Route(api, _refuse, new_durations(), partial(_fast_path, routes, node))}


def _fast_path(routes: Mapping[int, Route], node: Node, route: SessionRoute) -> FastPath:
    return partial(_open_link, node, routes, route)


def _open_link(
    node: Node, routes: Mapping[int, Route], route: SessionRoute, frame: memoryview, correlation_id: int
) -> Reply:
    connection = route.connection
    refusal = _refusal(node, route.context)
    reply = Reply(route, correlation_id)
    reply.outcome = _refuse(reason=refusal) if refusal else OpenLinkResponse()
    reply.buffers = reply.encode() or ()
    if not refusal:
        connection.write(reply.buffers)
        if (transport := connection.detach()) is not None:
            link = _AcceptedLink(node, routes, connection, route.context)
            transport.set_protocol(link)
            link.connection_made(transport)
    return reply


def _refusal(node: Node, context: RequestContext) -> str:
    """Return why a connection may not become a link, which no connection limit counts. Empty if it may."""
    if not node.access.is_node(context):
        return f"{context.principal!r} needs ClusterAction on the cluster"
    if context.listener in node.config.controller_listener_names or context.is_of_broker(node.image):
        return ""
    return "the connection is not that of a registered broker"


def _refuse(*_: object, reason: str = "only a node may send OpenLink") -> OpenLinkResponse:
    return OpenLinkResponse(error_code=ErrorCode.CLUSTER_AUTHORIZATION_FAILED, error_message=reason)


class _AcceptedLink(Link):
    """A link that another node has opened, as one of its listener's connections."""

    def __init__(
        self, node: Node, routes: Mapping[int, Route], opener: KafkaConnection, context: RequestContext
    ) -> None:
        super().__init__(opener.listener, self._serve)
        self._listener = cast(SocketListener, opener.listener)
        self._owner = _StreamOwner(node, routes, self._listener, context)
        self._is_stopping = False
        self.principal = opener.principal
        self.expires_at = opener.login_expires_at

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._listener.add_link(self)

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._listener.remove_link(self)

    def stop_reading(self) -> None:
        self._is_stopping = True
        self.ask_to_retire()
        for connection in self._connections():
            connection.stop_reading()

    def close(self) -> None:
        """Close the link after the responses that are ready."""
        self.retire()
        for connection in self._connections():
            connection.close()

    def _connections(self) -> list[KafkaConnection]:
        return [cast(KafkaConnection, stream.get_protocol()) for stream in self.streams.values()]

    def _serve(self, stream: LinkStream) -> None:
        connection = KafkaConnection(self._owner)
        self._owner.limits = self._listener.limits
        stream.start(connection)
        if self._is_stopping:
            connection.stop_reading()


class _StreamOwner(ConnectionOwner):
    """Gives the streams of one link their sessions and a receive buffer. No limit on connections applies."""

    def __init__(
        self, node: Node, routes: Mapping[int, Route], listener: SocketListener, context: RequestContext
    ) -> None:
        super().__init__(listener.limits, partial(_open_session, node, routes, context), listener.memory)

    def admit(self, connection: KafkaConnection) -> bool:
        return True

    def forget(self, connection: KafkaConnection) -> None:
        """Nothing is kept here: the link has the streams."""


def _open_session(
    node: Node, routes: Mapping[int, Route], of_link: RequestContext, connection: KafkaConnection
) -> FrameHandler:
    return KafkaSession(connection, routes, partial(_context_of, of_link), node.quotas)


def _context_of(
    of_link: RequestContext, connection: KafkaConnection, client_id: str | None
) -> RequestContext:
    """Return the context of a stream. It has its own id, because the Produce requests of one id run in order."""
    number = cast(LinkStream, connection.transport).number if connection.transport else 0
    return replace(
        of_link,
        client_id=client_id,
        connection_id=f"{number}-{of_link.connection_id}",
        connected_ms=connection.connected_ms,
        liveness=connection.liveness,
    )
