"""Lets the requests of the console take turns, with rests in which the node serves its other clients.

`common/slices` bounds each piece of work, but runs the first step of each at once. Fifty pages that ask for a large
record together would have these steps, each a copy of the record, in one iteration of the event loop.
"""

from __future__ import annotations

import asyncio
import types
from collections.abc import Awaitable, Generator
from time import perf_counter
from typing import Any, Final

from odradek.common.slices import SLICE_S

REST_S: Final = 0.001


class RequestTurns:
    """Shares `SLICE_S` of running time at once among coroutines, in the order in which they become ready."""

    def __init__(self) -> None:
        self._queue = asyncio.Lock()
        self._busy_s = 0.0

    @types.coroutine
    def run(self, work: Awaitable[None]) -> Generator[Any, Any, None]:
        """Await `work`, but resume it only when it is its turn. A cancellation reaches it at once."""
        steps, error = work.__await__(), None
        while True:
            began_s = perf_counter()
            try:
                awaited = steps.send(None) if error is None else steps.throw(error)
            except StopIteration:
                return
            finally:
                error = None
                self._busy_s += perf_counter() - began_s
            try:
                yield awaited
                if self._busy_s >= SLICE_S or self._queue.locked():
                    yield from self._wait().__await__()
            except BaseException as thrown:
                error = thrown

    async def _wait(self) -> None:
        async with self._queue:
            if self._busy_s >= SLICE_S:
                await asyncio.sleep(REST_S)
                self._busy_s = 0.0
