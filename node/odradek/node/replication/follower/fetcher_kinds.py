"""Which partitions of one leader a follower fetches together, and how much of them at a time. Pure.

A write with acks=all waits for a whole round of each follower: response, appends, sync, next request. So partitions
that make a round long are fetched on other *tracks*. Each track has its own fetch session and its own rounds.

All tracks share the group commit of the log directory, so the side tracks hand it little at a time.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final

NEW_LOGS_MAX: Final = 4
"""The logs that one round of the main track creates."""
HAND_OVER_MS: Final = 10
"""`max_wait_ms` of the main track while a side track has partitions. They can only join it between two requests."""
LAGGING_BYTES_MIN: Final = 1024 * 1024


class FetcherKind(IntEnum):
    MAIN = 0
    """Partitions whose log has reached the leader's high watermark."""
    LAGGING = 1
    """Those below it. A replica outside the ISR begins here."""
    NEW_LOGS = 2
    """Those whose first records need files. Writes wait for them, so they do not queue behind lagging partitions."""


class LaggingPace:
    """`max_bytes` of the lagging track: small, unless the follower then copies less than twice what is produced."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._bytes = self._copied = self._produced = 0

    def note(self, copied: int, produced: int) -> None:
        """How far the log end here and the leader's high watermark have moved since a partition's last answer."""
        self._copied += copied
        self._produced += produced

    def next_bytes(self) -> int:
        wanted = self._bytes * 2 if self._copied < 2 * self._produced else self._bytes * 3 // 4
        self._bytes = min(max(wanted, LAGGING_BYTES_MIN), self._bytes_max)
        self._copied = self._produced = 0
        return self._bytes
