"""Counts the messages of a share partition by state. On the way it expires those that are overdue."""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.management.looking import (
    count_untaken,
    current_view,
    log_problem,
    read_records,
    ready_by_lane,
)
from odradek.node.queues.management.redrive import drop_deleted_letters
from odradek.node.queues.state import look_ahead
from odradek.node.queues.state.open_records import ACQUIRED, ARCHIVING, BACKING_OFF, READY, REDRIVEN, Span
from odradek.node.queues.state.progress import recent_deaths
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.node.queues.state.room import stop_of
from odradek.node.queues.state.sweeps import sweep_open
from odradek.proto.kafka.messages.between_nodes import ShareCounts
from odradek.proto.queue_headers import DEFAULT_LANE, valid_queue_headers
from odradek.storage.log.retention import NEVER
from odradek.storage.partition.upkeep import overdue_segments
from odradek.storage.queue.lanes import Backlog

_EXPIRY_WAIT_S: Final = 0.3
"""How long a request waits for the expiry that it has begun. The rest goes on in the background."""


async def describe(share: SharePartition, queue: ShareQueue, *, for_consumer: bool) -> ShareCounts:
    """Return the counts, and what an operator must know beside them. Raises ShareError and DiskError.

    A count `for_consumer` leaves out what is behind an open transaction, and the age, which takes most of the time."""
    letters = share.dead_letters
    if queue.progress.letters and not letters.lock.locked():
        async with letters.lock:
            await drop_deleted_letters(share, queue)
    if share.length is not None:
        await slices.run(share.length.checked())
    counts = await _count(share, queue, for_consumer=for_consumer, expires=True)
    counts.is_full = share.length is not None and share.length.is_full
    counts.refused = queue.progress.refused
    counts.dropped = queue.progress.dropped
    if queue.open.archiving:
        counts.problem = letters.problem
    counts.problem = counts.problem or log_problem(share, queue)
    counts.stop = stop_of(queue.open, queue.settings, share.partition.log.queue)
    if share.ordering is not None:
        counts.blocked = min(look_ahead.count_blocked(queue), counts.ready)
        counts.blocking_key = look_ahead.blocking_key(queue)
    _add_times(queue, counts)
    if queue.settings.is_queue and (counts.lag or counts.dead or share.log.index_error):
        counts.held_bytes = await slices.run(_held_bytes(share, queue, counts))
    return counts


async def _count(
    share: SharePartition, queue: ShareQueue, *, for_consumer: bool, expires: bool
) -> ShareCounts:
    """Count the open and the untaken records. Overdue ones that this does not get to expire count as archiving."""
    view = await slices.run(current_view(share, queue))
    decided = share.sweeper.decided_end(queue, view)
    expired_before = queue.progress.expired
    if for_consumer:
        view = view._replace(end_offset=decided)
    if expires and view.queue_index is not None:
        await slices.run(sweep_open(queue, view.queue_index, decided, view.wall_ms))
    # No pause may lie between these and the start of the backlog's count, or a record could be counted twice.
    counts = _count_open(queue, view.wall_ms)
    first_ready = min((spans[0].first for spans in ready_by_lane(queue)), default=-1)
    taken_end = queue.progress.first_offset
    backlog = await slices.run(count_untaken(share, queue, view, with_age=not for_consumer))
    overdue = range(backlog.overdue_offsets.start, min(backlog.overdue_offsets.stop, decided))
    has_work = bool(overdue) or counts.expired > expired_before
    if expires and has_work and await _expire(share, queue, overdue, view.wall_ms):
        return await _count(share, queue, for_consumer=for_consumer, expires=False)
    _add_backlog(counts, backlog)
    if queue.settings.delays_block_keys:  # its delayed records back off once they are taken
        counts.delayed += counts.backing_off
        counts.backing_off = 0
    counts.start_offset = _least(counts.start_offset, max(decided, taken_end))
    counts.discarded = queue.progress.discarded
    counts.discards = queue.progress.discards
    counts.lost = queue.progress.lost_open + queue.progress.lost_untaken
    if view.queue_index is None:
        first_ready = _least(first_ready, backlog.first_offset)
    if not for_consumer:
        counts.oldest_ready_ms = _least(counts.oldest_ready_ms, await _ready_since(share, view, first_ready))
    return counts


