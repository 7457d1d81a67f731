"""A range of batches for a Fetch response that stays in its segment file until the socket has room for it.

A region holds no file descriptor, so the segment may be truncated or deleted meanwhile. The batches' order and CRCs are
checked as they are sent. If the segment is gone or a check fails, the rest cannot be sent, and the client has to fetch
again. In a segment where a check has failed before, and for consumers of a compacted log, a region reads its batch
headers first, and ends before a batch that it could not serve.

`take` copies bytes. `send` uses `sendfile`, after which the socket refers to the file's pages until the client has read
them. Deletion and compaction leave these pages as they are. A truncation zeroes the rest of the last page, and the next
append would fill it with other records. So only records below the high watermark are sent that way, and a log that is
truncated below it, as after an unclean election, goes on in a new segment. The client then finds zeros where a batch
should begin, and never a mix of two records.

Limit: if the node has restarted with an older high watermark, or repairs a damaged log, only the CRC protects such a
client, as in Kafka.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from typing import Final, TypeVar

from odradek.proto.kafka.schema import Buffer
from odradek.storage.directory.log_dir import LogDirectory
from odradek.storage.disk.port import DiskError, File, MissingFileError, NotCachedError
from odradek.storage.segment.batch_order import BatchOrder
from odradek.storage.segment.batch_positions import PREFIX_SIZE, measure
from odradek.storage.segment.segments import Segments

_WARMED_BYTES_MAX: Final = 4 * 1024 * 1024
_LOOKED_AT_BATCHES_MAX: Final = 256
_CHECKED_BYTES: Final = 256 * 1024

T = TypeVar("T")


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
        "_start",
        "_stop",
        "is_committed",
    )

    def __init__(
        self,
        log_dir: LogDirectory,
        segments: Segments,
        offset: int,
        positions: range,
        skips_empty: bool,
        end_offset: int,
        high_watermark: int,
        verifies: bool,
    ) -> None:
        self._log_dir = log_dir
        self._segments = segments
        self._generation = segments.generation
        segment = segments[segments.number_of(offset)]
        self._segment = segment
        self._start = positions.start
        self._position = positions.start
        self._stop = positions.stop
        self._end = segment.size  # fixed now for the order check, because the segment may grow
        verifies = verifies and not segment.trusted.covers(self._start, self._stop)
        self._order = BatchOrder(len(positions), segment.next_offset, verifies)
        self._skips_empty = skips_empty
        self._has_waited = False
        self.is_committed = min(end_offset, segment.next_offset) <= high_watermark
        """Whether all records are known to be below the high watermark, which `send` requires."""

    def __len__(self) -> int:
        return self._stop - self._position

    def shorten(self, may_block: bool, *, has_gaps: bool) -> bool:
        """End the unread region before the first batch that it could not send, and return whether it got shorter.

        Such a batch is out of order, or empty and meant for a consumer. In a corrupt segment, it is also any that
        is not verified. Raises DiskError or NotCachedError.
        """
        segment = self._segment
        at = self._position
        if segment.is_corrupt and self._order.verifies:
            self._stop = at
            return True
        if not segment.is_irregular and not (self._skips_empty and has_gaps):
            return False
        pread = segment.open().pread if may_block else segment.open().pread_cached
        whole = self._stop
        passed = at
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
            self._segment.trusted.on_cache_miss(miss.offset + miss.length)
            self._log_dir.warm(miss, on_ready)
            return b""
        checked = len(self) - self._order.left  # `send` checks ahead
        if checked < size:
            self._check(data[checked:], size - checked)
        self._has_waited = False
        self._position += size
        return memoryview(data)[:size]

    def send(self, socket: int, bytes_max: int) -> int:
        """Send the next bytes of the region to a non-blocking socket, and return how many. Raises RegionGoneError.

        Returns 0 if they are not in the page cache, or if the socket is full or broken. The caller then uses `take`.
        """
        assert self.is_committed, f"{self._segment.log_path} may be truncated before byte {self._stop}"
        sent = self._with_file(self._send, socket, min(bytes_max, len(self)))
        self._position += sent
        self._has_waited = self._has_waited and not sent
        return sent

    def _send(self, file: File, socket: int, size: int) -> int:
        order = self._order
        stop = self._stop
        if not file.is_cached(self._position, size):
            return 0
        until = self._position + size
        while stop - order.left < until:
            at = stop - order.left if order.verifies else order.skip_large(file.pread, stop, until)
            count = min(order.left, _CHECKED_BYTES, max(1, until - at))
            self._check(file.pread(at, min(count + PREFIX_SIZE, self._end - at)), count)
        return file.send(socket, self._position, size)

    def _check(self, data: bytes, size: int) -> None:
        """Check the next `size` bytes, before any of them is sent. Raises RegionGoneError."""
        order = self._order
        segment = self._segment
        is_intact = order.take(data, size)
        if not is_intact or (order.empty and self._skips_empty):
            segment.is_irregular = True
            segment.is_corrupt |= not is_intact
            raise RegionGoneError(f"{segment.log_path} has batches that cannot be sent as they are")
        if order.verifies and not order.left:
            segment.trusted.add(self._start, self._stop, segment.size)

    def _read(self, position: int, size: int, may_block: bool) -> bytes:
        data: bytes = self._with_file(
            lambda file: (file.pread if may_block else file.pread_cached)(position, size)
        )
        if len(data) < size:
            raise RegionGoneError(f"{self._segment.log_path} ends before byte {position + size}")
        return data

    def _with_file(self, use: Callable[..., T], *arguments: int) -> T:
        segments = self._segments
        segment = self._segment
        if segments.generation != self._generation or segment.base_offset < segments[0].base_offset:
            raise RegionGoneError(f"{segment.log_path} was truncated, moved or deleted")
        try:
            if segment.file is not None:
                return use(segment.file, *arguments)
            # A segment that was unloaded stays so, or slow readers would displace the segments of others.
            with closing(self._log_dir.disk.open(segment.log_path)) as file:
                return use(file, *arguments)
        except DiskError as error:
            if not isinstance(error, MissingFileError):
                self._log_dir.on_error(error)
            raise RegionGoneError(str(error)) from None
