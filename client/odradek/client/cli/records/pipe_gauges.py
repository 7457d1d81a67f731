"""Finds out, at the writing end of a pipe, how much its reader has taken and whether it has closed the pipe.

No standard covers this. Linux counts the unread bytes for FIONREAD. macOS answers that request with 0, and gives the
count as the pipe's size (`pipe_stat` in XNU). Windows cannot count, but can wait until the pipe is empty.
"""

from __future__ import annotations

import array
import os
import select
from collections.abc import Callable
from contextlib import suppress
from typing import Final, Protocol

from odradek.common import windows

ATOMIC_BYTES: Final[int] = getattr(select, "PIPE_BUF", 4096)
"""A write of up to this size reaches a pipe whole or not at all."""
_CAPACITY_BYTES: Final = 64 * 1024
"""The most that a pipe holds, unless a program has enlarged it."""


class PipeGauge(Protocol):
    """Watches the reader of one pipe."""

    @property
    def is_exact(self) -> bool:
        """Whether `count_taken` sees every read. If not, it lags by as much as the pipe can hold."""

    def count_taken(self, written: int) -> int:
        """Return how many of the `written` bytes have certainly left the pipe."""

    def is_closed(self) -> bool:
        """Whether the reader has closed the pipe."""


def gauge_of(descriptor: int) -> PipeGauge:
    return WindowsGauge(descriptor) if windows.HAS_API else UnixGauge(descriptor)


class UnixGauge:
    """Counts the unread bytes in whichever way works on this system, and otherwise assumes a full pipe."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._count = _working_count(descriptor)
        self._read_bytes = 0
        self.is_exact = self._count is not None

    def count_taken(self, written: int) -> int:
        if self._count is None:
            return max(0, written - _CAPACITY_BYTES)
        unread = self._count(self._descriptor)
        is_forgotten = self._count is _size and self.is_closed()  # macOS drops the bytes with the reader
        if not is_forgotten:
            self._read_bytes = written - unread
        return self._read_bytes

    def is_closed(self) -> bool:
        if not hasattr(select, "poll"):  # as in some builds of Python for macOS
            with suppress(OSError):
                readable, _, _ = select.select([self._descriptor], [], [], 0)
                return bool(readable)
            return False
        poll = select.poll()
        poll.register(self._descriptor, select.POLLOUT)  # macOS reports nothing unless an event is asked for
        return any(events & ~select.POLLOUT for _, events in poll.poll(0))


class WindowsGauge:
    """Waits until the reader has taken everything, as an fsync of a pipe does on Windows."""

    is_exact = True

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._read_bytes = 0
        self._is_broken = False

    def count_taken(self, written: int) -> int:
        try:
            os.fsync(self._descriptor)
        except OSError:
            self._is_broken = True
        if not self.is_closed():  # a closed pipe is empty too
            self._read_bytes = written
        return self._read_bytes

    def is_closed(self) -> bool:
        return self._is_broken or windows.is_pipe_closed(self._descriptor)


def _working_count(descriptor: int) -> Callable[[int], int] | None:
    """Find a function that counts the unread bytes behind `descriptor`.

    A count of 0 may mean a quick reader, or a system that does not count. So for a moment, the descriptor is pointed at
    a pipe of our own that holds one byte."""
    own_reader, own_writer = os.pipe()
    original = os.dup(descriptor)
    is_inheritable = os.get_inheritable(descriptor)
    try:
        os.write(own_writer, b"?")
        os.dup2(own_writer, descriptor)
        with suppress(ImportError, OSError):
            if _readable(descriptor) == 1:
                return _readable
        is_same_kind = os.fstat(original).st_dev == os.fstat(own_writer).st_dev  # a named pipe has no size
        return _size if is_same_kind and _size(descriptor) == 1 else None
    finally:
        os.dup2(original, descriptor, is_inheritable)
        for one in own_reader, own_writer, original:
            os.close(one)


def _readable(descriptor: int) -> int:
    import fcntl
    import termios

    count = array.array("i", [0])
    fcntl.ioctl(descriptor, termios.FIONREAD, count)
    return count[0]


def _size(descriptor: int) -> int:
    return os.fstat(descriptor).st_size
