"""Measures how fast the consumers of a subscription accept messages. Pure."""

from __future__ import annotations

from typing import Final

_PERIOD_S: Final = 0.05
"""The shortest time over which accepts are counted."""
_VALID_S: Final = 0.25
_QUICK_S: Final = 0.1
_QUICK_COUNT_MIN: Final = 10
"""Consumers that accept fewer messages in `_QUICK_S` are never quick, however few they ask for."""


class AcceptPace:
    """The rate of accepts in the last period."""

    __slots__ = ("_count", "_per_s", "_since_s")

    def __init__(self, now_s: float) -> None:
        self._since_s = now_s
        self._count = 0
        self._per_s = 0.0

    def add(self, count: int, now_s: float) -> None:
        self._count += count
        period_s = now_s - self._since_s
        if period_s >= _PERIOD_S:
            self._per_s = self._count / period_s
            self._since_s = now_s
            self._count = 0

    def is_quick(self, count: int, now_s: float) -> bool:
        """Whether the consumers have just shown that they finish so many messages within `_QUICK_S`."""
        is_recent = now_s < self._since_s + _VALID_S
        return is_recent and self._per_s * _QUICK_S >= max(count, _QUICK_COUNT_MIN)
