"""Binds the AMQP listener. The code that serves it is loaded with its first connection."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING, cast

from odradek.node.config.listeners import AMQP_LISTENER
from odradek.node.net.listener import Admitted
from odradek.node.node import Node
from odradek.node.security.authentication.open_logins import CLOSED_BY_OPERATOR
from odradek.node.server.protocol_listener import ProtocolListener

if TYPE_CHECKING:
    from odradek.node.api.amqp.connection import AmqpConnection


class AmqpListener(ProtocolListener):
    """Accepts the connections of RabbitMQ's clients, with the logins of a Kafka listener. Raises ConfigError."""

    def __init__(self, node: Node, inlet: socket.socket | None) -> None:
        super().__init__(node, AMQP_LISTENER, inlet, is_required=node.config.amqp_required)
        self.is_serving = False
        if node.config.security_of(AMQP_LISTENER).uses_sasl:
            node.authenticator.prepare(AMQP_LISTENER)
        node.authenticator.open_logins.add(self._close_logins)

    def _close_logins(self, principal: str) -> int:
        connections = cast("list[AmqpConnection]", self.connections)
        found = [connection for connection in connections if connection.is_logged_in_as(principal)]
        for connection in found:
            connection.force_close(CLOSED_BY_OPERATOR)
        return len(found)

    def new_connection(self) -> Admitted:
        from odradek.node.api.amqp.connection import AmqpConnection

        connection = AmqpConnection(self.node, self)
        if not self.is_serving:  # the node is not unfenced yet
            connection.pause_while("start", lambda: not self.is_serving)
        return connection

    def send_clients_away(self, reason: str) -> None:
        for connection in cast("list[AmqpConnection]", self.connections):
            if connection.is_open:  # one that is still in its handshake is refused at the end of that
                connection.force_close(reason)

    async def _finish_clients(self) -> None:
        if self.node.loaded_amqp is not None:
            await self.node.loaded_amqp.close_clients()


async def bind_amqp_listener(node: Node, inlet: socket.socket | None) -> AmqpListener | None:
    """Return the listener, if the node has one. It accepts no connections yet. Raises ConfigError."""
    if node.config.amqp_listener is None:
        return None
    listener = AmqpListener(node, inlet)
    return listener if await listener.open(*node.config.amqp_listener) else None
