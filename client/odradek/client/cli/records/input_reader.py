"""Reads the input of `odradek produce` from stdin or files, in a thread beside the event loop.

A read of a pipe or terminal blocks. The thread is a daemon, so that Ctrl-C need not wait for the next line. It hands
over the parsed records before each read, so that no record waits for later input."""

from __future__ import annotations

import asyncio
import errno
import io
import os
import sys
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from threading import Semaphore, Thread
from typing import Any, NamedTuple

from odradek.client.cli.records.columns import InputColumns, InputRecord
from odradek.client.cli.records.input_format import INPUT_BYTES_MAX, Read, reason, too_long
from odradek.common.windows import O_BINARY

#: Splits an input into records. It yields them one by one if it may have to wait for input after any of them.
Splitter = Callable[[Read], Iterator[InputRecord] | Iterator[InputColumns]]

_BATCH_RECORDS = 2000
_BATCHES_WAITING = 4


class InputBatch(NamedTuple):
    """Records that follow each other in one file, which is "-" for stdin."""

    file: str
    records: InputColumns


async def feed(
    files: Sequence[str], cut: Splitter, on_read: Callable[[int], None]
) -> AsyncIterator[InputBatch]:
    """Yield batches of records from the files in order, or from stdin (also `-`). `on_read` gets each read's size.

    Raises OSError for an unreadable file before any record is yielded, and ValueError for malformed input."""
    for name in files or ("-",):
        _check_readable(name)
    loop = asyncio.get_running_loop()
    waiting: asyncio.Queue[InputBatch | Exception | None] = asyncio.Queue()
    room = Semaphore(_BATCHES_WAITING)

    def hand_over(batch: InputBatch | Exception | None) -> None:
        room.acquire()
        loop.call_soon_threadsafe(waiting.put_nowait, batch)

    def tell(count: int) -> None:
        loop.call_soon_threadsafe(on_read, count)

    def work() -> None:
        try:
            try:
                for name in files or ("-",):
                    _read_one(name, cut, tell, hand_over)
                hand_over(None)
            except Exception as error:  # also an unforeseen one, or `feed` would wait forever
                hand_over(error)
        except RuntimeError:
            # The event loop has ended, so the rest of the input is not written.
            return

    Thread(target=work, name="odradek-produce-input", daemon=True).start()
    while (batch := await waiting.get()) is not None:
        if isinstance(batch, Exception):
            raise batch
        room.release()
        yield batch


def _check_readable(name: str) -> None:
    """Raise OSError if the input is unreadable. It is not opened, since closing a named pipe would kill its writer."""
    if name == "-":
        code = errno.EBADF if sys.stdin is None else 0
    elif os.path.isdir(name):
        code = errno.EISDIR
    elif not os.access(name, os.R_OK):
        code = errno.EACCES if os.path.exists(name) else errno.ENOENT
    else:
        code = 0
    if code:
        raise OSError(code, os.strerror(code), "standard input" if name == "-" else name)


def _read_one(
    name: str, cut: Splitter, on_read: Callable[[int], None], hand_over: Callable[[InputBatch], None]
) -> None:
    singles: list[InputRecord] = []

    def hand_over_singles() -> None:
        if singles:
            hand_over(InputBatch(name, InputColumns.of_records(singles)))
            singles.clear()

    def read(count: int) -> bytes:
        hand_over_singles()
        try:
            chunk = os.read(descriptor, count) if console is None else console.read(count)
        except OSError as error:  # such as a directory; the error lacks the file name
            where = "standard input" if name == "-" else name
            raise OSError(error.errno, error.strerror, where) from None
        on_read(len(chunk))
        return chunk

    descriptor = 0 if name == "-" else os.open(name, os.O_RDONLY | O_BINARY)
    console = _windows_console() if name == "-" else None
    try:
        try:
            for found in cut(read):
                if isinstance(found, InputColumns):
                    hand_over(InputBatch(name, found))
                    continue
                singles.append(found)
                if len(singles) >= _BATCH_RECORDS:
                    hand_over_singles()
        except ValueError as error:
            hand_over_singles()  # The records before a malformed one are still produced.
            raise ValueError(reason(error) if name == "-" else f"{name}: {reason(error)}") from None
        hand_over_singles()
    finally:
        if descriptor:
            os.close(descriptor)


def _windows_console() -> Any:
    """Return stdin's raw stream if it is Windows' console. It gives UTF-8, where `os.read` gives a code page."""
    raw = getattr(getattr(sys.stdin, "buffer", None), "raw", None)
    return raw if isinstance(raw, getattr(io, "_WindowsConsoleIO", ())) else None


def whole(read: Read) -> Iterator[InputRecord]:
    """Yield the whole input as one record. Raises InputTooLongError."""
    chunks, size = [], 0
    while chunk := read(1024 * 1024):
        size += len(chunk)
        if size > INPUT_BYTES_MAX:
            raise too_long(f"the input has more than {INPUT_BYTES_MAX >> 20} MiB")
        chunks.append(chunk)
    yield InputRecord(b"".join(chunks))


async def only(records: list[InputRecord]) -> AsyncIterator[InputBatch]:
    """Yield just these records, which replace the input when --tombstone is given."""
    yield InputBatch("-", InputColumns.of_records(records))
