"""Runs asyncio clients for synchronous callers, on one background event loop for each process.

A client starts at its first use, and again in a forked process. One that is not closed is closed when it is collected,
or when the process exits.

So batching, retries and rebalancing are implemented only once. The cost is that `grpc.aio` does not survive a fork
while it is in use (`runtime/forking`).
"""

from __future__ import annotations

import asyncio
import atexit
import inspect
import os
import sys
import threading
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial, wraps
from queue import Empty, SimpleQueue
from typing import Any, Concatenate, Final, Generic, ParamSpec, Protocol, Self, TypeVar, overload
from weakref import WeakSet

from odradek.client.connection.cluster import ClusterConnection
from odradek.client.errors import ClosedError
from odradek.client.runtime.event_loop import check_process
from odradek.common.loop_clock import keep_running
from odradek.common.windows import LONGEST_WAIT_S

EXIT_TIMEOUT_S: Final = 10.0
"""How long the exit of the process waits for clients that were not closed."""
POST_DELAY_S: Final = 0.001
"""How long posted calls are collected. Waking the loop for each would cost more than the calls."""


class Closable(Protocol):
    """An asyncio client that the background loop can close."""

    @property
    def _connection(self) -> ClusterConnection: ...
    async def close(self) -> None: ...
    async def __aexit__(self, kind: Any, error: Any, trace: Any) -> None: ...


C = TypeVar("C", bound=Closable)
T = TypeVar("T")
P = ParamSpec("P")
Reply = SimpleQueue[tuple[Any, BaseException | None]]
"""Carries a call's result or error to its thread. Not a Future, whose lock Ctrl-C can leave held, blocking the loop."""


class BackgroundLoop:
    """Runs the clients' event loop in a daemon thread, which starts with the first call."""

    def __init__(self, inherited: BackgroundLoop | None = None) -> None:
        # After a fork, keep the parent's clients alive: garbage-collecting them would touch its connections.
        self._inherited = inherited
        self.lock = threading.RLock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._calls: dict[Reply, asyncio.Task[None]] = {}
        self._posted: deque[Callable[[], object]] = deque()
        self._is_post_due = False
        self.clients: set[Closable] = set()
        self._closing: dict[Closable, asyncio.Task[None]] = {}

    @property
    def loop(self) -> asyncio.AbstractEventLoop:
        return self._loop or self._start()

    def _start(self) -> asyncio.AbstractEventLoop:
        with self.lock:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                keep_running(self._loop)
                self._thread = threading.Thread(
                    target=self._loop.run_forever, name="odradek client", daemon=True
                )
                self._thread.start()
                if util := sys.modules.get("multiprocessing.util"):  # its forked workers do not run atexit
                    util.Finalize(None, self.close_all, exitpriority=0)
            return self._loop

    @property
    def is_current_thread(self) -> bool:
        return threading.current_thread() is self._thread

    def check_may_wait(self) -> None:
        if self.is_current_thread:
            raise RuntimeError(
                "partitioners, callbacks of futures and the deserializers of a poll run in the thread of the client, "
                "so they cannot wait for a client"
            )

    def run(self, function: Callable[[], Any]) -> Any:
        """Call the function on the loop, and wait for its result. An async iterator becomes a list."""
        self.check_may_wait()
        reply: Reply = SimpleQueue()
        try:
            self.loop.call_soon_threadsafe(self._begin, function, reply)
            while True:
                try:
                    result, error = reply.get(timeout=LONGEST_WAIT_S)
                    break
                except Empty:
                    continue
        except BaseException:
            # After Ctrl-C, this cancellation reaches the loop before the caller's next call.
            self.loop.call_soon_threadsafe(self._cancel, reply)
            raise
        if error is not None:
            raise error
        return result

    def post(self, function: Callable[[], object]) -> None:
        """Call the function on the loop soon, and before any later `run` or `close`. It should raise nothing."""
        self._posted.append(function)
        if not self._is_post_due:
            try:
                self._is_post_due = True
                self.loop.call_soon_threadsafe(self.loop.call_later, POST_DELAY_S, self._on_post_due)
            except BaseException:  # Ctrl-C
                self._is_post_due = False
                raise

    def _on_post_due(self) -> None:
        self._is_post_due = False
        self._call_posted()

    def _call_posted(self) -> None:
        for _ in range(len(self._posted)):
            try:
                self._posted.popleft()()
            except Exception as error:  # the other calls may be those of other clients
                self.loop.call_exception_handler({"message": "a call of a client failed", "exception": error})

    def _begin(self, function: Callable[[], Any], reply: Reply) -> None:
        self._call_posted()
        task = self._calls[reply] = asyncio.create_task(_answer(function, reply))
        task.add_done_callback(lambda _: self._calls.pop(reply))

    def _cancel(self, reply: Reply) -> None:
        if task := self._calls.get(reply):
            task.cancel()

    def close(
        self, client: C, how: Callable[[C], Coroutine[Any, Any, None]] | None = None
    ) -> asyncio.Task[None]:
        """Start closing a client, and return the task, which all callers share. Call this on the background loop."""
        self._call_posted()
        if client not in self._closing:
            self.clients.discard(client)
            task = self._closing[client] = asyncio.create_task(client.close() if how is None else how(client))
            task.add_done_callback(lambda _: self._closing.pop(client))
        return self._closing[client]

    def close_all(self) -> None:
        async def close_all() -> None:
            tasks = [self.close(client) for client in (*self.clients, *self._closing)]
            with suppress(TimeoutError):
                await asyncio.wait_for(asyncio.gather(*tasks, return_exceptions=True), EXIT_TIMEOUT_S)

        if self.clients or self._closing:
            self.run(close_all)


