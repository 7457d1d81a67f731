"""Limits warnings that clients can provoke again and again to one log line a minute for each kind."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from odradek.common.clock import monotonic

INTERVAL_S: Final = 60.0
KINDS_MAX: Final = 1000


def _now_s() -> float:
    """Return the event loop's time if a loop is running, because a simulation has its own, else monotonic time."""
    try:
        return asyncio.get_running_loop().time()
    except RuntimeError:
        return monotonic()


class RateLimitedLog:
    """Logs the first warning of a kind at once, and only counts its repeats until a minute has passed."""

    def __init__(self, logger: logging.Logger, now_s: Callable[[], float] = _now_s) -> None:
        self._logger = logger
        self._now_s = now_s
        self._kinds: dict[str, tuple[float, int]] = {}
        """For each kind, when its last line was written and how many warnings were suppressed since."""

    def warn(self, kind: str, text: str, *arguments: object) -> None:
        """Log a warning, unless one of this `kind` was logged less than a minute ago."""
        now_s = self._now_s()
        last_s, count = self._kinds.get(kind, (-INTERVAL_S, 0))
        if now_s - last_s < INTERVAL_S:
            self._kinds[kind] = (last_s, count + 1)
            return
        if len(self._kinds) >= KINDS_MAX:  # clients can cause any number of kinds
            self._kinds.clear()
        self._kinds[kind] = (now_s, 0)
        if count:
            text += f" (and {count} more since the last such line)"
        self._logger.warning(text, *arguments)
