"""Carries many streams over one TCP connection between two nodes, which is called a *link*.

A stream is an asyncio transport, and each side runs on it what it runs on a socket: a `PeerConnection` with one request
in flight, and a `KafkaConnection`. So a request that waits blocks no other, and closing its stream abandons it.

A link always reads its socket. In place of TCP's flow control, a stream may send only `_WINDOW_BYTES` beyond what its
reader has taken, and a request's unread bytes count against the memory limit. Long messages take turns in pieces,
which share one write with the other frames of their event loop iteration. A short message is written at once, so
that a request takes no more iterations than on a socket of its own. In a burst, all but the first few share a write.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections import deque
from collections.abc import Callable, Iterable
from enum import IntEnum
from struct import Struct
from typing import Any, Final, cast

from odradek.node.net.connection import ConnectionOwner
from odradek.node.net.liveness import break_when_silent
from odradek.node.runtime.memory_limit import MemoryClaim
from odradek.proto.kafka.frames import FrameError, FrameReader
from odradek.proto.kafka.schema import Buffer

STREAMS_MAX: Final = 100_000
_PIECE_BYTES: Final = 32 * 1024
_WINDOW_BYTES: Final = 512 * 1024
_CREDIT_BYTES: Final = _WINDOW_BYTES // 4
_WRITE_BYTES: Final = 256 * 1024
"""The bytes of streams in one write to the socket. A short message waits behind about as many."""
_RECEIVE_BUFFER_BYTES: Final = 256 * 1024
_FRAMES_PER_TURN: Final = 64
_CLOSES_PER_TURN: Final = 64
_OWN_WRITES_MAX: Final = 8
"""After so many messages with a system call each, the link collects the others of that iteration of the event loop."""
_CLOSE_GRACE_S: Final = 5
_HEADER: Final = Struct(">iBq")  # size, kind, stream number
_HEADER_AFTER_SIZE: Final = Struct(">Bq")

log = logging.getLogger(__name__)


class _LinkFrame(IntEnum):
    """What a frame of a link says about its stream. Only DATA has a body."""

    OPEN = 0
    DATA = 1
    CREDIT = 2
    """The reader has taken another `_CREDIT_BYTES`."""
    CLOSE = 3
    PING = 4
    PONG = 5
    RETIRE = 6
    """The node shuts down, and handles no further request."""


_DATA: Final = int(_LinkFrame.DATA)


class Link(asyncio.BufferedProtocol):
    """One end of a link. Only the node that has connected opens streams. The other gives them to `accept`, and
    counts the bytes for its `listener`."""

    def __init__(
        self, listener: ConnectionOwner | None = None, accept: Callable[[LinkStream], None] | None = None
    ) -> None:
        self._counters = listener
        self._unread = None if listener is None else MemoryClaim(listener.memory)
        self._accept = accept
        self._loop = asyncio.get_running_loop()
        self._reader = FrameReader(
            memoryview(bytearray(_RECEIVE_BUFFER_BYTES)), _HEADER_AFTER_SIZE.size + _PIECE_BYTES
        )
        self._frames_until_pause = _FRAMES_PER_TURN
        self._last_number = 0
        self._unwritten: list[Buffer] = []
        self._senders: dict[LinkStream, None] = {}
        """The streams that have bytes to send and credit for them, the next one first."""
        self._is_flush_due = False
        self._own_writes = 0
        """The messages that were written at once since the last `_flush`."""
        self._is_socket_full = False
        self.room = _WRITE_BYTES
        """How many more bytes of streams the next write takes. None are taken while the socket is full."""
        self.is_retired = False
        self._abort_timer: asyncio.TimerHandle | None = None
        self._end_callbacks: deque[Callable[[], None]] = deque()
        """Each tells a protocol that its stream has ended. Thousands may end at once."""
        self._pings: list[asyncio.Future[None]] = []
        self.transport: asyncio.Transport | None = None
        self.streams: dict[int, LinkStream] = {}
        self.silent_since = math.inf
        """The event loop's time of the first write since the other node was last heard."""
        self.expires_at = math.inf
        """When the other node's SASL session ends. A stream that brings bytes after that is closed."""

    @property
    def is_open(self) -> bool:
        return self.transport is not None and not self.transport.is_closing()

    def open_stream(self, protocol: asyncio.BufferedProtocol) -> None:
        assert self.is_open, "a closed link"
        self._last_number += 1
        stream = LinkStream(self, self._last_number)
        self.streams[stream.number] = stream
        self._signal(_LinkFrame.OPEN, stream.number)
        stream.start(protocol)

    def ping(self) -> asyncio.Future[None]:
        """Return a future that is done when the other node is next heard, or the link has ended."""
        assert self.is_open, "a closed link"
        if not self._pings:
            self._signal(_LinkFrame.PING)
        self._pings.append(self._loop.create_future())
        return self._pings[-1]

    def retire(self) -> None:
        """Close the link when its last stream has ended."""
        self.is_retired = True
        self._flush_soon()

    def ask_to_retire(self) -> None:
        """Have the other node begin no further request on this link."""
        self._signal(_LinkFrame.RETIRE)

    def abort(self) -> None:
        if self.transport is not None:
            self.transport.abort()

    # -- asyncio's side

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.transport.set_write_buffer_limits(high=_WRITE_BYTES)
        break_when_silent(transport.get_extra_info("socket"))

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = None
        self._accept = None
        if self._abort_timer is not None:
            self._abort_timer.cancel()
            self._abort_timer = None
        self._unwritten = []
        for stream in list(self.streams.values()):
            stream.end(exc)
        self._end_pings()

    def pause_writing(self) -> None:
        self._is_socket_full = True
        self.room = 0

    def resume_writing(self) -> None:
        self._is_socket_full = False
        self._flush_soon()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._reader.get_buffer()

    def buffer_updated(self, nbytes: int) -> None:
        if self._counters is not None:
            self._counters.bytes_in += nbytes
        self.silent_since = math.inf
        if self._pings:
            self._end_pings()
        try:
            if (frame := self._reader.sole_frame(nbytes)) is not None:
                self._take(frame)
                return
        except FrameError as error:
            self._reject(error)
            return
        self._reader.buffer_updated(nbytes)
        self._take_frames()

    # -- the streams' side

    def send(self, number: int, piece: Buffer) -> None:
        size = len(piece)
        header = _HEADER.pack(_HEADER_AFTER_SIZE.size + size, _DATA, number)
        if self._is_flush_due:  # it must not overtake the frames that wait
            self._unwritten.append(header)
            self._unwritten.append(piece)
            self.room -= size
            return
        self._write(header + piece)
        self._own_writes += 1
        if self._own_writes == _OWN_WRITES_MAX:
            self._flush_soon()

    def wait_for_turn(self, stream: LinkStream) -> None:
        self._senders[stream] = None
        self._flush_soon()

    def give_credit(self, stream: LinkStream) -> None:
        self._signal(_LinkFrame.CREDIT, stream.number)

    def count_unread(self, change_bytes: int) -> None:
        if self._unread is not None:
            self._unread.hold(self._unread.size + change_bytes)

    def remove(self, stream: LinkStream, on_removed: Callable[[], None]) -> None:
        """Close a stream on both nodes. `on_removed` is called in a later iteration of the event loop."""
        del self.streams[stream.number]
        self._senders.pop(stream, None)
        self._signal(_LinkFrame.CLOSE, stream.number)
        self._end_callbacks.append(on_removed)
        if len(self._end_callbacks) == 1:
            self._loop.call_soon(self._run_end_callbacks)

    def _run_end_callbacks(self) -> None:
        for _ in range(min(len(self._end_callbacks), _CLOSES_PER_TURN)):
            self._loop.call_soon(self._end_callbacks.popleft())
        if self._end_callbacks:
            self._loop.call_soon(self._run_end_callbacks)

    # -- receiving

    def _end_pings(self) -> None:
        while self._pings:
            heard = self._pings.pop()
            if not heard.done():
                heard.set_result(None)

    def _reject(self, error: FrameError) -> None:
        log.warning("closing a link between nodes: %s", error)
        self.abort()

    def _take_frames(self) -> None:
        """Take the buffered frames. After many, stop reading until the next iteration of the event loop."""
        was_paused = not self._frames_until_pause
        try:
            while self._frames_until_pause and (frame := self._reader.next_frame()) is not None:
                self._frames_until_pause -= 1
                self._take(frame)
        except FrameError as error:
            self._reject(error)
        self._reader.settle()
        if not (self._frames_until_pause or was_paused) and self.transport is not None and self.is_open:
            self.transport.pause_reading()
            self._loop.call_soon(self._read_on)

    def _read_on(self) -> None:
        self._frames_until_pause = _FRAMES_PER_TURN
        if self.is_open:
            self._take_frames()
        if self._frames_until_pause and self.transport is not None and self.is_open:
            self.transport.resume_reading()

    def _take(self, frame: memoryview) -> None:
        if len(frame) < _HEADER_AFTER_SIZE.size:
            raise FrameError(f"a frame of {len(frame)} bytes is too short for its header")
        kind, number = _HEADER_AFTER_SIZE.unpack_from(frame)
        stream = self.streams.get(number)  # None also for a stream that this node has just closed
        if kind != _DATA:
            self._take_signal(kind, number, stream)
        elif stream is not None and self._loop.time() > self.expires_at:
            stream.abort()
        elif stream is not None:
            stream.receive(frame[_HEADER_AFTER_SIZE.size :])

    def _take_signal(self, kind: int, number: int, stream: LinkStream | None) -> None:
        if kind == _LinkFrame.OPEN:
            self._take_stream(number)
        elif kind == _LinkFrame.PING:
            self._signal(_LinkFrame.PONG)
        elif kind == _LinkFrame.CREDIT and stream is not None:
            stream.on_credit()
        elif kind == _LinkFrame.CLOSE and stream is not None:
            stream.end(None)
        elif kind == _LinkFrame.RETIRE:
            self.retire()
        elif kind > _LinkFrame.RETIRE:
            raise FrameError(f"a frame of the unknown kind {kind}")

    def _take_stream(self, number: int) -> None:
        if self._accept is None or number <= self._last_number:
            raise FrameError(f"stream {number} may not be opened")
        self._last_number = number
        if len(self.streams) >= STREAMS_MAX or self.is_retired:
            self._signal(_LinkFrame.CLOSE, number)
            return
        stream = LinkStream(self, number)
        self.streams[number] = stream
        self._accept(stream)

    # -- sending

    def _signal(self, kind: _LinkFrame, number: int = 0) -> None:
        self._unwritten.append(_HEADER.pack(_HEADER_AFTER_SIZE.size, kind, number))
        self._flush_soon()

    def _flush_soon(self) -> None:
        if not self._is_flush_due:
            self._is_flush_due = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        room = 0 if self._is_socket_full else _WRITE_BYTES
        self.room = room  # short messages must not use up the turn of long ones
        while self._senders and self.room > 0:
            stream = next(iter(self._senders))
            del self._senders[stream]
            stream.send_piece()
        data = b"".join(self._unwritten)
        self._unwritten = []
        self.room = room
        self._is_flush_due = False
        self._own_writes = 0
        transport = self.transport
        if transport is None or transport.is_closing():
            return
        if data:
            self._write(data)
        if self._senders and not self._is_socket_full:
            self._flush_soon()
        elif self.is_retired and not self.streams:
            transport.close()
            self._abort_timer = self._loop.call_later(_CLOSE_GRACE_S, self.abort)

    def _write(self, data: bytes) -> None:
        transport = self.transport
        if transport is None or transport.is_closing():
            return
        self.silent_since = min(self.silent_since, self._loop.time())
        if self._counters is not None:
            self._counters.bytes_out += len(data)
        transport.write(data)


