"""Finds records by time or position: the first at or after a time, the newest, or the first that a group has not read.

A search narrows by segment, by time index, and by the largest timestamp in the batch headers, and decodes only the
batch that has the answer. A search that meets corruption gets CORRUPT_MESSAGE, not a later record.

The first match is the first in offset order, whatever the order of timestamps. Source: KIP-33, KIP-734;
Kafka's LogSegment.findOffsetByTimestamp and UnifiedLog.fetchOffsetByTimestamp.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import NO_TIMESTAMP, BatchHeader, InvalidBatchError, Record, record_runs
from odradek.storage.disk.port import DiskError
from odradek.storage.log.local_log import LocalLog
from odradek.storage.log.retention import NEVER
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.segment.segment import CorruptSegmentError, Segment

_READ_BYTES: Final = 1 << 20
ANY_TIME: Final = -(1 << 63)
SKIPPED_BATCHES_MAX: Final = 1000
"""The most markers, aborted batches and gaps that a search for an unread record passes."""


class TimestampOffset(NamedTuple):
    """The result of a search by time: a record's timestamp in ms, its offset, and the leader epoch of its batch."""

    timestamp: int
    offset: int
    leader_epoch: int


Found = TimestampOffset | ErrorCode | None


class ArrivalBoundary(NamedTuple):
    """An offset, and when the first batch with records from there on has arrived. That is NEVER without one."""

    offset: int
    arrival_ms: int


def search_timestamp(log: PartitionLog, timestamp: int) -> Steps[Found]:
    """The first record whose timestamp is `timestamp` (ms) or later; None if there is none."""
    return _search(log, lambda local, start: _find_timestamp(local, timestamp, start))


def search_newest(log: PartitionLog, end_offset: int) -> Steps[Found]:
    """The first record with the largest timestamp before `end_offset`; None if there is no record."""
    return _search(log, lambda local, start: _find_newest(local, start, end_offset))


def search_unread(log: PartitionLog, offset: int, end_offset: int) -> Steps[Found]:
    """The first record in [offset, end_offset) that is neither a marker nor aborted; None if there is none.

    After `SKIPPED_BATCHES_MAX` the search gives up, and returns the place that it has reached with timestamp -1.
    """
    return _search(log, lambda local, start: _find_unread(log, local, max(start, offset), end_offset))


def search_batch(log: PartitionLog, offset: int, *, is_largest: bool) -> Steps[Found]:
    """The first or the largest timestamp of the batch that holds `offset`, from its header alone; -1 if not there."""
    return _search(log, lambda local, start: _find_batch(local, max(start, offset), is_largest))


def first_arrival_after(log: PartitionLog, start_offset: int, time_ms: int) -> Steps[ArrivalBoundary]:
    """Return where the records from `start_offset` on that have arrived until `time_ms` end.

    It searches by halves, because the time index knows only timestamps. A damaged batch counts as a later one."""
    low = start_offset
    high = log.log_end_offset
    first = yield from search_arrival(log, low)
    if isinstance(first, TimestampOffset) and first.timestamp > time_ms:
        return ArrivalBoundary(low, first.timestamp)
    arrival_ms = NEVER
    while low < high:
        middle = (low + high) // 2
        found = yield from search_arrival(log, middle)
        if not isinstance(found, TimestampOffset):
            high = middle
        elif found.timestamp > time_ms:
            high = middle
            arrival_ms = found.timestamp
        else:
            low = found.offset + 1
    return ArrivalBoundary(low, arrival_ms)


def search_arrival(log: PartitionLog, offset: int) -> Steps[Found]:
    """The arrival of the first batch with records from `offset` on, from its header alone; None if there is none."""
    return _search(log, lambda local, start: _find_arrival(local, max(start, offset)))


