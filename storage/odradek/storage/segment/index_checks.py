"""Checks single entries of a segment's indexes against the batches that they name.

Index files have no checksum. A power cut can leave one too short or filled with zeros, and any byte can rot. So a
segment checks an entry before it lets the entry decide what is deleted, and rebuilds its indexes if the entry is wrong.
"""

from __future__ import annotations

from typing import Final

from odradek.proto.kafka.record_batch import (
    HEADER_SIZE,
    LOG_OVERHEAD,
    NO_TIMESTAMP,
    BatchHeader,
    parse_header,
    unpack_header,
)
from odradek.storage.disk.port import File
from odradek.storage.segment.batch_positions import measure, walk
from odradek.storage.segment.offset_index import OffsetIndex
from odradek.storage.segment.time_index import TimeIndex

_CHECKED_BYTES_MAX: Final = 64 * 1024
"""How far `do_ends_match` reads behind the time index's last entry. With ascending timestamps it reads far less."""


def is_true_position(file: File, offsets: OffsetIndex, position: int) -> bool:
    """Whether the batch at a position from the offset index is the one that its entry names. 0 needs no entry."""
    if not position:
        return True
    header = _header_at(file, position)
    return header is not None and offsets.has_entry(header.last_offset, position)


def is_false_time(file: File, size: int, offsets: OffsetIndex, entry: tuple[int, int]) -> bool:
    """Whether the batches contradict an entry of the time index. Damaged batches prove nothing against it."""
    timestamp, last_offset = entry
    position, is_readable = walk(file.pread, offsets.lookup(last_offset), size, last_offset)
    if not is_readable:
        return False
    header = _header_at(file, position) if position < size else None
    return header is None or header.last_offset != last_offset or header.max_timestamp != timestamp


def do_ends_match(file: File, size: int, offsets: OffsetIndex, times: TimeIndex) -> bool:
    """Whether the last entry of each index is true, and the time index reaches as far as the offset index."""
    time_entry = times.last_entry
    if time_entry is not None and is_false_time(file, size, offsets, time_entry):
        return False
    offset_entry = offsets.last_entry
    if offset_entry is None:
        return True
    last_offset, position = offset_entry
    header = _header_at(file, position)
    if header is None or header.last_offset != last_offset:
        return False
    indexed_ms, indexed_offset = time_entry or (NO_TIMESTAMP, offsets.base_offset)
    if is_newer(header, indexed_ms):
        return False
    # With timestamps out of order, only an earlier batch shows that the time index has lost its end.
    start = offsets.lookup(indexed_offset)
    between_bytes = min(position - start, _CHECKED_BYTES_MAX)
    return not between_bytes or not _has_newer(file.pread(start, between_bytes), indexed_ms)


def _has_newer(batches: bytes, timestamp: int) -> bool:
    """Whether a batch before any damage has a record that is newer than `timestamp`. The last one may be cut off."""
    position = 0
    last_position = len(batches) - HEADER_SIZE
    expected_offset = None
    while position <= last_position:
        offset, length, _, _, _, _, delta, _, newest_ms, _, _, _, _ = unpack_header(batches, position)
        size = length + LOG_OVERHEAD
        if size < HEADER_SIZE or expected_offset not in (None, offset):
            return False
        if newest_ms > timestamp and size > HEADER_SIZE:
            return True
        position += size
        expected_offset = offset + delta + 1
    return False


def is_newer(header: BatchHeader, timestamp: int) -> bool:
    """Whether a batch has a record that is newer than `timestamp`."""
    return header.size > HEADER_SIZE and header.max_timestamp > timestamp


def _header_at(file: File, position: int) -> BatchHeader | None:
    data = file.pread(position, HEADER_SIZE)
    if len(data) < HEADER_SIZE:
        return None
    _, _, size = measure(data)
    return parse_header(data) if size else None
