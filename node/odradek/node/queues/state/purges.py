"""Discards the messages that an operator purges or cancels, and ends delays early."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from odradek.common.slices import Steps
from odradek.node.queues.state.length_counter import CountedAs
from odradek.node.queues.state.open_records import Span
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.proto.discards import DiscardReason
from odradek.storage.queue.lanes import Backlog
from odradek.storage.queue.marks import LIVE, marked

_EXEMPT_OFFSETS_MAX: Final = 1_000_000
"""A purge exempts open transactions within so many offsets from the end, where it has to cancel record by record."""


def purge_untaken(queue: ShareQueue, log: LogMoment, decided_end: int, backlog: Backlog) -> Steps[None]:
    """Discard the untaken messages, which `backlog` counts. Open transactions have none yet. Raises DiskError."""
    queue.count_discarded(DiscardReason.PURGED, backlog.ready + backlog.delayed + backlog.overdue)
    end = log.end_offset
    if log.queue_index is None:
        _skip_to(queue, max(end, queue.progress.first_offset))
    else:
        at = max(decided_end, end - _EXEMPT_OFFSETS_MAX, queue.progress.first_offset)
        _skip_to(queue, at)
        while at < end:
            marks = yield from log.queue_index.marks(at, end, 0, True, queue.skipped)
            for first, stop in marked(marks, at, LIVE):
                queue.skipped.cancel_between(first, stop)
            at += len(marks)
            yield
    queue.progress.purged_end = max(queue.progress.purged_end, end)
    queue.has_progressed = True


def _skip_to(queue: ShareQueue, offset: int) -> None:
    """Count all records below an offset, beyond which no cursor is, as taken and finished."""
    queue.pass_to(offset, offset - queue.progress.passed)
    queue.cursors.clear()


def purge_open(queue: ShareQueue, states: Collection[int]) -> Steps[int]:
    """Discard the open records in these states, and return how many they were."""
    count = 0
    for span in reversed(queue.open.spans.copy()):
        is_still_open = queue.open.overlapping(span.first, span.end) == [span]
        if is_still_open and span.state in states:
            count += span.end - span.first
            queue.discard(span, DiscardReason.PURGED)
        yield
    return count


def purge_dead_letters(queue: ShareQueue) -> int:
    """Forget the dead letters in their topic, and return how many they were."""
    count = sum(dead_range.count for dead_range in queue.progress.dead_letters)
    queue.count_discarded(DiscardReason.PURGED, count)
    queue.progress.dead_letters = []
    queue.has_progressed = True
    return count


def cancel_untaken(queue: ShareQueue, offset: int) -> None:
    """Discard one untaken message. It is only noted as skipped, so it never becomes open."""
    queue.count_discarded(DiscardReason.PURGED, 1)
    queue.skipped.cancel(offset)
    if queue.open.length_counter is not None:
        queue.open.length_counter.mark(offset, offset + 1, CountedAs.GONE)


def end_delay(queue: ShareQueue, offset: int, lane: int) -> None:
    """Open an untaken message out of turn. Its cursor skips it later."""
    queue.skipped.cancel(offset)
    queue.open.add(Span(offset, offset + 1, lane))
