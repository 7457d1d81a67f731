"""Limits the memory of all requests and responses in flight on a node (`queued.max.request.bytes`).

Whatever uses such memory has a `MemoryClaim`. It *reserves* memory before it allocates, and may have to wait. It
*holds* (only counts) what it has allocated already. Requests up to SMALL_BYTES are exempt, and so always served.

Reservations of similar size and the same kind of request wait in one queue. Each queue may have one reservation even
above the limit. So a request that is larger than the limit is served, and large requests do not block smaller ones. A
Produce that waits for followers does not block their Fetch either."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable
from typing import Final

SMALL_BYTES: Final = 32 * 1024
STALL_S: Final = 2
"""The default of `odradek.connections.max.stall.ms`."""
PROGRESS_BYTES_MIN: Final = 128 * 1024
"""A connection that transfers fewer bytes in `odradek.connections.max.stall.ms` counts as stalled."""

_Queue = tuple[int, str]
"""The key of a wait queue: the reservation's size class (a power of four), and the kind of request."""


class MemoryLimit:
    """Counts the memory of requests and responses, grants reservations, and finds stalled connections in a shortage."""

    def __init__(self, limit_bytes: int, stall_s: float | None = None) -> None:
        self.limit_bytes = limit_bytes
        self.stall_s = STALL_S if stall_s is None else stall_s
        self.used_bytes = 0
        self.is_tight = False
        """Whether over half of the limit is used. A partly received request must then reserve its full size."""
        self.stalls = 0
        """The number of connections that were closed for stalling. Each increments it itself."""
        self._waiting: dict[_Queue, dict[MemoryClaim, tuple[int, Callable[[], object]]]] = {}
        self._granted: Counter[_Queue] = Counter()
        self._watched: dict[MemoryClaim, Callable[[], object]] = {}
        self._is_granting = self._is_checking = False

    @property
    def waiters(self) -> int:
        return sum(map(len, self._waiting.values()))

    def _has_room(self, queue: _Queue, more_bytes: int) -> bool:
        return self.used_bytes + more_bytes <= self.limit_bytes or not self._granted[queue]

    def _on_shortage(self) -> None:
        loop = asyncio.get_running_loop()
        if self._waiting and not self._is_granting:
            self._is_granting = True
            loop.call_soon(self._grant_next)
        if not self._is_checking:
            self._is_checking = True
            loop.call_later(self.stall_s, self._find_stalled, {one: one.moved_bytes for one in self._watched})

    def _grant_next(self) -> None:
        """Grant one waiting reservation. Only one per event-loop iteration, because its request is handled at once."""
        self._is_granting = False
        for queue in sorted(self._waiting):
            claim, (size, on_room) = next(iter(self._waiting[queue].items()))
            if self._has_room(queue, size - claim.size):
                claim._leave_queue()
                claim._grant(queue, size)
                on_room()
                return

    def _find_stalled(self, moved_before: dict[MemoryClaim, int]) -> None:
        self._is_checking = False
        if not self._waiting and self.used_bytes <= self.limit_bytes:
            return
        for claim, before in moved_before.items():
            has_stalled = claim in self._watched and claim.moved_bytes - before < PROGRESS_BYTES_MIN
            if has_stalled and claim.size > SMALL_BYTES:
                self._watched[claim]()
        self._on_shortage()


class MemoryClaim:
    """The memory that one request, response or fetcher counts against the limit. It can be reused after `release`."""

    __slots__ = ("_memory", "_queue", "is_reserved", "moved_bytes", "size")

    def __init__(self, memory: MemoryLimit) -> None:
        self._memory = memory
        self._queue: _Queue | None = None
        self.is_reserved = False
        self.size = 0
        self.moved_bytes = 0
        """The bytes that the peer has sent or read, which the holder counts for the detection of stalls."""

    @property
    def is_waiting(self) -> bool:
        return self._queue is not None and not self.is_reserved

    def hold(self, size: int) -> None:
        """Set the claim to `size` bytes without waiting, even if that exceeds the memory limit."""
        memory = self._memory
        used = memory.used_bytes = memory.used_bytes + size - self.size
        self.size = size
        memory.is_tight = 2 * used > memory.limit_bytes
        if memory._waiting or used > memory.limit_bytes:
            memory._on_shortage()

    def reserve(self, size: int, kind: str, on_room: Callable[[], object]) -> bool:
        """Reserve `size` bytes if they fit. Otherwise return False, and call `on_room` once they are reserved.

        To avoid deadlock, the owner of a reservation must not wait for another one of the same `kind`."""
        assert self._queue is None, f"a second reservation, after one in {self._queue}"
        memory, queue = self._memory, (size.bit_length() // 2, kind)
        if queue not in memory._waiting and memory._has_room(queue, size - self.size):
            self._grant(queue, size)
            return True
        self._queue = queue
        memory._waiting.setdefault(queue, {})[self] = size, on_room
        memory._on_shortage()
        return False

    async def reserved(self, size: int, kind: str) -> None:
        has_room = asyncio.Event()
        if not self.reserve(size, kind, has_room.set):
            await has_room.wait()

    def watch(self, on_stall: Callable[[], object]) -> None:
        """Call `on_stall` after each stall timeout in which memory is short and the client transfers too few bytes."""
        self._memory._watched[self] = on_stall

    def unwatch(self) -> None:
        if self._memory._watched.pop(self, None) is not None:
            self.moved_bytes += PROGRESS_BYTES_MIN  # a later wait is not the same stall

    def release(self) -> None:
        """Free the claim's memory, and cancel a reservation that waits."""
        self._leave_queue()
        self.unwatch()
        self.hold(0)

    def _grant(self, queue: _Queue, size: int) -> None:
        self._queue, self.is_reserved = queue, True
        self._memory._granted[queue] += 1
        self.hold(size)

    def _leave_queue(self) -> None:
        memory, queue = self._memory, self._queue
        if queue is None:
            return
        if self.is_reserved:
            memory._granted[queue] -= 1
        else:
            del memory._waiting[queue][self]
            if not memory._waiting[queue]:
                del memory._waiting[queue]
        self._queue, self.is_reserved = None, False
