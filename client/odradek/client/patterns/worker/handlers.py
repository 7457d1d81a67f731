"""Calls the handlers of a program: an `async def` on the event loop, a plain function in a thread.

`HandlerRunner` is the one place through which the patterns' calls pass, and it enters the `middleware`.

Invariant: a call raises CancelledError only if its caller is cancelled. Whatever a handler raises is an `Exception` for
the caller, except for SystemExit, and for KeyboardInterrupt on the event loop, which may be Ctrl-C.
"""

from __future__ import annotations

import asyncio
import contextvars
import functools
import inspect
import logging
import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import CancelledError, Future, wait
from contextlib import nullcontext, suppress
from typing import Any, Final, NamedTuple, TypeVar

from odradek.client.patterns.worker.forked_children import ForkBoundary
from odradek.client.patterns.worker.handler_threads import HandlerThreads
from odradek.client.patterns.worker.middleware import Middleware, MiddlewareChain, built_in
from odradek.client.runtime.timeouts import TimeLimit

T = TypeVar("T")

GRACE_S: Final = 3.0
"""How long after its time limit the outcome of a plain function still counts. Its thread cannot be stopped, so a retry
of work that is merely late would do it twice."""
_THREADS_MAX: Final = 1_000
_NO_LOOP: Final = ("no running event loop", "There is no current event loop", "Non-thread-safe operation")
_LOOP_RUNS: Final = ("from a running event loop", "loop is already running", "another loop is running")
_PROOFS: Final = 3
"""A plain function is written for the event loop if so many calls have worked only there, and none in a thread."""
_ERROR_CHARACTERS_MAX: Final = 2_000
_NO_LIMIT: Final = nullcontext()
_thread = threading.local()
_caller: contextvars.ContextVar[asyncio.Task[Any] | None] = contextvars.ContextVar("caller", default=None)
"""In the task of a handler, the task that awaits it."""

abandoned: set[Future[CallOutcome]] = set()
"""The calls in this process that have timed out, and whose threads still run."""

log = logging.getLogger(__name__)


class CallOutcome(NamedTuple):
    """What a handler has returned or raised. Futures and tasks cannot carry every exception."""

    returned: Any = None
    error: BaseException | None = None

    def result(self) -> Any:
        if self.error is None:
            return self.returned
        is_special = isinstance(self.error, CancelledError | StopIteration)
        if isinstance(self.error, Exception | SystemExit) and not is_special:
            raise self.error
        raise RuntimeError(f"the handler ended with {type(self.error).__name__}") from self.error

    @property
    def needs_loop(self) -> bool:
        return isinstance(self.error, RuntimeError) and message_of(self.error).startswith(_NO_LOOP)

    @property
    def needs_thread(self) -> bool:
        return isinstance(self.error, RuntimeError) and message_of(self.error).endswith(_LOOP_RUNS)


class ThreadTimeoutError(TimeoutError):
    """A plain function has exceeded its time limit. It continues, and `call` gets its outcome."""

    def __init__(self, timeout_ms: int | None, call: Future[CallOutcome]) -> None:
        super().__init__(f"exceeded attempt_timeout_ms={timeout_ms}, and its thread continues")
        self.call = call


