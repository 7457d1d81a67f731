"""Splits a byte stream into Kafka's length-prefixed frames, without changing any byte."""

from __future__ import annotations

from struct import Struct

_LENGTH = Struct(">i")
FRAME_BYTES_MAX = 128 * 1024 * 1024


class FrameError(ValueError):
    """The stream is not Kafka's: a frame's length is negative, or larger than any broker accepts."""


class Cutter:
    """Splits one direction of a connection into frames, buffering the incomplete one."""

    __slots__ = ("_rest",)

    def __init__(self) -> None:
        self._rest = bytearray()

    @property
    def rest(self) -> int:
        """The number of buffered bytes of an incomplete frame."""
        return len(self._rest)

    def feed(self, data: bytes) -> list[bytes]:
        """Add data and return the completed frames, each with its length prefix. Raises FrameError."""
        rest = self._rest
        if not rest and len(data) >= 4 and _LENGTH.unpack_from(data)[0] == len(data) - 4:
            return [data]
        rest += data
        frames: list[bytes] = []
        start, end = 0, len(rest)
        while end - start >= 4:
            (size,) = _LENGTH.unpack_from(rest, start)
            if not 0 <= size <= FRAME_BYTES_MAX:
                raise FrameError(f"a frame of {size} bytes")
            if end - start - 4 < size:
                break
            frames.append(bytes(rest[start : start + 4 + size]))
            start += 4 + size
        del rest[:start]
        return frames

    def take_rest(self) -> bytes:
        """Remove and return the bytes of the incomplete frame."""
        rest = bytes(self._rest)
        self._rest.clear()
        return rest
