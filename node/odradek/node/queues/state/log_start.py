"""Discards the messages that have left the start of the log before the queue finished them.

Each function returns how many they were. `ShareProgress.passed` and the untaken offsets add up to the end of the log,
so a loss shows even if the index no longer knows the records.
"""

from __future__ import annotations

from typing import Final

from odradek.common.slices import Steps
from odradek.node.queues.state.open_records import ACQUIRED, ARCHIVING
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.node.queues.state.sweeps import selection_of, sweep_open
from odradek.proto.discards import DiscardReason

_SPANS_AT_ONCE_MAX: Final = 250


def discard_untaken(queue: ShareQueue, log: LogMoment) -> Steps[int]:
    """Move the first offset to the log start, by the index. No cursor may move meanwhile. Raises DiskError."""
    index = log.queue_index
    first = queue.progress.first_offset
    assert index is not None, f"{queue.topic} has no index"
    yield from sweep_open(queue, index, log.start_offset, 0)
    gone = yield from index.backlog(selection_of(queue), log.start_offset, 0)
    if queue.progress.first_offset != first:
        return 0
    lost = gone.ready + gone.delayed
    _count_untaken(queue, lost)
    queue.pass_to(log.start_offset, gone.untaken - lost)
    return lost


def discard_unindexed(queue: ShareQueue, start_offset: int) -> int:
    """Move the first offset to the log start without an index. Each untaken offset then counts as a message."""
    lost = start_offset - queue.progress.first_offset
    if lost <= 0:
        return 0
    _count_untaken(queue, lost)
    queue.pass_to(start_offset, 0)
    return lost


def discard_open(queue: ShareQueue, start_offset: int) -> int:
    """Discard some of the open records below the log start. Call it again until it returns 0."""
    behind = queue.open.isolate(0, start_offset)
    gone = [one for one in behind if one.state not in (ACQUIRED, ARCHIVING)]
    lost = 0
    for span in gone[:_SPANS_AT_ONCE_MAX]:
        lost += span.end - span.first
        queue.discard(span, DiscardReason.TRIMMED)
    queue.progress.lost_open += lost
    return lost


def account_for_missing(queue: ShareQueue, missing: int, start_offset: int) -> int:
    """Count offsets that have left the index untaken. Those from the first waiting one on were messages."""
    progress = queue.progress
    lost = min(missing, max(start_offset - progress.waiting_offset, 0))
    _count_untaken(queue, lost)
    progress.accounted += missing - lost
    queue.has_progressed = True
    return lost


def note_loss(queue: ShareQueue, now_ms: int) -> None:
    queue.progress.last_loss_ms = now_ms
    queue.has_progressed = True


def _count_untaken(queue: ShareQueue, lost: int) -> None:
    queue.progress.lost_untaken += lost
    queue.count_discarded(DiscardReason.TRIMMED, lost)
