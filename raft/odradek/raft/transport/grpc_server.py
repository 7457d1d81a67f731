"""The gRPC server for the Raft streams and requests of other nodes (`proto/odradek/proto/v1/raft.proto`).

Only the newest incoming stream of each peer stays open. No messages are delivered before the handshake is accepted, or
after the stream was ended. The sender of every message is taken to be the node that made the handshake.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from typing import Any, Final

import grpc
import grpc.aio

from odradek.raft.ports import Batch
from odradek.raft.transport.handshake import HandshakeRefusal, HandshakeRequest, HandshakeResponse
from odradek.raft.transport.limits import BATCHES_PER_RECEIPT, WANTS_RECEIPTS, TransportLimits
from odradek.raft.transport.message_codec import (
    MalformedBatchError,
    decode_ask,
    decode_batch,
    decode_handshake,
    encode_answer,
    encode_handshake_response,
)

logger = logging.getLogger(__name__)

SERVICE: Final = "odradek.proto.v1.RaftTransportService"


@dataclass(slots=True, eq=False)
class _IncomingStream:
    """The open stream of one peer. `ended` gets the reason when this node ends it."""

    node_id: int
    incarnation: int
    ended: "asyncio.Future[str]"

    def end(self, sentence: str) -> None:
        if not self.ended.done():
            self.ended.set_result(sentence)


class RaftServer:
    """Accepts the gRPC calls of Raft peers, and passes their handshakes, messages and Kafka requests to callbacks."""

    def __init__(
        self,
        node_id: int,
        limits: TransportLimits,
        on_handshake: Callable[[HandshakeRequest, str], HandshakeResponse | HandshakeRefusal],
        on_batch: Callable[[Batch], None],
        on_ask: Callable[[bytes], Awaitable[bytes]],
    ) -> None:
        self.node_id = node_id
        self._on_handshake, self._on_batch, self._on_ask = on_handshake, on_batch, on_ask
        self._limits = limits
        self._streams: dict[int, _IncomingStream] = {}
        self._asked: set[asyncio.Future[bytes]] = set()
        self._server: grpc.aio.Server | None = None

    async def start(self, host: str, port: int) -> int:
        """Start listening, and return the bound port, which the system chooses if `port` is 0. Raises OSError."""
        server = grpc.aio.server(
            options=_options(self._limits), maximum_concurrent_rpcs=self._limits.calls_max
        )
        handlers: Any = {
            "Exchange": grpc.stream_stream_rpc_method_handler(self._exchange),
            "Ask": grpc.unary_unary_rpc_method_handler(self._ask),
        }
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(SERVICE, handlers),))
        address = f"[{host}]:{port}" if ":" in host else f"{host or '[::]'}:{port}"
        try:
            bound = server.add_insecure_port(address)
        except RuntimeError as error:
            raise OSError(f"cannot listen for Raft on {address}: {error}") from error
        if bound == 0:
            raise OSError(f"cannot listen for Raft on {address}")
        await server.start()
        self._server = server
        return bound

    async def stop(self) -> None:
        server, self._server = self._server, None
        if server is not None:
            await server.stop(None)

    def end_stream(self, node_id: int, sentence: str) -> None:
        """Close the incoming stream of the peer with this node id, if there is one."""
        if (stream := self._streams.pop(node_id, None)) is not None:
            stream.end(sentence)

    def incarnation_of(self, node_id: int) -> int | None:
        """Return the random id of the peer process that has a stream open under this node id, if any."""
        stream = self._streams.get(node_id)
        return stream.incarnation if stream is not None else None

    @property
    def sources(self) -> tuple[int, ...]:
        """The ids of the nodes whose incoming stream is open."""
        return tuple(self._streams)

    async def _exchange(self, _: AsyncIterator[bytes], context: Any) -> None:
        handshake = await self._read_handshake(context)
        answer = self._on_handshake(handshake, context.peer())
        if isinstance(answer, HandshakeRefusal):
            code = grpc.StatusCode.UNAVAILABLE if answer.is_passing else grpc.StatusCode.FAILED_PRECONDITION
            if answer.is_given_up:
                code = grpc.StatusCode.DATA_LOSS
            await context.abort(code, answer.sentence)
            return
        self.end_stream(handshake.node_id, "a newer connection of the same node replaced this one")
        ended: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        stream = self._streams[handshake.node_id] = _IncomingStream(
            handshake.node_id, handshake.incarnation, ended
        )
        try:
            await context.write(encode_handshake_response(answer))
            await self._listen(stream, context)
        finally:
            if self._streams.get(handshake.node_id) is stream:
                del self._streams[handshake.node_id]

    async def _ask(self, data: bytes, context: Any) -> bytes:
        try:
            handshake, frame = decode_ask(data)
            judged = self._on_handshake(handshake, context.peer())
            if isinstance(judged, HandshakeRefusal):
                await context.abort(grpc.StatusCode.FAILED_PRECONDITION, judged.sentence)
            # A separate task, because gRPC cancels this one when the caller gives up, and the request must finish.
            work = asyncio.ensure_future(self._on_ask(frame))
            self._asked.add(work)
            work.add_done_callback(self._asked.discard)
            return encode_answer(await asyncio.shield(work))
        except ValueError as error:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
            raise AssertionError("abort does not return") from error

    async def _listen(self, stream: _IncomingStream, context: Any) -> None:
        """Deliver the batches of a stream until one side ends it."""
        # Why a task of its own: cancelling the one that gRPC made can leave a stream that never ends for the peer.
        reader = asyncio.get_running_loop().create_task(self._deliver_batches(stream, context))
        try:
            either: list[asyncio.Future[Any]] = [reader, stream.ended]
            await asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED)
            if stream.ended.done():
                await context.abort(grpc.StatusCode.ABORTED, stream.ended.result())
        finally:
            reader.cancel()

    async def _read_handshake(self, context: Any) -> HandshakeRequest:
        try:
            async with asyncio.timeout(self._limits.handshake_timeout_ms / 1000):
                data = await context.read()
        except TimeoutError:
            await context.abort(grpc.StatusCode.DEADLINE_EXCEEDED, "no greeting arrived")
        if data is grpc.aio.EOF:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, "no greeting arrived")
        try:
            return decode_handshake(data)
        except MalformedBatchError as error:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
            raise AssertionError("abort does not return") from error

    async def _deliver_batches(self, stream: _IncomingStream, context: Any) -> None:
        read, on_batch, ended = context.read, self._on_batch, stream.ended
        try:
            wants_receipts = WANTS_RECEIPTS in tuple(context.invocation_metadata())
            for number in count():
                if wants_receipts and number % BATCHES_PER_RECEIPT == 0:
                    # If the stream has ended, `read` tells so.
                    with suppress(grpc.aio.BaseError):
                        await context.write(b"")
                if (data := await read()) is grpc.aio.EOF:
                    return
                batch = decode_batch(data, stream.node_id, self.node_id)
                if ended.done():
                    return
                on_batch(batch)
        except MalformedBatchError as error:
            logger.error("node %d sent an invalid Raft message: %s", stream.node_id, error)
            stream.end(f"invalid Raft message: {error}")
        except Exception:
            if ended.done() or self._server is None:
                return  # gRPC raises when a stream or the server was closed
            # The boundary of the task: a bug costs this stream, and the peer begins another.
            logger.exception("messages from node %d could not be processed", stream.node_id)
            stream.end("the receiver had an internal error")


def _options(limits: TransportLimits) -> list[tuple[str, Any]]:
    return [
        ("grpc.max_send_message_length", limits.message_bytes_max),
        ("grpc.max_receive_message_length", limits.message_bytes_max),
        ("grpc.keepalive_time_ms", limits.keepalive_ms),
        ("grpc.keepalive_timeout_ms", limits.keepalive_timeout_ms),
        ("grpc.http2.ping_timeout_ms", limits.keepalive_timeout_ms),
        ("grpc.http2.max_pings_without_data", 0),
        # Peers ping as often as this node does, which gRPC's default would treat as abuse.
        ("grpc.http2.min_ping_interval_without_data_ms", limits.keepalive_ms // 2),
        ("grpc.http2.max_ping_strikes", 0),
        ("grpc.so_reuseport", 0),  # two nodes must not share a port unnoticed
    ]
