"""Binds the AMQP listener. The code that serves it is loaded with its first connection."""

from __future__ import annotations

import logging
from functools import partial
from typing import TYPE_CHECKING, NoReturn, cast

from odradek.common.addresses import format_address
from odradek.node.config.listeners import AMQP_LISTENER, cannot_listen
from odradek.node.net.limits import connection_limits
from odradek.node.net.listener import Admitted, SocketListener
from odradek.node.node import Node
from odradek.node.security.authentication.open_logins import CLOSED_BY_OPERATOR
from odradek.node.security.tls import transport as tls

if TYPE_CHECKING:
    from odradek.node.api.amqp.connection import AmqpConnection

log = logging.getLogger(__name__)


class AmqpListener(SocketListener):
    """Has the limits, the TLS and the logins of a Kafka listener. Raises ConfigError."""

    def __init__(self, node: Node) -> None:
        limits, security = (
            connection_limits(node.config, AMQP_LISTENER),
            node.config.security_of(AMQP_LISTENER),
        )
        super().__init__(AMQP_LISTENER, limits, _no_session, node.memory, node.quotas.admit, node.connections)
        self.node = node
        self.is_serving = False
        if security.uses_tls:
            node.certificates.of(AMQP_LISTENER)
            self.wrap = partial(tls.serve, node.certificates, AMQP_LISTENER)
        if security.uses_sasl:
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

    async def start(self) -> None:
        try:
            await self.accept()
        except OSError as error:  # another process has bound the same address meanwhile
            if self.node.config.amqp_required:
                raise cannot_listen(self.address, "odradek.amqp.listener", error) from None
            self.stop_accepting()
            await self.bind(self.host, 0)
            await self.accept()

    async def stop(self) -> None:
        self.stop_accepting()
        if self.node.loaded_amqp is not None:
            await self.node.loaded_amqp.close_clients()
        self.close_connections()


def _no_session(connection: object) -> NoReturn:
    raise AssertionError("only a Kafka connection asks its listener for a session")


async def bind_amqp_listener(node: Node) -> AmqpListener | None:
    """Return the listener, if the node has one. It accepts no connections yet. Raises ConfigError."""
    if node.config.amqp_listener is None:
        return None
    listener, (host, port) = AmqpListener(node), node.config.amqp_listener
    for one in port, 0:
        try:
            await listener.bind(host, one, node.config.socket_listen_backlog_size)
        except OSError as error:
            if node.config.amqp_required:
                raise cannot_listen(format_address(host, port), "odradek.amqp.listener", error) from None
            log.info("the AMQP listener cannot have %s: %s", format_address(host, one), error.strerror)
        else:
            return listener
    return None
