"""A range of batches for a Fetch response that stays in its segment file until the socket has room for it.

A region holds no file descriptor, so the segment may be truncated or deleted meanwhile. The order of the batches is
checked as they are sent, which needs no extra read. If the segment is gone or the check fails, the rest cannot be sent,
and the client has to fetch again. In a segment where the check has failed before, and for consumers of a compacted log,
a region reads its batch headers first, and ends before a batch that it could not serve.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, nullcontext
from typing import Final

from odradek.proto.kafka.schema import Buffer
from odradek.storage.disk.port import DiskError, MissingFileError, NotCachedError
from odradek.storage.log.log_dir import LogDirectory
from odradek.storage.segment.batch_order import BatchOrder
from odradek.storage.segment.batch_positions import PREFIX_SIZE, measure
from odradek.storage.segment.segments import Segments

_WARMED_BYTES_MAX: Final = 4 * 1024 * 1024
_LOOKED_AT_BATCHES_MAX: Final = 256


class RegionGoneError(Exception):
    """The rest of a Fetch response's records cannot be read: their segment was truncated, deleted or found corrupt."""


class Region:
    """A byte range of a segment that a Fetch response sends piece by piece, like Kafka's FileRecords.

    Its length is the number of bytes that have not been read yet.
    """

    __slots__ = (
        "_end",
        "_generation",
        "_has_waited",
        "_log_dir",
        "_order",
        "_position",
        "_segment",
        "_segments",
        "_skips_empty",
        "_stop",
    )

    def __init__(
        self, log_dir: LogDirectory, segments: Segments, offset: int, positions: range, skips_empty: bool
    ) -> None:
        self._log_dir = log_dir
        self._segments = segments
        self._generation = segments.generation
        self._segment = segment = segments[segments.number_of(offset)]
        self._position, self._stop = positions.start, positions.stop
        self._end = segment.size  # fixed now for the order check, because the segment may grow
        self._order = BatchOrder(len(positions), segment.next_offset)
        self._skips_empty = skips_empty
        self._has_waited = False

    def __len__(self) -> int:
        return self._stop - self._position

    def shorten(self, may_block: bool, *, has_gaps: bool) -> bool:
        """End the unread region before the first batch that it could not send, and return whether it got shorter.

        Such a batch is out of order, or empty and meant for a consumer. Raises DiskError or NotCachedError.
        """
        segment, at = self._segment, self._position
        if not segment.is_irregular and not (self._skips_empty and has_gaps):
            return False
        pread = segment.open().pread if may_block else segment.open().pread_cached
        whole, passed = self._stop, at
        order = BatchOrder(len(self), segment.next_offset)
        try:
            for _ in range(_LOOKED_AT_BATCHES_MAX):
                header = pread(at, min(PREFIX_SIZE, self._end - at))
                if not order.take_header(header):
                    break
                passed = at  # this header confirms the batch before it
                if at == whole or (order.empty and self._skips_empty):
                    break
                at += measure(header)[2]
        except NotCachedError:
            raise NotCachedError(
                segment.log_path, at, min(whole - at, _WARMED_BYTES_MAX) + PREFIX_SIZE
            ) from None
        self._stop = passed
        self._order.left = len(self)
        return passed < whole

    def next_offset(self) -> int:
        """The offset after the last batch, or -1 if it cannot be read."""
        if self._stop == self._segment.size:
            return self._segment.next_offset
        try:
            return measure(self._read(self._stop, PREFIX_SIZE, may_block=True))[0]
        except RegionGoneError:
            return -1

    def take(self, bytes_max: int, on_ready: Callable[[], None] | None = None) -> Buffer:
        """Read and return the next bytes of the region. Raises RegionGoneError.

        With `on_ready`, a read that would wait for the disk returns no bytes, and `on_ready` is called later.
        """
        size = min(bytes_max, len(self))
        with_header = min(size + PREFIX_SIZE, self._end - self._position)
        try:
            data = self._read(self._position, with_header, self._has_waited or on_ready is None)
        except NotCachedError as miss:
            assert on_ready is not None
            self._has_waited = True
            miss.length = min(len(self), _WARMED_BYTES_MAX) + PREFIX_SIZE
            self._log_dir.warm(miss, on_ready)
            return b""
        if not self._order.take(data, size) or (self._order.empty and self._skips_empty):
            self._segment.is_irregular = True
            raise RegionGoneError(f"{self._segment.log_path} has batches that cannot be sent as they are")
        self._has_waited = False
        self._position += size
        return memoryview(data)[:size]

    def _read(self, position: int, size: int, may_block: bool) -> bytes:
        segments, segment = self._segments, self._segment
        if segments.generation != self._generation or segment.base_offset < segments[0].base_offset:
            raise RegionGoneError(f"{segment.log_path} was truncated, moved or deleted")
        try:
            # A segment that was unloaded stays so, or slow readers would displace the segments of others.
            own = segment.file
            with nullcontext(own) if own else closing(self._log_dir.disk.open(segment.log_path)) as file:
                data = (file.pread if may_block else file.pread_cached)(position, size)
        except DiskError as error:
            if not isinstance(error, MissingFileError):
                self._log_dir.on_error(error)
            raise RegionGoneError(str(error)) from None
        if len(data) < size:
            raise RegionGoneError(f"{segment.log_path} ends before byte {position + size}")
        return data
