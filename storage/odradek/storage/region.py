"""Batches that a read has found but not copied. They stay in their file until a socket has room for them.

A region has no descriptor, and does not keep its segment from being truncated or deleted. Then the rest is gone.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, nullcontext
from typing import TYPE_CHECKING, Final

from odradek.storage.batch_places import PLACE_SIZE, measure
from odradek.storage.disk import DiskError, MissingFileError, NotCachedError

if TYPE_CHECKING:
    from odradek.storage.local_log import LocalLog

_WARMED_BYTES_MAX: Final = 4 * 1024 * 1024


class RegionGoneError(Exception):
    """The rest of a region cannot be read."""


class Region:
    """Its length is that of the bytes which have not been taken."""

    __slots__ = ("_generation", "_has_waited", "_log", "_position", "_segment", "_stop")

    def __init__(self, log: LocalLog, offset: int, positions: range) -> None:
        self._log = log
        self._generation = log.generation
        self._segment = log.segments[log.segments.number_of(offset)]
        self._position, self._stop = positions.start, positions.stop
        self._has_waited = False

    def __len__(self) -> int:
        return self._stop - self._position

    def next_offset(self) -> int:
        """The offset after the last batch, or -1 if it cannot be read."""
        if self._stop == self._segment.size:
            return self._segment.next_offset
        try:
            return measure(self._read(self._stop, PLACE_SIZE, may_block=True))[0]
        except RegionGoneError:
            return -1

    def take(self, bytes_max: int, on_ready: Callable[[], None] | None = None) -> bytes:
        """The next bytes. Raises RegionGoneError.

        With `on_ready`, a read that would wait for the disk returns no bytes, and calls that later.
        """
        try:
            data = self._read(self._position, min(bytes_max, len(self)), self._has_waited or on_ready is None)
        except NotCachedError as miss:
            assert on_ready is not None
            self._has_waited = True
            miss.length = min(len(self), _WARMED_BYTES_MAX)
            self._log.home.warm(miss, on_ready)
            return b""
        self._has_waited = False
        self._position += len(data)
        return data

    def _read(self, position: int, size: int, may_block: bool) -> bytes:
        log, segment = self._log, self._segment
        if log.generation != self._generation or segment.base_offset < log.segments[0].base_offset:
            raise RegionGoneError(f"{segment.log_path} was truncated, moved or deleted")
        try:
            # A segment that was unloaded stays so, or slow readers would displace the segments of others.
            own = segment.file
            with nullcontext(own) if own else closing(log.home.disk.open(segment.log_path)) as file:
                data = (file.pread if may_block else file.pread_cached)(position, size)
        except DiskError as error:
            if not isinstance(error, MissingFileError):
                log.home.on_error(error)
            raise RegionGoneError(str(error)) from None
        if len(data) < size:
            raise RegionGoneError(f"{segment.log_path} ends before byte {position + size}")
        return data
