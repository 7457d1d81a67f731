"""Reads records for `produce` from stdin or files, beside the event loop.

A thread reads and cuts, because a read of a pipe or a terminal blocks; it is a daemon, so that Ctrl-C need not wait for
the next line. Records that are there are handed over before the next read, so that none waits for others to come."""

from __future__ import annotations

import asyncio
import errno
import os
import sys
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from concurrent.futures import CancelledError
from threading import Thread

from odradek.client.cli.input_format import InputRecord, Read, reason

#: Cuts an input into records.
Splitter = Callable[[Read], Iterator[InputRecord]]

_BATCH_RECORDS = 500
_BATCHES_WAITING = 4


async def feed(
    files: Sequence[str], cut: Splitter, on_read: Callable[[int], None]
) -> AsyncIterator[list[InputRecord]]:
    """Records of the files in order, of stdin without any (or for `-`). `on_read` gets the size of each read.

    Raises OSError for a file that cannot be read, before any record comes; ValueError for an input that is not as it
    should be."""
    for name in files or ("-",):
        _check_readable(name)
    loop = asyncio.get_running_loop()
    waiting: asyncio.Queue[list[InputRecord] | Exception | None] = asyncio.Queue(_BATCHES_WAITING)

    def hand_over(batch: list[InputRecord] | Exception | None) -> None:
        asyncio.run_coroutine_threadsafe(waiting.put(batch), loop).result()

    def tell(count: int) -> None:
        loop.call_soon_threadsafe(on_read, count)

    def work() -> None:
        try:
            try:
                for name in files or ("-",):
                    _read_one(name, cut, tell, hand_over)
                hand_over(None)
            except (OSError, ValueError) as error:
                hand_over(error)
        except (RuntimeError, CancelledError):
            # The loop is closed, or ends: the rest is not written.
            return

    Thread(target=work, name="odradek-produce-input", daemon=True).start()
    while (batch := await waiting.get()) is not None:
        if isinstance(batch, Exception):
            raise batch
        yield batch


def _check_readable(name: str) -> None:
    """Raises OSError. A pipe is not opened: that would take it from its writer."""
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
    name: str, cut: Splitter, on_read: Callable[[int], None], hand_over: Callable[[list[InputRecord]], None]
) -> None:
    batch: list[InputRecord] = []

    def read(count: int) -> bytes:
        nonlocal batch
        if batch:
            hand_over(batch)
            batch = []
        try:
            chunk = os.read(descriptor, count)
        except OSError as error:  # such as a directory; the system does not say which
            where = "standard input" if name == "-" else name
            raise OSError(error.errno, error.strerror, where) from None
        on_read(len(chunk))
        return chunk

    descriptor = 0 if name == "-" else os.open(name, os.O_RDONLY)
    try:
        try:
            for record in cut(read):
                batch.append(record)
                if len(batch) >= _BATCH_RECORDS:
                    hand_over(batch)
                    batch = []
        except ValueError as error:
            # The records before one that cannot be read are written all the same.
            hand_over(batch)
            raise ValueError(reason(error) if name == "-" else f"{name}: {reason(error)}") from None
        if batch:
            hand_over(batch)
    finally:
        if descriptor:
            os.close(descriptor)


def whole(read: Read) -> Iterator[InputRecord]:
    """The whole input as one record."""
    chunks = []
    while chunk := read(1024 * 1024):
        chunks.append(chunk)
    yield InputRecord(b"".join(chunks))


async def only(record: InputRecord) -> AsyncIterator[list[InputRecord]]:
    """One record that is not read from anywhere."""
    yield [record]
