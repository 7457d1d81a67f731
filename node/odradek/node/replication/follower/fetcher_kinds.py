"""Splits the partitions that a follower copies from one leader among three fetchers, so that slow ones delay no others.

A write with acks=all waits for a whole round of each follower: response, appends, fsync, next request. So partitions
that make a round long have side fetchers, each with its own fetch session. All fetchers share the group commit of the
log directory, so the side fetchers hand it little at a time.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final

NEW_LOGS_MAX: Final = 4
"""The main fetcher creates at most this many logs for one response."""
HAND_OVER_MS: Final = 10
"""The main fetcher's `max_wait_ms` while a side fetcher has partitions. They can only join it between requests."""
LAGGING_BYTES_MIN: Final = 1024 * 1024


class FetcherKind(IntEnum):
    """Which of the three fetchers for a leader copies a partition."""

    MAIN = 0
    """Partitions whose log has reached the leader's high watermark."""
    LAGGING = 1
    """Partitions below the leader's high watermark. A replica outside the ISR begins here."""
    NEW_LOGS = 2
    """Partitions whose first records need new files. Writes wait for them, so they do not queue behind LAGGING."""


class LaggingPace:
    """Adapts `max_bytes` of the lagging fetcher: small, unless it then copies less than twice what is produced."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._bytes = self._copied = self._produced = 0

    def note(self, copied: int, produced: int) -> None:
        """Add how far the follower's log end and the leader's high watermark have moved since the last response."""
        self._copied += copied
        self._produced += produced

    def next_bytes(self) -> int:
        wanted = self._bytes * 2 if self._copied < 2 * self._produced else self._bytes * 3 // 4
        self._bytes = min(max(wanted, LAGGING_BYTES_MIN), self._bytes_max)
        self._copied = self._produced = 0
        return self._bytes
