"""Copies the next records of a leader's log into an object in memory.

An object has records of one closed segment below the last stable offset. So they are committed, and the outcome of each
of their transactions is known. It begins where the stored objects end, which may be inside the segment, because each
replica rolls its segments by itself.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from odradek.common.slices import Steps, Wait
from odradek.node.metadata.remote_objects import RemoteObject
from odradek.node.metadata.tiers import TierImage
from odradek.node.partition.partition import LocalPartition
from odradek.node.tiers import object_format
from odradek.node.tiers.object_format import ObjectWriter
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import NO_TIMESTAMP, InvalidBatchError, check_crc, iter_headers
from odradek.storage.log.region import Region
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.segment.segment import Segment

_BATCHES_PER_STEP: Final = 64
_DISK_WAITS_MAX: Final = 4
"""The most waits for the page cache, which may evict the records again. Then the read blocks."""


class SegmentCopyError(Exception):
    """The local log does not give the records."""


class Copy(NamedTuple):
    """An object that is ready for its upload. It has no token yet."""

    remote: RemoteObject
    data: bytearray


class _CheckedBatches(NamedTuple):
    """What the headers of a block's batches say."""

    size: int
    end_offset: int
    max_timestamp: int
    last_epoch: int


def upload_start(partition: LocalPartition, tier: TierImage) -> int:
    """Return the first offset that is not uploaded. It is above the tier's end only if the log has lost records."""
    return max(tier.end_offset, partition.log.offsets.log_start)


def waiting_segment(partition: LocalPartition, tier: TierImage) -> Segment | None:
    """Return the first closed segment that has records to upload, even if a transaction holds them back."""
    local = partition.log.local
    if local is None or partition.log.config.remote_log_copy_disable:
        return None
    start = upload_start(partition, tier)
    if start >= local.active.base_offset:
        return None
    return local.segments[local.segments.number_of(start)]


def copy_segment(
    log: PartitionLog,
    segment: Segment,
    start: int,
    bytes_max: int,
    buffer: bytearray,
    pause_after: Callable[[int], Wait | None],
) -> Steps[Copy]:
    """Copy a segment's stable records from `start` on into `buffer`, up to about `bytes_max`.

    `pause_after` gets the size of each block, and may return a pause. The caller closes the generator if the replica
    stops leading, or the log's start passes `start`. Raises SegmentCopyError or DiskError."""
    assert log.local is not None, f"{log.name} has a segment, but is not loaded"
    summary = log.local.summary(segment)
    writer = ObjectWriter(buffer)
    end = min(summary.end_offset, log.offsets.last_stable)
    assert start < end, f"{log.name} has no stable records from offset {start} on"
    offset = start
    last_epoch = -1
    while offset < end and writer.size < bytes_max:
        batches = yield from _read(log, offset, end)
        checked = yield from _check(log, batches, offset)
        while (aborted := log.producers.aborted(offset, checked.end_offset)) is None:
            yield from log.producers.rebuild_index()
            yield
        writer.add_block(batches[: checked.size], aborted, checked.end_offset, checked.max_timestamp)
        offset = checked.end_offset
        last_epoch = checked.last_epoch
        yield pause_after(checked.size)

    trailer_size, trailer_crc = writer.finish()
    max_timestamp = max(place.max_timestamp for place in writer.places)
    remote = RemoteObject(
        token=b"",
        base_offset=start,
        end_offset=offset,
        size=writer.size,
        trailer_size=trailer_size,
        trailer_crc=trailer_crc,
        max_timestamp=max_timestamp,
        newest_ms=max_timestamp if max_timestamp >= 0 else summary.max_timestamp,
        # No checksum covers a batch's epoch, and a later leader empties its log if it has another one.
        last_epoch=last_epoch if last_epoch == log.epoch_at(offset - 1) else -1,
    )
    return Copy(remote, writer.data)


def _read(log: PartitionLog, offset: int, end_offset: int) -> Steps[bytes]:
    """Read the batches of one block, and wait if they are not in the page cache."""
    records = None
    waits = 0
    while records is None:
        cached = Wait()
        on_ready = cached.end if waits < _DISK_WAITS_MAX else None
        records = log.read(offset, object_format.BLOCK_BYTES, end_offset, on_ready=on_ready)
        waits += 1
        while records is None and not cached.is_over:
            yield cached
    if isinstance(records, ErrorCode):
        raise SegmentCopyError(f"the local log cannot be read at offset {offset}: {records.name}")
    assert not isinstance(records, Region), "the read has no limit for copies"
    return bytes(records)


def _check(log: PartitionLog, batches: bytes, offset: int) -> Steps[_CheckedBatches]:
    """Verify the checksums and the order of batches that were read from `offset` on."""
    size = 0
    max_timestamp = NO_TIMESTAMP
    last_epoch = -1
    try:
        for count, (position, header) in enumerate(iter_headers(batches), 1):
            check_crc(batches, position, header)
            is_next = header.base_offset == offset if position else header.base_offset <= offset
            if not is_next or header.last_offset < offset:
                raise InvalidBatchError(f"the batch there begins at offset {header.base_offset}")
            if header.record_count:
                max_timestamp = max(max_timestamp, header.max_timestamp)
            size = position + header.size
            offset = header.last_offset + 1
            last_epoch = header.partition_leader_epoch
            if not count % _BATCHES_PER_STEP:
                yield
        if not size:
            raise InvalidBatchError("there is no batch")
    except InvalidBatchError as error:
        if log.local is not None:
            log.local.check(offset)  # records the damage, so that an intact replica takes over
        raise SegmentCopyError(f"the local log is corrupt at offset {offset}: {error}") from None
    return _CheckedBatches(size, offset, max_timestamp, last_epoch)
