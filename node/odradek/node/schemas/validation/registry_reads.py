"""Brings a node's copy of the registry up to date for the batches that name a schema which the copy lacks.

Another node may have registered the schema a moment ago. So a batch is refused only after a read that began after its
request arrived. All waiting batches share one read, and reads are spaced, so that bad ids cannot flood the registry.
"""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.common.slices import Steps, Wait
from odradek.node.requests.router import after
from odradek.node.schemas.errors import RegistryError
from odradek.node.schemas.topic import SchemaTopic

SPACING_S: Final = 0.05
_TIMEOUT_S: Final = 2.5
"""The later requests of a batch's connection wait too, so a producer is better off with a retriable error."""


class RegistryReads:
    """Runs one read at a time, and numbers them from 1."""

    def __init__(self, topic: SchemaTopic) -> None:
        self.begun = 0
        """The number of the last read that has begun. A request notes it on its arrival."""
        self.ended = 0
        self.has_succeeded = False
        """Whether the last read that has ended got an answer."""
        self._topic = topic
        self._next_at_s = 0.0
        self._task: asyncio.Task[bool] | None = None
        self._wait = Wait()

    def await_later_than(self, number: int) -> Steps[None]:
        while self.ended <= number:
            if self._task is None:
                self._wait = Wait()
                self._task = asyncio.create_task(self._read())
                self._task.add_done_callback(self._on_done)
            yield self._wait

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def _read(self) -> bool:
        await asyncio.sleep(max(0.0, self._next_at_s - after(0)))
        self._next_at_s = after(SPACING_S)
        self.begun += 1
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                return await self._topic.try_to_read()
        except (TimeoutError, RegistryError):
            return False

    def _on_done(self, task: asyncio.Task[bool]) -> None:
        if task.cancelled():  # the node stops
            return
        self._task = None
        self.ended = self.begun
        self.has_succeeded = False
        try:
            self.has_succeeded = task.result()
        finally:  # a bug must not keep the batches waiting
            self._wait.end()
