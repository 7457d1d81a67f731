"""A token bucket for rate limits, which may be overdrawn. Times are monotonic ms."""

from __future__ import annotations

from math import ceil
from typing import Final

NEVER_MS: Final = 2**63 - 1


class TokenBucket:
    """A token bucket that gains `rate` tokens a second. It holds `saved_s` seconds' worth, initially `first_s`."""

    __slots__ = ("_at_ms", "_available", "_saved_s", "rate")

    def __init__(self, rate: float, now_ms: int, saved_s: float = 1, first_s: float = 1) -> None:
        self.rate = rate
        self._saved_s = saved_s
        self._available = rate * first_s
        self._at_ms = now_ms

    def available(self, now_ms: int) -> float:
        """Return the tokens in the bucket, which are negative if it is overdrawn."""
        added = self.rate * (now_ms - self._at_ms) / 1000
        self._available = min(self._available + added, self.rate * self._saved_s)
        self._at_ms = now_ms
        return self._available

    def take(self, amount: float, now_ms: int) -> None:
        self._available = self.available(now_ms) - amount

    def wait_ms(self, now_ms: int, amount: float = 0) -> int:
        """Return the ms until `amount` tokens are available. With 0, until the bucket is no longer overdrawn."""
        missing = amount - self.available(now_ms)
        if missing <= 0:
            return 0
        return ceil(min(missing * 1000 / self.rate, NEVER_MS)) if self.rate else NEVER_MS

    def free_at_ms(self, now_ms: int) -> int:
        """Return when the bucket has tokens again: `now_ms` if it has some, and NEVER_MS with a rate of 0."""
        if self.available(now_ms) > 0:
            return now_ms
        return now_ms + self.wait_ms(now_ms) + 1 if self.rate else NEVER_MS
