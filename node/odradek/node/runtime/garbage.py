"""Controls when Python's cyclic garbage collector runs, to keep its pauses short.

A pass of Python's collector cannot be interrupted, and takes about 0.1 s for each million objects that it visits. So
the node runs the passes itself, and freezes the survivors as soon as there are many. Later passes skip frozen objects.

A frozen object still dies by reference count, but not as part of a cycle. So connections, requests, partitions and
consumer groups break their cycles when they end. A rare pass over all objects finds the cycles that libraries leave."""

from __future__ import annotations

import asyncio
import gc
import sys
from typing import Final

from odradek.common import slices
from odradek.node.runtime.pace import Pace

INTERVAL_S: Final = 0.02
BUSY_INTERVAL_S: Final = 0.003
"""The check interval while time-sliced jobs (`common/slices`) run, as they create 1,000 objects per millisecond."""
UNFROZEN_MAX: Final = 5_000
START_S: Final = 5.0
"""How long collection is suspended while the node starts, because nearly all objects created then stay alive."""
FULL_INTERVAL_S: Final = 3600.0
FULL_GROWTH: Final = 2
"""A full pass runs only if the heap has grown by this factor since the last one."""
_COUNT_EVERY: Final = 5
_IDLE_COUNT_EVERY: Final = 50
_REUSED_BYTES: Final = 6 * 1024 * 1024


class GarbageCollector:
    """A context manager that replaces automatic garbage collection by short passes that a timer runs.

    It affects the whole process, so in-process test brokers do not use it."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._ticks = 0
        self._pace = Pace(loop)

    def __enter__(self) -> GarbageCollector:
        gc.disable()
        # Allocate and free a large block: glibc then keeps twice as much for reuse (M_MMAP_THRESHOLD in mallopt(3)).
        # Otherwise the buffer of each large frame needs new pages from the kernel.
        bytes(_REUSED_BYTES)
        self._timer = self._loop.call_later(START_S, self.on_started)
        return self

    def __exit__(self, *_: object) -> None:
        self._timer.cancel()
        gc.freeze()  # the collection at interpreter exit would take seconds on a large node
        gc.enable()

    def on_started(self) -> None:
        self._timer.cancel()
        gc.freeze()
        self._blocks = sys.getallocatedblocks()
        self._full_at_s = self._loop.time() + FULL_INTERVAL_S
        self._tick()

    def _tick(self) -> None:
        self._ticks += 1
        is_busy = slices.is_busy(self._loop)
        # Python's count is cheap, but it misses new objects that replace frozen ones.
        every = _IDLE_COUNT_EVERY if self._pace.is_idle else _COUNT_EVERY
        if is_busy or self._ticks % every == 0 or gc.get_count()[0] > UNFROZEN_MAX:
            self._collect(is_busy=is_busy)
        self._timer = self._loop.call_later(
            BUSY_INTERVAL_S if is_busy else self._pace.delay_s(INTERVAL_S), self._tick
        )
        if self._loop.time() >= self._full_at_s:
            self._full_at_s = self._loop.time() + FULL_INTERVAL_S
            if sys.getallocatedblocks() > FULL_GROWTH * self._blocks:
                gc.unfreeze()
                gc.collect()
                gc.freeze()
                self._blocks = sys.getallocatedblocks()

    def _collect(self, *, is_busy: bool) -> None:
        # Python also counts objects that it does not track. Only a pass resets that, or each tick would come here.
        if gc.get_count()[0] <= UNFROZEN_MAX and _unfrozen() <= UNFROZEN_MAX:
            return
        if not is_busy:  # most objects of time-sliced jobs survive, so two passes would double the pause
            gc.collect(0)
        if is_busy or _unfrozen() > UNFROZEN_MAX // 2:
            # Not generation 2: its pass untracks dicts of plain values, which then escape the freeze.
            gc.collect(1)
            gc.freeze()


def _unfrozen() -> int:
    # One call, so that no other thread runs while the list refers to a tuple which that thread builds (bpo-15108).
    return next(map(len, iter(gc.get_objects, None)))