def _count_open(queue: ShareQueue, now_ms: int) -> ShareCounts:
    records = queue.open
    due = queue.failing.count_due(now_ms) if queue.settings.passes_failing else 0
    return ShareCounts(
        start_offset=records.spans[0].first if records.spans else -1,
        ready=records.counts[READY] + records.counts[REDRIVEN] + due,
        acquired=records.counts[ACQUIRED] + records.lent,
        backing_off=records.counts[BACKING_OFF] - records.lent - due,
        archiving=records.counts[ARCHIVING],
        dead=sum(place.count for place in queue.progress.letters),
        expired=queue.progress.expired,
        next_due_ms=records.backing_off[0].due_ms if records.backing_off else -1,
    )


def _add_backlog(counts: ShareCounts, backlog: Backlog) -> None:
    counts.start_offset = _least(counts.start_offset, backlog.first_offset)
    counts.ready += backlog.ready
    counts.delayed = backlog.delayed
    counts.archiving += backlog.overdue
    counts.oldest_ready_ms = backlog.oldest_ready_ms
    counts.next_due_ms = _least(counts.next_due_ms, backlog.next_due_ms)


async def _expire(share: SharePartition, queue: ShareQueue, overdue: range, now_ms: int) -> bool:
    """Begin to expire untaken records and to write the letters. True if that has ended within a short wait."""
    if share.queue is not queue:
        return False
    letters = share.dead_letters
    letters.write_soon(queue)
    task = share.sweeper.expire(queue, overdue, now_ms, letters, lambda: share.queue is queue)
    if task is None:
        return False
    await asyncio.wait([task], timeout=_EXPIRY_WAIT_S)
    return task.done()


async def _ready_since(share: SharePartition, view: LogMoment, offset: int) -> int:
    """Return when the first deliverable record from `offset` on has become ready, or -1."""
    ready_ms = -1
    if offset >= share.partition.replica.offsets.log_start:
        async for seen in read_records(share, [Span(offset, view.end_offset, DEFAULT_LANE)], most=1):
            due_ms = valid_queue_headers(seen.record.headers).due_ms(seen.arrival_ms)
            ready_ms = max(due_ms or -1, seen.arrival_ms)
    return min(ready_ms, view.wall_ms)


def _least(*values: int) -> int:
    """Return the least value that is not -1, or else -1."""
    return min((value for value in values if value >= 0), default=-1)


def _add_times(queue: ShareQueue, counts: ShareCounts) -> None:
    """Say when messages last failed, expired or were lost.

    Failures and expiries are left out once an operator has redriven or purged all of their dead letters."""
    counts.last_loss_ms = queue.progress.last_loss_ms
    if counts.dead or counts.archiving or not queue.settings.dead_letter_topic:
        counts.last_failure_ms = queue.progress.last_failure_ms
        counts.last_expiry_ms = queue.progress.last_expiry_ms


def _held_bytes(share: SharePartition, queue: ShareQueue, counts: ShareCounts) -> Steps[int]:
    """Return the bytes that the queue keeps beyond the retention.

    Every dead message stays a little longer, so one counts only if it already held the log when it died."""
    log = share.partition.log
    now_ms = share.ports.wall_ms()
    old = yield from overdue_segments(log, now_ms)
    retention_ms = log.config.dead_retention_ms
    start = counts.start_offset if counts.lag or share.log.index_error else NEVER
    for place in queue.progress.letters:
        for offset, died_ms in recent_deaths(place, retention_ms, now_ms):
            segment = next((one for one in old if one.end_offset > offset), None)
            if segment is not None and segment.is_overdue(retention_ms, died_ms):
                start = min(start, offset)
    return sum(one.size for one in old if one.end_offset > start)
