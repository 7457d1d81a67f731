"""Long work whose order matters, and which is usually short. See `odradek.common.slices`."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable

from odradek.common.slices import Steps, begin


class SerialQueue(deque[Steps[None]]):
    """Does one work after the other. The first item is the work that is under way."""

    def __init__(self, unpaused: int, on_empty: Callable[[], None] | None = None) -> None:
        self._unpaused = unpaused
        self._on_empty = on_empty
        self._future: asyncio.Future[None] | None = None
        self._gates: dict[Steps[None], asyncio.Future[None]] = {}

    def add(self, steps: Steps[None], gate: asyncio.Future[None] | None = None) -> None:
        """Begin the work at once if no other is under way. With a `gate`, it and all later work wait for that."""
        self.append(steps)
        if gate is not None:
            self._gates[steps] = gate
        if len(self) == 1:
            self._begin()

    def _begin(self, gate: asyncio.Future[None] | None = None) -> None:
        if self:
            self._future = begin(self._work(), self._unpaused)

    def stop(self) -> None:
        """End all work at its pause."""
        if self._future is not None:
            self._future.cancel()
        while self._gates:
            self._gates.popitem()[1].cancel()
        while self:
            self.pop().close()

    def _work(self) -> Steps[None]:
        failure = None
        while self:
            if self._gates and (gate := self._gates.get(self[0])) is not None:
                if not gate.done():
                    gate.add_done_callback(self._begin)
                    break
                del self._gates[self[0]]
            try:
                yield from self[0]
            except Exception as error:  # a bug in one work must not keep the others waiting
                failure = failure or error
            self.popleft()
            if self:
                yield
        if self._on_empty is not None and not self:
            self._on_empty()
        if failure is not None:
            raise failure
