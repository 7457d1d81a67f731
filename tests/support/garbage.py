"""Counts the bytes that reference cycles alone hold, which only the garbage collector would free."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def left_in_cycles() -> Iterator[list[int]]:
    """The collector is off inside; afterwards the list has one item, the bytes that only it would have freed."""
    left: list[int] = []
    was_on = gc.isenabled()
    gc.collect()
    gc.disable()
    try:
        yield left
        gc.set_debug(gc.DEBUG_SAVEALL)
        gc.collect()
        held = {}
        for one in gc.get_referents(*gc.garbage):
            buffer = one.obj if isinstance(one, memoryview) else one
            if isinstance(buffer, bytes | bytearray):
                held[id(buffer)] = len(buffer)
        left.append(sum(held.values()))
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        if was_on:
            gc.enable()
