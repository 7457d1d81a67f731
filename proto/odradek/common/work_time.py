"""Measures how long the event loop works for one request, without the time in which the request waits.

Long work (`slices`) that begins under an account stays under it. The account is not a context variable, because the
timers and sockets that a request happens to start would inherit it.
"""

from __future__ import annotations

import threading
import types
from collections.abc import Awaitable, Callable, Generator
from typing import Any, TypeVar

T = TypeVar("T")


class _Running(threading.local):
    """Holds the account to which the work now running in this thread is charged."""

    account: WorkAccount | None = None


running = _Running()


class WorkAccount:
    """Charges the event loop's time for one request: `pay` gets each piece's seconds, up to `seconds_max` in all."""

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
        """`yield from work`, with each step under this account."""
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
    """Keeps a coroutine that a task will await under the running account."""
    return waiting if running.account is None else running.account.steps(waiting.__await__())
