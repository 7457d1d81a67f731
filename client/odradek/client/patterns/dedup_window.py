"""A bounded set of recently seen keys, for detecting duplicates."""

from __future__ import annotations

from collections import OrderedDict

from odradek.client.patterns.argument_checks import check_number


class DedupWindow:
    """Remembers up to `max_count` keys for `max_age_ms` each. The oldest leave first; adding a key renews it."""

    def __init__(self, max_count: int = 100_000, max_age_ms: int = 24 * 3_600_000) -> None:
        self.max_count = check_number("max_count", max_count, 1)
        self.max_age_ms = check_number("max_age_ms", max_age_ms, 1)
        self._seen_ms: OrderedDict[bytes, int] = OrderedDict()
        """The time at which each key was seen, in order of insertion. To find its first key, a dict would search
        through the places of all deleted ones."""

    def __len__(self) -> int:
        return len(self._seen_ms)

    def contains(self, key: bytes, now_ms: int) -> bool:
        seen_ms = self._seen_ms.get(key)
        return seen_ms is not None and now_ms - seen_ms < self.max_age_ms

    def add(self, key: bytes, at_ms: int, now_ms: int | None = None) -> None:
        """Remember a key that was seen at `at_ms`, and evict those that are too old at `now_ms` or exceed the count."""
        now_ms = at_ms if now_ms is None else now_ms
        self._seen_ms.pop(key, None)
        self._seen_ms[key] = at_ms
        while self._seen_ms:
            oldest = next(iter(self._seen_ms))
            is_old = now_ms - self._seen_ms[oldest] >= self.max_age_ms
            if not is_old and len(self._seen_ms) <= self.max_count:
                break
            del self._seen_ms[oldest]