async def _answer(function: Callable[[], Any], reply: Reply) -> None:
    try:
        returned = function()
        if inspect.isasyncgen(returned):
            returned = [one async for one in returned]
        reply.put((await returned if inspect.isawaitable(returned) else returned, None))
    except BaseException as error:  # the waiting thread raises it
        reply.put((None, error))


_background = BackgroundLoop()
_started_without_address: WeakSet[BlockingClient[Any]] = WeakSet()


def _after_fork() -> None:
    global _background
    _background = BackgroundLoop(_background)


atexit.register(lambda: _background.close_all())
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)


class BlockingClient(Generic[C]):
    """The base class of the synchronous clients: starts and closes the asyncio client that `make` creates."""

    _background: BackgroundLoop | None = None
    _is_closed = False

    def __init__(self, make: Callable[[], C]) -> None:
        self._make = make
        self._client = make()  # raises for wrong settings
        self._pid = os.getpid()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *exc: Any) -> None:
        self._close(lambda client: client.__aexit__(*exc))

    def __del__(self) -> None:
        if self._background is _background and not self._is_closed and not sys.is_finalizing():
            _background.loop.call_soon_threadsafe(_background.close, self._client)

    def start(self) -> None:
        """Start the client now, instead of at its first call."""
        self._started()

    def close(self) -> None:
        self._close(None)

    def _close(self, how: Callable[[C], Coroutine[Any, Any, None]] | None) -> None:
        _background.check_may_wait()
        with _background.lock:
            self._is_closed = True
        if self._background is _background:
            _background.run(partial(_background.close, self._client, how))

    def _started(self) -> BackgroundLoop:
        """Start the client if necessary, anew after a fork, and return the loop that it runs on."""
        if self._background is not _background:
            with _background.lock:
                if self._is_closed:
                    raise ClosedError(f"the {type(self).__name__.lower()} is closed")
                if self._background is not _background:
                    check_process()
                    if self._pid != os.getpid():  # processes must not share the instance id of a consumer
                        self._client = self._make()
                    self._client._connection.access()  # an error must reach the caller, not the loop
                    if not self._client._connection.has_given_address:
                        _started_without_address.add(self)
                    _background.clients.add(self._client)
                    if start := getattr(self._client, "start", None):
                        _background.loop.call_soon_threadsafe(start)
                    self._background = _background
        return _background

    def _run(self, function: Callable[[C], Any]) -> Any:
        return self._started().run(lambda: function(self._client))

    def _reset(self) -> None:
        """Close the asyncio client, so that the next call starts a new one."""
        with _background.lock:
            if self._is_closed or self._background is not _background:
                return
            old = self._client
            self._client = self._make()
            self._background = None
        # As after an error, so that a producer waits only briefly for a node that has stopped.
        _background.run(
            partial(_background.close, old, lambda client: client.__aexit__(ClosedError, None, None))
        )


def forget_default_cluster() -> None:
    """Make the clients without an address find it again at their next call. A test's broker needs this, because an
    application's clients outlive it."""
    for client in list(_started_without_address):
        client._reset()


@overload
def blocking(
    method: Callable[Concatenate[Any, P], AsyncIterator[T]],
) -> Callable[Concatenate[Any, P], list[T]]: ...
@overload
def blocking(method: Callable[Concatenate[Any, P], Awaitable[T]]) -> Callable[Concatenate[Any, P], T]: ...
@overload
def blocking(method: Callable[Concatenate[Any, P], T]) -> Callable[Concatenate[Any, P], T]: ...
def blocking(method: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a method of an asyncio client as a blocking method, with the same arguments and docstring."""

    @wraps(method)
    def call(self: BlockingClient[Any], /, *args: Any, **kwargs: Any) -> Any:
        return self._run(lambda client: method(client, *args, **kwargs))

    return call
