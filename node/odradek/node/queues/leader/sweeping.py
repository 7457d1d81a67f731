"""Takes out of a queue what no worker will get, without waiting for one: expired, void and deleted records.

It needs a queue index. `ShareProgress.accounted`, `lost_untaken` and the untaken records add up to the end of the log,
so a loss shows even if the index no longer knows the records.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from collections.abc import Callable
from functools import partial
from operator import attrgetter
from typing import Final, NamedTuple

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.partition.partition import LocalPartition
from odradek.node.queues.letters.dead_letters import DeadLetters
from odradek.node.queues.state.open_records import ARCHIVING, BACKING_OFF, READY, Span
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.storage.disk.port import DiskError
from odradek.storage.queue.index import QueueIndex
from odradek.storage.queue.lanes import Backlog, QueueSelection
from odradek.storage.queue.marks import OVERDUE, VOID, WINDOW, marked
from odradek.storage.queue.run import ranges_of
from odradek.storage.queue.skipped import Skipped

_END: Final = attrgetter("end")
_STEPS_AT_ONCE: Final = 8
_EXPIRED_AT_ONCE: Final = 500
_ARCHIVING_DIVISOR: Final = 4
"""Expiry fills only this fraction of the open records, so that live messages flow even if no letter can be written."""


def selection_of(queue: ShareQueue) -> QueueSelection:
    """Return what a queue has yet to take. It shares the queue's cursors and skipped records."""
    settings = queue.settings
    bindings = settings.bindings.get(queue.topic)
    return QueueSelection(
        queue.cursors, queue.progress.first_offset, bindings, settings.reads_committed, queue.skipped
    )


def sweep_open(queue: ShareQueue, index: QueueIndex, end: int, now_ms: int) -> Steps[None]:
    """Finish the void records below `end` that are ready or back off, and expire the overdue ones. Raises DiskError."""
    spans = queue.open.spans
    at = 0
    while (number := bisect_right(spans, at, key=_END)) < len(spans):
        if (first := max(at, spans[number].first)) >= end:
            return
        stop = min(queue.open.overlapping(first, first + WINDOW)[-1].end, end)
        marks = yield from index.marks(first, stop, now_ms, queue.settings.reads_committed, Skipped())
        for mark, remove in (VOID, queue.finish), (OVERDUE, partial(queue.expire, now_ms=now_ms)):
            for low, high in marked(marks, first, mark):
                for span in queue.open.overlapping(low, high):
                    if span.state in (READY, BACKING_OFF) and not span.is_redriven:
                        remove(max(low, span.first), min(high, span.end))
                yield
        at = first + len(marks)
        yield


class _Following(NamedTuple):
    """The unfinished work of moving a queue's first offset to the log start."""

    queue: ShareQueue
    steps: Steps[int]


