"""Calls the handlers of a program: an `async def` on the event loop, a plain function in a thread.

Invariant: a call raises CancelledError only if its caller is cancelled. If a handler raises it, that is a failure.
"""

from __future__ import annotations

import asyncio
import contextvars
import functools
import inspect
import logging
import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import CancelledError, ThreadPoolExecutor
from typing import Any, Final, TypeVar

T = TypeVar("T")

_THREADS_MAX: Final = 1_000
_NO_LOOP: Final = ("no running event loop", "There is no current event loop", "Non-thread-safe operation")
_ERROR_CHARACTERS_MAX: Final = 2_000
_thread = threading.local()

log = logging.getLogger(__name__)


class HandlerRunner:
    """Runs the handlers of one pattern. Its threads start when they are needed, and end when it is collected."""

    def __init__(self, concurrency: int = _THREADS_MAX) -> None:
        if concurrency < 1:
            raise ValueError("concurrency must be at least 1")
        # The default executor of the loop has only four more threads than the machine has cores.
        self._threads = ThreadPoolExecutor(concurrency, "odradek handler")
        self._need_loop: list[Callable[[Any], Any]] = []
        self.in_thread: set[asyncio.Task[Any] | None] = set()
        """The tasks whose handler is running in a thread. Cancelling such a task does not stop the handler."""

    async def call(self, handler: Callable[[T], Any], argument: T, timeout_ms: int | None = None) -> Any:
        """Run a handler and return its result. `timeout_ms` limits only async work: threads cannot be interrupted."""
        if is_async(handler) or handler in self._need_loop:
            returned = handler(argument)
        else:
            returned = await self._call_in_thread(handler, argument, timeout_ms)
        if inspect.isasyncgen(returned):
            returned = _listed(returned)
        if not inspect.isawaitable(returned):
            return returned
        async with asyncio.timeout(None if timeout_ms is None else timeout_ms / 1000):
            try:
                # In a task of its own, a handler that cancels its task does not cancel the caller.
                return await asyncio.ensure_future(returned)
            except asyncio.CancelledError as cancelled:
                if (caller := asyncio.current_task()) is not None and caller.cancelling():
                    raise
                raise _ended_with(cancelled) from cancelled

    async def _call_in_thread(self, handler: Callable[[T], Any], argument: T, timeout_ms: int | None) -> Any:
        loop, task = asyncio.get_running_loop(), asyncio.current_task()
        self.in_thread.add(task)
        late = "%r exceeds attempt_timeout_ms, and continues: a plain function cannot be cancelled"
        timer = None if timeout_ms is None else loop.call_later(timeout_ms / 1000, log.warning, late, handler)
        try:
            context = contextvars.copy_context()
            return await loop.run_in_executor(self._threads, context.run, _run, loop, handler, argument)
        except RuntimeError as error:
            if not str(error).startswith(_NO_LOOP):
                raise
        finally:
            self.in_thread.discard(task)
            if timer is not None:
                timer.cancel()
        # A plain function needs the event loop, as `lambda record: asyncio.gather(...)` in older programs.
        if handler not in self._need_loop:
            self._need_loop.append(handler)
            log.warning(
                "%r uses the event loop, so it is called again there: make it an `async def`", handler
            )
        return handler(argument)


def _run(loop: asyncio.AbstractEventLoop, handler: Callable[[T], Any], argument: T) -> Any:
    _thread.loop = loop
    try:
        returned = handler(argument)
        return list(returned) if inspect.isgenerator(returned) else returned
    except (asyncio.CancelledError, CancelledError, StopIteration) as error:  # a future cannot carry these
        raise _ended_with(error) from error


async def _listed(yielded: AsyncIterator[T]) -> list[T]:
    return [one async for one in yielded]


def _ended_with(error: BaseException) -> RuntimeError:
    return RuntimeError(f"the handler ended with {type(error).__name__}")


def from_any_handler(stop: Callable[[T], None]) -> Callable[[T], None]:
    """Decorate a service's `stop`, so that a call from a handler's thread is passed to the event loop."""

    @functools.wraps(stop)
    def on_the_loop(service: T) -> None:
        if hasattr(_thread, "loop"):
            _thread.loop.call_soon_threadsafe(stop, service)
        else:
            stop(service)

    return on_the_loop


def is_async(handler: Callable[..., Any]) -> bool:
    return inspect.iscoroutinefunction(handler) or inspect.iscoroutinefunction(type(handler).__call__)


async def result_of(returned: object) -> Any:
    """Await a function's return value if it is awaitable, and return the result."""
    return await returned if isinstance(returned, Awaitable) else returned


def error_text(error: BaseException) -> str:
    """Format the class and message of an error, short enough for a record."""
    return f"{type(error).__qualname__}: {error}"[:_ERROR_CHARACTERS_MAX]
