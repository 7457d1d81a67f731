"""Talks to Raft peers of earlier releases, which know only gRPC. It is loaded during a rolling upgrade, and only then.

It translates between Raft's frames and the calls of RaftTransportService (`raft.proto`), and decides nothing. The gRPC
library cannot take over a socket, so a relay copies the bytes between each socket and a loopback port: that of a gRPC
server for accepted connections, and that of an HTTP proxy for this node's own. Any local user can connect to these
ports, but the server accepts calls only from the relay's sockets, and each proxy requires a secret of its own.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
from collections import deque
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import suppress
from itertools import count
from typing import Any, Final

import grpc
import grpc.aio
from google.protobuf.message import DecodeError

from odradek.node.net.peer import PeerConnection
from odradek.node.net.relay_socket import RelaySocket
from odradek.proto.v1.raft_pb2 import AskRequest, AskResponse, ExchangeRequest
from odradek.raft.transport.connection import (
    ANSWER,
    ASK,
    BATCH,
    HANDSHAKE,
    MAYBE_DONE,
    NO_REQUESTS,
    NOT_DONE,
    Connection,
    ConnectionEnd,
)
from odradek.raft.transport.limits import TransportLimits

log = logging.getLogger(__name__)

SERVICE: Final = "odradek.proto.v1.RaftTransportService"
LOOPBACK: Final = "127.0.0.1"
_PROXY_REQUEST_BYTES_MAX: Final = 4096
_FIRST_BYTES_S: Final = 10
_WANTS_RECEIPTS: Final = ("odradek-receipts", "1")
"""With this metadata a caller asks for an empty response after the handshake and after every few batches. gRPC's flow
control counts only bytes, but each batch costs the callee several turns of its event loop."""
_BATCHES_PER_RECEIPT: Final = 4
_Code = grpc.StatusCode
_OUTCOMES: Final = {
    _Code.UNIMPLEMENTED: NO_REQUESTS,
    _Code.FAILED_PRECONDITION: NOT_DONE,
    _Code.INVALID_ARGUMENT: NOT_DONE,
}


class _OutgoingCall(Connection):
    """This node's connection to a peer: one call of Exchange, and one of Ask for each request."""

    def __init__(self, channel: grpc.aio.Channel, spawn: Callable[[Coroutine[Any, Any, None]], Any]) -> None:
        super().__init__()
        self._channel = channel
        self._spawn = spawn
        self._handshake = b""
        self._unsent: deque[bytes] = deque()
        self._asked_bytes = 0
        self._receipts = 0
        self._work = asyncio.Event()

    def send(self, kind: int, number: int, payload: bytes) -> None:
        if self.ended.done():
            return
        if kind == ASK:
            self._spawn(self._ask(number, payload))
            return
        self._handshake = self._handshake or payload
        self._unsent.append(payload)
        self.is_writable = False
        self._work.set()

    def unsent_bytes(self) -> int:
        return self._asked_bytes

    async def run(self) -> None:
        """Exchange messages until the connection ends."""
        method: Any = self._channel.stream_stream(f"/{SERVICE}/Exchange")
        call = method(metadata=(_WANTS_RECEIPTS,))
        tasks = self._spawn(self._read(call)), self._spawn(self._write(call))
        try:
            await asyncio.shield(self.ended)
        finally:
            self.close(ConnectionEnd("this node is shutting down"))
            for task in tasks:
                task.cancel()
            await self._channel.close()

    async def _read(self, call: Any) -> None:
        with suppress(grpc.aio.AioRpcError):
            if (response := await call.read()) is not grpc.aio.EOF:
                self.on_frame(HANDSHAKE, 0, response)
            while await call.read() is not grpc.aio.EOF:
                self._receipts += 1
                self._work.set()
        code = await call.code()
        is_given_up = code is _Code.DATA_LOSS
        is_refusal = is_given_up or code is _Code.FAILED_PRECONDITION
        self.close(ConnectionEnd(await call.details() or code.name, is_refusal, is_given_up))

    async def _write(self, call: Any) -> None:
        with suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):  # the reader reports it
            for written in count():
                while not self._unsent or 0 < self._receipts < written / _BATCHES_PER_RECEIPT - 1:
                    self._work.clear()
                    await self._work.wait()
                await call.write(self._unsent.popleft())
                self.is_writable = True
                self.on_writable()

    async def _ask(self, number: int, frame: bytes) -> None:
        request = AskRequest(handshake=ExchangeRequest.FromString(self._handshake).handshake, frame=frame)
        self._asked_bytes += len(frame)
        try:
            method: Any = self._channel.unary_unary(f"/{SERVICE}/Ask")
            kind, payload = ANSWER, AskResponse.FromString(await method(request.SerializeToString())).frame
        except grpc.aio.AioRpcError as error:
            kind, payload = _OUTCOMES.get(error.code(), MAYBE_DONE), (error.details() or "").encode()
        except (DecodeError, grpc.aio.UsageError) as error:
            kind, payload = MAYBE_DONE, str(error).encode()
        finally:
            self._asked_bytes -= len(frame)
        self.on_frame(kind, number, payload)


