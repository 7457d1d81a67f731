"""Keeps the timers of an event loop running while an application's test has frozen the time."""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.common.clock import monotonic

_SAME_CLOCK_S: Final = 1.0


def keep_running(loop: asyncio.AbstractEventLoop) -> None:
    """Make a loop that has asyncio's clock read the real one from now on. The two differ only in a frozen time.

    Other loops keep their clock: uvloop's cannot be frozen, and a simulation's is virtual on purpose."""
    if not _has_clock_of_asyncio(loop):
        return
    real_s = monotonic()
    loop_s = loop.time()
    ahead_s = loop_s - real_s
    timers: list[asyncio.TimerHandle] = getattr(loop, "_scheduled", [])
    # Such a timer, like the timeout of the whole test, would fire at once in the frozen time.
    has_timer_from_before = any(abs(one.when() - real_s) < abs(one.when() - loop_s) for one in timers)
    if abs(ahead_s) < _SAME_CLOCK_S or has_timer_from_before:
        vars(loop)["time"] = monotonic
    else:  # its timers were set in the frozen time, so it goes on from there
        vars(loop)["time"] = lambda: monotonic() + ahead_s


def _has_clock_of_asyncio(loop: asyncio.AbstractEventLoop) -> bool:
    defining = next(one for one in type(loop).__mro__ if "time" in vars(one))
    return defining.__module__.startswith("asyncio.") and "time" not in vars(loop)
