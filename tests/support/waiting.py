"""Waits in real time for a state that no event announces. A timeout says what was waited for."""

import asyncio
import inspect
import time


async def until(look, is_so=bool, timeout_s=30, pause_s=0.002):
    """Calls `look`, which may be async, until its result is so, and returns that result."""
    loop = asyncio.get_running_loop()
    began = loop.time()
    while True:
        found = look()
        if inspect.iscoroutine(found):
            found = await found
        if is_so(found):
            return found
        waited_s = loop.time() - began
        assert waited_s < timeout_s, f"not within {timeout_s} s: {_source(look)} gave {found!r}"
        await asyncio.sleep(pause_s and max(pause_s, waited_s / 50))


def wait_until(look, timeout_s=30, what=None):
    """Blocks until `look` returns neither None nor False, and returns that. `what` is a text, or returns one.

    The pause grows to a fiftieth of the wait: a long wait leaves the processors to the nodes, and a benchmark that
    times it is off by 2% at most.
    """
    began = time.monotonic()
    while (found := look()) is None or found is False:
        waited_s = time.monotonic() - began
        assert waited_s < timeout_s, (
            f"not within {timeout_s} s: {what() if callable(what) else what or _source(look)}"
        )
        time.sleep(max(0.005, waited_s / 50))
    return found


def _source(look):
    return inspect.getsource(look).strip() if inspect.isfunction(look) else repr(look)