class HandlerRunner:
    """Runs the handlers of one pattern. Its threads start when they are needed, and end when it is collected."""

    def __init__(self, concurrency: int = _THREADS_MAX, *, middleware: tuple[Middleware, ...] = ()) -> None:
        if concurrency < 1:
            raise ValueError("concurrency must be at least 1")
        self.submit: Callable[[Callable[[], CallOutcome]], Future[CallOutcome]] = HandlerThreads().submit
        """Starts the call of a plain function. A handler process replaces it."""
        self._slots = asyncio.Semaphore(concurrency)
        self._middleware = middleware
        # By id, since a handler need not be hashable.
        self._worked_in_thread: set[int] = set()
        self._worked_on_loop: dict[int, int] = {}
        self.in_thread: set[asyncio.Task[Any] | None] = set()
        """The tasks whose handler is running in a thread. Cancelling such a task does not stop the handler."""

    async def call(self, handler: Callable[[T], Any], argument: T, timeout_ms: int | None = None) -> Any:
        """Run a handler and return its result. Raises TimeoutError after `timeout_ms`, plus `GRACE_S` in a thread."""
        middleware = built_in() + self._middleware
        chain = MiddlewareChain(middleware, argument) if middleware else None
        if not is_async(handler):
            return await self._call_plain(handler, argument, timeout_ms, chain)
        work = handler(argument) if chain is None else chain.call_async(handler, argument)
        return await _completed(work, timeout_ms)

    def call_inline(self, handler: Callable[[T], Any], argument: T) -> Any:
        """Call a handler inside the middleware, in the caller's thread and task. Await the result of an async one."""
        middleware = built_in() + self._middleware
        if not middleware:
            return handler(argument)
        chain = MiddlewareChain(middleware, argument)
        return chain.call_async(handler, argument) if is_async(handler) else chain.call(handler, argument)

    async def _call_plain(
        self, handler: Callable[[T], Any], argument: T, timeout_ms: int | None, chain: MiddlewareChain | None
    ) -> Any:
        """Call a function in a thread, and again on the event loop if it fails for the lack of one.

        That repeats what it did before the error. So one that is written for the loop, as `lambda record:
        asyncio.gather(...)`, begins there once that is proven, and until a call raises.
        """
        key = id(handler)
        if key not in self._worked_in_thread and self._worked_on_loop.get(key, 0) >= _PROOFS:
            outcome = await _call_on_loop(handler, argument, timeout_ms, chain)
            if outcome.error is not None:
                self._worked_on_loop[key] = _PROOFS - 1
            if not outcome.needs_thread:
                return await _completed(outcome.result(), timeout_ms)
        async with self._slots:
            outcome = await self._call_in_thread(handler, argument, timeout_ms, chain)
        if outcome.error is None:
            self._worked_in_thread.add(key)
        if not outcome.needs_loop:
            return await _completed(outcome.result(), timeout_ms)
        if key not in self._worked_on_loop:
            self._worked_on_loop[key] = 0
            log.warning(
                "%r uses the event loop, so it is called again there: make it an `async def`", handler
            )
        again = await _call_on_loop(handler, argument, timeout_ms, chain)
        result = await _completed((outcome if again.needs_thread else again).result(), timeout_ms)
        self._worked_on_loop[key] += 1  # only now, or the retries of one record would be proofs
        return result

    async def _call_in_thread(
        self, handler: Callable[[T], Any], argument: T, timeout_ms: int | None, chain: MiddlewareChain | None
    ) -> CallOutcome:
        loop = asyncio.get_running_loop()
        task = asyncio.current_task()
        context = contextvars.copy_context()
        surrounded = None if chain is None else _SurroundedCall(handler, chain, loop, timeout_ms)
        call = self.submit(lambda: context.run(_run, loop, surrounded or handler, argument))
        ended = asyncio.Event()
        call.add_done_callback(lambda _: loop.is_closed() or loop.call_soon_threadsafe(ended.set))
        limit_s = None if timeout_ms is None else timeout_ms / 1000 + GRACE_S
        late = "%r exceeds attempt_timeout_ms: the attempt fails unless it ends within %g s"
        timer = (
            None
            if timeout_ms is None
            else loop.call_later(timeout_ms / 1000, log.warning, late, handler, GRACE_S)
        )
        self.in_thread.add(task)
        try:
            async with _NO_LIMIT if limit_s is None else TimeLimit(limit_s):
                await ended.wait()
            return call.result()
        except TimeoutError:
            if call.done():  # the loop was blocked
                return call.result()
            abandoned.add(call)
            call.add_done_callback(abandoned.discard)
            raise ThreadTimeoutError(timeout_ms, call) from None
        except asyncio.CancelledError:
            # The exit of the process waits for this thread, and so does not cut the handler off.
            threading.Thread(target=wait, args=([call], limit_s), daemon=False).start()
            raise
        finally:
            self.in_thread.discard(task)
            if timer is not None:
                timer.cancel()
            if surrounded is not None:
                surrounded.cancel()


class _SurroundedCall:
    """The call of a plain function inside its middleware, in a thread.

    The function may only return its work, as `lambda record: send(record)` does with an async `send`. The thread then
    waits for the event loop to do that work, because a middleware must end in the thread in which it began.
    """

    def __init__(
        self,
        handler: Callable[[Any], Any],
        chain: MiddlewareChain,
        loop: asyncio.AbstractEventLoop,
        timeout_ms: int | None,
    ) -> None:
        self._handler = handler
        self._chain = chain
        self._loop = loop
        self._timeout_ms = timeout_ms
        self._is_cancelled = False
        self._task: asyncio.Task[Any] | None = None

    def __call__(self, argument: Any) -> Any:
        return self._chain.call(self._call_and_wait, argument)

    def cancel(self) -> None:
        """Cancel the work on the event loop, also if it has not begun."""
        self._is_cancelled = True
        if self._task is not None:
            self._task.cancel()

    def _call_and_wait(self, argument: Any) -> Any:
        returned = self._handler(argument)
        if not inspect.isawaitable(returned) and not inspect.isasyncgen(returned):
            return returned
        if asyncio.isfuture(returned) and returned.get_loop() is not self._loop:  # the thread's own loop
            return returned.get_loop().run_until_complete(returned)
        if self._is_cancelled:  # the loop may never run again
            raise asyncio.CancelledError
        outcome = asyncio.run_coroutine_threadsafe(outcome_of(self._complete(returned)), self._loop).result()
        return outcome.result()

    async def _complete(self, returned: Any) -> Any:
        if self._is_cancelled:
            raise asyncio.CancelledError
        self._task = asyncio.current_task()
        if inspect.iscoroutine(returned):  # its connections are not those of the waiting thread
            returned = MiddlewareChain(built_in(), None).call_async(lambda work: work, returned)
        return await _completed(returned, self._timeout_ms)


