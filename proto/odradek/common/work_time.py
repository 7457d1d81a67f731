"""Measures how long the event loop works for one request, without the time in which the request waits.

A `WorkAccount` is charged with that time, also for generators that the request runs in time slices (`slices`). It is
not a context variable, because the timers and sockets that a request happens to start would inherit it.
"""

from __future__ import annotations

import threading
import types
from collections.abc import Awaitable, Callable, Generator
from typing import Any, TypeVar

T = TypeVar("T")


class _Running(threading.local):
    """Holds the `WorkAccount` of the request that this thread is working on, if any."""

    account: WorkAccount | None = None


running = _Running()


class WorkAccount:
    """Measures the event loop time spent on one request, and reports it to the callback `pay`, up to `seconds_max`."""

    def __init__(
        self, clock: Callable[[], float], pay: Callable[[float], object], seconds_max: float
    ) -> None:
        self._clock = clock
        self._pay = pay
        self._seconds_left = seconds_max

    def call(self, function: Callable[..., T], *arguments: Any) -> T:
        outer = running.account
        if outer is self:
            return function(*arguments)
        running.account, began = self, self._clock()
        try:
            return function(*arguments)
        finally:
            running.account = outer
            seconds = min(self._clock() - began, self._seconds_left)
            self._seconds_left -= seconds
            self._pay(seconds)

    @types.coroutine
    def steps(self, work: Generator[Any, Any, T]) -> Generator[Any, Any, T]:
        """Run the generator `work` like `yield from`, and charge the time between its yields to this account."""
        resume: Callable[[Any], Any] = work.send
        value = None
        while True:
            try:
                pause = self.call(resume, value)
            except StopIteration as end:
                result: T = end.value
                return result
            try:
                value, resume = (yield pause), work.send
            except BaseException as error:  # a cancellation, which the work must see
                value, resume = error, work.throw


def accounted(waiting: Awaitable[T]) -> Awaitable[T]:
    """Wrap an awaitable so that its event loop time is charged to the current request, whichever task awaits it."""
    return waiting if running.account is None else running.account.steps(waiting.__await__())
