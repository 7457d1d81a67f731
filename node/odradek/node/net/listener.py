"""A listener for clients of Kafka, AMQP or AWS: binds an address, and admits connections within its limits.

The limits are for clients. A broker proves with its first request that it is one, by a client id that only the nodes
know. So the listener that nodes connect to gives a new connection a moment before it applies the limits. Without that
proof, a connection has passed the limits before any password is checked.

Kafka exempts the whole inter-broker listener instead, but here nodes and clients may share a listener and an address.
Waiting for the login would let anybody try passwords outside of the limits. The cost is that a new broker counts as a
client until this node has seen its registration. It registers at the controller listener, to which `max.connections`
and the limits per address do not apply.
"""

from __future__ import annotations

import asyncio
import socket
from collections import Counter
from collections.abc import Callable, Set
from contextlib import suppress
from itertools import islice
from typing import Any, Final, Protocol, cast

from odradek.common.addresses import format_address
from odradek.node.net.connection import ConnectionOwner, FrameHandler, KafkaConnection
from odradek.node.net.limits import ConnectionLimits, ConnectionRate
from odradek.node.net.liveness import break_when_silent
from odradek.node.net.peer import HANDSHAKE_PREFIX, LOGIN_CLIENT_ID, login_id_of
from odradek.node.runtime.memory_limit import MemoryLimit
from odradek.proto.kafka.codec import DecodeError
from odradek.proto.kafka.headers import decode_request_header
from odradek.storage.disk.descriptors import refusal

STAY_S: Final = 2.0
"""How long a reader may stay at a node that is out of service. Without a quorum, no other node would serve it."""
_RATE_WAIT_MS_MAX = 10_000
"""The longest delay of a new connection by the rate limit. Beyond it clients would give up, so it is refused."""
_CANDIDATES = 100
_UNIDENTIFIED_MAX = 256
_UNIDENTIFIED_S = 2.0
"""How long a new connection may take to prove that it is a broker's. A broker gives up its connect after as long."""


class Closable(Protocol):
    """What a listener needs of anything that it has accepted, to shut down."""

    def stop_reading(self) -> None: ...
    def close(self) -> None: ...
    def abort(self) -> None: ...


class Admitted(Closable, Protocol):
    """What a listener needs of a connection: that of a client of Kafka, AMQP or AWS."""

    peer_host: str
    peer_port: int
    descriptor: int

    @property
    def is_active(self) -> bool: ...
    def mute(self) -> None: ...
    def unmute(self) -> None: ...


def keep_accepted_alive(listening: socket.socket) -> None:
    """Turn on TCP keepalive for the sockets that a listener accepts, with the system's timing, as Kafka does.

    The probes keep a firewall from forgetting an idle connection, and end the connection of a host that is gone."""
    listening.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)


