"""Buffers the responses of one connection that do not fit into its socket yet.

They are written in pieces, as fast as the client reads. Records are read from their file only for the next piece. So a
consumer that fetches 50 MB and does not read costs the memory of one piece.

On a plain socket, committed records leave by `sendfile`, which bypasses the transport and so must wait until its buffer
is empty. Whenever `sendfile` cannot go on, a short piece is copied to the transport instead. Like any piece, it
pauses the connection if the socket is full, waits for the disk, and reports errors."""

from __future__ import annotations

import asyncio
import os
import sys
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final, TypeGuard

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
_SHORT_PIECE_BYTES: Final = SMALL_BYTES + 1
"""Just above the transport's high-water mark, so that uvloop writes it at once, or else pauses the connection."""
_PIECE_PARTS_MAX: Final = 64
_PART_OBJECT_BYTES: Final = 100


class Outbox:
    """The queue of a connection's unsent response parts. It counts against the memory limit until `close`."""

    def __init__(self, memory: MemoryLimit, buffered_bytes: int, *, has_sendfile: bool) -> None:
        self._has_sendfile = has_sendfile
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
                if self._has_sendfile and _is_for_sendfile(part):
                    room = min(room, _SHORT_PIECE_BYTES)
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


def sendfile_socket(transport: asyncio.BaseTransport) -> int:
    """Return the descriptor for `send_file`. It is -1 with TLS, in the simulation, and on systems other than Linux."""
    is_plain = type(transport).__name__ in ("TCPTransport", "_SelectorSocketTransport")
    return transport.get_extra_info("socket").fileno() if is_plain and sys.platform == "linux" else -1


def send_file(transport: asyncio.Transport, socket: int, parts: deque[Part]) -> int:
    """If the parts begin with a long region of committed records, or with its header, send a piece past the transport.

    Removes what was sent from `parts`, and returns its size. Raises RegionGoneError."""
    head = parts[0]
    region = head if isinstance(head, Region) or len(parts) == 1 else parts[1]
    if socket < 0 or not _is_for_sendfile(region):
        return 0
    if transport.is_closing() or transport.get_write_buffer_size():  # a closed socket's number is reused
        return 0
    sent = 0
    if not isinstance(head, Region):
        with suppress(OSError):  # the transport meets the error too
            sent = os.write(socket, head)
        if sent < len(head):
            parts[0] = memoryview(head)[sent:]
            return sent
        parts.popleft()
    sent += region.send(socket, _LARGE_PIECE_BYTES)
    if not region:
        parts.popleft()
    return sent


def _is_for_sendfile(part: Part) -> TypeGuard[Region]:
    """Whether a part is committed, and too long to be worth sharing a write with its neighbours."""
    return isinstance(part, Region) and part.is_committed and len(part) > 2 * _SHORT_PIECE_BYTES
