"""The rate limiter of the workers. Callers pass the time, in ns of one monotonic clock."""

from __future__ import annotations

from typing import Final

_NS: Final = 1_000_000_000
_BURST_S: Final = 0.1


class Pace:
    """A token bucket for `rate` operations a second, with a burst of a tenth of a second."""

    def __init__(self, rate: float, now: int) -> None:
        if rate <= 0:
            raise ValueError(f"a rate of {rate} operations a second")
        self._rate = rate
        self._burst = max(1.0, rate * _BURST_S)
        self._tokens = 1.0
        self._then = now

    def due(self, now: int) -> int:
        """Refill the bucket and return how many operations may begin. Call `take` with the number that did."""
        self._tokens = min(self._burst, self._tokens + (now - self._then) * self._rate / _NS)
        self._then = now
        return int(self._tokens)

    def take(self, count: int) -> None:
        self._tokens -= count

    def wait_s(self) -> float:
        """Return the seconds until the next operation is due, or 0."""
        return max(0.0, (1.0 - self._tokens) / self._rate)
