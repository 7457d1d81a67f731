"""Long work whose order matters, and which is usually short. See `odradek.proto.slices`."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable

from odradek.proto.slices import Steps, begin


class WorkQueue(deque[Steps[None]]):
    """Does one work after the other. The first item is the work that is under way."""

    def __init__(self, unpaused: int, on_empty: Callable[[], None] | None = None) -> None:
        self._unpaused = unpaused
        self._on_empty = on_empty
        self._future: asyncio.Future[None] | None = None

    def add(self, steps: Steps[None]) -> None:
        """Begin the work at once if no other is under way."""
        self.append(steps)
        if len(self) == 1:
            self._future = begin(self._work(), self._unpaused)

    def stop(self) -> None:
        """End all work at its pause."""
        if self._future is not None:
            self._future.cancel()
        while self:
            self.pop().close()

    def _work(self) -> Steps[None]:
        failure = None
        while self:
            try:
                yield from self[0]
            except Exception as error:  # a bug in one work must not keep the others waiting
                failure = failure or error
            self.popleft()
            if self:
                yield
        if self._on_empty is not None:
            self._on_empty()
        if failure is not None:
            raise failure
