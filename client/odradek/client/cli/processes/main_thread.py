"""Shares the main thread of a handler process between its event loop and its plain handler.

Only there can a handler set signal handlers, and use what its module has bound to the thread, such as a connection of
sqlite3. Meanwhile the loop runs in another thread, because the handler may wait for a client on it.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Coroutine
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from typing import Any

from odradek.client.patterns.worker.handlers import CallOutcome, outcome_of


class MainThread:
    """Runs an event loop, and the functions that are submitted from it, one at a time."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._next = loop.create_future()

    def submit(self, function: Callable[[], CallOutcome]) -> Future[CallOutcome]:
        call: Future[CallOutcome] = Future()
        self._next.set_result((function, call))
        return call

    def run(self, serving: Coroutine[Any, Any, None]) -> None:
        loop = self._loop
        task = loop.create_task(outcome_of(serving))
        task.add_done_callback(lambda _: self._next.set_result(None))
        with ThreadPoolExecutor(1, "odradek loop") as other:
            while (submitted := loop.run_until_complete(self._next)) is not None:
                (function, call), self._next = submitted, loop.create_future()
                running = other.submit(loop.run_forever)
                try:
                    outcome = _call_with_own_loop(function)
                finally:
                    loop.call_soon_threadsafe(loop.stop)
                    running.result()
                call.set_result(outcome)
        task.result().result()


def _call_with_own_loop(function: Callable[[], CallOutcome]) -> CallOutcome:
    """Call a function with an idle event loop, and finish the work that it has left there, as with `gather`."""
    own = _own_loop()
    outcome = function()
    if own.is_closed():
        return outcome
    if asyncio.isfuture(outcome.returned) and outcome.returned.get_loop() is own:
        return own.run_until_complete(outcome_of(outcome.returned))
    # A task that has begun may be a library's, and never end.
    if left := [task for task in asyncio.all_tasks(own) if _is_new(task.get_coro())]:
        own.run_until_complete(asyncio.wait(left))
    return outcome


def _is_new(work: object) -> bool:
    return inspect.iscoroutine(work) and inspect.getcoroutinestate(work) == inspect.CORO_CREATED


def _own_loop() -> asyncio.AbstractEventLoop:
    """Return the thread's current loop, or a new one if an earlier call has closed it, as `asyncio.run` does."""
    with suppress(RuntimeError):
        if not (loop := asyncio.get_event_loop()).is_closed():
            return loop
    asyncio.set_event_loop(loop := asyncio.new_event_loop())
    return loop
