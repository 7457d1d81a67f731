"""Expires the messages that have outlived their queue's `retention_ms`, in any state and without dead letters.

Age counts from arrival, so the expired records are the start of the log. They are finished like any others, and
`upkeep` frees their disk. No deadline is stored, so a change of the retention applies to the backlog.

A partition only remembers when its oldest record arrived. Fetches and counts compare that with the clock.
"""

from __future__ import annotations

from bisect import bisect_left
from operator import attrgetter
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.leader.sweeping import selection_of
from odradek.node.queues.state.open_records import ARCHIVING
from odradek.node.queues.state.queue import ShareQueue
from odradek.storage.disk.port import DiskError
from odradek.storage.partition.timestamps import first_arrival_after
from odradek.storage.queue.index import QueueIndex

REST_MS: Final = 1_000
"""The least time between two expiries. An ordered queue waits for a write after each, and must also get to deliver."""
_CATCH_UP_MS: Final = 50
"""When a new leader tries again, if its high watermark or its index is behind the expired records."""
_FIRST: Final = attrgetter("first")


def holds_back(share: SharePartition, queue: ShareQueue, now_ms: int) -> bool:
    """Begin to expire what is too old. True if nothing may be delivered yet; the waiters are then woken later."""
    if now_ms < share.oldest_arrival_ms + share.settings.retention_ms:
        return False
    slices.spawn(expire_old(share, queue))
    return bool(share.pauses) or share.queue is not queue or _is_due(share)


def expire_old(share: SharePartition, queue: ShareQueue) -> Steps[None]:
    """Expire what is too old, if anything may be. Nothing is delivered meanwhile."""
    if not _is_due(share):
        return
    share.pauses += 1
    try:
        yield from slices.as_long_as(lambda: share.queue is queue, _expire(share, queue))
    except DiskError as error:
        share.on_disk_error(error)
    finally:
        share.pauses -= 1
    if share.queue is queue and _is_due(share):
        share.timer.schedule(share.timer.monotonic_ms() + _CATCH_UP_MS)
    else:
        share.serve_soon()


def _is_due(share: SharePartition) -> bool:
    retention_ms = share.settings.retention_ms
    return retention_ms > 0 and share.ports.wall_ms() >= share.oldest_arrival_ms + retention_ms


def _expire(share: SharePartition, queue: ShareQueue) -> Steps[None]:
    log = share.partition.log
    now_ms = share.ports.wall_ms()
    cutoff_ms = now_ms - share.settings.retention_ms
    start = max(queue.start_offset, log.offsets.log_start)
    young = yield from first_arrival_after(log, start, cutoff_ms)
    oldest_ms = min(young.arrival_ms, now_ms)
    if young.offset == start or log.queue is None:
        share.oldest_arrival_ms = oldest_ms
        return
    index_error = yield from log.queue.catch_up()
    end = min(young.offset, log.queue.end_offset, log.offsets.high_watermark)
    expired_before = queue.progress.expired
    yield from _expire_untaken(queue, log.queue, end)
    yield from _expire_open(queue, end)
    if queue.progress.expired > expired_before:
        queue.progress.last_expiry_ms = now_ms
        queue.has_progressed = True
        share.write_soon()
        if share.ordering is not None:
            share.ordering.await_write()
    if end == young.offset or index_error:  # nothing is delivered from behind damage
        share.oldest_arrival_ms = max(oldest_ms, cutoff_ms + REST_MS)


def _expire_untaken(queue: ShareQueue, index: QueueIndex, end: int) -> Steps[None]:
    progress = queue.progress
    while (first := progress.first_offset) < end:
        cursors = dict(queue.cursors)
        old = yield from index.backlog(selection_of(queue), end, 0, with_age=False)
        if first == progress.first_offset and cursors == queue.cursors:  # else count again
            progress.expired += old.ready + old.delayed
            progress.accounted += old.untaken
            queue.pass_to(end)


def _expire_open(queue: ShareQueue, end: int) -> Steps[None]:
    """Expire the open records below `end`. One whose dead letter is being written is left to that."""
    while below := bisect_left(queue.open.spans, end, key=_FIRST):
        last = queue.open.spans[below - 1]
        if last.state != ARCHIVING:
            (span,) = queue.open.isolate(last.first, min(last.end, end))
            queue.progress.expired += span.end - span.first
            queue.open.remove(span)
        end = last.first
        yield
