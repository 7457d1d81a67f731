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
from pathlib import Path
from queue import SimpleQueue
from typing import Final, TypeVar, cast

from odradek.common.object_store.opening import open_store
from odradek.common.object_store.store import StoreUnavailableError
from odradek.node.tiers.folder_store import FolderStore

T = TypeVar("T")

log = logging.getLogger(__name__)

_READS_MAX: Final = 32
_CHANGES_MAX: Final = 16


class ThreadedStore:
    """The `RemoteStore` of a real node. Raises ValueError if the URL or a variable `AWS_*` is wrong."""

    def __init__(self, url: str) -> None:
        self._store = FolderStore(Path(url)) if Path(url).is_absolute() else open_store(url, self._on_waiting)
        self._reads = _StoreThreads(_READS_MAX)
        self._changes = _StoreThreads(_CHANGES_MAX)
        self.waiting_reason = ""

    @property
    def refuses_reads(self) -> bool:
        return self._store.refuses_reads

    async def read_part(self, name: str, position: int, size: int) -> bytes:
        return await self._reads.run(partial(self._store.read_part, name, position, size))

    async def write(self, name: str, data: bytes | bytearray) -> None:
        await self._changes.run(partial(self._store.write, name, cast(bytes, data)))

    async def delete(self, name: str) -> None:
        await self._changes.run(partial(self._store.delete, name))

    async def sizes(self, folder: str) -> dict[str, int]:
        return await self._reads.run(partial(self._store.sizes, folder))

    def close(self) -> None:
        self._store.close()
        self._reads.close()
        self._changes.close()

    def _on_waiting(self, reason: str) -> None:
        self.waiting_reason = reason
        log.warning("%s", reason)


class _StoreThreads:
    """Up to `count` threads, which begin when they are needed. They stay, since each start blocks the event loop."""

    def __init__(self, count: int) -> None:
        self._count = count
        self._slots = asyncio.Semaphore(count)
        self._idle = 0
        self._jobs: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        """None ends a thread."""

    async def run(self, call: Callable[[], T]) -> T:
        """Run a blocking call. If the caller is cancelled, the call goes on, and keeps its thread until it ends."""
        loop = asyncio.get_running_loop()
        outcome: asyncio.Future[T] = loop.create_future()

        def end(settle: Callable[[], None]) -> None:
            self._idle += 1
            self._slots.release()
            if not outcome.done():
                settle()

        def job() -> None:
            try:
                settle = partial(outcome.set_result, call())
            except Exception as error:
                settle = partial(outcome.set_exception, error)
            with suppress(RuntimeError):  # the node has stopped
                loop.call_soon_threadsafe(end, settle)

        await self._slots.acquire()
        if not self._idle:
            self._add_thread()
        self._idle -= 1
        self._jobs.put(job)
        return await outcome

    def close(self) -> None:
        for _ in range(self._count):
            self._jobs.put(None)

    def _add_thread(self) -> None:
        try:
            threading.Thread(target=self._serve, name="remote-store", daemon=True).start()
        except RuntimeError as error:
            self._slots.release()
            raise StoreUnavailableError(f"no thread for a request to the store: {error}") from None
        self._idle += 1

    def _serve(self) -> None:
        while (job := self._jobs.get()) is not None:
            job()
            del job  # it holds an object or a block
