"""Binds the listener of a protocol beside Kafka's, which a node may have without being asked for it.

With `--processes`, the supervisor has the port (`server/shared_port`), and offers connections at the `inlet`. A
process that has reached a connection limit declines, so that a client is refused only if no process has room.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Coroutine
from functools import partial
from itertools import islice
from typing import NoReturn

from odradek.common.addresses import format_address
from odradek.node.config.listeners import cannot_listen
from odradek.node.net.handoff import (
    OFFERS_MAX,
    HandoffKind,
    HandoffMessage,
    received_handoffs,
    send_handoff,
)
from odradek.node.net.limits import connection_limits
from odradek.node.net.listener import Admitted, SocketListener
from odradek.node.node import Node
from odradek.node.security.tls import transport as tls
from odradek.storage.disk.descriptors import refusal

log = logging.getLogger(__name__)


class ProtocolListener(SocketListener):
    """Has the limits and the TLS of a Kafka listener. Unless it is required, it takes a free port if its own is in use.

    Its methods raise ConfigError."""

    def __init__(self, node: Node, name: str, inlet: socket.socket | None, *, is_required: bool) -> None:
        limits = connection_limits(node.config, name)
        super().__init__(name, limits, _no_session, node.memory, node.quotas.admit, node.connections)
        self.node = node
        self._inlet = inlet
        self._has_port = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_required = is_required
        self._setting = f"odradek.{name.lower()}.listener"
        if node.config.security_of(name).uses_tls:
            node.certificates.of(name)
            self.wrap = partial(tls.serve, node.certificates, name)

    async def open(self, host: str, port: int) -> bool:
        """Bind the socket without accepting connections yet, and return whether that has worked."""
        if self._inlet is not None:
            self.host = host
            return True
        for one in port, 0:
            try:
                await self.bind(host, one, self.node.config.socket_listen_backlog_size)
            except OSError as error:
                if self._is_required:
                    raise cannot_listen(format_address(host, port), self._setting, error) from None
                address = format_address(host, one)
                log.info("the %s listener cannot have %s: %s", self.name, address, error.strerror)
            else:
                return True
        return False

    async def start(self) -> None:
        if self._inlet is not None:
            loop = asyncio.get_running_loop()
            loop.add_reader(self._inlet, self._read_offers, self._inlet)
            send_handoff(self._inlet, HandoffMessage(HandoffKind.OPENED))
            await self._has_port.wait()
            return
        try:
            await self.accept()
        except OSError as error:  # another process has bound the same address meanwhile
            if self._is_required:
                raise cannot_listen(self.address, self._setting, error) from None
            self.stop_accepting()
            await self.bind(self.host, 0)
            await self.accept()

    async def stop(self) -> None:
        """Stop accepting, give the clients' last requests some time, and close all connections."""
        self.stop_accepting()
        await self._finish_clients()
        self.close_connections()
        if self._inlet is not None:
            send_handoff(self._inlet, HandoffMessage(HandoffKind.DRAINED))

    async def _finish_clients(self) -> None:
        raise NotImplementedError

    def stop_accepting(self) -> None:
        super().stop_accepting()
        if self._inlet is not None:
            asyncio.get_running_loop().remove_reader(self._inlet)
            send_handoff(self._inlet, HandoffMessage(HandoffKind.CLOSED))

    def admit(self, connection: Admitted) -> bool:
        self._uncount(connection)  # it now takes the place that `_take` has kept for it
        # A client that has reset its connection on the way here has no address, so no rule for its host would apply.
        if self._inlet is not None and not connection.peer_host:
            connection.abort()
            return False
        return super().admit(connection)

    def _read_offers(self, end: socket.socket) -> None:
        for message in islice(received_handoffs(end), OFFERS_MAX):
            if message.kind is HandoffKind.PROBE:
                self.port = message.number
                self._has_port.set()
                send_handoff(end, HandoffMessage(HandoffKind.READY))
            elif message.kind is HandoffKind.DRAIN:
                self._spawn(self.stop())
            else:
                self._answer(end, message)

    def _answer(self, end: socket.socket, offer: HandoffMessage) -> None:
        connection = offer.connection
        if connection is None:
            send_handoff(end, HandoffMessage(HandoffKind.DECLINED, offer.number))
            return
        host = _peer_host_of(connection)
        # A broker that is fenced or out of service holds no lease.
        can_serve = (
            self.node.lease.is_held() and refusal(connection.fileno()) is None and self._has_room(host)
        )
        if not can_serve and offer.kind is not HandoffKind.LAST_OFFER:
            connection.close()
            send_handoff(end, HandoffMessage(HandoffKind.DECLINED, offer.number))
        elif send_handoff(end, HandoffMessage(HandoffKind.TAKEN, offer.number)):
            self._take(connection, host)
        else:
            connection.close()  # without an answer, the supervisor offers it to another process

    def _take(self, accepted: socket.socket, host: str) -> None:
        """Count a connection at once, because further offers may be answered before the event loop calls `admit`."""
        connection = self.new_connection()
        if self._has_room(host):
            self._count(connection, host)
        self._spawn(self._adopt(accepted, connection))

    def _spawn(self, work: Coroutine[None, None, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _adopt(self, accepted: socket.socket, connection: Admitted) -> None:
        loop = asyncio.get_running_loop()
        try:
            accepted.setblocking(False)
            await loop.connect_accepted_socket(lambda: self.wrap(connection), accepted)
        except OSError:  # the client has left already
            accepted.close()
        finally:
            if connection not in self._connections:
                self._uncount(connection)


def _peer_host_of(accepted: socket.socket) -> str:
    """Return the client's address, or "" if it has reset the connection."""
    try:
        return str(accepted.getpeername()[0])
    except OSError:
        return ""


def _no_session(connection: object) -> NoReturn:
    raise AssertionError("only a Kafka connection asks its listener for a session")
