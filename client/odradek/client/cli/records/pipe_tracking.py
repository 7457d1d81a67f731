"""Tracks which records the process that reads stdout has consumed, so that `consume -g` commits only those.

A pipe holds up to 64 KiB that its reader may never read, and `head` reads a whole block to print three lines of it. So
a record counts as consumed once it has left the pipe and the reader has kept the pipe open for another 0.3 s. A record
that is written to a file or a terminal counts as consumed at once."""

from __future__ import annotations

import array
import asyncio
import os
import select
import stat
import time
from collections import deque
from collections.abc import AsyncIterator
from typing import BinaryIO, Final, Generic, TypeVar

Record = TypeVar("Record")

#: How long the reader must keep the pipe open after a read. Readers such as `head` close it much sooner.
SETTLE_S: Final = 0.3
#: After the last write: a reader that has not started within this time is assumed to read all after the command exits.
_BEGIN_S: Final = 2.0
#: After the last write: a reader that stalls midway for this long is treated as if it had closed the pipe.
_STALL_S: Final = 60.0
_PAUSE_S: Final = 0.02


class TrackedOutput(Generic[Record]):
    """Writes records to stdout, and reports which of them the downstream process has consumed. Except for `begun`,
    every method raises BrokenPipeError once that process has closed the pipe."""

    def __init__(self, out: BinaryIO) -> None:
        self._out = out
        self._pipe = _pipe_of(out)
        #: The records that are not consumed yet, each with the byte position in the output at which it ends.
        self._open: deque[tuple[int, Record]] = deque()
        self._end = 0
        self._written = 0
        self._read = 0
        self._looked_at = time.monotonic()

    def write(self, records: list[Record], printed: list[bytes]) -> None:
        for record, text in zip(records, printed, strict=True):
            self._end += len(text)
            self._open.append((self._end, record))
        data = b"".join(printed)
        # Pipe writes of up to PIPE_BUF bytes are atomic, so the byte count stays exact if the reader closes the pipe.
        size = select.PIPE_BUF if self._pipe is not None else max(1, len(data))
        for start in range(0, len(data), size):
            piece = data[start : start + size]
            self._out.write(piece)
            self._out.flush()
            self._written += len(piece)

    def taken(self) -> list[Record]:
        """Return the records that the downstream process has consumed since the last call."""
        if self._pipe is None:
            return self._until(self._written)
        self._check_reader()
        now = time.monotonic()
        if now - self._looked_at < SETTLE_S:
            return []
        settled, self._read, self._looked_at = self._read, self._written - self._unread(), now
        return self._until(settled)

    def read(self) -> list[Record]:
        """Return the records that have left the pipe, without waiting to see whether the reader keeps it open."""
        self._check_reader()
        return self._until(self._written - self._unread())

    def begun(self) -> list[Record]:
        """After the reader closed the pipe, return the oldest unreported record if it was read, as a list of 0 or 1."""
        return self._until(self._written - self._unread())[:1]

    async def rest(self) -> AsyncIterator[list[Record]]:
        """After the last `write`, yield the remaining records as the downstream process consumes them."""
        unread, moved_at = self._unread(), time.monotonic()
        while self._pipe is not None and self._open:
            yield self.taken()
            before, unread, now = unread, self._unread(), time.monotonic()
            if unread != before:
                moved_at = now
            has_begun = unread < self._written
            if now - moved_at >= (SETTLE_S if not unread else _STALL_S if has_begun else _BEGIN_S):
                if unread and has_begun:
                    raise BrokenPipeError
                break
            await asyncio.sleep(_PAUSE_S)
        yield self._until(self._written)

    def _until(self, end: int) -> list[Record]:
        records = []
        while self._open and self._open[0][0] <= end:
            records.append(self._open.popleft()[1])
        return records

    def _unread(self) -> int:
        """How many bytes wait in the pipe."""
        if self._pipe is None:
            return 0
        import fcntl
        import termios

        count = array.array("i", [0])
        fcntl.ioctl(self._pipe, termios.FIONREAD, count)
        return count[0]

    def _check_reader(self) -> None:
        if self._pipe is not None:
            poll = select.poll()
            poll.register(self._pipe, 0)
            if poll.poll(0):
                raise BrokenPipeError


def _pipe_of(out: BinaryIO) -> int | None:
    """Return the file descriptor of `out` if it is a pipe, else None."""
    try:
        descriptor = out.fileno()
    except OSError:  # a buffer in memory
        return None
    return descriptor if stat.S_ISFIFO(os.fstat(descriptor).st_mode) else None
