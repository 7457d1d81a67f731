"""The lists of parked requests, as in Kafka's purgatory: writes wait for an offset, and fetches for new records.

The lists return the waiters that are due and never call them. Adding and removing cost a few dictionary operations, and
a partition that nobody waits for holds nothing.
"""

from __future__ import annotations

from typing import Final, Generic, TypeVar

from odradek.common.slices import Steps

W = TypeVar("W")
P = TypeVar("P")
_PARTITIONS_PER_STEP: Final = 32

# The changes of a watched partition. They are flags, because several may happen in one turn of the event loop.
APPENDED: Final = 1
"""Records were appended above the high watermark. Followers wait for this."""
HW_ADVANCED: Final = 2
"""The high watermark advanced. Consumers wait for this."""
START_MOVED: Final = 4
"""The log start offset advanced."""
INVALIDATED: Final = 8
"""The partition was deleted, went offline, or has another leader or leader epoch."""
RECONFIGURED: Final = 16
"""The log has other settings. Share groups wait for this."""


class OffsetWaiters(list[tuple[int, W]]):
    """The requests that wait until one partition has reached their end offset. None overtakes an earlier one.

    It is no deque, because that takes 600 bytes, and there are three for each of thousands of partitions."""

    __slots__ = ()

    def advance(self, offset: int) -> list[W]:
        """Remove and return the first waiters whose end offset is not above `offset`."""
        passed: list[W] = []
        while self and self[0][0] <= offset:
            passed.append(self.pop(0)[1])
        return passed

    def take_all(self) -> list[W]:
        everyone = [waiter for _, waiter in self]
        self.clear()
        return everyone


class PartitionWatchers(Generic[P, W]):
    """A two-way index of which Fetch requests and fetch sessions watch which partitions."""

    __slots__ = ("_partitions_of", "by_partition")

    def __init__(self) -> None:
        self.by_partition: dict[P, dict[W, None]] = {}
        self._partitions_of: dict[W, dict[P, None]] = {}

    def __len__(self) -> int:
        return len(self._partitions_of)

    def add(self, watcher: W, partition: P) -> None:
        self._partitions_of.setdefault(watcher, {})[partition] = None
        self.by_partition.setdefault(partition, {})[watcher] = None

    def remove(self, watcher: W, partition: P) -> None:
        watched = self._partitions_of.get(watcher)
        if watched is not None and partition in watched:
            del watched[partition]
            self._forget(partition, watcher)
            if not watched:
                del self._partitions_of[watcher]

    def discard(self, watcher: W) -> Steps[None]:
        """Remove a watcher from all its partitions. Until the end it may still be notified."""
        for number, partition in enumerate(self._partitions_of.pop(watcher, ()), 1):
            self._forget(partition, watcher)
            if not number % _PARTITIONS_PER_STEP:
                yield

    def _forget(self, partition: P, watcher: W) -> None:
        watchers = self.by_partition[partition]
        del watchers[watcher]
        if not watchers:
            del self.by_partition[partition]
