"""The sleeps of delay faults, which end early when the test broker stops."""

from __future__ import annotations

import asyncio


class Delays:
    """Sleeps for injected delays on the broker's event loop, and cuts them short when the broker stops."""

    def __init__(self) -> None:
        self._ended = asyncio.Event()

    async def sleep(self, seconds: float) -> bool:
        """Sleep, and return True; return False as soon as the broker stops."""
        if seconds <= 0:
            return not self._ended.is_set()
        try:
            async with asyncio.timeout(seconds):
                await self._ended.wait()
        except TimeoutError:
            return True
        return False

    def end(self) -> None:
        """Wake all sleepers, and make later sleeps return at once."""
        self._ended.set()