async def _completed(returned: Any, timeout_ms: int | None) -> Any:
    """Return what a handler has returned, after awaiting it if that is needed."""
    if not inspect.isawaitable(returned):
        if not inspect.isasyncgen(returned):
            return returned
        returned = _listed(returned)
    caller, context = asyncio.current_task(), contextvars.copy_context()
    context.run(_caller.set, caller)
    was_cancelled = _is_cancelled(caller)
    async with _NO_LIMIT if timeout_ms is None else TimeLimit(timeout_ms / 1000):
        try:
            # In a task of its own, a handler that cancels its task does not cancel the caller.
            outcome = await asyncio.create_task(outcome_of(returned), context=context)
        except asyncio.CancelledError as cancelled:
            if inspect.iscoroutine(returned):
                returned.close()  # it may not have begun
            if _is_cancelled(caller):
                raise
            outcome = CallOutcome(error=cancelled)
    # A handler that has caught the cancellation may not have done its work.
    if _is_cancelled(caller) and not was_cancelled:
        raise asyncio.CancelledError
    return outcome.result()


def is_in_async_handler() -> bool:
    """Return whether the current task is that of a handler, or was started by one."""
    return _caller.get() is not None


def raise_if_cancelled() -> None:
    """Raise CancelledError in the task of a handler that has caught the cancellation of its caller."""
    # The task's own count is not enough: a failed TaskGroup raises it in Python 3.11.
    if _is_cancelled(asyncio.current_task()) and _is_cancelled(_caller.get()):
        raise asyncio.CancelledError


def _is_cancelled(task: asyncio.Task[Any] | None) -> bool:
    return task is not None and task.cancelling() > 0


def _call(handler: Callable[[T], Any], argument: T) -> CallOutcome:
    try:
        with ForkBoundary():
            returned = handler(argument)
            return CallOutcome(list(returned) if inspect.isgenerator(returned) else returned)
    except BaseException as error:
        return CallOutcome(error=error)


async def _call_on_loop(
    handler: Callable[[T], Any], argument: T, timeout_ms: int | None, chain: MiddlewareChain | None
) -> CallOutcome:
    if chain is not None:
        return await outcome_of(_completed(chain.call_async(handler, argument), timeout_ms))
    outcome = _call(handler, argument)
    if isinstance(outcome.error, KeyboardInterrupt):
        raise outcome.error
    return outcome


def _run(loop: asyncio.AbstractEventLoop, handler: Callable[[T], Any], argument: T) -> CallOutcome:
    _thread.loop = loop
    # A closed loop of an earlier call would fail this one. An open one stays: libraries keep connections on it.
    with suppress(RuntimeError):
        if asyncio.get_event_loop().is_closed():
            asyncio.set_event_loop(None)
    outcome = _call(handler, argument)
    del _thread.loop  # in a handler process, this thread also runs the loop
    return outcome


async def outcome_of(work: Awaitable[Any]) -> CallOutcome:
    """Await the work of a task. SystemExit must not leave a task, where it would end the event loop."""
    try:
        with ForkBoundary():
            return CallOutcome(await work)
    except (asyncio.CancelledError, KeyboardInterrupt):
        raise
    except BaseException as error:
        return CallOutcome(error=error)


async def _listed(yielded: AsyncIterator[T]) -> list[T]:
    return [one async for one in yielded]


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
    return f"{type(error).__qualname__}: {message_of(error)}"[:_ERROR_CHARACTERS_MAX]


def message_of(error: BaseException) -> str:
    """Return `str(error)`, also for a class whose `__str__` has a bug."""
    try:
        return str(error)
    except Exception:
        return "<exception str() failed>"