class _IncomingCall(Connection):
    """A peer's connection to this node: its call of Exchange, and its calls of Ask on the same socket."""

    def __init__(self) -> None:
        super().__init__()
        self.response = b""
        """The response to the handshake; empty until that is accepted."""
        self._numbers = count()
        self._asked: dict[int, asyncio.Future[tuple[int, bytes]]] = {}

    def send(self, kind: int, number: int, payload: bytes) -> None:
        if kind == HANDSHAKE:
            self.response = payload
        elif (outcome := self._asked.get(number)) is not None and not outcome.done():
            outcome.set_result((kind, payload))

    def unsent_bytes(self) -> int:
        return 0

    async def read(self, context: Any) -> None:
        wants_receipts = _WANTS_RECEIPTS in tuple(context.invocation_metadata())
        with suppress(grpc.aio.BaseError):
            for number in count(-1):
                if wants_receipts and number % _BATCHES_PER_RECEIPT == 0:
                    await context.write(b"")
                if (data := await context.read()) is grpc.aio.EOF:
                    break
                self.on_frame(HANDSHAKE if number < 0 else BATCH, 0, data)
                if self.ended.done():
                    break
                if number < 0:
                    await context.write(self.response)
        self.close(ConnectionEnd("it closed the connection"))

    async def ask(self, frame: bytes) -> tuple[int, bytes]:
        number = next(self._numbers)
        self._asked[number] = asyncio.get_running_loop().create_future()
        try:
            self.on_frame(ASK, number, frame)
            return await self._asked[number]
        finally:
            del self._asked[number]


