"""Remembers which bytes of a segment a read may serve without verifying their checksums (`batch_order`).

A disk can change a byte at any time, and librdkafka checks no CRC by default. So a read verifies its batches, unless
their bytes have been in the page cache ever since they were verified, or since they were appended for a reader.
A follower does not count as one, or a replicated log would be trusted before any client has read it.

The kernel does not say when it drops a page. A segment therefore forgets what it trusts when a read misses the page
cache, and at each check of retention. A response that has begun is not verified afterwards.
"""

from __future__ import annotations

import sys
from typing import Final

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
