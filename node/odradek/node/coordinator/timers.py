"""Keeps deadlines by key, optimized for session timeouts, which each heartbeat postpones and which rarely expire.

Postponing a deadline is a dictionary write. Its heap entry stays, and when that entry comes up, the key is pushed again
with its true deadline. Only a deadline that moves earlier costs a push at once.

Invariant: every key has a heap entry no later than its deadline, so `next_deadline_ms` may be early but never late.
"""

from __future__ import annotations

import heapq
from collections.abc import Hashable
from typing import Final, Generic, TypeVar

from odradek.common.slices import Steps, release

K = TypeVar("K", bound=Hashable)

_STALE_MAX: Final = 200
"""The most heap entries of cancelled or moved deadlines that one call skips."""


class Timers(Generic[K]):
    """Holds at most one deadline per key, in monotonic milliseconds. The caller passes the time in."""

    __slots__ = ("_deadline_of", "_heap", "_sequence", "_slot_of")

    def __init__(self) -> None:
        self._deadline_of: dict[K, int] = {}
        self._slot_of: dict[K, int] = {}
        self._heap: list[tuple[int, int, K]] = []
        self._sequence = 0

    def __len__(self) -> int:
        return len(self._deadline_of)

    def set(self, key: K, deadline_ms: int) -> None:
        self._deadline_of[key] = deadline_ms
        slot_ms = self._slot_of.get(key)
        if slot_ms is None or deadline_ms < slot_ms:
            self._push(key, deadline_ms)

    def deadline_of(self, key: K) -> int | None:
        return self._deadline_of.get(key)

    def cancel(self, key: K) -> None:
        # The heap entry stays behind until its time comes; `_slot_of` keeps it usable if the key returns.
        self._deadline_of.pop(key, None)

    def release(self) -> Steps[None]:
        """Free all deadlines, yielding to the event loop. The object must not be used meanwhile."""
        for by_key in (self._deadline_of, self._slot_of):
            while by_key:
                by_key.popitem()
                yield
        yield from release(self._heap)

    @property
    def next_deadline_ms(self) -> int | None:
        """When to call `pop_due` next, or None without deadlines. Drops cancelled entries from the top of the heap."""
        heap, stale = self._heap, 0
        while heap and stale < _STALE_MAX:
            slot_ms, _, key = heap[0]
            if key in self._deadline_of and self._slot_of.get(key) == slot_ms:
                return slot_ms
            self._drop_front()
            stale += 1
        return heap[0][0] if heap else None

    def pop_due(self, now_ms: int) -> K | None:
        """Remove and return the earliest key whose deadline is at or before `now_ms`, or None. It may also return None
        after skipping many stale heap entries, so call it again while `next_deadline_ms` is due."""
        heap = self._heap
        for _ in range(_STALE_MAX):
            if not heap or heap[0][0] > now_ms:
                break
            slot_ms, _, key = self._drop_front()
            deadline_ms = self._deadline_of.get(key)
            if deadline_ms is None or self._slot_of.get(key, slot_ms) < slot_ms:
                continue
            if deadline_ms > now_ms:
                if key not in self._slot_of:
                    self._push(key, deadline_ms)
                continue
            del self._deadline_of[key]
            return key
        return None

    def _push(self, key: K, deadline_ms: int) -> None:
        self._sequence += 1
        self._slot_of[key] = deadline_ms
        heapq.heappush(self._heap, (deadline_ms, self._sequence, key))

    def _drop_front(self) -> tuple[int, int, K]:
        entry = heapq.heappop(self._heap)
        if self._slot_of.get(entry[2]) == entry[0]:
            del self._slot_of[entry[2]]
        return entry
