"""The threads in which plain handlers run.

A `ThreadPoolExecutor` does not fit: a call that hangs would keep one of its places, and the process from exiting.
"""

from __future__ import annotations

import threading
import weakref
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from queue import SimpleQueue
from typing import Any, TypeAlias, TypeVar

T = TypeVar("T")
_Calls: TypeAlias = SimpleQueue[tuple[Callable[[], Any], Future[Any]] | None]


class HandlerThreads:
    """A pool of daemon threads that starts one whenever none is idle. They end when the pool is collected."""

    def __init__(self) -> None:
        self._calls: _Calls = SimpleQueue()
        self._idle: deque[None] = deque()
        """An item for each idle thread: a semaphore without the cost of its lock."""
        weakref.finalize(self, self._calls.put, None)

    def submit(self, function: Callable[[], T]) -> Future[T]:
        """Start a function that does not raise. The future cannot be cancelled."""
        try:
            self._idle.pop()
        except IndexError:
            _HandlerThread(target=_work, name="odradek handler", args=(self._calls, self._idle)).start()
        future: Future[T] = Future()
        future.set_running_or_notify_cancel()
        self._calls.put((function, future))
        return future


class _HandlerThread(threading.Thread):
    """A daemon thread that does not pass this on: the process waits for the threads that a handler starts."""

    daemon = True

    def run(self) -> None:
        self.daemon = False
        super().run()


def _work(calls: _Calls, idle: deque[None]) -> None:
    while (call := calls.get()) is not None:
        result = call[0]()
        idle.append(None)  # before the result, so that calls that follow each other use one thread
        call[1].set_result(result)
        del call, result
    calls.put(None)