class NodeConnections:
    """The connections of all listeners of a node, for the limits that apply to the whole node."""

    def __init__(self) -> None:
        self.of_clients: dict[Admitted, None] = {}  # oldest first
        self.protected: dict[Admitted, None] = {}
        self.rate = ConnectionRate()
        self.close_spare_files: Callable[[], None] = lambda: None
        """Every listener calls this for each socket that it accepts, so that a descriptor is free for the next."""
        self.broker_ids: Set[str] = frozenset()
        """The client ids by which the registered brokers identify themselves."""
        self.login_ids: Set[str] = frozenset()
        """The client ids of the SASL requests of those brokers."""
        self.claims: dict[Admitted, tuple[SocketListener, str]] = {}
        """The connections that gave another such id. Their broker's registration may not have arrived here yet."""

    def on_brokers(self, broker_ids: Set[str]) -> None:
        self.broker_ids = broker_ids
        self.login_ids = {login_id_of(one) for one in broker_ids}
        for connection, (listener, claimed) in list(self.claims.items()):
            if claimed in broker_ids:
                listener.exempt(connection)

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
        self.is_for_nodes = False
        """Whether this is the inter-broker listener."""
        self._connections: dict[Closable, None] = {}  # oldest first
        self._counted: dict[Admitted, str] = {}  # with the address under which each counts
        self._unidentified: dict[Admitted, asyncio.TimerHandle] = {}  # oldest first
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
                keep_accepted_alive(same)
                same.listen()  # uvloop would hide a failure of listen()
        await self._server.start_serving()

    @property
    def connections(self) -> list[Closable]:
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

    def send_clients_away(self, reason: str) -> None:
        """Close the connections of clients, but not of nodes, that have had their stay. Kafka's protocol cannot tell
        them the reason. The listeners of other protocols override this."""
        due_ms = (asyncio.get_running_loop().time() - STAY_S) * 1000
        for connection in cast("list[KafkaConnection]", self.connections):
            is_client = connection in self._counted and connection not in self._node.claims
            if is_client and connection.connected_ms <= due_ms:
                connection.send_away()

    def abort_connections(self) -> None:
        for connection in list(self._connections):
            connection.abort()

    def admit(self, connection: Admitted) -> bool:
        self._node.close_spare_files()
        # Refuse while some file descriptors are left: without any, libuv silently closes what it accepts.
        if (scarce := refusal(connection.descriptor)) is not None:
            self._refuse(connection, scarce)
            connection.abort()
            return False
        if self.is_for_nodes and len(self._node.broker_ids) > 1:
            self._await_identity(connection)
        elif not self._admit_client(connection):
            return False
        self._connections[connection] = None
        return True

    def identify(self, connection: KafkaConnection, frame: memoryview) -> bool:
        client_id = ""
        with suppress(DecodeError):  # the session reports it
            client_id = decode_request_header(frame)[0].client_id or ""
        if client_id in self._node.broker_ids or client_id in self._node.login_ids:
            self.exempt(connection)
            if connection.transport is not None:
                break_when_silent(connection.transport.get_extra_info("socket"))
            return True
        if client_id.startswith(HANDSHAKE_PREFIX) and connection in self._connections:
            self._node.claims[connection] = (self, client_id)
        if connection in self._unidentified:
            self._take_for_client(connection)
        # A broker that is not registered here yet identifies itself after its login.
        return not client_id.startswith(LOGIN_CLIENT_ID)

    def exempt(self, connection: Admitted) -> None:
        """Stop counting a connection against the limits, because it is a broker's."""
        self.accepted += connection in self._unidentified
        self._release(connection)

    def add_link(self, link: Closable) -> None:
        self._connections[link] = None

    def remove_link(self, link: Closable) -> None:
        del self._connections[link]

    def forget(self, connection: Admitted) -> None:
        self._connections.pop(connection, None)
        self._release(connection)

    def _await_identity(self, connection: Admitted) -> None:
        """Keep a new connection until its first request shows whose it is. It takes a client's place if one is free."""
        if len(self._unidentified) >= _UNIDENTIFIED_MAX:
            self._take_for_client(next(iter(self._unidentified)))
        if self._has_room(connection.peer_host):
            self._count(connection, connection.peer_host)
        loop = asyncio.get_running_loop()
        self._unidentified[connection] = loop.call_later(_UNIDENTIFIED_S, self._take_for_client, connection)

    def _take_for_client(self, connection: Admitted) -> None:
        self._unidentified.pop(connection).cancel()
        self._uncount(connection)
        self._admit_client(connection)

    def _admit_client(self, connection: Admitted) -> bool:
        """Apply the limits and rates to a connection: count it, perhaps with a delay, or else close it."""
        loop = asyncio.get_running_loop()
        limits = self.limits
        if (reason := self._refusal(connection.peer_host)) is not None:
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
        now_ms = int(loop.time() * 1000)
        wait_ms = max(rate.wait_ms(most, limits.saved_s, now_ms) for rate, most in rates)
        if wait_ms > _RATE_WAIT_MS_MAX:
            self._refuse(connection, "max.connection.creation.rate reached")
            connection.abort()
            return False
        for rate, _ in rates:
            rate.count(now_ms)
        if wait_ms:
            connection.mute()
            loop.call_later(wait_ms / 1000, connection.unmute)
        if self._node.count >= limits.connections_max:
            self._make_room()
        self.accepted += 1
        self._count(connection, connection.peer_host)
        return True

    def _has_room(self, host: str) -> bool:
        return self._refusal(host) is None and self._node.count < self.limits.connections_max

    def _refusal(self, host: str) -> str | None:
        limits = self.limits
        if len(self._counted) >= limits.listener_connections_max:
            return (
                f"listener.name.{self.name.lower()}.max.connections={limits.listener_connections_max} reached"
            )
        if self._node.count >= limits.connections_max and not limits.is_protected:
            return f"max.connections={limits.connections_max} reached"
        most = limits.by_address.get(host, limits.connections_per_ip_max)
        return f"max.connections.per.ip={most} reached" if self._per_ip[host] >= most else None

    def _refuse(self, connection: Admitted, reason: str) -> None:
        self.refused += 1
        self.refusals.warn(reason, "connection from %s rejected: %s", connection.peer_host, reason)

    def _make_room(self) -> None:
        """Make room on a separate inter-broker listener by closing an idle client of another, or else the oldest."""
        # One without an address has its place already, but no transport yet (`server/protocol_listener`).
        oldest = [one for one in islice(self._node.of_clients, _CANDIDATES) if one.peer_host]
        if oldest:
            closed = min(oldest, key=lambda candidate: candidate.is_active)
            text = "closing connection of %s: max.connections is reached, and the inter-broker listener needs one"
            self.refusals.warn(text, text, format_address(closed.peer_host, closed.peer_port))
            del self._node.of_clients[closed]
            closed.close()

    def _count(self, connection: Admitted, host: str) -> None:
        self._counted[connection] = host
        self._per_ip[host] += 1
        (self._node.protected if self.limits.is_protected else self._node.of_clients)[connection] = None

    def _uncount(self, connection: Admitted) -> None:
        if connection in self._counted:
            host = self._counted.pop(connection)
            self._node.of_clients.pop(connection, None)
            self._node.protected.pop(connection, None)
            self._per_ip[host] -= 1
            if not self._per_ip[host]:
                del self._per_ip[host]

    def _release(self, connection: Admitted) -> None:
        self._uncount(connection)
        self._node.claims.pop(connection, None)
        if (timer := self._unidentified.pop(connection, None)) is not None:
            timer.cancel()