def _search(log: PartitionLog, find: Callable[[LocalLog, int], Steps[Found]]) -> Steps[Found]:
    if log.is_blank and not log.is_offline:
        return None
    while (local := log.load()) is not None:
        start = log.offsets.log_start
        try:
            found = yield from local.unless_changed(find(local, start), ErrorCode.OFFSET_NOT_AVAILABLE)
        except DiskError as error:
            return log.log_dir.on_error(error)
        if found is not ErrorCode.OFFSET_NOT_AVAILABLE and start == log.offsets.log_start:
            return found
    return ErrorCode.KAFKA_STORAGE_ERROR


def _find_timestamp(local: LocalLog, timestamp: int, start_offset: int) -> Steps[TimestampOffset | None]:
    """The first record at or after `start_offset` with `timestamp` or a later one. Raises DiskError."""
    for segment in local.segments:
        if segment.size and segment.next_offset > start_offset and _may_reach(local, segment, timestamp):
            local.segments.use(segment)
            found = yield from _find_in(local, segment, timestamp, start_offset)
            if found is not None:
                return found
        yield
    return None


def _may_reach(local: LocalLog, segment: Segment, timestamp: int) -> bool:
    """Whether the segment may have a record at or after `timestamp`.

    Its lost or corrupt records are assumed to be no newer than the first record of the next segment.
    """
    if segment.max_timestamp >= timestamp:
        return True
    if not segment.base_offset <= local.damaged_offset < segment.next_offset:
        return False
    after = local.segments[local.segments.number_of(segment.next_offset)]
    local.segments.use(after)
    return after is segment or not 0 <= after.look_up_first_timestamp() < timestamp


def _scan(local: LocalLog, segment: Segment, offset: int) -> Iterator[tuple[int, BatchHeader]]:
    """Yield position and header of each batch from `offset` on, if the next one continues it. Raises DiskError."""
    if offset >= segment.next_offset:
        return
    held = None
    try:
        for found in segment.scan(segment.locate(offset)):
            if held is not None:
                yield held
                offset = found[1].base_offset
            elif found[1].base_offset > offset:
                break
            held = found
        if held is None or held[1].last_offset + 1 != segment.next_offset:
            raise CorruptSegmentError(segment.log_path, f"no batches in order from offset {offset} on")
    except CorruptSegmentError:
        local.check(offset)
        raise
    yield held


def _find_in(
    local: LocalLog, segment: Segment, timestamp: int, start_offset: int
) -> Steps[TimestampOffset | None]:
    first = max(start_offset, segment.offset_before_time(timestamp))
    for position, header in _scan(local, segment, first):
        if header.max_timestamp >= timestamp and header.last_offset >= start_offset:
            found = yield from _find_record(segment, position, header, timestamp, start_offset)
            if found is not None:
                return found
        yield
    return None


def _find_unread(
    log: PartitionLog, local: LocalLog, start_offset: int, end_offset: int
) -> Steps[TimestampOffset | None]:
    skipped = 0
    for segment in local.segments.all()[local.segments.number_of(start_offset) :]:
        local.segments.use(segment)
        for position, header in _scan(local, segment, max(start_offset, segment.base_offset)):
            if header.base_offset >= end_offset:
                return None
            if skipped == SKIPPED_BATCHES_MAX:
                return TimestampOffset(NO_TIMESTAMP, header.base_offset, header.partition_leader_epoch)
            if header.record_count and not header.is_control and not (yield from _is_aborted(log, header)):
                found = yield from _find_record(segment, position, header, ANY_TIME, start_offset)
                if found is not None:
                    return found if found.offset < end_offset else None
            skipped += 1
            yield
    return None


def _find_batch(local: LocalLog, offset: int, is_largest: bool) -> Steps[TimestampOffset | None]:
    yield
    segment = local.segments[local.segments.number_of(offset)]
    local.segments.use(segment)
    for _, header in _scan(local, segment, max(offset, segment.base_offset)):
        timestamp = timestamp_of(header, is_largest=is_largest)
        return TimestampOffset(timestamp, offset, header.partition_leader_epoch)
    return None


