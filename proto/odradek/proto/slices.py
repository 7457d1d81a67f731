"""Long work in slices, so that the event loop serves others meanwhile.

Long work is a generator. Each `yield` ends a *step* of at most a millisecond, usually one partition, group or file. The
work may pause there, and anything may change during the pause. So it iterates over a copy or an immutable value, and it
checks a condition in the same step in which it relies on it.

All long work of a loop shares one slice in each turn. So thirty large requests delay others no more than one does.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Generator, Iterable
from time import perf_counter
from typing import Any, Final, TypeVar
from weakref import WeakValueDictionary

T = TypeVar("T")

Steps = Generator[None, None, T]

FIRST_SLICE_S: Final = 0.0005
"""New work runs so long at once, so a small request does not queue behind large ones."""
SLICE_S: Final = 0.002
"""Short, because a Produce needs about four turns on each node."""


def run(steps: Steps[T]) -> asyncio.Future[T]:
    """Begin the work. The future of short work is done already. To cancel the future ends the work at its pause."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()
    # A loop with virtual time brings its own clock, so that a simulation pauses at the same steps in each run.
    clock = getattr(loop, "slice_clock", perf_counter)
    if not _advance(steps, future, clock, clock() + FIRST_SLICE_S):
        queue = _queues.get(loop)
        if queue is None:
            queue = _queues[loop] = deque()
            loop.call_soon(_take_turn, loop, queue, clock)
        queue.append((steps, future))
    return future


def spawn(steps: Steps[None]) -> asyncio.Future[None]:
    """`run` for work that is not awaited. Its exception reaches the loop's handler, like that of a callback."""
    future = run(steps)
    future.add_done_callback(lambda done: done.cancelled() or done.result())
    return future


def finish(steps: Steps[T]) -> T:
    """Do the work without a pause: for work that is known to be small, or while the node serves no client."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        result: T = end.value
        return result


def collect(items: Iterable[T]) -> Steps[list[T]]:
    """A list comprehension with a step for each item: `yield from collect(describe(one) for one in asked)`."""
    collected = []
    for item in items:
        collected.append(item)
        yield
    return collected


def release(items: list[Any]) -> Steps[None]:
    """Empty a list that has the last references to its items. To free a million objects takes 50 ms."""
    while items:
        del items[-1]
        yield


_Queue = deque[tuple[Steps[Any], asyncio.Future[Any]]]
# Only the scheduled `_take_turn` holds a queue, so a loop that is closed drops its work.
_queues: WeakValueDictionary[asyncio.AbstractEventLoop, _Queue] = WeakValueDictionary()


def _take_turn(loop: asyncio.AbstractEventLoop, queue: _Queue, clock: Callable[[], float]) -> None:
    until = clock() + SLICE_S
    while queue:
        steps, future = queue.popleft()
        if not _advance(steps, future, clock, until):
            queue.append((steps, future))
        if queue and clock() >= until:
            loop.call_soon(_take_turn, loop, queue, clock)
            return
    del _queues[loop]


def _advance(steps: Steps[T], future: asyncio.Future[T], clock: Callable[[], float], until: float) -> bool:
    """Do one step or more. True if the work has ended."""
    try:
        while not future.cancelled():
            next(steps)
            if clock() >= until:
                return False
        steps.close()
    except StopIteration as end:
        if not future.cancelled():
            future.set_result(end.value)
    except Exception as error:
        if not future.cancelled():
            future.set_exception(error)
    return True
