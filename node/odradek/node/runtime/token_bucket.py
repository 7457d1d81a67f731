"""A rate limit that saves up what is not used, and that may be overdrawn. Pure; monotonic ms."""

from __future__ import annotations

from math import ceil
from typing import Final

NEVER_MS: Final = 2**63 - 1


class TokenBucket:
    """Gains `rate` a second, and saves the gain of `saved_s` at most. It begins with that of `first_s`."""

    __slots__ = ("_at_ms", "_available", "_saved_s", "rate")

    def __init__(self, rate: float, now_ms: int, saved_s: float = 1, first_s: float = 1) -> None:
        self.rate = rate
        self._saved_s = saved_s
        self._available = rate * first_s
        self._at_ms = now_ms

    def available(self, now_ms: int) -> float:
        """Negative for a debt."""
        added = self.rate * (now_ms - self._at_ms) / 1000
        self._available = min(self._available + added, self.rate * self._saved_s)
        self._at_ms = now_ms
        return self._available

    def take(self, amount: float, now_ms: int) -> None:
        self._available = self.available(now_ms) - amount

    def wait_ms(self, now_ms: int, amount: float = 0) -> int:
        """Until `amount` is available. With 0, until the debt is paid."""
        missing = amount - self.available(now_ms)
        if missing <= 0:
            return 0
        return ceil(min(missing * 1000 / self.rate, NEVER_MS)) if self.rate else NEVER_MS

    def free_at_ms(self, now_ms: int) -> int:
        """When there is something again: `now_ms` if there is; a rate of 0 never gives anything."""
        if self.available(now_ms) > 0:
            return now_ms
        return now_ms + self.wait_ms(now_ms) + 1 if self.rate else NEVER_MS
