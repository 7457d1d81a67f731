"""Runs the long computations of a shard's leader, such as an assignment, a few steps at a time between its commands."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, Final, TypeVar

from odradek.common.slices import Steps
from odradek.node.coordinator.result import MachineContext, Result

T = TypeVar("T")

STEPS_AT_ONCE: Final = 16

Then = Callable[[T, MachineContext, Result[object]], None]
"""Takes the result of a computation into the leader state, which may have changed since the computation began."""


class Jobs(deque[tuple[Steps[Any], Then[Any]]]):
    """The unfinished computations, which take turns. They read only values that do not change."""

    since_ms = 0
    """The monotonic time of the last step, from which the next is due."""

    def start(self, steps: Steps[T], then: Then[T], now: MachineContext, out: Result[object]) -> None:
        """Run a computation. If it is short, `then` is called before this returns."""
        self.appendleft((steps, then))
        self.step(now, out)

    def step(self, now: MachineContext, out: Result[object]) -> None:
        steps, then = self.popleft()
        self.since_ms = now.monotonic_ms
        try:
            for _ in range(STEPS_AT_ONCE):
                next(steps)
        except StopIteration as end:
            then(end.value, now, out)
        else:
            self.append((steps, then))
