"""Saves what a log has only in memory, at a checkpoint or a close, so that the next start has less to recover."""

from __future__ import annotations

from odradek.storage.partition.partition_log import QUICK_BYTES, PartitionLog


def is_changed(log: PartitionLog) -> bool:
    """Whether the producer snapshot or the leader epoch checkpoint is outdated, so a clean close must write it."""
    local = log.local
    if local is None or not local.has_directory:
        return False
    return log.producers.offset != local.end_offset or not log.epochs.is_durable


def is_quick_to_recover(log: PartitionLog) -> bool:
    """Whether so little was appended since the last producer snapshot that recovery would be quick."""
    return log.local is not None and log.producers.unsaved_bytes <= QUICK_BYTES


def is_settled(log: PartitionLog) -> bool:
    """Whether only an append can move the log's recovery point or high watermark."""
    end = log.offsets.log_end
    return log.flushed_offset >= end and not 0 <= log.high_watermark < end


def checkpoint(log: PartitionLog, *, with_snapshot: bool = False) -> None:
    """Write the epoch file, the active indexes and, if wanted or due, a producer snapshot. Raises DiskError."""
    local = log.local
    if local is not None:
        log.epochs.save(local)
        local.active.write_indexes()
        if with_snapshot or log.producers.is_due:
            log.producers.save(all_batches=log.config.remote_storage_enable)


def record_offsets(log: PartitionLog, recovery_point: int) -> None:
    """Put the log's offsets into the next checkpoint files of its log directory."""
    log_dir = log.log_dir
    name = log.name
    if log.is_truncating or log.loading is not None:
        return
    log_dir.recovery_points[name] = recovery_point
    if log.log_start_offset or name in log_dir.log_start_offsets:  # no entry means 0
        log_dir.log_start_offsets[name] = log.log_start_offset
    if log.high_watermark >= 0:
        log_dir.high_watermarks[name] = log.high_watermark


def close(log: PartitionLog, *, submit: bool = True, clean: bool = True) -> None:
    """Close the files. With `clean`, first write indexes, producer snapshot and leader epochs, so that the next
    start needs no recovery. They are durable after the next sync. Raises DiskError.
    """
    local = log.local
    if local is None or log.log_dir.error is not None:
        return
    try:
        if clean and is_changed(log):
            local.finish_active()
            log.producers.save(all_batches=log.config.remote_storage_enable)
            log.epochs.save(local, durable=True)
    finally:
        local.close(submit=submit)
