"""Carries Raft's gRPC over the connections of the controller listener.

The gRPC library cannot take over a socket. So its server listens on a loopback port, and the relay copies bytes between
that port and the connection of another node. Where connections need TLS or SASL, the library's client dials a second
loopback port, on which the relay acts as an HTTP proxy. Any local user can connect to both ports, but the server
accepts calls only from the relay's own sockets, and the proxy requires a secret that is new for each connection.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing
from typing import Any, Final, cast

from odradek.node.net.peer import PeerConnection
from odradek.node.security.dialer import Dialer
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    FindQuorumRequest,
    FindQuorumResponse,
    OpenRaftStreamRequest,
    OpenRaftStreamResponse,
)
from odradek.proto.kafka.schema import Message
from odradek.raft.ports import Address

LOOPBACK: Final = "127.0.0.1"
_BUFFER_BYTES: Final = 256 * 1024
_PROXY_REQUEST_BYTES_MAX: Final = 4096
_FIRST_BYTES_S: Final = 10
_CONNECT_TIMEOUT_MS: Final = 2_000


class RelaySocket(asyncio.BufferedProtocol):
    """One of two sockets between which a relay copies bytes. It buffers its input until it is paired with the other."""

    def __init__(
        self, buffer: memoryview, on_early: Callable[[RelaySocket], None] = lambda end: None
    ) -> None:
        self._buffer = buffer
        self._on_early = on_early
        self.early = b""
        self.other: RelaySocket | None = None
        self.transport: asyncio.Transport
        self.on_lost: Callable[[], object] = lambda: None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)

    def connection_lost(self, exc: Exception | None) -> None:
        other, self.other = self.other, None
        if other is not None:
            other.transport.abort()
        self.on_lost()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        if self.other is None:
            self.early += self._buffer[:nbytes]
            self._on_early(self)
        elif not self.other.transport.is_closing():
            self.other.transport.write(bytes(self._buffer[:nbytes]))

    def pause_writing(self) -> None:
        if self.other is not None and not self.other.transport.is_closing():
            self.other.transport.pause_reading()

    def resume_writing(self) -> None:
        if self.other is not None and not self.other.transport.is_closing():
            self.other.transport.resume_reading()

    def join(self, other: RelaySocket) -> None:
        if self.transport.is_closing() or other.transport.is_closing():
            self.transport.abort()
            other.transport.abort()
            return
        self.other, other.other = other, self
        for source, target in ((self, other), (other, self)):
            source.transport.resume_reading()
            target.transport.write(source.early)
            source.early = b""


class RaftRelay:
    """Tunnels Raft's gRPC connections through the controller listeners, and sends one-off Kafka requests to those."""

    def __init__(self) -> None:
        self.port = 0
        """The loopback port of Raft's gRPC server; 0 while that does not run."""
        self.dialer: Dialer | None = None
        self.is_secured = False
        """Whether other controllers accept Raft's connections only after TLS or a login."""
        self._buffer = memoryview(bytearray(_BUFFER_BYTES))
        self._callers: dict[str, tuple[str, str]] = {}
        self._connecting: dict[RelaySocket, asyncio.Task[None]] = {}

    # -- from other nodes

    def accept(self, source: str, refusal: str = "", first_bytes: bytes = b"") -> asyncio.BufferedProtocol:
        """Return an asyncio protocol that pipes a connection from the address `source` to Raft's local gRPC server.

        A `refusal` makes Raft reject the calls with that text. The pipe opens only once the peer has sent something,
        because the gRPC server sends at once, and the peer may not expect that yet.
        """

        def begin(end: RelaySocket) -> None:
            timer.cancel()
            end.transport.pause_reading()
            if end not in self._connecting:
                self._connecting[end] = asyncio.create_task(self._connect(end, source, refusal))

        end = RelaySocket(self._buffer, begin)
        end.early = first_bytes
        timer = asyncio.get_running_loop().call_later(_FIRST_BYTES_S, lambda: end.transport.abort())
        end.on_lost = timer.cancel
        return end

    def caller(self, peer: str) -> tuple[str, str]:
        return self._callers.get(peer, (peer, "Raft's connections must come through the controller listener"))

    async def _connect(self, outer: RelaySocket, source: str, refusal: str) -> None:
        inner = RelaySocket(self._buffer)
        try:
            if not self.port:
                raise ConnectionRefusedError
            await asyncio.get_running_loop().create_connection(lambda: inner, LOOPBACK, self.port)
        except OSError:
            outer.transport.abort()
            return
        finally:
            del self._connecting[outer]
        if not inner.transport.is_closing():
            peer = f"ipv4:{LOOPBACK}:{inner.transport.get_extra_info('sockname')[1]}"
            self._callers[peer] = source, refusal
            inner.on_lost = lambda: self._callers.pop(peer)
        outer.join(inner)

    # -- to other nodes

    async def request(self, address: Address, message: Message, version: int, timeout_ms: int) -> Any:
        """Send one request to a controller listener on a new connection, and return the response. Raises OSError."""
        with closing(PeerConnection(self._buffer)) as connection:
            await self._dial(connection, address)
            return await connection.request(message, version, timeout_ms)

    async def find_quorum(self, address: Address) -> FindQuorumResponse:
        """Ask the controller at `address` for its cluster, voters and leader. Raises OSError."""
        answer = await self.request(address, FindQuorumRequest(), 0, _CONNECT_TIMEOUT_MS)
        assert isinstance(answer, FindQuorumResponse), answer
        if answer.error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS:
            raise ConnectionError("it is still reading its metadata")
        if answer.error_code:
            said = (
                f" ({answer.error_message})" if answer.error_message else ""
            )  # an earlier release says nothing
            raise PermissionError(
                f"it does not take this node for one of the cluster{said}:"
                " name the principals of all controllers in super.users"
            )
        return answer

    @asynccontextmanager
    async def proxy_to(self, address: Address) -> AsyncIterator[tuple[str, str] | None]:
        if not self.is_secured:
            yield None
            return
        outer, secret = RelaySocket(self._buffer), f"{secrets.token_hex(16)}.invalid:1"
        with closing(PeerConnection(self._buffer)) as connection:
            await self._dial(connection, address)
            answer = await connection.request(OpenRaftStreamRequest(), 0, _CONNECT_TIMEOUT_MS)
            assert isinstance(answer, OpenRaftStreamResponse), answer
            if answer.error_code:
                raise PermissionError(answer.error_message)
            connection.hand_over(outer)

        def on_request(inner: RelaySocket) -> None:
            if not inner.early.endswith(b"\r\n\r\n") and len(inner.early) < _PROXY_REQUEST_BYTES_MAX:
                return
            if not inner.early.startswith(f"CONNECT {secret} ".encode()) or outer.other is not None:
                inner.transport.abort()
                return
            proxy.close()
            inner.early = b""
            inner.transport.write(b"HTTP/1.0 200 OK\r\n\r\n")
            inner.join(outer)

        try:
            loop = asyncio.get_running_loop()
            proxy = await loop.create_server(lambda: RelaySocket(self._buffer, on_request), LOOPBACK, 0)
            with closing(proxy):
                yield f"http://{LOOPBACK}:{proxy.sockets[0].getsockname()[1]}", secret
        finally:
            outer.transport.abort()

    async def _dial(self, connection: PeerConnection, address: Address) -> None:
        if self.dialer is None:
            raise ConnectionError("the controller listener of this node is not open")
        async with asyncio.timeout(_CONNECT_TIMEOUT_MS / 1000):
            await self.dialer.connect(connection, address)
