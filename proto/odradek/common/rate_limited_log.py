"""One log line for many refusals of one kind: the first at once, later ones as a count.

Decides: how often a refusal that clients repeat is logged. What is refused, and in which words, is the caller's.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable
from typing import Final

INTERVAL_S: Final = 60.0
KINDS_MAX: Final = 1000


def _now_s() -> float:
    """Of the event loop where there is one: a simulation has its own time."""
    try:
        return asyncio.get_running_loop().time()
    except RuntimeError:
        return time.monotonic()


class RateLimitedLog:
    """Call it for every refusal. `kind` says which of them are the same to an operator."""

    def __init__(self, logger: logging.Logger, now_s: Callable[[], float] = _now_s) -> None:
        self._logger = logger
        self._now_s = now_s
        self._kinds: dict[str, tuple[float, int]] = {}
        """When the last line of a kind was written, and how many refusals came after it."""

    def warn(self, kind: str, text: str, *arguments: object) -> None:
        """A warning, unless one of this kind was written less than a minute ago."""
        now_s = self._now_s()
        last_s, count = self._kinds.get(kind, (-INTERVAL_S, 0))
        if now_s - last_s < INTERVAL_S:
            self._kinds[kind] = (last_s, count + 1)
            return
        if len(self._kinds) >= KINDS_MAX:  # clients may choose the words of some kinds
            self._kinds.clear()
        self._kinds[kind] = (now_s, 0)
        if count:
            text += f" (and {count} more since the last such line)"
        self._logger.warning(text, *arguments)
