"""What changes the segments of a loaded log without changing its records: roll, and deletion of old segments.

Decides: the order of the steps, such that a failure or a crash between any two leaves a whole log. Does not
decide when (`log_schedule`), what is full (`segments.must_roll`) or what is old (`retention`). Everything but
`maintain` raises DiskError.
"""

from __future__ import annotations

import logging
from collections.abc import Hashable
from dataclasses import replace
from typing import TYPE_CHECKING

from odradek.common.slices import Steps
from odradek.storage.disk.port import DiskError
from odradek.storage.log.local_log import LocalLog
from odradek.storage.log.producer_snapshots import StoredProducers
from odradek.storage.log.retention import NEVER, SegmentSummary, plan_retention
from odradek.storage.log_config import LogConfig

if TYPE_CHECKING:
    from odradek.storage.log.partition_log import PartitionLog

logger = logging.getLogger(__name__)


def roll(local: LocalLog, producers: StoredProducers, now_ms: int, bulk: Hashable = None) -> None:
    """Begin a new segment at the log end, unless the active one is empty. DiskFullError: nothing changed."""
    if local.active.size:
        local.finish_active()
        producers.save()
        local.begin_segment(now_ms, bulk)


def roll_jitter_ms(topic: str, partition: int, config: LogConfig) -> int:
    """What is added to the age of a segment, so that logs made together do not roll together.

    Less than the age at which a segment is rolled: one that has just begun is never old enough.
    """
    jitter = min(config.segment_jitter_ms, config.max_segment_ms)
    # Any fixed number per partition spreads the rolls; no random generator is needed.
    return (partition * 0x9E3779B1 + len(topic)) % jitter if jitter > 0 else 0


def maintain(log: PartitionLog, now_ms: int) -> Steps[int]:
    """Do what is due: flush, retention, producers that expired. When to come again (ms)."""
    log.is_scheduled = False
    local, log_dir = log.load() if log.is_loaded else None, log.log_dir
    if local is None:
        return NEVER
    if local.flush_due_ms <= now_ms:
        local.flush_due_ms = NEVER
        log_dir.backlog.add("flush.ms", local)
    expiry_ms = log.producers.expire(now_ms, log_dir.producer_expiration_ms)
    try:
        due = yield from local.unless_changed(_run_retention(log, local, now_ms), now_ms)
    except DiskError as error:
        log_dir.on_error(error)
        due = now_ms + log_dir.retention_check_interval_ms
    due = min(due, expiry_ms, local.flush_due_ms)
    log.is_scheduled = due < NEVER
    return due


def _run_retention(log: PartitionLog, local: LocalLog, now_ms: int) -> Steps[int]:
    """Delete what is no longer wanted; when to look again."""
    interval = log.log_dir.retention_check_interval_ms
    next_check_ms = log.retention_checked_ms + interval
    if now_ms >= next_check_ms:
        config = None
    elif log.offsets.log_start <= local.segments[0].base_offset:
        return next_check_ms
    else:  # records were deleted by offset: only what lies below goes now, age and size have their own time
        config = replace(log.config, retention_ms=-1, retention_bytes=-1)
    summaries: list[SegmentSummary] = []
    while len(summaries) < len(local.segments) - 1:  # the log may roll during a pause
        summaries.append(local.summary(local.segments[len(summaries)]))
        yield
    summaries.append(local.summary(local.active))
    limit = local.end_offset if log.high_watermark < 0 else min(log.high_watermark, local.end_offset)
    plan = plan_retention(summaries, config or log.config, log.offsets.log_start, limit, now_ms)
    if config is None:
        log.retention_checked_ms = now_ms
        next_check_ms = max(plan.next_check_ms, now_ms + interval)
    if plan.delete_count == len(local.segments):
        roll(local, log.producers, now_ms, "retention")
    start = local.segments[plan.delete_count].base_offset
    if plan.delete_count and start > log.offsets.log_start:
        logger.info("%s: records below offset %d are deleted", local.path, start)
        log.set_start(local, start)
    start = log.offsets.log_start
    if log.log_dir.may_drop_files(log) and not local.is_compacting:
        while drop_oldest(log, local, start, now_ms + log.config.file_delete_delay_ms):
            yield
    return NEVER if local.end_offset <= start else next_check_ms


def drop_oldest(log: PartitionLog, local: LocalLog, start: int, due_ms: int) -> bool:
    """Take out the oldest segment if it ends at or below `start`; its files are removed at `due_ms`."""
    if len(local.segments) < 2 or local.segments[1].base_offset > start:
        return False
    log.producers.on_removed(local.segments[0].base_offset, local.segments[1].base_offset)
    local.drop_oldest(1, due_ms)
    return True
