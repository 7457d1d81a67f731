"""Counts the large requests of one connection against the memory limit, from their first bytes until their response.

A partly received request counts with the bytes that have arrived. Before it is handled, its whole estimated memory must
be reserved. Once half of the limit is used, that reservation is needed before more of it is read, so that half-received
requests cannot fill the limit and block each other."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from odradek.node.runtime.memory_limit import SMALL_BYTES, MemoryClaim, MemoryLimit
from odradek.proto.kafka.frames import FrameReader, keep

Cost = Callable[[memoryview, int], tuple[int, str]]
"""Given a request's first bytes and its size, returns the bytes to reserve and the kind of queue to wait in."""


class Inbox:
    """The memory reservations for the large requests of one connection."""

    def __init__(self, memory: MemoryLimit, cost: Cost, on_room: Callable[[], None]) -> None:
        self._memory = memory
        self._cost = cost
        self._on_room = on_room
        self._next = MemoryClaim(memory)  # for the bytes that are received and not handled yet
        self._in_work: deque[tuple[int, MemoryClaim]] = deque()  # with the number of the request
        self.frame: memoryview | None = None
        """A completely received request that waits for its memory reservation."""

    @property
    def is_waiting(self) -> bool:
        return self._next.is_waiting

    @property
    def is_reserved(self) -> bool:
        return self._next.is_reserved

    @property
    def is_idle(self) -> bool:
        """Whether no request has memory that its response must release."""
        return not self._in_work

    def admit(self, frame: memoryview, number: int) -> bool:
        """Reserve memory for a received request. If False, it is kept, and `on_room` is called when it fits."""
        if not (self._next.is_reserved or self._next.reserve(*self._cost(frame, len(frame)), self._on_room)):
            self.frame = keep(frame)
            return False
        self._next.unwatch()
        self._in_work.append((number, self._next))
        self.frame, self._next = None, MemoryClaim(self._memory)
        return True

    def on_answered(self, count: int) -> None:
        """Release the memory of the connection's first `count` requests, which have their responses."""
        while self._in_work and self._in_work[0][0] < count:
            self._in_work.popleft()[1].release()

    def on_read(self, size: int) -> None:
        self._next.moved_bytes += size

    def count(self, reader: FrameReader, on_stall: Callable[[], None] | None) -> None:
        """Count buffered bytes against the memory limit. Any `on_stall` is called if the client stops sending."""
        claim = self._next
        received, size = reader.partial_frame()
        if not claim.is_reserved:
            claim.hold(reader.kept_bytes + len(self.frame or b""))
            if self._memory.is_tight and len(received) > SMALL_BYTES and not claim.is_waiting:
                claim.reserve(*self._cost(received, size), self._on_room)
        if on_stall is not None and claim.size and not claim.is_waiting:
            claim.watch(on_stall)
        else:
            claim.unwatch()

    def close(self) -> None:
        self._next.release()
        while self._in_work:
            self._in_work.pop()[1].release()
