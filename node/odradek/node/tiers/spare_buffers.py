"""Keeps the buffers of finished uploads for the next ones.

A new buffer has a page fault for every 4 KiB, which costs the event loop more than reading and checking the records.
"""

from __future__ import annotations

from typing import Final

from odradek.node.runtime.deadline_timer import NewTimer
from odradek.node.runtime.memory_limit import MemoryClaim, MemoryLimit

KEPT_MS: Final = 5_000


class SpareBuffers:
    """The unused buffers of one broker. They count against its memory limit, and each is freed after `KEPT_MS`."""

    def __init__(self, memory: MemoryLimit, new_timer: NewTimer) -> None:
        self._claim = MemoryClaim(memory)
        self._spare: list[tuple[int, bytearray]] = []
        """Each with the time at which it is freed. The earliest comes first."""
        self._timer = new_timer(self._free_unused)

    def stop(self) -> None:
        self._timer.cancel()

    def take(self) -> bytearray:
        """Return a buffer of any length and content, which the caller then counts against the memory limit."""
        return self._remove(-1) if self._spare else bytearray()

    def give(self, buffer: bytearray) -> None:
        """Keep a buffer, unless a request that the store has given up is still sending from it."""
        try:
            buffer.pop()  # Python refuses this while any view of the buffer exists
        except BufferError:
            return
        until_ms = self._timer.monotonic_ms() + KEPT_MS
        self._spare.append((until_ms, buffer))
        self._claim.hold(self._claim.size + len(buffer))
        self._timer.schedule(until_ms)

    def _remove(self, index: int) -> bytearray:
        _, buffer = self._spare.pop(index)
        self._claim.hold(self._claim.size - len(buffer))
        return buffer

    def _free_unused(self, now_ms: int) -> int | None:
        while self._spare:
            until_ms, _ = self._spare[0]
            if until_ms > now_ms:
                return until_ms
            self._remove(0)
        return None
