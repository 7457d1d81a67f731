"""Detects *damage*: records that were synced to disk and are now corrupt or missing.

Losing unsynced records in a power cut is no damage: `recovery` truncates the log there. A damaged log keeps all that is
left, and reports the first lost offset (`PartitionLog.damaged_offset`). The cases are:

* The first segments are missing: the checkpointed log start offset is lower. The log keeps that start offset.
* A segment in the middle is missing: its index or snapshot files remain. The log keeps the segments after it.
* The end of the log is missing: the recovery point is higher. New records are appended at the recovery point.
* The log's directory is missing: the checkpoint files still name it. The log is empty.
* The log's directory names another topic id, which may be corrupt. It is set aside, and the log is empty.
* Bytes below the recovery point are corrupt: after a crash, the newest 64 MiB of each log directory are checked.
* Other bytes are corrupt or missing: a read finds no batch, batches out of order or a wrong checksum
  (`batch_order`), or a follower rejects what it fetched. In these two cases the log keeps its files as they are.
* Indexes, leader epochs or producer snapshots are missing or contradict the batches, or the topic id is missing or
  unreadable: they are rebuilt.

A read of lost records gives CORRUPT_MESSAGE. These checks add no reads to the start of a node.

Not detected: the loss of records after the last recovery point, which is checkpointed once a minute. A lost closed
segment of which the journal restores a part is missed only by a read. If the first or last batch of a leader epoch is
corrupted to the neighbouring epoch, that shows only when a follower's Fetch ends with it, or when recovery after a
crash compares it with the epoch checkpoint, which a power cut may have lost.

Once another replica has the lost records, the node fetches them again (`partition/damaged_replica`).
"""

from __future__ import annotations

import logging
import struct
import sys
from collections.abc import Collection, Generator, Iterator, Sequence
from itertools import chain, pairwise
from typing import Final

import google_crc32c

from odradek.common.slices import Steps
from odradek.proto.kafka.record_batch import (
    HEADER_SIZE,
    LOG_OVERHEAD,
    MAGIC,
    MIN_BATCH_LENGTH,
    OFFSET_OF_ATTRIBUTES,
    BatchHeader,
)
from odradek.storage.directory.log_dir import LogDirectory
from odradek.storage.segment.batch_positions import PREFIX_SIZE, measure
from odradek.storage.segment.index_checks import is_true_position
from odradek.storage.segment.segment import Chunk, Segment

log = logging.getLogger(__name__)

_SCAN_BYTES: Final = 1 << 20
_SKIPPED_BYTES: Final = 64 * 1024
_CHECKED_FIELDS: Final = struct.Struct(">qi4xbI2xi")
"""A batch's base offset, length, magic, CRC and last offset delta."""
EXAMINED_BATCHES_MAX: Final = 128
EXAMINED_BYTES_MAX: Final = 256 * 1024
"""The most bytes that one corruption check reads. No follower appends more at once, so a rejected batch is inside."""


def find_gaps(segments: Sequence[Segment], strays: Collection[int]) -> Steps[list[int]]:
    """Return the offsets at which a segment file is missing between two others. Raises DiskError.

    `strays` are the offsets in the names of index and snapshot files that have no segment file.
    """
    gaps = []
    for before, after in pairwise(segments):
        if any(before.base_offset < stray < after.base_offset for stray in strays):
            end = yield from end_of_whole_batches(
                before, 0 if before.size <= _SCAN_BYTES else _last_entry(before)
            )
            if end in strays:
                log.error("%s: the file that begins at offset %d is missing", before.log_path, end)
                gaps.append(end)
            before.unload()
        yield
    return gaps


def _last_entry(segment: Segment) -> int:
    segment.load()
    entry = segment.offsets.last_entry
    return 0 if entry is None else entry[1]


def find_bit_rot(log_dir: LogDirectory, segments: Sequence[Segment], recovery_point: int) -> Steps[int]:
    """Check the newest synced bytes of a log. Returns the base offset of the first corrupt batch, or -1.

    It reads below the recovery point, within a byte budget that all logs of the log directory share. Raises DiskError.
    """
    found = -1
    for segment in reversed(segments):
        if segment.base_offset >= recovery_point:
            continue
        if log_dir.unchecked_bytes <= 0:
            break
        is_active = segment is segments[-1]
        limit = recovery_point if is_active else min(recovery_point, segment.next_offset)
        position = max(0, segment.open().size - log_dir.unchecked_bytes)
        if position:
            segment.load()
            position = segment.offsets.position_before(position)
        log_dir.unchecked_bytes -= segment.size - position
        end = yield from end_of_whole_batches(segment, position, limit)
        # If no batch begins at an indexed position, the index may be wrong, which proves no damage.
        if end < limit and (end > segment.base_offset or not position):
            found = end
        if not is_active:
            segment.unload()
    if found >= 0:
        log.error("%s: synced records at offset %d are damaged", segments[0].path.rpartition("/")[0], found)
    return found


