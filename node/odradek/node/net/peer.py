"""Sends Kafka requests from this node to other brokers, over a pool of connections.

A broker answers the requests of a connection in order, and some wait long (Fetch, CreateTopics). So each connection has
one request in flight. A timeout closes the connection, because the late response would be taken for the next one. The
caller retries. A response stays valid as long as it is held: it never refers to the shared receive buffer.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import cast

from odradek.common import slices
from odradek.common.addresses import format_address
from odradek.common.slices import Steps
from odradek.node.net.liveness import break_when_silent, is_established
from odradek.node.runtime.memory_limit import MemoryClaim
from odradek.proto.kafka.api import ApiKey, response_class
from odradek.proto.kafka.codec import DecodeError, decode_steps
from odradek.proto.kafka.frames import FrameError, FrameReader, keep
from odradek.proto.kafka.headers import (
    RequestHeader,
    decode_response_header,
    request_frame_steps,
)
from odradek.proto.kafka.messages.api_versions import ApiVersionsRequest
from odradek.proto.kafka.schema import Buffer, Message
from odradek.raft.ports import Address

CLIENT_ID = "odradek"
_RECEIVE_BUFFER_BYTES = 256 * 1024
_FRAME_BYTES_MAX = 1024 * 1024 * 1024
_TURN_BYTES_MAX = 1024 * 1024
"""The most bytes read per event-loop iteration. libuv would read 32 buffers, and new memory can cost 3 ms per MB."""
_IDLE_PER_PEER_MAX = 32
_PROBES_MAX = 3
_IN_USE_S = 1.0
"""A follower sends a Fetch more often than this. A connection that was silent longer may be closed for being idle."""


class PeerUnavailableError(ConnectionError):
    """The node cannot be reached, or the connection broke before the answer: the request may have been carried out."""


class PeerNotReachedError(PeerUnavailableError):
    """No connection to the node could be made, so the request was not sent."""


def api_key_of(message: Message) -> ApiKey:
    key = message.INFO.key
    assert key is not None, f"{message.INFO.name} is not a request"
    return ApiKey(key)


def encode_request(message: Message, version: int, client_id: str | None) -> Steps[bytes]:
    """Encode a request with its header but without the size prefix, to be sent inside another message."""
    header = RequestHeader(int(api_key_of(message)), version, 0, client_id)
    return b"".join((yield from request_frame_steps(header, message)))[4:]


def decode_response(frame: Buffer, key: ApiKey, version: int) -> Steps[Message]:
    """Decode the response to a request of `encode_request`. Raises PeerUnavailableError."""
    try:
        _, position = decode_response_header(frame, int(key), version)
        return (yield from decode_steps(response_class(key), version, memoryview(frame), position))
    except DecodeError as error:
        raise PeerUnavailableError(f"{key.name}: {error}") from None


async def is_listening(address: Address, timeout_ms: int = 250) -> bool:
    """Probe a node with a TCP connection. False only if that is refused, which shows that its process is gone.

    The kernel closes the sockets of a killed process one by one, so its listener may still accept. The probe
    therefore keeps its connection until the timeout, and connects again if it breaks."""
    try:
        async with asyncio.timeout(timeout_ms / 1000):
            for _ in range(_PROBES_MAX):
                with suppress(ConnectionResetError):
                    reader, writer = await asyncio.open_connection(*address)
                    try:
                        await reader.read(1)
                    finally:
                        writer.transport.abort()
    except ConnectionRefusedError:
        return False
    except OSError:
        return True  # a timeout, or a local failure (no descriptor, no route), proves nothing
    return True


class PeerConnection(asyncio.BufferedProtocol):
    """A client connection to another node, with at most one Kafka request in flight."""

    def __init__(self, buffer: memoryview) -> None:
        self._reader = FrameReader(buffer, _FRAME_BYTES_MAX, is_trusted=True)
        self._transport: asyncio.Transport | None = None
        self._answer: asyncio.Future[memoryview] | None = None
        self._claim: MemoryClaim | None = None
        self._is_closed_here = False
        self._turn_bytes = 0
        self._next_correlation_id = 0
        self.address: Address | None = None
        self.usable_until = math.inf
        """The event-loop time until which the connection may be reused. After it, its SASL session may have expired."""

    @property
    def is_open(self) -> bool:
        return self._transport is not None and not self._transport.is_closing()

    @property
    def is_broken(self) -> bool:
        """Whether the other node has closed the connection."""
        return not self._is_closed_here and (self._transport is None or not is_established(self._transport))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        break_when_silent(transport.get_extra_info("socket"))

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._fail(PeerUnavailableError(f"the connection broke: {exc or 'closed by the other node'}"))

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._reader.get_buffer()

    def buffer_updated(self, nbytes: int) -> None:
        if self._claim is not None:
            self._claim.hold(self._claim.size + nbytes)
        if (frame := self._reader.sole_frame(nbytes)) is not None:
            self._take(keep(frame))
            return
        self._reader.buffer_updated(nbytes)
        self._turn_bytes += nbytes
        try:
            frame = self._reader.next_frame()
            if frame is not None:
                self._turn_bytes = 0
                self._take(keep(frame))
            elif self._turn_bytes >= _TURN_BYTES_MAX and self._transport is not None:
                self._transport.pause_reading()
                asyncio.get_running_loop().call_soon(self._resume)
        except FrameError as error:
            self._fail(PeerUnavailableError(str(error)))
            self.close()
        self._reader.settle()

    async def request(
        self,
        message: Message,
        version: int,
        timeout_ms: int,
        client_id: str = CLIENT_ID,
        claim: MemoryClaim | None = None,
    ) -> Message:
        """Send a request and return the response. Closes the connection on PeerUnavailableError or TimeoutError."""
        assert self._answer is None, "one request at a time"
        key, loop = api_key_of(message), asyncio.get_running_loop()
        self._next_correlation_id = (self._next_correlation_id + 1) & 0x7FFFFFFF
        header = RequestHeader(int(key), version, self._next_correlation_id, client_id)
        # Encode first, so that an EncodeError leaves the connection usable.
        parts = await slices.run_if_long(request_frame_steps(header, message))
        if self._transport is None or self._transport.is_closing():
            raise PeerNotReachedError("the connection is closed")
        self._answer = loop.create_future()
        self._claim = claim
        self._transport.writelines(parts)
        timer = loop.call_later(timeout_ms / 1000, self._fail, TimeoutError)  # cheaper than asyncio.timeout
        try:
            frame = await self._answer
            correlation_id, position = decode_response_header(frame, int(key), version)
            if correlation_id != header.correlation_id:
                raise PeerUnavailableError(f"answer to request {correlation_id}, not {header.correlation_id}")
            return await slices.run_if_long(decode_steps(response_class(key), version, frame, position))
        except DecodeError as error:
            self.close()
            raise PeerUnavailableError(f"{key.name}: {error}") from None
        except BaseException:
            self.close()
            raise
        finally:
            timer.cancel()
            self._answer = self._claim = None

    def hand_over(self, protocol: asyncio.BaseProtocol) -> None:
        """Give the socket to another asyncio protocol. The other node must not have sent anything for that one yet."""
        transport, self._transport = self._transport, None
        if transport is None:
            raise PeerUnavailableError("the connection is closed")
        transport.set_protocol(protocol)
        protocol.connection_made(transport)

    def close(self) -> None:
        if self._transport is not None:
            self._is_closed_here = True
            self._transport.abort()

    def _resume(self) -> None:
        self._turn_bytes = 0
        if self._transport is not None and not self._transport.is_closing():
            self._transport.resume_reading()

    def _take(self, frame: memoryview) -> None:
        if self._answer is None or self._answer.done():
            self.close()
        else:
            self._answer.set_result(frame)

    def _fail(self, error: PeerUnavailableError | type[TimeoutError]) -> None:
        if self._answer is not None and not self._answer.done():
            self._answer.set_exception(error)


class Peers:
    """The pool of connections to other nodes, opened on demand. `resolve` returns the address of a node."""

    def __init__(
        self,
        resolve: Callable[[int], Address | None],
        connect: Callable[[PeerConnection, Address], Awaitable[None]],
        connect_timeout_ms: int = 2_000,
        handshake_id: str = "",
    ) -> None:
        """Create the pool. New connections send `handshake_id` as client id, to identify this node as a broker."""
        self._handshake_id = handshake_id
        self._open = connect
        self._resolve = resolve
        self._connect_timeout_ms = connect_timeout_ms
        self._buffer = memoryview(bytearray(_RECEIVE_BUFFER_BYTES))
        self._idle: dict[int, list[PeerConnection]] = {}
        self._busy: dict[PeerConnection, None] = {}  # ordered, so that a simulation is repeatable
        self._latest: dict[int, tuple[PeerConnection, float]] = {}
        """For each node, the connection of the latest request, and when that was sent."""
        self._is_closed = False

    async def request(
        self,
        node_id: int,
        message: Message,
        version: int,
        timeout_ms: int,
        client_id: str = CLIENT_ID,
        claim: MemoryClaim | None = None,
    ) -> Message:
        """Send a request to `node_id` and return the response. Raises PeerUnavailableError, TimeoutError.

        `claim` counts the response against the memory limit, without ever waiting. The caller releases it."""
        address = self._resolve(node_id)
        if address is None:
            raise PeerNotReachedError(f"node {node_id} has not registered an address")
        connection = self._take_idle(node_id, address) or await self._connect(node_id, address)
        if self._is_closed:
            connection.close()
            raise PeerUnavailableError("this node is shutting down")
        self._busy[connection] = None
        self._latest[node_id] = connection, asyncio.get_running_loop().time()
        try:
            return await connection.request(message, version, timeout_ms, client_id, claim)
        finally:
            del self._busy[connection]
            idle = self._idle.setdefault(node_id, [])
            if connection.is_open and len(idle) < _IDLE_PER_PEER_MAX:
                idle.append(connection)
            else:
                connection.close()

    def has_just_broken(self, node_id: int) -> bool:
        """Whether the other node has closed a connection that is in use, even if no request has failed yet."""
        connection, sent_s = self._latest.get(node_id, (None, 0.0))
        is_in_use = asyncio.get_running_loop().time() < sent_s + _IN_USE_S
        return connection is not None and is_in_use and connection.is_broken

    def close(self) -> None:
        """Close all connections. Requests in flight fail with PeerUnavailableError."""
        self._is_closed = True
        for connection in [*self._busy, *(one for idle in self._idle.values() for one in idle)]:
            connection.close()
        self._idle.clear()

    def _take_idle(self, node_id: int, address: Address) -> PeerConnection | None:
        idle, now = self._idle.get(node_id), asyncio.get_running_loop().time()
        while idle:
            connection = idle.pop()
            if connection.is_open and connection.address == address and now < connection.usable_until:
                return connection
            connection.close()
        return None

    async def _connect(self, node_id: int, address: Address) -> PeerConnection:
        connection = PeerConnection(self._buffer)
        try:
            async with asyncio.timeout(self._connect_timeout_ms / 1000):
                await self._open(connection, address)
                if self._handshake_id:
                    await connection.request(
                        ApiVersionsRequest(), 0, self._connect_timeout_ms, self._handshake_id
                    )
        except OSError as error:  # includes TimeoutError
            reason = str(error) or f"no answer in {self._connect_timeout_ms} ms"
            raise PeerNotReachedError(
                f"this node cannot reach node {node_id} at {format_address(*address)} (advertised.listeners and"
                f" inter.broker.listener.name; for a controller, controller.quorum.voters): {reason}"
            ) from None
        connection.address = address
        return connection
