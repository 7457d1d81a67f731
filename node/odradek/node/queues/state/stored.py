"""Makes a queue from its stored state, and fits it to the log of its new leader."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random

from odradek.common.slices import Steps
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.progress import CANCELLED_BASE
from odradek.node.queues.state.queue import ShareQueue
from odradek.node.queues.state.sweeps import selection_of
from odradek.proto.discards import DiscardReason
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ShareRange
from odradek.storage.log.retention import NEVER
from odradek.storage.queue.index import QueueIndex


def count_skipped(queue: ShareQueue, index: QueueIndex | None, start: int, skipped_open: int) -> Steps[None]:
    """Count what a reset to `start` has skipped, in the queue as it was before. Raises DiskError."""
    untaken = max(start - queue.progress.first_offset, 0)
    if untaken and index is not None:
        backlog = yield from index.backlog(selection_of(queue), start, 0, with_age=False)
        untaken = backlog.ready + backlog.delayed
    queue.count_discarded(DiscardReason.PURGED, skipped_open + untaken)


def started_at(queue: ShareQueue, offset: int, random: Random) -> ShareQueue:
    """Return a queue that has taken nothing from `offset` on. It keeps the counters and the ranges of dead letters."""
    progress = queue.progress
    progress.first_offset = offset
    progress.accounted = offset - progress.lost_untaken
    progress.cursors = []
    progress.leader_epoch = -1
    progress.sweeps = []
    progress.waiting_offset = 0
    started = ShareQueue(queue.topic, progress, queue.settings, random)
    started.has_progressed = queue.has_progressed
    return started


def add_ranges(queue: ShareQueue, ranges: Iterable[ShareRange]) -> Steps[None]:
    """Add the stored open and cancelled records to a queue. Raises ShareError."""
    for stored in ranges:
        if stored.first >= CANCELLED_BASE:
            queue.skipped.cancelled[stored.first - CANCELLED_BASE] = stored.due_ms
        elif queue.open.spans and stored.first <= queue.open.spans[-1].first:
            raise ShareError(ErrorCode.CORRUPT_MESSAGE, "the ranges of a queue's state are out of order")
        else:
            queue.open.restore(stored)
        yield


def take_over(queue: ShareQueue, leader_epoch: int, kept_end: int) -> None:
    """Fit a queue to a new leader, whose log has the previous leader's records below `kept_end`."""
    progress = queue.progress
    truncate(queue, kept_end)
    progress.purged_end = min(progress.purged_end, kept_end)
    progress.leader_epoch = leader_epoch
    if queue.open.archiving:  # the previous leader may have written their dead letters
        progress.series = 0


def truncate(queue: ShareQueue, end_offset: int) -> None:
    """Forget what was taken from `end_offset` on: after an unclean election, other records get these offsets."""
    progress = queue.progress
    if queue.taken_end > end_offset:
        progress.first_offset = min(progress.first_offset, end_offset)
        progress.accounted = min(progress.accounted, end_offset - progress.lost_untaken)
        for lane, cursor in queue.cursors.items():
            queue.cursors[lane] = cursor._replace(offset=min(cursor.offset, end_offset))
        queue.has_progressed = True
    progress.waiting_offset = min(progress.waiting_offset, end_offset)
    queue.skipped.truncate(end_offset)
    queue.discard_between(end_offset, NEVER, DiscardReason.TRIMMED)
