"""Checks single entries of a segment's indexes against the batches that they name.

Index files have no checksum. A power cut can leave one too short or filled with zeros, and any byte can rot. So a
segment checks an entry before it lets the entry decide what is deleted, and rebuilds its indexes if the entry is wrong.
"""

from __future__ import annotations

from odradek.proto.kafka.record_batch import HEADER_SIZE, BatchHeader, parse_header
from odradek.storage.disk.port import File
from odradek.storage.segment.batch_positions import measure, walk
from odradek.storage.segment.offset_index import OffsetIndex
from odradek.storage.segment.time_index import TimeIndex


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
    indexed_ms = -1 if time_entry is None else time_entry[0]
    return not is_newer(header, indexed_ms)


def is_newer(header: BatchHeader, timestamp: int) -> bool:
    """Whether a batch has a record that is newer than `timestamp`."""
    return header.size > HEADER_SIZE and header.max_timestamp > timestamp


def _header_at(file: File, position: int) -> BatchHeader | None:
    data = file.pread(position, HEADER_SIZE)
    if len(data) < HEADER_SIZE:
        return None
    _, _, size = measure(data)
    return parse_header(data) if size else None
