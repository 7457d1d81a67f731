"""Answers the parked Fetch requests of followers early when this broker becomes the leader of more partitions.

A follower can add a partition to its request only after the request that is parked here has been answered.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final

EXPECTED_FOR_MS: Final = 1_000
EXPECTED_WAIT_MS: Final = 20
"""The longest wait of a follower's Fetch while the follower is expected to add partitions to it."""


class ParkedFollowers:
    """The Fetch requests of followers that wait at this broker, by follower. Times are monotonic ms."""

    def __init__(self) -> None:
        self._parked: dict[int, dict[Callable[[], None], None]] = {}
        self._expected_until_ms: dict[int, int] = {}

    def add(self, follower_id: int, answer: Callable[[], None], max_wait_ms: int, now_ms: int) -> int:
        """Add a Fetch, and return how long it may wait."""
        self._parked.setdefault(follower_id, {})[answer] = None
        is_expected = now_ms < self._expected_until_ms.get(follower_id, 0)
        return min(max_wait_ms, EXPECTED_WAIT_MS) if is_expected else max_wait_ms

    def discard(self, follower_id: int, answer: Callable[[], None]) -> None:
        del self._parked[follower_id][answer]

    def expect(self, follower_ids: Collection[int], now_ms: int) -> None:
        """Answer these followers' parked fetches now, and keep their next waits short, as their metadata may lag."""
        for follower_id in follower_ids:
            self._expected_until_ms[follower_id] = now_ms + EXPECTED_FOR_MS
            for answer in list(self._parked.get(follower_id, ())):
                answer()
