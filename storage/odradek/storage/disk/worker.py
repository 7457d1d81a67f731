"""Runs blocking disk jobs outside the event loop, in bounded steps.

A job is an iterator, and each `next` is one step. Jobs take turns, so a long one delays a short one by single steps.
A step may block on the disk. It may use only what the job owns, and those calls of `Disk` that any thread may make.

Each log directory has a worker of its own, so a disk that hangs delays no other.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from functools import partial
from queue import SimpleQueue

Post = Callable[[Callable[[], None]], object]
"""Runs a callable on the loop thread soon; `loop.call_soon_threadsafe` is one."""
OnDone = Callable[[Exception | None], None]
"""A callback that runs on the event loop when a disk job has ended. It gets the job's exception, or None."""


class Worker:
    """Runs disk jobs (iterators) on the event loop, one item per callback. For an in-memory disk that never blocks."""

    def __init__(self, post: Post) -> None:
        self._post = post
        self._is_closed = False
        self._closing = threading.Lock()
        self.step: object = None
        """Identifies the piece of a job that is running now, or None. If it stays the same for long, the disk hangs."""

    def run(self, job: Iterator[None], done: OnDone) -> None:
        """Start a job. `done` is never called before this returns."""
        self._schedule(partial(self._step, job, done))

    def close(self) -> None:
        """Drop the unfinished jobs without calling their callbacks. Does not wait for a running one, which may hang."""
        with self._closing:
            self._is_closed = True

    def _schedule(self, step: Callable[[], None]) -> None:
        self._post(step)

    def _step(self, job: Iterator[None], done: OnDone) -> None:
        if self._is_closed:
            return
        try:
            next(job)
        except StopIteration:
            self._report(done, None)
        except Exception as error:
            self._report(done, error)
        else:
            self.run(job, done)

    def _report(self, done: OnDone, error: Exception | None) -> None:
        def report() -> None:
            if not self._is_closed:
                done(error)

        with self._closing:  # after `close` the loop may be gone
            if not self._is_closed:
                self._post(report)


class ThreadWorker(Worker):
    """Runs blocking disk jobs (iterators) in turns in one thread, which starts with the first job."""

    def __init__(self, name: str, post: Post) -> None:
        super().__init__(post)
        self._name = name
        self._steps: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        self._has_thread = False

    def close(self) -> None:
        super().close()
        self._steps.put(None)

    def _schedule(self, step: Callable[[], None]) -> None:
        if not self._has_thread:
            try:
                threading.Thread(target=self._work, name=f"work {self._name}", daemon=True).start()
            except RuntimeError:  # the system refuses a thread: the loop takes this step
                self._post(step)
                return
            self._has_thread = True
        self._steps.put(step)

    def _work(self) -> None:
        for step in iter(self._steps.get, None):
            self.step = step
            step()
            self.step = None
