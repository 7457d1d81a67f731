"""Builds a Kafka listener of this node, whose connections pass through TLS, SASL and request handling."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import cast

from odradek.node.api.kafka.login import SaslGate
from odradek.node.api.kafka.session import KafkaSession
from odradek.node.cluster.addresses import grpc_headers
from odradek.node.net.connection import FrameHandler, KafkaConnection
from odradek.node.net.limits import connection_limits
from odradek.node.net.listener import SocketListener
from odradek.node.node import Node
from odradek.node.requests.api import Route
from odradek.node.requests.context import RequestContext
from odradek.node.security.tls import transport as tls
from odradek.node.server.accepted_links import with_open_link


def kafka_listener(node: Node, name: str, routes: Mapping[int, Route]) -> SocketListener:
    """Return the listener of this name, not bound yet. Raises ConfigError."""
    security = node.config.security_of(name)
    routes = with_open_link(node, routes)

    def open_session(connection: KafkaConnection) -> FrameHandler:
        session = partial(
            KafkaSession, connection, make_context=partial(context_of, name), quotas=node.quotas
        )
        return SaslGate(node, name, connection, routes, session) if security.uses_sasl else session(routes)

    limits = connection_limits(node.config, name)
    if name in node.config.controller_listener_names:  # no quota may keep a voter out
        listener = SocketListener(name, limits, open_session, node.memory)
    else:
        listener = SocketListener(
            name, limits, open_session, node.memory, node.quotas.admit, node.connections
        )
        listener.is_for_nodes = name == node.config.inter_broker_listener_name
    node.authenticator.open_logins.add(partial(_close_logins, listener))
    listener.signpost = partial(_signpost, node, name)
    if node.config.process is not None:
        listener.inherited = node.config.process.sockets.get(name)
    if security.uses_tls:
        node.certificates.of(name)
        listener.wrap = partial(tls.serve, node.certificates, name)
    if security.uses_sasl:
        node.authenticator.prepare(name)
    return listener


def _close_logins(listener: SocketListener, principal: str) -> int:
    connections = cast("list[KafkaConnection]", listener.connections)
    found = [connection for connection in connections if connection.principal == principal]
    for connection in found:
        connection.close()  # at once, unlike `abort`, this drops the requests that wait
        connection.abort()
    return len(found)


def _signpost(node: Node, listener: str) -> bytes:
    """Build the HTTP response that names the kind of a listener, and the gRPC address of this node if it has one."""
    kind = "controller" if listener in node.config.controller_listener_names else "Kafka"
    lines = ["HTTP/1.1 421 Misdirected Request", "content-length: 0", f"odradek-listener: {kind}"]
    lines += map(": ".join, grpc_headers(node.config, node.image))
    return "\r\n".join([*lines, "", ""]).encode()


def context_of(listener: str, connection: KafkaConnection, client_id: str | None) -> RequestContext:
    host, port = connection.local_address
    return RequestContext(
        client_id=client_id,
        principal=connection.principal,
        listener=listener,
        local_host=host,
        local_port=port,
        connection_id=f"{host}:{port}-{connection.peer_host}:{connection.peer_port}",
        client_host=connection.peer_host,
        connected_ms=connection.connected_ms,
        is_token_login=connection.is_token_login,
        liveness=connection.liveness,
    )
