"""Remembers what searches have found in objects, so that a question that is repeated downloads nothing.

Each scrape of the metrics asks for the age of every group's next record, and a block has a megabyte. An object never
changes, so a result stays right. A search goes on after its request has given up, so that its download is not in vain.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Hashable
from typing import Final, TypeVar, cast

from odradek.common import slices
from odradek.common.slices import Steps, Wait
from odradek.proto.kafka.errors import ErrorCode

T = TypeVar("T")

_CACHE_BYTES_PER_RESULT: Final = 4096
"""A result takes about 400 bytes, so all take a tenth of what the cache does: 65,536 for the largest."""
_RESULTS_MIN: Final = 1024
_RUNNING_MAX: Final = 1024
"""Further searches end with their requests."""


class UnreadablePartError(Exception):
    """A part of an object cannot be loaded."""

    def __init__(self, error: ErrorCode) -> None:
        super().__init__(error.name)
        self.error = error


class SearchResults:
    """The results of one broker. The one that was asked for longest ago gives way."""

    def __init__(self, cache_bytes: int) -> None:
        self._results_max = max(_RESULTS_MIN, cache_bytes // _CACHE_BYTES_PER_RESULT)
        self._results: OrderedDict[Hashable, object] = OrderedDict()
        self._running: dict[Hashable, asyncio.Task[object]] = {}

    def stop(self) -> None:
        for task in self._running.values():
            task.cancel()

    def once(self, question: Hashable, search: Steps[T]) -> Steps[T]:
        """Return the result of `search`, or of an earlier one for the same question. Raises UnreadablePartError."""
        if question in self._results:
            self._results.move_to_end(question)
            return cast(T, self._results[question])
        task = self._running.get(question)
        if task is None:
            if len(self._running) >= _RUNNING_MAX:
                return (yield from self._remembered(question, search))
            task = self._running[question] = asyncio.create_task(self._run(question, search))
        ended = Wait()
        task.add_done_callback(lambda _: ended.end())
        while not ended.is_over:
            yield ended
        found = ErrorCode.KAFKA_STORAGE_ERROR if task.cancelled() else task.result()
        if isinstance(found, ErrorCode):
            raise UnreadablePartError(found)
        return cast(T, found)

    async def _run(self, question: Hashable, search: Steps[T]) -> T | ErrorCode:
        try:
            return await slices.run(self._remembered(question, search))
        except UnreadablePartError as unreadable:
            return unreadable.error
        finally:
            del self._running[question]

    def _remembered(self, question: Hashable, search: Steps[T]) -> Steps[T]:
        found = self._results[question] = yield from search
        if len(self._results) > self._results_max:
            self._results.popitem(last=False)
        return found