class LinkStream(asyncio.Transport):
    """One stream of a link, as the transport of a protocol."""

    __slots__ = (
        "_credit",
        "_high_bytes",
        "_is_closing",
        "_is_reading",
        "_is_writer_paused",
        "_link",
        "_protocol",
        "_taken_bytes",
        "_unread",
        "_unread_bytes",
        "_unsent",
        "_unsent_bytes",
        "number",
    )

    def __init__(self, link: Link, number: int) -> None:
        self._link = link
        self.number = number
        self._protocol: asyncio.BufferedProtocol | None = None
        """None when the stream has ended."""
        self._is_closing = False
        self._unsent: deque[memoryview] = deque()
        self._unsent_bytes = 0
        self._credit = _WINDOW_BYTES
        self._high_bytes = _WINDOW_BYTES
        self._is_writer_paused = False
        self._unread: list[memoryview] = []
        self._unread_bytes = 0
        self._taken_bytes = 0
        """What the protocol has read since the last CREDIT."""
        self._is_reading = True

    # -- the protocol's side

    def write(self, data: Buffer) -> None:
        size = len(data)
        if self._is_closing or not size:
            return
        if not self._unsent and size <= min(self._credit, _PIECE_BYTES, self._link.room):
            self._credit -= size
            self._link.send(self.number, data)
            return
        self._unsent.append(memoryview(data))
        self._unsent_bytes += size
        if self._credit:
            self._link.wait_for_turn(self)
        if self._unsent_bytes > self._high_bytes and not self._is_writer_paused:
            assert self._protocol is not None
            self._is_writer_paused = True
            self._protocol.pause_writing()

    def writelines(self, list_of_data: Iterable[Buffer]) -> None:
        """Join short parts, so that each does not become a frame."""
        short: list[Buffer] = []
        for part in list_of_data:
            if len(part) < _PIECE_BYTES:
                short.append(part)
                continue
            self.write(b"".join(short))
            self.write(part)
            short = []
        self.write(b"".join(short))

    def get_write_buffer_size(self) -> int:
        return self._unsent_bytes

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._high_bytes = _WINDOW_BYTES if high is None else high

    def pause_reading(self) -> None:
        self._is_reading = False

    def resume_reading(self) -> None:
        self._is_reading = True
        if self._unread:
            asyncio.get_running_loop().call_soon(self._catch_up)

    def get_protocol(self) -> asyncio.BaseProtocol:
        assert self._protocol is not None, "the stream has ended"
        return self._protocol

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        transport = self._link.transport
        return default if transport is None else transport.get_extra_info(name, default)

    def is_closing(self) -> bool:
        return self._is_closing

    def close(self) -> None:
        self._is_closing = True
        if not self._unsent:
            self.end(None)

    def abort(self) -> None:
        self.end(None)

    # -- the link's side

    def start(self, protocol: asyncio.BufferedProtocol) -> None:
        self._protocol = protocol
        protocol.connection_made(self)

    def receive(self, piece: memoryview) -> None:
        """Take a piece, which is valid only during the call. Raises FrameError."""
        if not self._unread:
            piece = self._deliver(piece)
        if piece and not self._is_closing:
            self._unread.append(memoryview(bytes(piece)))
            self._count_unread(len(piece))
            if self._unread_bytes > _WINDOW_BYTES:
                raise FrameError(f"stream {self.number} has sent more than its credit")

    def on_credit(self) -> None:
        self._credit += _CREDIT_BYTES
        if self._unsent:
            self._link.wait_for_turn(self)

    def send_piece(self) -> None:
        data = self._unsent.popleft()
        size = min(len(data), _PIECE_BYTES, self._credit)
        if size < len(data):
            self._unsent.appendleft(data[size:])
        self._unsent_bytes -= size
        self._credit -= size
        self._link.send(self.number, data[:size])
        if not self._unsent:
            self._on_all_sent()
        elif self._credit:
            self._link.wait_for_turn(self)

    def end(self, error: Exception | None) -> None:
        """End the stream at once, and drop what is unsent or unread."""
        protocol = self._protocol
        if protocol is None:
            return
        self._protocol = None
        self._is_closing = True
        self._unsent.clear()
        self._unsent_bytes = 0
        self._unread = []
        self._count_unread(-self._unread_bytes)
        self._link.remove(self, lambda: protocol.connection_lost(error))

    # -- inside

    def _count_unread(self, change_bytes: int) -> None:
        self._unread_bytes += change_bytes
        self._link.count_unread(change_bytes)

    def _on_all_sent(self) -> None:
        if self._is_closing:
            self.end(None)
        elif self._is_writer_paused:
            assert self._protocol is not None
            self._is_writer_paused = False
            self._protocol.resume_writing()

    def _catch_up(self) -> None:
        while self._unread and self._is_reading and not self._is_closing:
            piece = self._unread.pop(0)
            rest = self._deliver(piece)
            if self._protocol is None:  # `end` has freed everything
                return
            self._count_unread(len(rest) - len(piece))
            if rest:
                self._unread.insert(0, rest)

    def _deliver(self, piece: memoryview) -> memoryview:
        """Pass bytes to the protocol for as long as it reads, and return the rest."""
        while piece and self._is_reading and not self._is_closing:
            protocol = self._protocol
            assert protocol is not None
            buffer: Any = protocol.get_buffer(-1)
            size = min(len(buffer), len(piece))
            buffer[:size] = piece[:size]
            piece = piece[size:]
            self._taken_bytes += size
            if self._taken_bytes >= _CREDIT_BYTES:
                self._taken_bytes -= _CREDIT_BYTES
                self._link.give_credit(self)
            protocol.buffer_updated(size)
        return piece
