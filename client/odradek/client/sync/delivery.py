"""The future that the synchronous producer returns for a record or a list.

`Future.__init__` makes a condition and two lists, which costs more than all else in sending a record. Most futures are
never looked at before they are done. So these parts are made at their first use, and only then does completing the
future take a lock. The event loop first sets the outcome and then looks for watchers, and a watcher does the opposite,
so one of them always sees the other.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, TypeVar

from odradek.client.producer.deliveries import UnretrievedFailures
from odradek.client.runtime.forking import check_not_inherited
from odradek.common.windows import LONGEST_WAIT_S

T = TypeVar("T")

log = logging.getLogger("odradek.client.sync.producer")


class FailureLog:
    """Notes the failed deliveries of a producer. `failures` is None in transactions, whose end raises the errors."""

    def __init__(self, failures: UnretrievedFailures | None) -> None:
        self._failures = failures
        self.last_error = ""
        """The error of the latest delivery; empty if it has succeeded."""

    def add(self, delivery: Delivery[Any], error: BaseException) -> None:
        """Keep the error for `flush` and `close`. Log it too, but not the same one twice in a row."""
        if self._failures is not None:
            self._failures.add(delivery)
        if str(error) != self.last_error:
            with suppress(Exception):  # of a program's log handler, which must not stop the producer
                log.warning("records were not delivered: %s", error)
        self.last_error = str(error)


class _Watchers:
    """Those that wait for a delivery: threads in `result`, calls of `wait` or `as_completed`, and callbacks."""

    def __init__(self) -> None:
        self.pending = threading.Lock()
        """What `result` waits for. Ctrl-C or a signal handler could leave `lock` held, and so block the event loop."""
        self.pending.acquire()
        self.lock = threading.RLock()
        self.state = "RUNNING"
        self.waiters: list[Any] = []
        self.callbacks: list[Any] = []

    def finish(self, delivery: Delivery[Any]) -> None:
        with self.lock:
            if self.state == "RUNNING":
                self.state = "FINISHED"
                for waiter in self.waiters:
                    (waiter.add_result if delivery._exception is None else waiter.add_exception)(delivery)


class Delivery(Future[T]):
    """The outcome of a `send`. Only the event loop completes it, never with None, and it cannot be cancelled."""

    _result = None
    _exception = None
    _watchers: _Watchers | None = None
    is_retrieved = False

    def __init__(self, failures: FailureLog) -> None:
        self._failures = failures

    def set_result(self, result: T) -> None:
        self._failures.last_error = ""
        self._result = result
        if self._watchers is not None:
            self._tell(self._watchers)

    def set_exception(self, exception: BaseException | None) -> None:
        assert exception is not None
        self._report(exception)
        self._exception = exception
        if self._watchers is not None:
            self._tell(self._watchers)

    def _report(self, error: BaseException) -> None:
        self._failures.add(self, error)

    def _tell(self, watchers: _Watchers) -> None:
        watchers.finish(self)
        watchers.pending.release()
        self._invoke_callbacks()  # type: ignore[attr-defined]

    def _watched(self) -> _Watchers:
        watchers: _Watchers = self._watchers or vars(self).setdefault("_watchers", _Watchers())
        return watchers

    def done(self) -> bool:
        return self._result is not None or self._exception is not None

    def _wait(self, timeout: float | None) -> None:
        pending = self._watched().pending
        if self.done():  # before there were watchers
            return
        check_not_inherited()
        if timeout is None:
            while not pending.acquire(timeout=LONGEST_WAIT_S or -1):
                pass
        elif not pending.acquire(timeout=max(0, timeout)):
            raise TimeoutError(f"the record was not acknowledged within {timeout} s, and is still being sent")
        pending.release()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        self.is_retrieved = True  # before the wait, or another thread's `flush` could raise the error too
        try:
            if not self.done():
                self._wait(timeout)
        except BaseException:
            self.is_retrieved = False
            raise
        return self._exception

    def result(self, timeout: float | None = None) -> T:
        if (error := self.exception(timeout)) is not None:
            raise error
        assert self._result is not None
        return self._result

    def add_done_callback(self, fn: Callable[[Future[T]], object]) -> None:
        def guarded(future: Future[T]) -> None:
            try:
                fn(future)
            except SystemExit as error:  # Future only logs an Exception; this one would stop the event loop
                raise RuntimeError("the callback of a delivery cannot exit the program") from error

        super().add_done_callback(guarded)

    # -- what `Future`, `wait` and `as_completed` use, each after taking `_condition`

    @property
    def _condition(self) -> threading.RLock:  # type: ignore[override]
        watchers = self._watched()
        if self.done():  # the event loop may have finished before there were watchers, so catch up
            watchers.finish(self)
        return watchers.lock

    @property
    def _state(self) -> str:  # type: ignore[override]
        return self._watched().state

    @property
    def _waiters(self) -> list[Any]:  # type: ignore[override]
        return self._watched().waiters

    @property
    def _done_callbacks(self) -> list[Any]:
        return self._watched().callbacks


class AwaitedDelivery(Delivery[T]):
    """The outcome of a `publish`, which raises its error itself."""

    def _report(self, error: BaseException) -> None:
        pass