def timestamp_of(header: BatchHeader, *, is_largest: bool) -> int:
    """Return the first or the largest timestamp of a batch; -1 if its header does not have it."""
    if is_largest or header.is_log_append_time:
        return header.max_timestamp
    if header.has_delete_horizon or header.is_control or header.arrival_ms:
        return NO_TIMESTAMP
    return header.base_timestamp


def _find_arrival(local: LocalLog, offset: int) -> Steps[TimestampOffset | None]:
    for segment in local.segments.all()[local.segments.number_of(offset) :]:
        local.segments.use(segment)
        for _, header in _scan(local, segment, max(offset, segment.base_offset)):
            if header.record_count:
                first = max(offset, header.base_offset)
                return TimestampOffset(header.written_ms, first, header.partition_leader_epoch)
            yield
    return None


def _is_aborted(log: PartitionLog, header: BatchHeader) -> Steps[bool]:
    if not header.is_transactional:
        return False
    while (aborted := log.producers.aborted(header.base_offset, header.last_offset + 1)) is None:
        yield from log.producers.rebuild_index()
        yield
    return any(producer_id == header.producer_id for producer_id, _, _ in aborted)


def _find_newest(local: LocalLog, start_offset: int, end_offset: int) -> Steps[TimestampOffset | None]:
    """Find the first record with the largest timestamp in [start_offset, end_offset). Raises DiskError."""
    newest: Segment | None = None
    timestamp = -2
    for segment in local.segments:
        if segment.base_offset >= end_offset:
            break
        if segment.size and segment.next_offset > start_offset and segment.max_timestamp > timestamp:
            local.segments.use(segment)
            found = yield from _newest_in(local, segment, start_offset, end_offset)
            if found > timestamp:
                newest = segment
                timestamp = found
        yield
    return None if newest is None else (yield from _find_in(local, newest, timestamp, start_offset))


def _newest_in(local: LocalLog, segment: Segment, start_offset: int, end_offset: int) -> Steps[int]:
    """The largest timestamp between the offsets, which may both lie inside the segment."""
    if segment.base_offset >= start_offset:
        if segment.next_offset <= end_offset:
            return segment.max_timestamp
        # The time index knows all batches before the last entry of the offset index.
        newest = segment.times.largest_before(end_offset)
        first = segment.offsets.offset_before(end_offset - 1)
    else:
        newest = -2
        first = start_offset
    for at, header in _scan(local, segment, first):
        if header.base_offset >= end_offset:
            break
        if header.base_offset >= start_offset and header.last_offset < end_offset and header.record_count:
            newest = max(newest, header.max_timestamp)
        else:
            for run in _records(segment, at, header):
                newest = max([newest, *(r.timestamp for r in run if start_offset <= r.offset < end_offset)])
                yield
        yield
    return newest


def _find_record(
    segment: Segment, position: int, header: BatchHeader, timestamp: int, start_offset: int
) -> Steps[TimestampOffset | None]:
    for run in _records(segment, position, header):
        for record in run:
            if record.timestamp >= timestamp and record.offset >= start_offset:
                return TimestampOffset(record.timestamp, record.offset, header.partition_leader_epoch)
        yield
    return None


def _records(segment: Segment, position: int, header: BatchHeader) -> Iterator[list[Record]]:
    """Yield a batch's records in short lists, so that the caller can pause. Only offsets and timestamps are valid."""
    if not header.last_offset_delta and header.size > _READ_BYTES:
        yield [Record(header.base_offset, header.max_timestamp, None, None)]
        return
    batch = bytearray()
    for at in range(0, header.size, _READ_BYTES):
        batch += segment.open().pread(position + at, min(_READ_BYTES, header.size - at))
        yield []
    try:
        yield from record_runs(batch)
    except InvalidBatchError as error:
        raise CorruptSegmentError(segment.log_path, str(error)) from error
