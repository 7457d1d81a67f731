"""Slows the node's periodic checks while it is idle, because each wake-up costs more CPU time than the check."""

from __future__ import annotations

import asyncio
from time import thread_time
from typing import Final

IDLE_INTERVAL_S: Final = 0.1
_IDLE_SHARE: Final = 0.05
"""The event loop counts as idle while it uses less than this share of a core."""


class Pace:
    """Chooses the delay until the next run of a periodic check. Call it on the thread of the event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._since_s, self._cpu_s = loop.time(), thread_time()
        self.is_idle = False

    def delay_s(self, usual_s: float) -> float:
        """Return `usual_s`, or while the loop is idle the time until the next multiple of `IDLE_INTERVAL_S`. Raft's
        heartbeats wake the node then anyway."""
        now_s = self._loop.time()
        if now_s - self._since_s >= 0.9 * IDLE_INTERVAL_S:
            cpu_s = thread_time()
            self.is_idle = cpu_s - self._cpu_s < _IDLE_SHARE * (now_s - self._since_s)
            self._since_s, self._cpu_s = now_s, cpu_s
        # Timers may fire a millisecond early, and Raft's adds one for that.
        return IDLE_INTERVAL_S - (now_s + 0.002) % IDLE_INTERVAL_S + 0.003 if self.is_idle else usual_s