def examine(segment: Segment, offset: int) -> tuple[list[tuple[int, BatchHeader]], int]:
    """Check CRC, offsets and leader epoch of a limited number of batches, from `offset` on. Raises DiskError.

    Returns position and header of the intact batches, and the offset of the first corrupt or missing one, or -1.
    """
    if offset < segment.base_offset:  # the files before the first are lost
        return [], offset
    # Begin one index entry earlier, because a wrong leader epoch shows only between two other batches.
    entry = segment.offsets.lookup(offset)
    position = segment.offsets.position_before(entry - 1)
    if not is_true_position(segment.open(), segment.offsets, position):
        position = entry
    if not is_true_position(segment.open(), segment.offsets, position):
        segment.rebuild()
        position = segment.offsets.lookup(offset)
    end = measure(segment.open().pread(position, PREFIX_SIZE))[0] if position else segment.base_offset
    intact: list[tuple[int, BatchHeader]] = []
    epochs: list[int] = []
    last = end
    chunks = filter(None, scan_checked(segment, position))
    for header in map(BatchHeader._make, chain.from_iterable(chunk.headers for chunk in chunks)):
        epochs.append(header.partition_leader_epoch)
        # Epochs that fall and stay low are valid: a cluster that lost its metadata may have restarted them.
        if len(epochs) > 2 and epochs[-3] <= epochs[-1] and not epochs[-3] <= epochs[-2] <= epochs[-1]:
            return intact[:-1], last
        if len(intact) > 1 and (
            len(intact) > EXAMINED_BATCHES_MAX or intact[-1][0] - intact[0][0] >= EXAMINED_BYTES_MAX
        ):
            return intact[:-1], -1
        last, end = end, header.last_offset + 1
        if offset < end:
            intact.append((position, header))
        position += header.size
    return intact, end if end < segment.next_offset else -1


def end_of_whole_batches(segment: Segment, position: int, limit: int = sys.maxsize) -> Steps[int]:
    """Return the offset at which the run of intact batches that begins at `position` ends.

    The scan stops early once it has passed the offset `limit`.
    """
    end = segment.base_offset
    position = yield from _skip_intact(segment, position, limit)
    for chunk in scan_checked(segment, position):
        if chunk is not None:
            end = chunk.end_offset
        if end > limit:
            break
        yield
    return end


def _skip_intact(segment: Segment, position: int, limit: int) -> Steps[int]:
    """Pass over intact batches up to the offset `limit`, and return the position of the last one, or else `position`.

    It keeps no headers, and so is twice as fast as `scan_checked`. That goes on from there, and decides in any doubt.
    """
    unpack = _CHECKED_FIELDS.unpack_from
    crc32c = google_crc32c.value
    last = position
    expected = segment.base_offset
    while expected <= limit and len(data := segment.open().pread(position, _SKIPPED_BYTES)) >= HEADER_SIZE:
        if 0 < position == last:  # nothing says at which offset the first batch must begin
            expected = unpack(data)[0]
        at = size = 0
        read_bytes = len(data)
        last_header = read_bytes - HEADER_SIZE
        while at <= last_header:
            offset, length, magic, crc, delta = unpack(data, at)
            stop = at + length + LOG_OVERHEAD
            if offset != expected or magic != MAGIC or delta < 0 or length < MIN_BATCH_LENGTH:
                break
            if stop > read_bytes or crc32c(data[at + OFFSET_OF_ATTRIBUTES : stop]) != crc:
                break
            expected = offset + delta + 1
            size = stop - at
            at = stop
        if not at:
            break
        position += at
        last = position - size
        yield
    return last


def scan_checked(segment: Segment, position: int, synced_offset: int = 0) -> Iterator[Chunk | None]:
    """Yield the batches from `position` on, some at a time, up to the first one that is incomplete or corrupt.

    A wrong CRC below `synced_offset` does not end the scan: in synced bytes it is bit rot, not a torn tail. None lets
    the caller pause inside a large batch.
    """
    segment.open()  # reopened for each read, because other readers may close the file during a pause
    for chunk in segment.scan_chunks(position):
        count = yield from _count_intact(segment, chunk, synced_offset)
        if count < len(chunk.headers):
            if count:
                yield chunk.first_batches(count)
            return
        yield chunk


def _count_intact(segment: Segment, chunk: Chunk, synced_offset: int) -> Generator[None, None, int]:
    """Return how many batches of a chunk precede its first corrupt one."""
    crc32c = google_crc32c.value
    data = chunk.data
    read_bytes = len(data)
    count = end = 0
    for offset, length, _, magic, stored_crc, _, delta, _, _, _, _, _, _ in chunk.headers:
        start = end + OFFSET_OF_ATTRIBUTES
        end += length + LOG_OVERHEAD
        if magic != MAGIC:
            break
        if offset + delta >= synced_offset:
            crc = crc32c(data[start:end])
            if end > read_bytes:
                crc = yield from _extend_crc(segment, crc, chunk.start + read_bytes, chunk.stop)
            if crc != stored_crc:
                break
        count += 1
    return count


def _extend_crc(segment: Segment, crc: int, start: int, stop: int) -> Generator[None, None, int]:
    for position in range(start, stop, _SCAN_BYTES):
        crc = google_crc32c.extend(crc, segment.open().pread(position, min(_SCAN_BYTES, stop - position)))
        if stop - start > _SCAN_BYTES:
            yield
    return crc
