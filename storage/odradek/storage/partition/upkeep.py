"""The periodic work on one loaded log: `flush.ms`, the expiry of producers, a queue's index, and retention.

`LogSchedule` decides when it runs, and `retention` which segments go.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import takewhile
from typing import Final

from odradek.common.slices import Steps, as_long_as
from odradek.storage.disk.flusher import PathSync
from odradek.storage.disk.port import DiskError, DiskFullError
from odradek.storage.disk.writability import BLOCK_BYTES, Headroom
from odradek.storage.log.arrivals import summary_by_arrival
from odradek.storage.log.local_log import LocalLog
from odradek.storage.log.retention import NEVER, SegmentSummary, plan_retention
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.segment.segment import Segment
from odradek.storage.segment.sizing import SMALL_OBJECT_BYTES, is_due_for_upload, is_too_old

logger = logging.getLogger(__name__)

_TRUNCATION_MS: Final = 1000
"""How long retention stays away from a log that is being truncated."""
_CLOSING_BYTES: Final = 4 * BLOCK_BYTES

_Summarize = Callable[[Segment], SegmentSummary]


def maintain(log: PartitionLog, now_ms: int) -> Steps[int]:
    """Apply `flush.ms`, producer expiry and retention as far as they are due. Returns when to run again (ms)."""
    if log.queue and log.is_loaded and log.is_retention_due and log.config.retention_bytes >= 0:
        yield from log.queue.before_deletion()
    index_ms = (yield from log.queue.maintain(now_ms)) if log.queue and log.is_loaded else NEVER
    local = log.load() if log.is_loaded else None
    log_dir = log.log_dir
    if local is None:
        return NEVER
    if local.flush_due_ms <= now_ms:
        local.flush_due_ms = NEVER
        log_dir.backlog.add("flush.ms", local.submit_pending)
    if log.is_retention_due:
        log.producers.state.expire(now_ms, log_dir.producer_expiration_ms)
        local.segments.forget_trust()
    committed = log.high_watermark
    try:
        retention = local.unless_changed(_run_retention(log, local, now_ms), False)
        if not (yield from as_long_as(lambda: log_dir.responds and not local.is_truncating, retention)):
            return now_ms + _TRUNCATION_MS * local.is_truncating
    except DiskError as error:
        log_dir.on_error(error)
    was_due = log.is_retention_due
    log.is_retention_due = False
    if was_due and 0 <= committed < local.active.base_offset:  # retention stops at the high watermark
        log.schedule_retention(local, now_ms)
    return min(index_ms, local.flush_due_ms)


def _run_retention(log: PartitionLog, local: LocalLog, now_ms: int) -> Steps[bool]:
    """Delete the segments that retention does not keep, and return True. Raises DiskError.

    A failure or a crash between any two steps leaves a consistent log.
    """
    if log.is_retention_due:
        config = log.config
        yield from _close_old_segment(log, local, now_ms)
    elif log.offsets.log_start <= local.segments[0].base_offset:
        return True
    else:  # after DeleteRecords, only segments below the log start go: age and size wait for their check
        config = replace(log.config, retention_ms=-1, retention_bytes=-1)
    summaries: list[SegmentSummary] = []
    summary = partial(log.queue.summary, local, log.config, now_ms) if log.queue else local.summary
    retention_ms = config.retention_ms if config.is_deleted and not config.waits_for_queues else -1
    while len(summaries) < len(local.segments):  # the log may roll during a pause
        segment = local.segments[len(summaries)]
        found = yield from checked_summary(local, segment, summary, retention_ms, now_ms)
        summaries.append(found)
        if not found.is_overdue(retention_ms, now_ms):
            retention_ms = -1  # no later segment goes by its age, so none needs the check
        if segment is not local.active:
            yield
    limit = local.end_offset if log.high_watermark < 0 else min(log.high_watermark, local.end_offset)
    count = plan_retention(summaries, config, log.offsets.log_start, limit, now_ms)
    if count == len(local.segments):
        local.drop_ahead()
        if local.prerequisites:
            yield from local.meet_prerequisites()
            return False
        try:
            log.roll(local, now_ms, "retention")
        except DiskFullError:  # the older segments make room for the next check
            count -= 1
    start = local.segments[count].base_offset
    if count and start > log.offsets.log_start:
        logger.info("%s: records below offset %d are deleted", local.path, start)
        log.set_start(local, start)
    start = log.offsets.log_start
    yield from log.queue.retire_below(start, now_ms) if log.queue else ()
    if log.log_dir.may_drop_files(log.name) and not local.is_compacting:
        yield from local.drop_swap_mark()
        yield from _sync_first_kept(log, local, start)
        # The disk of a tiered log is sized for its local retention, and may not hold a minute of writes more.
        delay_ms = 0 if log.config.remote_storage_enable else log.config.file_delete_delay_ms
        while drop_oldest(log, local, start, now_ms + delay_ms):
            yield
    return True


def checked_summary(
    local: LocalLog, segment: Segment, summary: _Summarize, retention_ms: int, now_ms: int
) -> Steps[SegmentSummary]:
    """Describe a segment. If its time index makes it overdue, the batches must confirm that. Raises DiskError."""
    found = summary(segment)
    if segment.is_max_checked or not found.is_overdue(retention_ms, now_ms):
        return found
    yield from local.segments.check_age(segment)
    found = summary(segment)
    if segment.is_max_checked:
        return found
    # Damage hides some batches, but none of them was written after the file's last change.
    modified_ms = local.log_dir.disk.stat(segment.log_path).modified_ms
    return found._replace(max_timestamp=max(found.max_timestamp, modified_ms))


def _close_old_segment(log: PartitionLog, local: LocalLog, now_ms: int) -> Steps[None]:
    """Roll an active segment that has been open too long, so that newer records do not keep its first ones."""
    if is_due_for_upload(local.active, log.config, now_ms):
        yield from close_for_upload(log, local, now_ms)
        return
    if local.ahead is not None or local.prerequisites:
        return  # a roll would block, so the next check does it
    if is_too_old(local.segments, log.config, now_ms):
        with suppress(DiskFullError):
            log.roll(local, now_ms, "retention")


def close_for_upload(log: PartitionLog, local: LocalLog, now_ms: int) -> Steps[None]:
    """Close a tiered log's active segment, unless it is being changed or the disk has no room. Raises DiskError."""
    yield from local.meet_prerequisites()  # a quiet log has no append that would
    if local.ahead is not None or local.is_truncating:
        return
    with suppress(DiskFullError):
        # Thousands of small segments would take the space in which the metadata must record their uploads.
        if local.active.size < SMALL_OBJECT_BYTES:
            local.log_dir.writability.admit(_CLOSING_BYTES, Headroom.CLOSING)
        log.roll(local, now_ms, "retention")