class GrpcPeers:
    """Turns sockets on which the other node speaks gRPC into Raft's connections."""

    def __init__(
        self, buffer: memoryview, limits: TransportLimits, on_connection: Callable[[Connection, str], None]
    ) -> None:
        log.info("a controller runs an earlier release: Raft uses gRPC with it until it is upgraded")
        self._buffer = buffer
        self._on_connection = on_connection
        self._loop = asyncio.get_running_loop()
        self._options: list[tuple[str, Any]] = [
            ("grpc.max_send_message_length", limits.message_bytes_max),
            ("grpc.max_receive_message_length", limits.message_bytes_max),
            ("grpc.keepalive_time_ms", limits.keepalive_ms),
            ("grpc.keepalive_timeout_ms", limits.keepalive_timeout_ms),
            ("grpc.http2.ping_timeout_ms", limits.keepalive_timeout_ms),
            ("grpc.http2.max_pings_without_data", 0),
            # Peers ping as often as this node does, which gRPC's default would treat as abuse.
            ("grpc.http2.min_ping_interval_without_data_ms", limits.keepalive_ms // 2),
            ("grpc.http2.max_ping_strikes", 0),
            ("grpc.so_reuseport", 0),
            ("grpc.enable_retries", 0),
            ("grpc.use_local_subchannel_pool", 1),
        ]
        self._sources: dict[str, str] = {}
        """By the address of each relay socket, as gRPC writes it: the address of the node behind it."""
        self._calls: dict[str, _IncomingCall] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._server = grpc.aio.server(options=self._options, maximum_concurrent_rpcs=limits.requests_max)
        handlers: Any = {
            "Exchange": grpc.stream_stream_rpc_method_handler(self._exchange),
            "Ask": grpc.unary_unary_rpc_method_handler(self._ask),
        }
        self._server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(SERVICE, handlers),))
        self.port = self._server.add_insecure_port(f"{LOOPBACK}:0")
        self._started = self._loop.create_task(self._server.start())

    async def stop(self) -> None:
        await self._started
        await self._server.stop(None)
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    # -- to other nodes

    async def open(self, socket: PeerConnection) -> Connection:
        """Take over a socket that this node has opened, on which the other node expects gRPC. Raises OSError."""
        outer, secret = RelaySocket(self._buffer), f"{secrets.token_hex(16)}.invalid:1"
        socket.hand_over(outer)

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
            proxy = await self._loop.create_server(lambda: RelaySocket(self._buffer, on_request), LOOPBACK, 0)
        except BaseException:
            outer.transport.abort()
            raise
        way = ("grpc.http_proxy", f"http://{LOOPBACK}:{proxy.sockets[0].getsockname()[1]}")
        call = _OutgoingCall(
            grpc.aio.insecure_channel(f"dns:///{secret}", [*self._options, way]), self._spawn
        )
        running = self._spawn(call.run())
        running.add_done_callback(lambda _: proxy.close())
        running.add_done_callback(lambda _: outer.transport.abort())
        return call

    # -- from other nodes

    async def accept(self, transport: asyncio.Transport, source: str, first_bytes: bytes) -> None:
        """Relay a paused socket of the node at `source` to the gRPC server. Raises OSError."""
        await asyncio.shield(self._started)
        if transport.is_closing():
            return
        # The gRPC server sends at once, which the peer may not expect before it has sent something itself.
        has_sent = asyncio.Event()

        def on_early(_: RelaySocket) -> None:
            transport.pause_reading()
            has_sent.set()

        outer, inner = RelaySocket(self._buffer, on_early), RelaySocket(self._buffer)
        outer.early = first_bytes
        transport.set_protocol(outer)
        outer.connection_made(transport)
        transport.resume_reading()
        await asyncio.wait_for(has_sent.wait(), _FIRST_BYTES_S)
        await self._loop.create_connection(lambda: inner, LOOPBACK, self.port)
        if not inner.transport.is_closing():
            peer = f"ipv4:{LOOPBACK}:{inner.transport.get_extra_info('sockname')[1]}"
            self._sources[peer] = source
            inner.on_lost = lambda: self._sources.pop(peer)
        outer.join(inner)

    async def _exchange(self, _: AsyncIterator[bytes], context: Any) -> None:
        peer = context.peer()
        if peer not in self._sources:
            await context.abort(
                _Code.FAILED_PRECONDITION, "Raft's connections must come through the controller listener"
            )
        call = self._calls[peer] = _IncomingCall()
        self._on_connection(call, self._sources[peer])
        # A task of its own: cancelling the one that gRPC made can leave a call that never ends for the peer.
        reader = self._spawn(call.read(context))
        try:
            end = await asyncio.shield(call.ended)
            code = _Code.FAILED_PRECONDITION if end.is_refusal else _Code.UNAVAILABLE
            await context.abort(_Code.DATA_LOSS if end.is_given_up else code, end.reason)
        finally:
            reader.cancel()
            call.close(ConnectionEnd("it closed the connection"))
            if self._calls.get(peer) is call:
                del self._calls[peer]

    async def _ask(self, data: bytes, context: Any) -> bytes:
        call = self._calls.get(context.peer())
        if call is None or not call.response or call.ended.done():
            await context.abort(_Code.FAILED_PRECONDITION, "the connection has no accepted handshake")
        assert call is not None
        kind, payload = await call.ask(AskRequest.FromString(data).frame)
        if kind != ANSWER:
            await context.abort(
                _Code.INVALID_ARGUMENT if kind == NOT_DONE else _Code.INTERNAL, payload.decode()
            )
        return AskResponse(frame=payload).SerializeToString()
