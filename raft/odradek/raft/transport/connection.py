"""One connection between two Raft peers: its frames, and the keepalive that notices a silent peer.

A frame is its size (int32), its kind (one byte), a number (uint32) and a payload. The caller sends its handshake, and
after the response its batches and requests. The callee only answers. Both skip a kind that they do not know.

The payloads are protobuf messages, so that nodes of different releases can work together. gRPC would carry them too,
but its calls take much more CPU time. The cost is that a large frame delays the heartbeats behind it.
"""

import asyncio
from collections.abc import Callable
from struct import Struct
from typing import Final, NamedTuple, cast

from odradek.proto.kafka.frames import FrameError, FrameReader
from odradek.raft.transport.limits import TransportLimits

HANDSHAKE: Final = 1
"""The first frame in each direction: an ExchangeRequest or ExchangeResponse of `raft.proto`."""
BATCH: Final = 2
"""Raft messages, as an ExchangeRequest."""
ASK: Final = 3
"""A Kafka request. One of the next three kinds, with the same number, is its outcome."""
ANSWER: Final = 4
NOT_DONE: Final = 5
"""The request had no effect. The payload is the reason, as text."""
MAYBE_DONE: Final = 6
"""The request failed, perhaps after it took effect. The payload is the reason, as text."""
_ALIVE: Final = 7
_END: Final = 8
"""The callee closes the connection. The payload is the reason, and the number has the flags of `ConnectionEnd`."""

_HEADER: Final = Struct(">iBI")
_KIND_AND_NUMBER: Final = Struct(">BI")
_FIRST_FRAME_BYTES_MAX: Final = 64 * 1024


class ConnectionEnd(NamedTuple):
    """Why a connection ended or could not be opened. `is_refusal`: the callee rejects the caller until a setting
    changes. `is_given_up`: it does so permanently, because the cluster continued without the caller's log."""

    reason: str
    is_refusal: bool = False
    is_given_up: bool = False


def _ignore(*_: object) -> None:
    """The callback of a connection that has no owner yet, or has ended."""


class SocketConnection(asyncio.BufferedProtocol):
    """Carries frames between two Raft peers, in order. Its owner sets the callbacks, which are not called after the
    end. `buffer` is a receive buffer that all connections of the loop may share.

    A callee that receives bytes says regularly that it is alive, even in the middle of a large frame. A caller that has
    heard nothing for `keepalive_ms` sends some bytes, and closes the connection if that gets no response either.
    """

    def __init__(self, buffer: memoryview, limits: TransportLimits, *, is_caller: bool) -> None:
        self.on_frame: Callable[[int, int, bytes], None] = _ignore
        """Gets the kind, the number and the payload of each frame."""
        self.on_writable: Callable[[], None] = _ignore
        self.is_writable = True
        """False while the peer does not keep up. `send` still works then, but buffers."""
        self.ended: asyncio.Future[ConnectionEnd] = asyncio.get_running_loop().create_future()
        self._reader = FrameReader(buffer, _FIRST_FRAME_BYTES_MAX)
        self._frame_bytes_max = limits.message_bytes_max + _KIND_AND_NUMBER.size
        self._limits = limits
        self._is_caller = is_caller
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport
        self._has_transport = False
        self._timer: asyncio.TimerHandle | None = None
        self._alive_s = self._loop.time()
        """When the caller last heard the callee, or when the callee last said that it is alive."""

    def send(self, kind: int, number: int, payload: bytes) -> None:
        """Send a frame, or drop it if the connection has ended."""
        if not self._transport.is_closing():
            self._transport.write(_HEADER.pack(_KIND_AND_NUMBER.size + len(payload), kind, number) + payload)

    def unsent_bytes(self) -> int:
        """Return the size of the frames that are buffered in this process."""
        return self._transport.get_write_buffer_size()

    def close(self, end: ConnectionEnd) -> None:
        """End the connection, unless it has ended. A callee tells the caller why."""
        if self.ended.done():
            return
        self._end(end)
        if not self._has_transport:
            return
        if self._is_caller:
            self._transport.abort()
        elif not self._transport.is_closing():
            self.send(_END, end.is_refusal | end.is_given_up << 1, end.reason.encode())
            self._transport.close()
            self._timer = self._loop.call_later(
                self._limits.keepalive_timeout_ms / 1000, self._transport.abort
            )

    # -- asyncio's side

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._has_transport = True
        if self.ended.done():  # it was closed between the accept and this call
            self._transport.abort()
        elif self._is_caller:
            self._keep_alive(None)
        else:
            self._transport.set_write_buffer_limits(self._limits.queue_bytes_max)

    def connection_lost(self, exc: Exception | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if not self.ended.done():
            self._end(ConnectionEnd("the connection broke" if exc else "it closed the connection"))

    def pause_writing(self) -> None:
        self.is_writable = False
        if not self._is_caller:
            self._transport.pause_reading()  # no more requests from a caller that does not read the responses

    def resume_writing(self) -> None:
        self.is_writable = True
        if not (self._is_caller or self._transport.is_closing()):
            self._transport.resume_reading()
        self.on_writable()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._reader.get_buffer()

    def buffer_updated(self, nbytes: int) -> None:
        reader, now_s = self._reader, self._loop.time()
        if self._is_caller:
            self._alive_s = now_s
        elif now_s - self._alive_s >= 0.9 * self._limits.keepalive_ms / 1000:
            self._alive_s = now_s
            self.send(_ALIVE, 0, b"")
        try:
            if (frame := reader.sole_frame(nbytes)) is not None:
                self._take(frame)
                return
            reader.buffer_updated(nbytes)
            while (frame := reader.next_frame()) is not None:
                self._take(frame)
            reader.settle()
        except FrameError as error:
            self.close(ConnectionEnd(f"invalid Raft frame: {error}"))

    # -- inside

    def _end(self, end: ConnectionEnd) -> None:
        self.on_frame = self.on_writable = _ignore
        self.ended.set_result(end)

    def _take(self, frame: memoryview) -> None:
        if len(frame) < _KIND_AND_NUMBER.size:
            raise FrameError(f"{len(frame)} bytes are too few for its header")
        self._reader.frame_bytes_max = self._frame_bytes_max
        kind, number = _KIND_AND_NUMBER.unpack_from(frame)
        payload = frame[_KIND_AND_NUMBER.size :].tobytes()
        if kind == _END and self._is_caller:
            self.close(ConnectionEnd(payload.decode(errors="replace"), bool(number & 1), bool(number & 2)))
        elif kind != _ALIVE:
            self.on_frame(kind, number, payload)

    def _keep_alive(self, asked_s: float | None) -> None:
        """Check that the callee is alive. `asked_s` is what `_alive_s` was when the callee was asked, if it was."""
        limits, wait_s = self._limits, self._alive_s + self._limits.keepalive_ms / 1000 - self._loop.time()
        if asked_s == self._alive_s:
            self.close(ConnectionEnd(f"no answer in {limits.keepalive_ms + limits.keepalive_timeout_ms} ms"))
        elif wait_s > 0.001:
            self._timer = self._loop.call_later(wait_s, self._keep_alive, None)
        else:
            self.send(_ALIVE, 0, b"")
            self._timer = self._loop.call_later(
                limits.keepalive_timeout_ms / 1000, self._keep_alive, self._alive_s
            )
