"""Counts the messages of a share partition by state. On the way it expires those whose time has come."""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.admin.reading import (
    count_untaken,
    current_view,
    log_problem,
    read_records,
    ready_by_lane,
)
from odradek.node.queues.admin.redrive import drop_deleted_dead_letters
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.sweeping import Overdue
from odradek.node.queues.state.counts import add_report, add_untaken, count_open, least
from odradek.node.queues.state.open_records import Span
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.node.queues.state.sweeps import sweep_open
from odradek.proto.kafka.messages.between_nodes import ShareCounts
from odradek.proto.queue_headers import DEFAULT_LANE, valid_queue_headers
from odradek.storage.log.retention import NEVER
from odradek.storage.partition.partition_log import PartitionLog
from odradek.storage.partition.upkeep import overdue_segments
from odradek.storage.queue.lanes import Backlog

_EXPIRY_WAIT_S: Final = 0.3
"""How long a request waits for the expiry that it has begun. The rest goes on in the background."""


async def describe(share: SharePartition, queue: ShareQueue, *, for_consumer: bool) -> ShareCounts:
    """Return the counts, and what an operator must know beside them. Raises ShareError and DiskError.

    A count `for_consumer` leaves out what is behind an open transaction. It also leaves out the age of the oldest ready
    message, which costs most."""
    dead_letters = share.dead_letters
    if queue.progress.dead_letters and not dead_letters.lock.locked():
        async with dead_letters.lock:
            await drop_deleted_dead_letters(share, queue)
    if share.length is not None:
        await slices.run(share.length.checked())
    counts = await _count(share, queue, for_consumer=for_consumer, expires=True)
    counts.end_offset = share.partition.replica.high_watermark
    counts.is_full = share.length is not None and share.length.is_full
    if queue.open.archiving:
        counts.problem = dead_letters.problem
    counts.problem = counts.problem or log_problem(share, queue)
    add_report(counts, queue, share.partition.log.queue)
    is_cut_short = bool(share.log.index_error)
    if queue.settings.is_queue and (counts.lag or is_cut_short):
        now_ms = share.ports.wall_ms()
        counting = held_bytes(share.partition.log, counts, now_ms, is_cut_short=is_cut_short)
        counts.held_bytes = await slices.run(counting)
    return counts


async def _count(
    share: SharePartition, queue: ShareQueue, *, for_consumer: bool, expires: bool
) -> ShareCounts:
    """Count the open and the untaken records.

    Some may be past their expiry time and not expired yet. If untaken they count as archiving, else by their state."""
    view = await slices.run(current_view(share, queue))
    decided = share.sweeper.decided_end(queue, view)
    expired_before = queue.progress.expired
    if for_consumer:
        view = view._replace(end_offset=decided)
    has_open_overdue = False
    if expires and view.queue_index is not None:
        has_open_overdue = await slices.run(sweep_open(queue, view.queue_index, decided, view.wall_ms))
    # No pause may lie between these and the start of the backlog's count, or a record could be counted twice.
    counts = count_open(queue, view.wall_ms)
    has_expired = queue.progress.expired > expired_before
    first_ready = first_open_ready(queue)
    taken_end = queue.progress.first_offset
    backlog = await slices.run(count_untaken(share, queue, view, with_age=not for_consumer))
    overdue = Overdue(
        open_end=decided if has_open_overdue else 0,
        untaken=range(backlog.overdue_offsets.start, min(backlog.overdue_offsets.stop, decided)),
        now_ms=view.wall_ms,
    )
    has_work = has_expired or has_open_overdue or bool(overdue.untaken)
    if expires and has_work and await _expire(share, queue, overdue):
        return await _count(share, queue, for_consumer=for_consumer, expires=False)
    add_untaken(counts, backlog, max(decided, taken_end))
    if not for_consumer:
        await add_age(counts, share.partition, queue, view, first_ready, backlog)
    return counts


def first_open_ready(queue: ShareQueue) -> int:
    """Return the offset of the first open record that is ready, or -1."""
    return min((spans[0].first for spans in ready_by_lane(queue)), default=-1)


async def _expire(share: SharePartition, queue: ShareQueue, overdue: Overdue) -> bool:
    """Begin `Sweeper.expire`, and return whether it has ended within a short wait."""
    if share.queue is not queue:
        return False
    dead_letters = share.dead_letters
    dead_letters.write_soon(queue)
    task = share.sweeper.expire(queue, overdue, dead_letters, lambda: share.queue is queue)
    if task is None:
        return False
    await asyncio.wait([task], timeout=_EXPIRY_WAIT_S)
    return task.done()


async def add_age(
    counts: ShareCounts,
    partition: LocalPartition,
    queue: ShareQueue,
    view: LogMoment,
    first_ready: int,
    backlog: Backlog,
) -> None:
    """Take the age of the first open record that is ready into account, which `backlog` lacks. Raises ShareError."""
    if view.queue_index is None:
        first_ready = least(first_ready, backlog.first_offset)
    if first_ready < partition.replica.offsets.log_start:
        return
    rest = Span(first_ready, view.end_offset, DEFAULT_LANE)
    async for seen in read_records(partition, queue, [rest], most=1):
        due_ms = valid_queue_headers(seen.record.headers).due_ms(seen.arrival_ms)
        ready_ms = min(max(due_ms or -1, seen.arrival_ms), view.wall_ms)
        counts.oldest_ready_ms = least(counts.oldest_ready_ms, ready_ms)


def held_bytes(
    log: PartitionLog, counts: ShareCounts, now_ms: int, *, is_cut_short: bool = False
) -> Steps[int]:
    """Return the bytes that unfinished messages keep beyond the retention. Dead messages have their own alert.

    With `is_cut_short`, the counts end at damage."""
    old = yield from overdue_segments(log, now_ms)
    start = counts.start_offset if counts.lag or is_cut_short else NEVER
    return sum(one.size for one in old if one.end_offset > start)
