"""Runs generator jobs one after the other, in time slices that do not block the event loop (`common/slices`)."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable

from odradek.common.slices import Steps, begin


class SerialQueue(deque[Steps[None]]):
    """A queue of jobs (generators) that must run in order. The first item is the one that is running."""

    def __init__(self, unpaused: int, on_empty: Callable[[], None] | None = None) -> None:
        self._unpaused = unpaused
        self._on_empty = on_empty
        self._future: asyncio.Future[None] | None = None
        self._gates: dict[Steps[None], asyncio.Future[None]] = {}

    def add(self, steps: Steps[None], gate: asyncio.Future[None] | None = None) -> None:
        """Queue a job, and start it if the queue was empty. With a `gate`, it and later jobs wait for that future."""
        self.append(steps)
        if gate is not None:
            self._gates[steps] = gate
        if len(self) == 1:
            self._begin()

    def _begin(self, gate: asyncio.Future[None] | None = None) -> None:
        if self:
            self._future = begin(self._work(), self._unpaused)

    def stop(self) -> None:
        """Cancel the running job at the point where it last yielded, and all queued ones."""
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
            except Exception as error:  # a bug in one job must not keep the others waiting
                failure = failure or error
            self.popleft()
            if self:
                yield
        if self._on_empty is not None and not self:
            self._on_empty()
        if failure is not None:
            raise failure
