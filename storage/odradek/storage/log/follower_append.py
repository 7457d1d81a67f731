"""Appends of batches that were fetched from the leader, with the leader's offsets and epochs."""

from __future__ import annotations

from collections.abc import Hashable
from typing import TYPE_CHECKING

from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.port import Buffer, DiskError
from odradek.storage.log.append_result import AppendResult
from odradek.storage.log.local_log import LocalLog
from odradek.storage.log.purge_point import PurgePoint
from odradek.storage.segment.gaps import from_offset
from odradek.storage.validation.batch_validator import Rejected, validate_follower

if TYPE_CHECKING:
    from odradek.storage.log.partition_log import PartitionLog


def append_fetched(
    log: PartitionLog, local: LocalLog, records: Buffer, now_ms: int, bulk: Hashable, crc: int | None
) -> AppendResult:
    """Batches that are here already, or that would leave a hole, are refused with INVALID_RECORD.

    An empty log begins where the first batch does, even if earlier: the leader's log may start inside the batch.
    """
    if crc is None:
        records = from_offset(records, local.end_offset)
    found = validate_follower(records, crc)
    if isinstance(found, Rejected):
        return AppendResult(found.error, error_message=found.message)
    if not found.headers:
        return AppendResult(ErrorCode.NONE, log_start_offset=log.offsets.log_start)
    headers = [header for _, header in found.headers]
    first, last = headers[0], headers[-1]
    if first.base_offset != local.end_offset:
        if not first.base_offset < log.offsets.log_start == local.end_offset <= first.last_offset:
            message = f"offset {first.base_offset} comes after {local.end_offset - 1}"
            return AppendResult(ErrorCode.INVALID_RECORD, error_message=message)
        if error := log.truncate_fully_to(first.base_offset):
            return AppendResult(error)
    newest = max(header.max_timestamp for header in headers)
    try:
        log.make_room(local, found.size, last.last_offset, newest, now_ms)
        for header in headers:
            if header.partition_leader_epoch > log.epochs.cache.latest_epoch:
                log.epochs.assign(local, header.partition_leader_epoch, header.base_offset)
        whole = records if found.size == len(records) else memoryview(records)[: found.size]
        local.append_all(whole, headers, log.config.index_interval_bytes)
    except DiskError as error:
        return AppendResult(log.log_dir.on_write_error(error), error_message=error.reason)
    log.producers.take_in(records, found.headers, now_ms)
    log.update_first_unstable()
    log.after_append(local, found.size, now_ms, bulk)
    return AppendResult(ErrorCode.NONE, first.base_offset, last.last_offset, -1, log.offsets.log_start)


def set_purge_point(log: PartitionLog, point: PurgePoint) -> ErrorCode:
    """Give the log the purge point under which it copies the next records. Waits for the disk."""
    local = log.load()
    if local is None:
        return ErrorCode.KAFKA_STORAGE_ERROR
    try:
        local.create_directory()
        # Segments that were cut off must not return under this purge point.
        log.log_dir.disk.sync_dir(local.path)
        local.write_purge_point(point, sync=True)
    except DiskError as error:
        return log.log_dir.on_write_error(error)
    local.purge_point = point
    return ErrorCode.NONE
