"""Calls a folder or a bucket (`common/object_store`) from threads, so that the event loop never waits for it.

Reads and changes have threads of their own, so hanging uploads delay no consumer. The threads are daemons, because a
call to a lost network file system may never return, and the node must still be able to stop.
"""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, TypeVar, cast

from odradek.common.object_store.opening import open_store
from odradek.common.object_store.store import StoreUnavailableError

T = TypeVar("T")

log = logging.getLogger(__name__)

_READS_MAX: Final = 32
_CHANGES_MAX: Final = 16


class ThreadedStore:
    """The `RemoteStore` of a real node. Raises ValueError if the URL or a variable `AWS_*` is wrong."""

    def __init__(self, url: str) -> None:
        self._store = open_store(url, self._on_waiting)
        self._reads = asyncio.Semaphore(_READS_MAX)
        self._changes = asyncio.Semaphore(_CHANGES_MAX)
        self.waiting_reason = ""

    async def read_part(self, name: str, position: int, size: int) -> bytes:
        return await _in_thread(self._reads, partial(self._store.read_part, name, position, size))

    async def write(self, name: str, data: bytes | bytearray) -> None:
        await _in_thread(self._changes, partial(self._store.write, name, cast(bytes, data)))

    async def delete(self, name: str) -> None:
        await _in_thread(self._changes, partial(self._store.delete, name))

    async def sizes(self, folder: str) -> dict[str, int]:
        return await _in_thread(self._reads, partial(self._store.sizes, folder))

    def close(self) -> None:
        self._store.close()

    def _on_waiting(self, reason: str) -> None:
        self.waiting_reason = reason
        log.warning("%s", reason)


async def _in_thread(slots: asyncio.Semaphore, call: Callable[[], T]) -> T:
    """Run a blocking call. If the caller is cancelled, the call goes on, and keeps its slot until it ends."""
    loop = asyncio.get_running_loop()
    outcome: asyncio.Future[T] = loop.create_future()

    def end(settle: Callable[[], None]) -> None:
        slots.release()
        if not outcome.done():
            settle()

    def run() -> None:
        try:
            settle = partial(outcome.set_result, call())
        except Exception as error:
            settle = partial(outcome.set_exception, error)
        with suppress(RuntimeError):  # the node has stopped
            loop.call_soon_threadsafe(end, settle)

    await slots.acquire()
    try:
        threading.Thread(target=run, name="remote-store", daemon=True).start()
    except RuntimeError as error:
        slots.release()
        raise StoreUnavailableError(f"no thread for a request to the store: {error}") from None
    return await outcome
