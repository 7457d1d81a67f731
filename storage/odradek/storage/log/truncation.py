"""Cutting a log: the order in which checkpoints, segments, leader epochs and producer state follow."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.disk.maintenance_steps import do_now
from odradek.storage.disk.port import DiskError
from odradek.storage.log.local_log import LocalLog
from odradek.storage.log.upkeep import drop_oldest

if TYPE_CHECKING:
    from odradek.storage.log.partition_log import PartitionLog

_FEW_SEGMENTS: Final = 4


def truncate(log: PartitionLog, local: LocalLog, offset: int, *, fully: bool = False) -> ErrorCode:
    """Cut the log at `offset`. One that is cut `fully` goes on there, empty."""
    try:
        log.log_dir.before_truncation(log.name, offset, local.segments.base_of(offset), fully=fully)
        if fully:
            local.truncate_fully_to(offset)
            log.set_start(local, offset)
        else:
            local.truncate_to(offset)
        end = local.end_offset
        if log.offsets.log_start > end:
            log.set_start(local, end)
        log.epochs.truncate_from_end(local, end)
        log.producers.on_truncated(fully=fully)
        log.update_first_unstable()
        local.submit()
    except DiskError as error:
        # Half a truncation is what a crash leaves as well: the next use recovers from the files, and syncs them.
        log.unload()
        log.log_dir.is_synced = False
        return log.log_dir.on_error(error)
    return ErrorCode.NONE


def truncate_step(log: PartitionLog, offset: int, *, fully: bool) -> bool:
    """Remove one of many segments that a truncation to `offset` would remove. False if the rest is short work.

    The log is whole after each call, so the caller may pause or give up there.
    """
    local = log.load()
    if local is None or len(local.segments) <= _FEW_SEGMENTS or local.damaged_offset >= 0:
        return False
    segments, log_dir = local.segments, log.log_dir
    try:
        if max(offset, log.offsets.log_start) < segments[-_FEW_SEGMENTS].base_offset:
            log_dir.before_truncation(
                log.name, offset, segments.base_of(offset)
            )  # writes only the first time
            return not truncate(log, local, segments[-2].base_offset)
        if not fully or log.advance_log_start_offset(min(offset, local.active.base_offset)):
            return False
        if not log_dir.may_drop_files(log):
            do_now(log_dir.write_start_offsets())
        return drop_oldest(log, local, log.offsets.log_start, 0)
    except DiskError as error:
        log_dir.on_error(error)
        return False
