"""Keeps the deadlines of many parked requests in buckets of a few milliseconds, like a timing wheel.

Parked requests nearly always end before their deadline, so adding and removing must be one dictionary operation each
and leave nothing behind: a heap of 30 s produce deadlines would hold millions.
"""

from __future__ import annotations

import heapq
from collections.abc import Hashable
from typing import TypeVar

K = TypeVar("K", bound=Hashable)

GRANULARITY_MS = 8


class Deadlines(dict[K, int]):
    """Items with a deadline in ms. Each maps to its bucket: the deadline in units of GRANULARITY_MS, rounded up."""

    __slots__ = ("_buckets", "_order")

    def __init__(self) -> None:
        self._buckets: dict[int, dict[K, None]] = {}
        self._order: list[int] = []  # heap of bucket numbers; may name buckets that are gone

    def add(self, item: K, deadline_ms: int) -> None:
        number = -(-deadline_ms // GRANULARITY_MS)
        bucket = self._buckets.get(number)
        if bucket is None:
            bucket = self._buckets[number] = {}
            heapq.heappush(self._order, number)
        bucket[item] = None
        self[item] = number

    def advance(self, item: K, deadline_ms: int) -> bool:
        """Give an item this deadline, unless it has an earlier one. Returns whether it has got it."""
        if item in self and self[item] * GRANULARITY_MS < deadline_ms + GRANULARITY_MS:
            return False
        self.discard(item)
        self.add(item, deadline_ms)
        return True

    def discard(self, item: K) -> None:
        number = self.pop(item, None)
        if number is not None:
            bucket = self._buckets[number]
            del bucket[item]
            if not bucket:
                del self._buckets[number]

    def next_deadline_ms(self) -> int | None:
        while self._order:
            if self._order[0] in self._buckets:
                return self._order[0] * GRANULARITY_MS
            heapq.heappop(self._order)
        return None

    def pop_due(self, now_ms: int) -> list[K]:
        """Remove and return the items that are due, by rounded deadline and then in the order they were added."""
        due: list[K] = []
        while (deadline_ms := self.next_deadline_ms()) is not None and deadline_ms <= now_ms:
            bucket = self._buckets.pop(heapq.heappop(self._order))
            for item in bucket:
                del self[item]
            due.extend(bucket)
        return due
