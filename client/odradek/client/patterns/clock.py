"""The clock of the patterns, which tests replace so that time passes without waiting."""

from __future__ import annotations

import asyncio
from typing import Protocol

from odradek.client.patterns.argument_checks import check_like
from odradek.common.clock import wall_ms


class Clock(Protocol):
    """Tells the wall-clock time, and sleeps until a given time."""

    def now_ms(self) -> int:
        """Return the ms since 1970, as in record timestamps."""

    async def sleep_until(self, at_ms: int) -> None:
        """Wait until `now_ms` has reached `at_ms`."""


class SystemClock:
    """The `Clock` of the operating system. It goes on while a test has frozen the time."""

    def now_ms(self) -> int:
        return wall_ms()

    async def sleep_until(self, at_ms: int) -> None:
        """Sleep until `at_ms`. If the clock is set back meanwhile, the sleep gets longer, never shorter."""
        left_ms = at_ms - self.now_ms()
        while left_ms > 0:
            await asyncio.sleep(left_ms / 1000)
            left_ms = at_ms - self.now_ms()


def clock_of(given: Clock | None) -> Clock:
    """Return the clock that a pattern was given, or that of the system. Raises TypeError."""
    return SystemClock() if given is None else check_like("clock", given, "SystemClock()", "now_ms")


async def sleep_unless(stopping: asyncio.Event, clock: Clock, until_ms: int) -> bool:
    """Sleep until `until_ms`. Returns False, at once, when `stopping` is set."""
    if until_ms > clock.now_ms() and not stopping.is_set():
        waits = [
            asyncio.ensure_future(clock.sleep_until(until_ms)),
            asyncio.ensure_future(stopping.wait()),
        ]
        try:
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for wait in waits:
                wait.cancel()
    return not stopping.is_set()
