"""Runs long work in short time slices, so that the event loop serves other requests meanwhile.

Long work is a generator. Each `yield` ends a *step* of at most a millisecond, usually one partition, group or file. The
work may pause there, and anything may change during the pause. So it iterates over a copy or an immutable value, and it
checks a condition in the same step in which it relies on it.

All long work of a loop shares one slice at a time. So thirty large requests delay others no more than one does.
"""

from __future__ import annotations

import asyncio
import heapq
from collections import deque
from collections.abc import Callable, Generator, Iterable
from itertools import islice
from time import perf_counter
from typing import Any, Final, TypeVar
from weakref import WeakValueDictionary

from odradek.common.work_time import running

T = TypeVar("T")

Steps = Generator[None, None, T]
_Work = tuple[Steps[Any], asyncio.Future[Any]]

FIRST_SLICE_S: Final = 0.0005
"""How long new work runs at once, so that a small request does not queue behind large ones."""
SLICE_S: Final = 0.002
_FREE_TURNS: Final = 8
_FREE_S: Final = 0.005
"""Two slices are `_FREE_TURNS` loop turns apart, or this long. A Produce or a gRPC message needs several turns."""
_URGENT_SLICE_S: Final = 0.003
_FIRST_SLICES_S: Final = 0.004
_BRIEF_S: Final = 0.00005
"""The length of a first slice once the first slices of one turn have taken _FIRST_SLICES_S together."""
_SORTED_PER_STEP: Final = 2000


def run(steps: Steps[T]) -> asyncio.Future[T]:
    """Start the work and return its future, which is done already for short work. Cancelling ends it at its pause."""
    if running.account is not None:
        steps = running.account.steps(steps)
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()
    clock, queue = clock_of(loop), _queues.get(loop)
    is_crowded = queue is not None and queue.first_slices_s >= _FIRST_SLICES_S
    began = clock()
    if not _advance(steps, future, clock, began + (_BRIEF_S if is_crowded else FIRST_SLICE_S)):
        _queue(loop).new.append((steps, future))
    if (took_s := clock() - began) > _BRIEF_S:
        _queue(loop).first_slices_s += took_s
    return future


def spawn(steps: Steps[None]) -> asyncio.Future[None]:
    """Start work that is not awaited. Its exception reaches the loop's handler, like that of a callback."""
    future = run(steps)
    future.add_done_callback(_raise_its_error)
    return future


def begin(steps: Steps[None], unpaused: int) -> asyncio.Future[None] | None:
    """Like `spawn`, but work with up to `unpaused` yields ends inside this call and needs no future."""
    for _ in islice(steps, unpaused, None):
        return spawn(steps)
    return None


def later(steps: Steps[None]) -> asyncio.Future[None]:
    """Like `spawn`, but run no step before returning."""
    if running.account is not None:
        steps = running.account.steps(steps)
    loop = asyncio.get_running_loop()
    future: asyncio.Future[None] = loop.create_future()
    future.add_done_callback(_raise_its_error)
    _queue(loop).new.append((steps, future))
    return future


def prioritize(future: asyncio.Future[Any]) -> None:
    """Give paused work a slice of its own besides the shared one, because a failover waits for it."""
    if future.done():
        return
    queue = _queue(future.get_loop())
    for works in queue.new, queue.old:
        for work in [work for work in works if work[1] is future]:
            works.remove(work)
            queue.urgent.append(work)


def is_busy(loop: asyncio.AbstractEventLoop) -> bool:
    """Whether long work is under way."""
    return loop in _queues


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


def in_order(items: Iterable[T], key: Any = None) -> Steps[list[T]]:
    """`sorted` in steps."""
    rest, runs = iter(items), []
    while part := sorted(islice(rest, _SORTED_PER_STEP), key=key):
        runs.append(part)
        yield
    return runs[0] if len(runs) == 1 else (yield from collect(heapq.merge(*runs, key=key)))


def release(items: list[Any]) -> Steps[None]:
    """Empty a list that has the last references to its items. To free a million objects takes 50 ms."""
    while items:
        del items[-1]
        yield


class _Queue:
    """The paused work of one event loop. Half of each slice is for new work, because most of that is short."""

    def __init__(self) -> None:
        self.first_slices_s = 0.0
        self.urgent: deque[_Work] = deque()
        self.new: deque[_Work] = deque()
        self.old: deque[_Work] = deque()

    def take_turn(self, loop: asyncio.AbstractEventLoop, free_turns: int = 0, free_until: float = 0) -> None:
        clock = clock_of(loop)
        began = clock()
        if free_turns and began < free_until and not self.new:
            loop.call_soon(self.take_turn, loop, free_turns - 1, free_until)
            return
        self._serve_new(clock, began + SLICE_S / 2)
        while self.old:
            work = self.old.popleft()
            if not _advance(*work, clock, began + SLICE_S):
                self.old.append(work)
            if clock() >= began + SLICE_S:
                break
        if self.urgent:
            work = self.urgent.popleft()
            if not _advance(*work, clock, clock() + _URGENT_SLICE_S):
                self.urgent.append(work)
        if self.urgent or self.new or self.old:
            loop.call_soon(self.take_turn, loop, _FREE_TURNS, clock() + _FREE_S)
        else:
            del _queues[loop]

    def _serve_new(self, clock: Callable[[], float], until: float) -> None:
        """Share half a slice among the new work. If much waits, work that it starts gets a brief first slice too."""
        is_first = True
        while self.new:
            share_s = max(_BRIEF_S, SLICE_S / 2 / len(self.new))
            if not is_first and clock() + share_s > until:
                break
            self.first_slices_s = _FIRST_SLICES_S if share_s == _BRIEF_S else 0.0
            work, is_first = self.new.popleft(), False
            if not _advance(*work, clock, clock() + share_s):
                self.old.append(work)
        self.first_slices_s = 0.0


# Only the scheduled `take_turn` holds a queue, so a loop that is closed drops its work.
_queues: WeakValueDictionary[asyncio.AbstractEventLoop, _Queue] = WeakValueDictionary()


def _queue(loop: asyncio.AbstractEventLoop) -> _Queue:
    queue = _queues.get(loop)
    if queue is None:
        queue = _queues[loop] = _Queue()
        loop.call_soon(queue.take_turn, loop)
    return queue


def clock_of(loop: asyncio.AbstractEventLoop) -> Callable[[], float]:
    """Return the clock for slices. A simulated loop has its own, so that work pauses at the same steps in each run."""
    return getattr(loop, "slice_clock", perf_counter)


def _raise_its_error(future: asyncio.Future[None]) -> None:
    if not future.cancelled():
        future.result()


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
            # Without this frame, which would close a reference cycle with the future.
            future.set_exception(error.with_traceback(error.__traceback__ and error.__traceback__.tb_next))
    return True
