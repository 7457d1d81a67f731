"""Appends batches that are too large to check and write in one turn of the event loop.

The batch is written behind the log end in pieces (`LocalLog.write_ahead`). The log changes only in the last step,
by an ordinary append. So the caller may close the work at any pause.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from odradek.common.slices import Steps
from odradek.proto.kafka.record_batch import crc_steps, parse_header
from odradek.proto.kafka.schema import Buffer
from odradek.storage.disk.port import DiskError
from odradek.storage.log.partition_log import AppendResult, PartitionLog
from odradek.storage.validation.batch_validator import LARGE_BYTES

T = TypeVar("T")


def write_then(log: PartitionLog, batch: Buffer, now_ms: int, append: Callable[[], T]) -> Steps[T]:
    """Write most of a valid batch, then call `append`, which appends that same buffer or refuses it."""
    local = log.load(now_ms) if len(batch) > LARGE_BYTES else None
    if local is None:
        return append()
    header = parse_header(batch)
    try:
        try:
            log.make_room(
                local, len(batch), local.end_offset + header.last_offset_delta, header.max_timestamp, now_ms
            )
            yield from local.write_ahead(batch)
        except DiskError as error:
            log.log_dir.on_write_error(error)  # `append` meets the error too, and reports it
        return append()
    finally:
        if local.ahead is batch and not log.is_offline:
            try:
                local.drop_ahead()
            except DiskError as error:
                log.log_dir.fail(error)


def append_as_follower(log: PartitionLog, batch: Buffer, now_ms: int) -> Steps[AppendResult]:
    """Run `PartitionLog.append_as_follower` in steps for exactly one large batch."""
    crc = yield from crc_steps(batch)
    return (yield from write_then(log, batch, now_ms, lambda: log.append_as_follower(batch, now_ms, crc=crc)))
