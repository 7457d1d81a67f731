"""A listener for Kafka's or AMQP's clients: binds an address, and admits connections within its limits."""

from __future__ import annotations

import asyncio
import socket
from collections import Counter
from collections.abc import Callable
from itertools import islice
from typing import Any, Protocol

from odradek.common.addresses import format_address
from odradek.node.net.connection import ConnectionOwner, FrameHandler, KafkaConnection
from odradek.node.net.limits import ConnectionLimits, ConnectionRate
from odradek.node.runtime.memory_limit import MemoryLimit
from odradek.storage.disk.descriptors import refusal

_RATE_WAIT_MS_MAX = 10_000
"""The longest delay of a new connection by the rate limit. Beyond it clients would give up, so it is refused."""
_CANDIDATES = 100


class Admitted(Protocol):
    """What a listener needs of a connection: a Kafka client's, or an AMQP client's."""

    peer_host: str
    peer_port: int
    descriptor: int
    connected_ms: int
    is_active: bool

    def mute(self) -> None: ...
    def unmute(self) -> None: ...
    def stop_reading(self) -> None: ...
    def close(self) -> None: ...
    def abort(self) -> None: ...


class NodeConnections:
    """The connections of all listeners of a node, for the limits that apply to the whole node."""

    def __init__(self) -> None:
        self.of_clients: dict[Admitted, None] = {}  # oldest first
        self.protected: dict[Admitted, None] = {}
        self.rate = ConnectionRate()

    @property
    def count(self) -> int:
        return len(self.of_clients) + len(self.protected)


class SocketListener(ConnectionOwner):
    """Accepts connections on one address within the limits."""

    def __init__(
        self,
        name: str,
        limits: ConnectionLimits,
        open_session: Callable[[KafkaConnection], FrameHandler],
        memory: MemoryLimit,
        throttle_ms: Callable[[str], int] = lambda host: 0,
        node: NodeConnections | None = None,
    ) -> None:
        """Create an unbound listener. `throttle_ms` charges a connection to its IP's quota, returning a delay."""
        super().__init__(limits, open_session, memory)
        self.wrap: Callable[[Any], asyncio.BaseProtocol] = lambda connection: connection
        """Returns the asyncio protocol for an accepted socket: the connection itself, or a TLS layer around it."""
        self._throttle_ms = throttle_ms
        self._node = node or NodeConnections()
        self._rate = ConnectionRate()
        self.name = name
        self.inherited: socket.socket | None = None
        """A socket that the supervisor has bound for this listener."""
        self.host = ""
        self.port = 0
        # Counters for /metrics, since the start.
        self.accepted = 0
        self.refused = 0
        self._connections: dict[Admitted, None] = {}  # oldest first
        self._per_ip: Counter[str] = Counter()
        self._server: asyncio.Server | None = None

    def new_connection(self) -> Admitted:
        return KafkaConnection(self)

    async def bind(self, host: str, port: int, backlog: int = 4096) -> None:
        """Bind the socket (an empty host means all interfaces) without accepting connections yet. Raises OSError."""
        loop = asyncio.get_running_loop()
        where: dict[str, Any] = (
            {"sock": self.inherited} if self.inherited else {"host": host or None, "port": port}
        )
        # The loop sets SO_REUSEADDR except on Windows, where it would let two listeners share a port.
        self._server = await loop.create_server(
            lambda: self.wrap(self.new_connection()),
            **where,
            backlog=backlog,
            start_serving=False,
        )
        self.host = host
        bound = [sock for sock in self._server.sockets if sock.family in (socket.AF_INET, socket.AF_INET6)]
        self.port = bound[0].getsockname()[1]

    async def accept(self) -> None:
        """Serve connections from now on. Raises OSError if another listener has taken the address after `bind`."""
        assert self._server is not None, "bind comes first"
        for bound in self._server.sockets:
            with bound.dup() as same:
                same.listen()  # uvloop would hide a failure of listen()
        await self._server.start_serving()

    @property
    def connections(self) -> list[Admitted]:
        return list(self._connections)

    @property
    def connection_count(self) -> int:
        return len(self._connections)

    @property
    def address(self) -> str:
        return format_address(self.host, self.port)

    def stop_accepting(self) -> None:
        if self._server is not None:
            self._server.close()
            self._server = None

    def stop_reading(self) -> None:
        for connection in self._connections:
            connection.stop_reading()

    def close_connections(self) -> None:
        for connection in list(self._connections):
            connection.close()

    def abort_connections(self) -> None:
        for connection in list(self._connections):
            connection.abort()

    def admit(self, connection: Admitted) -> bool:
        loop = asyncio.get_running_loop()
        limits = self.limits
        if (reason := self._refusal(connection)) is not None:
            self._refuse(connection, reason)
            connection.abort()
            return False
        if throttle_ms := self._throttle_ms(connection.peer_host):
            self._refuse(connection, "connection_creation_rate of its address reached")
            connection.mute()  # as in Kafka, the delay slows a client that retries at once
            loop.call_later(throttle_ms / 1000, connection.abort)
            return False
        rates = [(self._rate, limits.listener_rate_max)]
        rates += [] if limits.is_protected else [(self._node.rate, limits.rate_max)]
        wait_ms = max(rate.wait_ms(most, limits.saved_s, connection.connected_ms) for rate, most in rates)
        if wait_ms > _RATE_WAIT_MS_MAX:
            self._refuse(connection, "max.connection.creation.rate reached")
            connection.abort()
            return False
        for rate, _ in rates:
            rate.count(connection.connected_ms)
        if wait_ms:
            connection.mute()
            loop.call_later(wait_ms / 1000, connection.unmute)
        if self._node.count >= limits.connections_max:
            self._make_room()
        self.accepted += 1
        self._connections[connection] = None
        self._per_ip[connection.peer_host] += 1
        (self._node.protected if limits.is_protected else self._node.of_clients)[connection] = None
        return True

    def _refusal(self, connection: Admitted) -> str | None:
        # Refuse while some file descriptors are left: without any, libuv silently closes what it accepts.
        if (scarce := refusal(connection.descriptor)) is not None:
            return scarce
        limits = self.limits
        if len(self._connections) >= limits.listener_connections_max:
            return (
                f"listener.name.{self.name.lower()}.max.connections={limits.listener_connections_max} reached"
            )
        if self._node.count >= limits.connections_max and not limits.is_protected:
            return f"max.connections={limits.connections_max} reached"
        most = limits.by_address.get(connection.peer_host, limits.connections_per_ip_max)
        return (
            f"max.connections.per.ip={most} reached" if self._per_ip[connection.peer_host] >= most else None
        )

    def _refuse(self, connection: Admitted, reason: str) -> None:
        self.refused += 1
        self.refusals.warn(reason, "connection from %s rejected: %s", connection.peer_host, reason)

    def _make_room(self) -> None:
        """Make room for an inter-broker connection by closing a client's: an idle one, or else the oldest."""
        oldest = list(islice(self._node.of_clients, _CANDIDATES))
        if oldest:
            closed = min(oldest, key=lambda candidate: candidate.is_active)
            text = "closing connection of %s: max.connections is reached, and the inter-broker listener needs one"
            self.refusals.warn(text, text, format_address(closed.peer_host, closed.peer_port))
            del self._node.of_clients[closed]
            closed.close()

    def forget(self, connection: Admitted) -> None:
        if connection in self._connections:
            del self._connections[connection]
            self._node.of_clients.pop(connection, None)
            self._node.protected.pop(connection, None)
            self._per_ip[connection.peer_host] -= 1
            if not self._per_ip[connection.peer_host]:
                del self._per_ip[connection.peer_host]
