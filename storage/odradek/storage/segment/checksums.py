"""Verifies the checksums of batches that are read from a segment, and remembers which bytes need no second look.

A disk can change a byte at any time, and librdkafka checks no CRC by default. So a read verifies its batches, unless
their bytes have been in the page cache ever since they were verified, or since they were appended for a reader.

The kernel does not say when it drops a page. A segment therefore forgets what it trusts when a read misses the page
cache, when it is unloaded, and at each check of retention. A response that has begun is not verified afterwards.
"""

from __future__ import annotations

import struct
import sys
from typing import Final

from google_crc32c import extend, value

from odradek.proto.kafka.record_batch import LOG_OVERHEAD, OFFSET_OF_ATTRIBUTES

_LENGTH_AND_CRC: Final = struct.Struct(">8xi5xI")
_NOT_FOLLOWED: Final = sys.maxsize


class TrustedBytes:
    """The positions in a segment whose batches may be served without being verified.

    They are one run of verified reads, and all that is appended after a read. Readers at several places in old records
    displace each other's run, which only makes them verify again."""

    __slots__ = ("_verified", "followed_from")

    def __init__(self) -> None:
        self._verified = range(0)
        self.followed_from = _NOT_FOLLOWED
        """The segment's size at its first read. Later bytes were verified when they were appended."""

    def covers(self, start: int, stop: int) -> bool:
        if start >= self.followed_from:
            return True
        return self._verified.start <= start and min(stop, self.followed_from) <= self._verified.stop

    def add(self, start: int, stop: int, segment_size: int) -> None:
        """Trust the batches between two positions, which were just verified, and all that are appended from now on."""
        known = self._verified
        if known.start <= stop and start <= known.stop:
            start = min(start, known.start)
            stop = max(stop, known.stop)
        self._verified = range(start, stop)
        self.followed_from = min(self.followed_from, segment_size)

    def on_cache_miss(self, stop: int) -> None:
        """Forget what is about to come from the disk, with its neighbours. `stop` is where the missed bytes end."""
        self._verified = range(0)
        if stop > self.followed_from:
            self.followed_from = _NOT_FOLLOWED

    def forget(self) -> None:
        self._verified = range(0)
        self.followed_from = _NOT_FOLLOWED


class BatchChecksums:
    """Verifies the CRCs of the batches of one read, fed in the pieces that have passed `BatchOrder`."""

    __slots__ = ("_crc", "_start", "_stop", "_stored")

    def __init__(self) -> None:
        # The batch that the last piece has left unfinished. Its positions count from the start of the next piece.
        self._start = 0
        self._stop = 0
        self._crc = 0
        self._stored = 0

    def take(self, data: bytes, size: int) -> bool:
        """Return whether each batch that ends in the next `size` bytes is intact.

        `data` also has the rest of a header that begins in them."""
        start = self._start
        stop = self._stop
        stored = self._stored
        crc = extend(self._crc, data[start : min(stop, size)])
        unpack = _LENGTH_AND_CRC.unpack_from
        while stop < size:
            if crc != stored:
                return False
            length, stored = unpack(data, stop)
            start = stop + OFFSET_OF_ATTRIBUTES
            stop += LOG_OVERHEAD + length
            crc = value(data[start : stop if stop < size else size])
        self._start = max(start - size, 0)
        self._stop = stop - size
        self._crc = crc
        self._stored = stored
        return stop > size or crc == stored
