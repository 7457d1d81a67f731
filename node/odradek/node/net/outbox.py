"""Buffers the responses of one connection that do not fit into its socket yet.

They are written in pieces, as fast as the client reads. Records are read from their file only for the next piece. So a
consumer that fetches 50 MB and does not read costs the memory of one piece."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

from odradek.node.runtime.memory_limit import SMALL_BYTES, MemoryClaim, MemoryLimit
from odradek.proto.kafka.schema import Buffer
from odradek.storage.log.region import Region

Part = Buffer | Region

DIRECT_BYTES_MAX: Final = 512 * 1024
"""A response up to this size is written at once, so all its records must be in memory rather than in a file."""
PIECE_BYTES: Final = 256 * 1024
_LARGE_PIECE_BYTES: Final = 1024 * 1024 + 4096
"""A piece that fits a consumer's default 1 MiB for one partition, with headers. One write is cheaper than four."""
_LARGE_PIECES_BELOW_USED_BYTES: Final = 8 * 1024 * 1024
_PIECE_PARTS_MAX: Final = 64
_PART_OBJECT_BYTES: Final = 100


class Outbox:
    """The queue of a connection's unsent response parts. It counts against the memory limit until `close`."""

    def __init__(self, memory: MemoryLimit, buffered_bytes: int) -> None:
        self.parts: deque[Part] = deque()
        self._piece_bytes = PIECE_BYTES
        if memory.is_tight:
            self._piece_bytes = 2 * SMALL_BYTES
        elif memory.used_bytes < _LARGE_PIECES_BELOW_USED_BYTES:
            self._piece_bytes = _LARGE_PIECE_BYTES
        self.claim = MemoryClaim(memory)
        self.claim.hold(max(buffered_bytes, self._piece_bytes))
        self.reservations: list[MemoryClaim] = []
        """The memory reservations of the queued responses, which are released when all have been sent."""

    def close(self) -> None:
        for claim in self.claim, *self.reservations:
            claim.release()

    def add(self, parts: Sequence[Part]) -> None:
        self.parts += parts
        copied = sum([len(part) for part in parts if type(part) is not Region])
        self.claim.hold(self.claim.size + copied + _PART_OBJECT_BYTES * len(parts))

    def next_piece(self, on_ready: Callable[[], None]) -> tuple[list[Buffer], bool]:
        """Dequeue the next buffers to write. Also return whether the rest must first be read from disk; `on_ready` is
        then called when it has been. Raises RegionGoneError if the records can no longer be read."""
        parts, room = self.parts, self._piece_bytes
        piece: list[Buffer] = []
        while parts and room and len(piece) < _PIECE_PARTS_MAX:
            if 2 * room < self._piece_bytes and len(parts[0]) > room:
                break  # splitting the part here would cost one more read
            part = parts.popleft()
            rest: Part = b""
            if isinstance(part, Region):
                part, rest = part.take(room, on_ready), part
            elif len(part) > room:
                part, rest = memoryview(part)[:room], memoryview(part)[room:]
            if rest:
                parts.appendleft(rest)
                if not part:
                    return piece, True
            piece.append(part)
            room -= len(part)
        return piece, False
