"""One Kafka listener: its address, the limits of its connections, and what they share."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections import Counter, deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from itertools import islice
from time import perf_counter

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.net.connection import Connection, FrameHandler
from odradek.node.runtime.memory_limit import MemoryLimit
from odradek.node.runtime.token_bucket import TokenBucket
from odradek.storage.disk.descriptors import refusal

UNLIMITED = 2**31 - 1
_RATE_WAIT_MS_MAX = 10_000
"""Clients give a connection up after so long."""
_CANDIDATES = 100
_RECEIVE_BUFFER_BYTES = 1024 * 1024
_LARGE_READS_PER_TURN = 2
_CLOSES_PER_TURN = 64
_READS_PER_CHECK = 32
_CROWD_READS = 64
_CROWD_S = 0.008

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ConnectionLimits:
    """`max.connections`, `max.connections.per.ip`, `connections.max.idle.ms`, `socket.request.max.bytes`.

    `by_address`: where the limit of one address differs. `connections_max` and `rate_max` are for all listeners of
    the node together. They never refuse or delay a connection of the listener that `is_protected`.
    """

    connections_max: int
    connections_per_ip_max: int
    idle_ms_max: int
    frame_bytes_max: int
    by_address: Mapping[str, int] = field(default_factory=dict)
    listener_connections_max: int = UNLIMITED
    rate_max: int = UNLIMITED
    """`max.connection.creation.rate`, which allows the connections of `saved_s` at once."""
    listener_rate_max: int = UNLIMITED
    saved_s: int = 1
    is_protected: bool = False


class _Rate:
    """Of new connections. Its limit may change."""

    _bucket: TokenBucket | None = None

    def wait_ms(self, most: int, saved_s: int, now_ms: int) -> int:
        most = max(most, 1)  # Kafka too lets one through in each window
        if self._bucket is None or self._bucket.rate != most:
            self._bucket = TokenBucket(most, now_ms, saved_s, saved_s)
        return self._bucket.wait_ms(now_ms, 1)

    def count(self, now_ms: int) -> None:
        assert self._bucket is not None
        self._bucket.take(1, now_ms)


class NodeConnections:
    """What the listeners of a node count together."""

    def __init__(self) -> None:
        self.of_clients: dict[Connection, None] = {}  # in the order of their coming
        self.protected: dict[Connection, None] = {}
        self.rate = _Rate()

    @property
    def count(self) -> int:
        return len(self.of_clients) + len(self.protected)


class _FewPerTurn:
    """Calls `action` for up to `count` connections in each turn, in the order of `add`."""

    def __init__(self, count: int, action: Callable[[Connection], None]) -> None:
        self._count = count
        self._action = action
        self._waiting: deque[Connection] = deque()

    def add(self, connection: Connection) -> bool:
        """True if it has to wait longer than for the next turn."""
        if not self._waiting:
            asyncio.get_running_loop().call_soon(self._take_turn)
        self._waiting.append(connection)
        return len(self._waiting) > self._count

    def _take_turn(self) -> None:
        for _ in range(min(len(self._waiting), self._count)):
            self._action(self._waiting.popleft())
        if self._waiting:
            asyncio.get_running_loop().call_soon(self._take_turn)


class Listener:
    """One bound address and its connections."""

    def __init__(
        self,
        name: str,
        limits: ConnectionLimits,
        open_session: Callable[[Connection], FrameHandler],
        memory: MemoryLimit,
        throttle_ms: Callable[[str], int] = lambda host: 0,
        node: NodeConnections | None = None,
    ) -> None:
        """`throttle_ms` counts a new connection against the quota of its address."""
        self.wrap: Callable[[Connection], asyncio.BaseProtocol] = lambda connection: connection
        """Gives the protocol of an accepted socket, such as TLS around the connection."""
        self._throttle_ms = throttle_ms
        self._node = node or NodeConnections()
        self._rate = _Rate()
        self.memory = memory
        self.name = name
        self.limits = limits
        self.open_session = open_session
        self.receive_buffer = memoryview(bytearray(_RECEIVE_BUFFER_BYTES))
        self.host = ""
        self.port = 0
        # Counters for /metrics, since the start.
        self.accepted = 0
        self.refused = 0
        self.refusals = RateLimitedLog(log)
        self.bytes_in = 0
        self.bytes_out = 0
        self._connections: dict[Connection, None] = {}  # in the order of their coming
        self.unchecked_reads = _READS_PER_CHECK
        """Connections count it down, and ask `is_crowded` at zero."""
        self._turn_reads = 0
        self._turn_began = 0.0
        self.resting = _FewPerTurn(_LARGE_READS_PER_TURN, Connection.end_rest)
        """Connections that receive much take turns, because libuv would read each up to 32 times in one."""
        self.closing = _FewPerTurn(_CLOSES_PER_TURN, Connection.close)
        """Thousands of peers may close at once, and each close takes 20 µs."""
        self._per_ip: Counter[str] = Counter()
        self._server: asyncio.Server | None = None

    async def bind(self, host: str, port: int, backlog: int = 4096) -> None:
        """Take the address (an empty host is every address); accepts nothing yet. Raises OSError."""
        loop = asyncio.get_running_loop()
        self._server = await loop.create_server(
            lambda: self.wrap(Connection(self)),
            host or None,
            port,
            backlog=backlog,
            reuse_address=True,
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
                same.listen()  # uvloop would raise nothing
        await self._server.start_serving()

    @property
    def connection_count(self) -> int:
        """Connections that are open now."""
        return len(self._connections)

    @property
    def address(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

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

    def is_crowded(self) -> bool:
        """Whether many requests have made this turn long. Further ones then queue as long work."""
        loop = asyncio.get_running_loop()
        now = getattr(loop, "slice_clock", perf_counter)()  # see `slices`
        if not self._turn_reads:
            self._turn_began = now
            loop.call_soon(self._end_turn)
        elif self._turn_reads >= _CROWD_READS and now - self._turn_began >= _CROWD_S:
            return True
        self._turn_reads += _READS_PER_CHECK
        self.unchecked_reads = _READS_PER_CHECK
        return False

    def _end_turn(self) -> None:
        self._turn_reads = 0

    def admit(self, connection: Connection) -> bool:
        """Count the connection in, or close it. It may have to wait for its first request."""
        loop, limits = asyncio.get_running_loop(), self.limits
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

    def _refusal(self, connection: Connection) -> str | None:
        # Why while some are left: without any, libuv closes what it accepts and says nothing.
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

    def _refuse(self, connection: Connection, reason: str) -> None:
        self.refused += 1
        self.refusals.warn(reason, "connection from %s rejected: %s", connection.peer_host, reason)

    def _make_room(self) -> None:
        """For a connection of another node, close one of a client: an idle one, or else the oldest."""
        oldest = list(islice(self._node.of_clients, _CANDIDATES))
        if oldest:
            closed = min(oldest, key=lambda one: one.is_active)
            text = "closing connection of %s:%d: max.connections is reached, and the inter-broker listener needs one"
            self.refusals.warn(text, text, closed.peer_host, closed.peer_port)
            del self._node.of_clients[closed]
            closed.close()

    def forget(self, connection: Connection) -> None:
        if connection in self._connections:
            del self._connections[connection]
            self._node.of_clients.pop(connection, None)
            self._node.protected.pop(connection, None)
            self._per_ip[connection.peer_host] -= 1
            if not self._per_ip[connection.peer_host]:
                del self._per_ip[connection.peer_host]
