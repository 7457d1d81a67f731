"""Tracks which records the process that reads stdout has consumed, so that `consume -g` commits only those.

A pipe holds up to 64 KiB that its reader may never read, and `head` reads a whole block to print three lines of it. So
a record counts as consumed once it has left the pipe and the reader has kept the pipe open for another 0.3 s. A record
that is written to a file or a terminal counts as consumed at once."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterator
from typing import BinaryIO, Final, Generic, TypeVar

from odradek.client.cli.output.stdout import pipe_of
from odradek.client.cli.records.pipe_gauges import ATOMIC_BYTES, gauge_of

Record = TypeVar("Record")

#: How long the reader must keep the pipe open after a read. Readers such as `head` close it much sooner.
SETTLE_S: Final = 0.3
#: After the last write: a reader that has not started within this time is assumed to read all after the command exits.
_BEGIN_S: Final = 2.0
#: After the last write: a reader that stalls midway for this long is treated as if it had closed the pipe.
_STALL_S: Final = 60.0
#: After the last write, where reads cannot be seen: a reader that keeps the pipe open this long is assumed to read all.
_UNSEEN_S: Final = 10.0
_PAUSE_S: Final = 0.02


class TrackedOutput(Generic[Record]):
    """Writes records to stdout, and reports which of them the downstream process has consumed. Except for `begun`,
    every method raises BrokenPipeError once that process has closed the pipe."""

    def __init__(self, out: BinaryIO) -> None:
        self._out = out
        descriptor = pipe_of(out)
        self._pipe = None if descriptor is None else gauge_of(descriptor)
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
        # Small writes to a pipe are atomic, so the byte count stays exact if the reader closes the pipe.
        size = ATOMIC_BYTES if self._pipe is not None else max(1, len(data))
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
        if time.monotonic() - self._looked_at < SETTLE_S:
            return []
        settled = self._read
        self._read = self._written - self._unread()
        self._looked_at = time.monotonic()  # after the count, which on Windows waits for the reader
        return self._until(settled)

    def read(self) -> list[Record]:
        """Return the records that have left the pipe, without waiting to see whether the reader keeps it open."""
        unread = self._unread()
        self._check_reader()
        return self._until(self._written - unread)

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
            is_midway = self._pipe.is_exact and 0 < unread < self._written
            if is_midway:
                patience_s = _STALL_S
            elif unread:
                patience_s = _BEGIN_S if self._pipe.is_exact else _UNSEEN_S
            else:
                patience_s = SETTLE_S
            if now - moved_at >= patience_s:
                if is_midway:
                    raise BrokenPipeError
                self._check_reader()
                break
            await asyncio.sleep(_PAUSE_S)
        yield self._until(self._written)

    def _until(self, end: int) -> list[Record]:
        records = []
        while self._open and self._open[0][0] <= end:
            records.append(self._open.popleft()[1])
        return records

    def _unread(self) -> int:
        """How many bytes may wait in the pipe."""
        return 0 if self._pipe is None else self._written - self._pipe.count_taken(self._written)

    def _check_reader(self) -> None:
        if self._pipe is not None and self._pipe.is_closed():
            raise BrokenPipeError