class Sweeper:
    """Counts the untaken records of one share partition, and gives up those that have expired or left the log."""

    __slots__ = ("_corrections", "_expiring", "_following", "_partition")

    def __init__(self, partition: LocalPartition) -> None:
        self._partition = partition  # a move to another directory replaces its log
        self._following: _Following | None = None
        self._expiring: asyncio.Task[None] | None = None
        self._corrections = 0
        """Counts the calls of `_account_for`, so that two concurrent counts do not report one loss twice."""

    def follow_log_start(
        self, queue: ShareQueue, view: LogMoment, report_loss: Callable[[int], None]
    ) -> bool:
        """Give up some of the records that the log no longer has. True if more may be left. Raises DiskError."""
        progress = queue.progress
        if view.queue_index is not None and progress.first_offset < view.start_offset:
            if lost := self._follow_by_index(queue, view):
                report_loss(lost)
            if progress.first_offset < view.start_offset:
                return True
        # Without an index, each untaken offset counts as a message.
        untaken = max(view.start_offset - progress.first_offset, 0)
        progress.lost_untaken += untaken
        lost = queue.follow_log_start(view)
        if lost or untaken:
            report_loss(lost + untaken)
        return lost > 0

    def _follow_by_index(self, queue: ShareQueue, view: LogMoment) -> int:
        """Work a little on moving the first offset to the log start. Returns the messages that this has lost."""
        following = self._following
        self._following = None
        if following is None or following.queue is not queue:
            following = _Following(queue, _follow_log_start(queue, view))
        try:
            for _ in range(_STEPS_AT_ONCE):
                next(following.steps)
        except StopIteration as end:
            return int(end.value)
        self._following = following
        return 0

    def count(
        self, queue: ShareQueue, view: LogMoment, report_loss: Callable[[int], None], *, with_age: bool = True
    ) -> Steps[Backlog]:
        """Count what is untaken at the call. Note a loss that the index has missed. Raises DiskError."""
        progress = queue.progress
        index = view.queue_index
        assert index is not None
        end = view.end_offset
        first = progress.first_offset
        expected = end - progress.accounted - progress.lost_untaken
        corrections = self._corrections
        decided = self.decided_end(queue, view)
        is_behind = queue.taken_end > end
        backlog = yield from index.backlog(selection_of(queue), end, view.wall_ms, with_age=with_age)
        has_moved = max(progress.first_offset, self._partition.log.log_start_offset) != first
        if is_behind or has_moved or corrections != self._corrections or index.end_offset < end:
            return backlog
        if expected > backlog.untaken:
            self._account_for(queue, expected - backlog.untaken, view.start_offset, report_loss)
        waiting = decided if backlog.first_offset < 0 else min(backlog.first_offset, decided)
        if backlog.untaken > 0 and waiting != progress.waiting_offset:
            queue.has_progressed = True
        progress.waiting_offset = waiting
        # Unmatched records after the void ones stay for new bindings.
        yield from _pass_void(queue, index, min(waiting, backlog.void_end))
        return backlog

    def _account_for(
        self, queue: ShareQueue, missing: int, log_start: int, report_loss: Callable[[int], None]
    ) -> None:
        """Count records that have left the log untaken. Those from the first waiting one on are lost."""
        progress = queue.progress
        lost = min(missing, max(log_start - progress.waiting_offset, 0))
        if lost:
            report_loss(lost)
        progress.lost_untaken += lost
        progress.accounted += missing - lost
        queue.has_progressed = True
        self._corrections += 1

    def decided_end(self, queue: ShareQueue, view: LogMoment) -> int:
        """Return the offset below which no open transaction can still add a message to the queue."""
        stable = self._partition.log.offsets.last_stable
        return min(view.end_offset, stable) if queue.settings.reads_committed else view.end_offset

    def expire(
        self,
        queue: ShareQueue,
        offsets: range,
        now_ms: int,
        letters: DeadLetters,
        may_go_on: Callable[[], bool],
    ) -> asyncio.Task[None] | None:
        """Begin to expire untaken records and write their letters, unless that is under way.

        No overdue record may be before `offsets`."""
        if self._expiring is not None and not self._expiring.done():
            return None
        self._expiring = asyncio.create_task(self._expire(queue, offsets, now_ms, letters, may_go_on))
        return self._expiring

    async def _expire(
        self,
        queue: ShareQueue,
        offsets: range,
        now_ms: int,
        letters: DeadLetters,
        may_go_on: Callable[[], bool],
    ) -> None:
        log = self._partition.log

        def is_undisturbed() -> bool:
            return may_go_on() and not log.is_offline and log.log_start_offset <= queue.progress.first_offset

        assert log.queue is not None
        left: range | None = offsets
        try:
            while left is not None:
                steps = _expire_some(queue, log.queue, left, now_ms)
                left = await slices.run(slices.as_long_as(is_undisturbed, steps)) or None
                if not may_go_on():
                    return
                letters.write_soon(queue)
                if left is not None or not letters.problem:  # stuck letters must not put off the next expiry
                    await letters.written(queue)
        except DiskError as error:
            log.log_dir.on_error(error)


def _pass_void(queue: ShareQueue, index: QueueIndex, end: int) -> Steps[None]:
    """Raise the first offset to `end`, so that later counts and workers need not walk through void records."""
    first = queue.progress.first_offset
    if end <= first:
        return
    cursors = dict(queue.cursors)
    every_record = QueueSelection(cursors, first, bindings=None, reads_committed=False, skipped=Skipped())
    passed = yield from index.backlog(every_record, end, 0)
    if cursors == queue.cursors and first == queue.progress.first_offset:
        queue.progress.accounted += passed.untaken
        queue.pass_to(end)


def _expire_some(queue: ShareQueue, index: QueueIndex, offsets: range, now_ms: int) -> Steps[range]:
    """Expire untaken records until many wait for their letters, and return the offsets that are left."""
    at = offsets.start
    swept = 0
    while at < offsets.stop:
        room = queue.settings.max_open // _ARCHIVING_DIVISOR - queue.open.counts[ARCHIVING]
        if room <= 0:
            break
        end = min(offsets.stop, at + min(room, _EXPIRED_AT_ONCE))
        found = yield from index.untaken(lambda: selection_of(queue), at, end, now_ms, OVERDUE)
        if found is None:
            return range(0)
        at, by_lane = found
        for lane, overdue in by_lane.items():
            for first, end in ranges_of(overdue):
                queue.open.add(Span(first, end, lane))
        # In the order of their offsets, together with those that a fetch has taken ahead since `sweep_open`.
        for span in queue.open.overlapping(swept, at):
            if span.state == READY and not span.is_redriven:
                queue.expire_in(span, index, now_ms)
        swept = at
        if by_lane:
            queue.skipped.add_sweep(at, now_ms)
        yield
    return range(at, offsets.stop)


def _follow_log_start(queue: ShareQueue, view: LogMoment) -> Steps[int]:
    """Move the first offset to the log start, and return how many messages it passed. No cursor may move meanwhile."""
    progress = queue.progress
    index = view.queue_index
    first = progress.first_offset
    assert index is not None
    yield from sweep_open(queue, index, view.start_offset, 0)
    gone = yield from index.backlog(selection_of(queue), view.start_offset, 0)
    if progress.first_offset != first:
        return 0
    lost = gone.ready + gone.delayed
    progress.lost_untaken += lost
    progress.accounted += gone.untaken - lost
    queue.pass_to(view.start_offset)
    return lost
