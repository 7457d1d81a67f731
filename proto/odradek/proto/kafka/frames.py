"""Cuts a connection's byte stream into Kafka frames (an int32 size, then the bytes), without copying whole frames.

All connections of an event loop share one receive buffer, so an idle connection owns none. The start of a small,
incomplete frame is copied out before the next connection reads. A large frame gets its own buffer, which grows with the
bytes that really arrive, so a claimed size allocates nothing (CVE-2022-34917). After the first megabyte it gets its
full size.

A returned frame is valid only until any connection receives more bytes, unless it is passed to `keep`. Frames are
writable views, so that the broker can set record offsets in place.
"""

from __future__ import annotations

import mmap
from contextlib import suppress
from struct import Struct

_LENGTH = Struct(">i")
_LARGE_FROM = 64 * 1024
_GROW_FROM = 4 * 1024
_DOUBLED_BYTES_MAX = 1024 * 1024
_MAPPED_FROM = 4 * 1024 * 1024
_TLS_HANDSHAKE = 0x1603  # the first two bytes of a client that expects TLS
_HTTP = (b"GET ", b"POST", b"HEAD", b"PRI ")  # the last one begins HTTP/2, which gRPC uses


class FrameError(ValueError):
    """The peer broke the framing; its connection must be closed."""


class HttpOptionsError(FrameError):
    """The peer sent HTTP's OPTIONS, with which a gRPC client that got no connection asks what listens here."""


def keep(frame: memoryview) -> memoryview:
    """Return a frame that outlives the shared receive buffer's next use: a copy, unless it has its own buffer."""
    return frame if len(memoryview(frame.obj)) == len(frame) else memoryview(bytearray(frame))


def allocate(size: int) -> memoryview:
    """Return a writable buffer. A large one is mapped lazily, because zeroing it would block the event loop."""
    if size < _MAPPED_FROM:
        return memoryview(bytearray(size))
    mapped = mmap.mmap(-1, size, access=mmap.ACCESS_COPY)
    with suppress(AttributeError, OSError):  # only Linux has huge pages, which save most page faults
        mapped.madvise(mmap.MADV_HUGEPAGE)
    return memoryview(mapped)


class FrameReader:
    """Cuts the bytes of one connection into Kafka frames. The caller receives into `get_buffer`, reports the byte count
    to `buffer_updated`, calls `next_frame` until it returns None, and then `settle`."""

    __slots__ = (
        "_end",
        "_have",
        "_is_trusted",
        "_large",
        "_shared",
        "_size",
        "_start",
        "_window",
        "frame_bytes_max",
    )

    def __init__(self, shared: memoryview, frame_bytes_max: int, *, is_trusted: bool = False) -> None:
        """A large frame of a trusted peer gets its full size at once, which saves the copies of growing."""
        self._is_trusted = is_trusted
        assert len(shared) >= 2 * _LARGE_FROM, f"receive buffer of {len(shared)} bytes is too small"
        self._shared = shared
        self.frame_bytes_max = frame_bytes_max
        # Unconsumed bytes are _window[_start:_end]; between turns _window is a stash of our own.
        self._window: memoryview | None = None
        self._start = 0
        self._end = 0
        # A frame too large for the shared buffer: _have of its _size bytes are in _large.
        self._large: memoryview | None = None
        self._size = 0
        self._have = 0

    def get_buffer(self) -> memoryview:
        """Return the buffer for the socket to receive into. It is never empty. Call `settle` after each read."""
        if self._large is not None:
            if self._have == len(self._large):
                self._grow(self._large)
            return self._large[self._have : self._have + len(self._shared)]
        # Why nothing is moved here: the loop may ask for a buffer, read nothing into it, and serve another
        # connection with the same one next.
        kept = self._end - self._start
        if not kept:
            return self._shared
        assert kept < len(self._shared), f"{kept} bytes were not consumed before more are read"
        return self._shared[kept:]

    def sole_frame(self, count: int) -> memoryview | None:
        """Return the frame if the `count` received bytes are exactly one whole frame: a shortcut for the usual case."""
        if self._window is None and self._large is None:
            (size,) = _LENGTH.unpack_from(self._shared)
            if size == count - 4 and 0 <= size <= self.frame_bytes_max:
                return self._shared[4:count]
        return None

    def buffer_updated(self, count: int) -> None:
        """Note that `count` bytes were received into the buffer from `get_buffer`."""
        if self._large is not None:
            self._have += count
            return
        kept = self._end - self._start
        if self._window is not None:
            self._shared[:kept] = self._window[self._start : self._end]
        self._window = self._shared
        self._start, self._end = 0, kept + count

    def next_frame(self) -> memoryview | None:
        """The next whole frame without its length, or None when more bytes are needed.

        Raises FrameError for a negative length or one above the limit.
        """
        if self._large is not None:
            if self._have < self._size:
                return None
            frame, self._large = self._large, None
            return frame
        window = self._window
        available = self._end - self._start
        if window is None or available < 4:
            return None
        start = self._start
        (size,) = _LENGTH.unpack_from(window, start)
        if not 0 <= size <= self.frame_bytes_max:
            if size >> 16 == _TLS_HANDSHAKE:
                raise FrameError(
                    "this listener does not use TLS: set security.protocol to PLAINTEXT or SASL_PLAINTEXT in the client"
                )
            if bytes(window[start : start + 4]) == b"OPTI":
                raise HttpOptionsError("this is the Kafka listener, and the client uses HTTP or gRPC")
            if bytes(window[start : start + 4]) in _HTTP:
                raise FrameError("this is the Kafka listener, and the client uses HTTP or gRPC")
            raise FrameError(f"frame of {size} bytes; allowed are 0 to {self.frame_bytes_max}")
        if available - 4 >= size:
            self._start = start + 4 + size
            return window[start + 4 : start + 4 + size]
        if size >= _LARGE_FROM:
            self._have = available - 4
            self._size = size
            self._grow(window[start + 4 : self._end])
            self._start = self._end
        return None

    def settle(self) -> None:
        """End a read: copy the unconsumed bytes out of the shared receive buffer, which other connections use next."""
        window, kept = self._window, self._end - self._start
        if window is not None and (window is self._shared or 2 * kept < len(window)):
            self._window = memoryview(bytearray(window[self._start : self._end])) if kept else None
            self._start, self._end = 0, kept

    @property
    def is_empty(self) -> bool:
        """Whether the reader holds no part of a frame from earlier reads. Valid after `settle`."""
        return self._window is None and self._large is None

    @property
    def kept_bytes(self) -> int:
        """The bytes of memory that the reader holds for an incomplete frame between reads."""
        return len(self._window or b"") if self._large is None else min(len(self._large), 2 * self._have)

    def partial_frame(self) -> tuple[memoryview, int]:
        """Return the bytes received so far of a large frame, and its size. Both are empty if there is none."""
        return (self._shared[:0], 0) if self._large is None else (self._large[: self._have], self._size)

    def _grow(self, received: memoryview) -> None:
        doubled = max(_GROW_FROM, 2 * self._have)
        is_proven = self._is_trusted or self._have >= _DOUBLED_BYTES_MAX
        self._large = allocate(self._size if is_proven else min(self._size, doubled))
        self._large[: self._have] = received
