"""Requests of this node to other brokers, in the Kafka protocol: connections that are kept, one request on each at a
time.

A node answers the requests of a connection in order, and some of them wait long (a fetch, a topic creation), so
requests that are under way together travel on connections of their own; those that are done wait for the next.
Decides nothing about what is asked; retrying is the caller's. A request that timed out takes its connection with it,
because its answer would be taken for that of the next.

What `request` returns is valid for as long as it is held: frames that arrive in the shared buffer are copied, larger
ones have a buffer of their own.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable
from typing import Any, cast

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.net import tls
from odradek.node.runtime.memory_limit import Claim
from odradek.node.security.own_login import OwnLogin
from odradek.node.security.sasl import LoginError
from odradek.node.security.tls import Certificates
from odradek.proto import slices
from odradek.proto.kafka.api import ApiKey, response_class
from odradek.proto.kafka.codec import DecodeError, decode_steps
from odradek.proto.kafka.frames import FrameError, FrameReader, keep
from odradek.proto.kafka.headers import (
    RequestHeader,
    decode_response_header,
    request_frame_steps,
)
from odradek.proto.kafka.messages.api_versions import ApiVersionsRequest
from odradek.proto.kafka.messages.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from odradek.proto.kafka.schema import Buffer, Message
from odradek.proto.slices import Steps
from odradek.storage.repeats import Repeats

Address = tuple[str, int]

CLIENT_ID = "odradek"
_RECEIVE_BUFFER_BYTES = 256 * 1024
_FRAME_BYTES_MAX = 1024 * 1024 * 1024
_TURN_BYTES_MAX = 1024 * 1024
"""Of a response, in one turn. libuv would read 32 buffers, and fresh memory can take 3 ms for each MB."""
_IDLE_PER_PEER_MAX = 32
_LOGIN_CLIENT_ID = "odradek-login"
"""The first request with CLIENT_ID makes the other node decide whether this is a node, which needs the principal."""
_LOGIN_MS_MAX = 10_000
_SESSION_SHARE = 0.5

log = logging.getLogger(__name__)


class PeerUnavailableError(ConnectionError):
    """The node cannot be reached, or the connection broke before the answer: the request may have been carried out."""


class PeerNotReachedError(PeerUnavailableError):
    """There was no connection: nothing was sent."""


def api_key_of(message: Message) -> ApiKey:
    key = message.INFO.key
    assert key is not None, f"{message.INFO.name} is not a request"
    return ApiKey(key)


def encode_request(message: Message, version: int, client_id: str | None) -> Steps[bytes]:
    """A request from its header on, to travel inside another message."""
    header = RequestHeader(int(api_key_of(message)), version, 0, client_id)
    return b"".join((yield from request_frame_steps(header, message)))[4:]


def decode_response(frame: Buffer, key: ApiKey, version: int) -> Steps[Message]:
    """The response to such a request. Raises PeerUnavailableError."""
    try:
        _, position = decode_response_header(frame, int(key), version)
        return (yield from decode_steps(response_class(key), version, memoryview(frame), position))
    except DecodeError as error:
        raise PeerUnavailableError(f"{key.name}: {error}") from None


class PeerConnection(asyncio.BufferedProtocol):
    """One connection to one node."""

    def __init__(self, buffer: memoryview) -> None:
        self._reader = FrameReader(buffer, _FRAME_BYTES_MAX)
        self._transport: asyncio.Transport | None = None
        self._answer: asyncio.Future[memoryview] | None = None
        self._claim: Claim | None = None
        self._turn_bytes = 0
        self._next_correlation_id = 0
        self.address: Address | None = None
        self.usable_until = math.inf
        """The time of the event loop after which a request might arrive in an expired SASL session."""

    @property
    def is_open(self) -> bool:
        return self._transport is not None and not self._transport.is_closing()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._fail(PeerUnavailableError(f"the connection broke: {exc or 'closed by the other node'}"))

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._reader.get_buffer()

    def buffer_updated(self, nbytes: int) -> None:
        self._reader.buffer_updated(nbytes)
        self._turn_bytes += nbytes
        if self._claim is not None:
            self._claim.hold(self._claim.size + nbytes)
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
        claim: Claim | None = None,
    ) -> Message:
        """Raises PeerUnavailableError, TimeoutError; then the connection is closed."""
        assert self._answer is None, "one request at a time"
        key = api_key_of(message)
        self._next_correlation_id = (self._next_correlation_id + 1) & 0x7FFFFFFF
        header = RequestHeader(int(key), version, self._next_correlation_id, client_id)
        # First, because an EncodeError must leave the connection free.
        parts = await slices.run(request_frame_steps(header, message))
        if self._transport is None or self._transport.is_closing():
            raise PeerNotReachedError("the connection is closed")
        self._answer = asyncio.get_running_loop().create_future()
        self._claim = claim
        self._transport.writelines(parts)
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                frame = await self._answer
            correlation_id, position = decode_response_header(frame, int(key), version)
            if correlation_id != header.correlation_id:
                raise PeerUnavailableError(f"answer to request {correlation_id}, not {header.correlation_id}")
            return await slices.run(decode_steps(response_class(key), version, frame, position))
        except DecodeError as error:
            self.close()
            raise PeerUnavailableError(f"{key.name}: {error}") from None
        except BaseException:
            self.close()
            raise
        finally:
            self._answer = self._claim = None

    def hand_over(self, protocol: asyncio.BaseProtocol) -> None:
        """The socket speaks another protocol from here on. The other node must not have sent any of it yet."""
        transport, self._transport = self._transport, None
        if transport is None:
            raise PeerUnavailableError("the connection is closed")
        transport.set_protocol(protocol)
        protocol.connection_made(transport)

    def close(self) -> None:
        if self._transport is not None:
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

    def _fail(self, error: PeerUnavailableError) -> None:
        if self._answer is not None and not self._answer.done():
            self._answer.set_exception(error)


class Dialer:
    """Opens connections to one listener of other nodes, with its TLS and its login."""

    def __init__(self, config: NodeConfig, listener: str, certificates: Certificates) -> None:
        self._config = config
        self._security = config.security_of(listener)
        self._certificates = certificates
        self._login: OwnLogin | None = None
        self._refusals = Repeats(log)

    def prepare(self) -> None:
        """Reads the settings, before the first connection. Raises ConfigError."""
        if self._security.uses_sasl and self._login is None:
            self._login = OwnLogin(self._config, self._security.name)

    async def connect(self, connection: PeerConnection, address: Address) -> None:
        """Raises OSError, also for a login that is refused."""
        if self._security.uses_tls:
            await tls.connect(self._certificates, self._security.name, connection, *address)
        else:
            await asyncio.get_running_loop().create_connection(lambda: connection, *address)
        if not self._security.uses_sasl:
            return
        try:
            await self._log_in(connection)
        except BaseException as error:
            connection.close()
            if not isinstance(error, (LoginError, ConfigError)):
                raise
            settings = f" (see {self._login.settings})" if self._login else ""
            reason = f"this node cannot log in to {address[0]}:{address[1]}{settings}: {error}"
            self._refusals.warn(reason, "%s", reason)
            raise ConnectionError(reason) from None

    async def _log_in(self, connection: PeerConnection) -> None:
        async def send(message: bytes) -> bytes:
            sent_at = asyncio.get_running_loop().time()
            response: Any = await connection.request(
                SaslAuthenticateRequest(auth_bytes=message), 2, _LOGIN_MS_MAX, _LOGIN_CLIENT_ID
            )
            if response.error_code:
                raise LoginError(response.error_message)
            if response.session_lifetime_ms:
                connection.usable_until = sent_at + _SESSION_SHARE * response.session_lifetime_ms / 1000
            return bytes(response.auth_bytes)

        self.prepare()  # a node that started alone has not needed it
        assert self._login is not None
        mechanism = self._login.mechanism
        handshake: Any = await connection.request(
            SaslHandshakeRequest(mechanism=mechanism), 1, _LOGIN_MS_MAX, _LOGIN_CLIENT_ID
        )
        if handshake.error_code:
            offered = ", ".join(handshake.mechanisms) or "no SASL"
            raise LoginError(f"its listener offers {offered} (sasl.enabled.mechanisms), not {mechanism}")
        await self._login.exchange(send)


class Peers:
    """Connections to all other nodes, made when they are needed. `resolve` gives the address of a node."""

    def __init__(
        self,
        resolve: Callable[[int], Address | None],
        dialer: Dialer | None = None,
        connect_timeout_ms: int = 2_000,
        greeting: str = "",
    ) -> None:
        """Only `is_listening` needs no `dialer`. `greeting` is the client id of this broker: see `app/context`."""
        self._greeting = greeting
        self._dialer = dialer
        self._resolve = resolve
        self._connect_timeout_ms = connect_timeout_ms
        self._buffer = memoryview(bytearray(_RECEIVE_BUFFER_BYTES))
        self._idle: dict[int, list[PeerConnection]] = {}
        self._busy: set[PeerConnection] = set()
        self._is_closed = False

    async def request(
        self,
        node_id: int,
        message: Message,
        version: int,
        timeout_ms: int,
        client_id: str = CLIENT_ID,
        claim: Claim | None = None,
    ) -> Message:
        """The answer of `node_id`, asked on behalf of `client_id`. Raises PeerUnavailableError, TimeoutError.

        Its bytes are added to `claim` as they arrive, without waiting for room. The caller releases them.
        """
        address = self._resolve(node_id)
        if address is None:
            raise PeerNotReachedError(f"node {node_id} has not registered an address")
        connection = self._take_idle(node_id, address) or await self._connect(node_id, address)
        if self._is_closed:
            connection.close()
            raise PeerUnavailableError("this node is shutting down")
        self._busy.add(connection)
        try:
            return await connection.request(message, version, timeout_ms, client_id, claim)
        finally:
            self._busy.discard(connection)
            idle = self._idle.setdefault(node_id, [])
            if connection.is_open and len(idle) < _IDLE_PER_PEER_MAX:
                idle.append(connection)
            else:
                connection.close()

    async def is_listening(self, node_id: int, timeout_ms: int = 250) -> bool:
        """False only if a connection to `node_id` is refused: the process is gone."""
        address = self._resolve(node_id)
        if address is None:
            return True
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                transport, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, *address)
        except ConnectionRefusedError:
            return False
        except OSError:
            return True  # no answer in time, or nothing was asked: this node has no descriptor, or no route
        transport.abort()
        return True

    def close(self) -> None:
        """Requests under way fail with PeerUnavailableError."""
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
        assert self._dialer is not None
        connection = PeerConnection(self._buffer)
        try:
            async with asyncio.timeout(self._connect_timeout_ms / 1000):
                await self._dialer.connect(connection, address)
                if self._greeting:
                    await connection.request(
                        ApiVersionsRequest(), 0, self._connect_timeout_ms, self._greeting
                    )
        except OSError as error:  # TimeoutError is one
            reason = str(error) or f"no answer in {self._connect_timeout_ms} ms"
            raise PeerNotReachedError(
                f"this node cannot reach node {node_id} at {address[0]}:{address[1]} (advertised.listeners and"
                f" inter.broker.listener.name; for a controller, controller.quorum.voters): {reason}"
            ) from None
        connection.address = address
        return connection