def _sync_first_kept(log: PartitionLog, local: LocalLog, start: int) -> Steps[None]:
    """Make a tiered log's segment that holds `start` and its producer snapshot durable, before the older segments go.

    The snapshot is then the only trace of their producers. A flushed record in the segment shows that both are."""
    number = local.segments.number_of(start)
    kept = local.segments[number]
    if log.config.remote_storage_enable and number and local.offsets.durable_end <= kept.base_offset:
        disk = local.log_dir.disk
        yield from local.log_dir.syncs.sync(
            PathSync(disk, f"{kept.path}.snapshot"),
            PathSync(disk, kept.log_path),
            PathSync(disk, local.path, is_directory=True),
        )


def overdue_segments(log: PartitionLog, now_ms: int) -> Steps[list[SegmentSummary]]:
    """Return the segments that retention would delete if the log did not wait for its queues. Raises DiskError."""
    local = log.local
    index = log.queue
    config = log.config
    if local is None or index is None or not config.is_deleted:
        return []
    retention_ms = config.retention_ms if config.waits_for_queues else -1
    committed = takewhile(lambda one: one.next_offset <= log.high_watermark, local.segments)
    summary = partial(index.summary, local, config, now_ms)
    finding = _beyond_limits(log, local, committed, summary, retention_ms, now_ms)
    return (yield from local.unless_changed(finding, []))


def retained_from(log: PartitionLog, now_ms: int) -> Steps[int]:
    """Return the offset below which a queue topic's records are kept only for its queues. Raises DiskError.

    They arrived before its `retention.ms`, or exceed the cluster's size limit."""
    local = log.local
    config = log.config
    if local is None or log.queue is None or not config.is_deleted:
        return 0
    summary = partial(summary_by_arrival, local, config=config, now_ms=now_ms)
    finding = _beyond_limits(log, local, local.segments, summary, config.retention_ms, now_ms)
    old = yield from local.unless_changed(finding, [])
    return old[-1].end_offset if old else 0


def _beyond_limits(
    log: PartitionLog,
    local: LocalLog,
    segments: Iterable[Segment],
    summary: _Summarize,
    retention_ms: int,
    now_ms: int,
) -> Steps[list[SegmentSummary]]:
    """Return the first segments, as far as they are too old, or exceed a size limit that waits for queues."""
    config = log.config
    excess = local.segments.size - config.retention_bytes if config.size_waits_for_queues else 0
    found = []
    for segment in segments:
        if not segment.size:
            continue
        one = yield from checked_summary(local, segment, summary, retention_ms, now_ms)
        excess -= one.size
        if not one.is_overdue(retention_ms, now_ms):
            retention_ms = -1  # no later segment goes by its age
            if excess < 0:
                break
        found.append(one)
        yield
    return found


def drop_oldest(log: PartitionLog, local: LocalLog, start: int, due_ms: int) -> bool:
    """Drop the oldest segment if it ends at or below `start`. Its files are removed at `due_ms`."""
    if len(local.segments) < 2 or local.segments[1].base_offset > start or local.swap_mark:
        return False
    log.producers.on_removed(local.segments[0].base_offset, local.segments[1].base_offset)
    local.drop_oldest(1, due_ms)
    return True
