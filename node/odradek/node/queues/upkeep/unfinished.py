"""Lists the offsets of a partition that its queues still need, for the compaction of finished messages.

A queue needs its open records, the records that it has not taken and that match its bindings, and the originals of its
dead letters, which a redrive opens again. Everything else is finished, and only a reset can change that. A
reset does not stop a rewrite that has begun: the queue gets the records that are left, which can differ by replica.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Iterable
from copy import copy
from heapq import merge
from itertools import chain
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.queues.admin.redrive import read_dead_letters
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.state.acknowledgements import ShareError
from odradek.node.queues.state.progress import DeadLetterRange
from odradek.node.queues.state.queue import ShareQueue
from odradek.node.queues.state.sweeps import selection_of
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.log.retention import NEVER
from odradek.storage.queue.index import QueueIndex
from odradek.storage.queue.lanes import QueueSelection
from odradek.storage.queue.marks import LIVE
from odradek.storage.queue.run import ranges_of
from odradek.storage.queue.unfinished import UnfinishedOffsets

RANGES_MAX: Final = 500_000
"""A list ends after so many ranges, which take 8 MB in a request."""
_RANGES_PER_STEP: Final = 2048
_INDEX_IS_LOST: Final = "The queue index is being built again."

Ranges = list[tuple[int, int]]
"""Pairs of a first offset and an end, sorted."""


class QueueSnapshot(NamedTuple):
    """What one queue had not finished in one partition at one moment."""

    share: SharePartition
    state: ShareQueue
    """The state that was copied. A reset or a change of leader replaces it."""
    selection: QueueSelection
    open: Ranges
    dead_letters: list[DeadLetterRange]

    @property
    def taken_end(self) -> int:
        """The offset after the last record that the queue has taken, or skipped as expired."""
        selection = self.selection
        cursor_offsets = [cursor.offset for cursor in selection.cursors.values()]
        sweep_ends = [end for end, _ in selection.skipped.sweeps]
        return max([selection.first_offset, *cursor_offsets, *sweep_ends])

    def is_of(self, state: ShareQueue) -> bool:
        """Whether the records that were finished then are finished in this state too."""
        now = selection_of(state)
        is_alike = (
            now.bindings == self.selection.bindings and now.reads_committed == self.selection.reads_committed
        )
        return state is self.state and is_alike


async def stored_snapshot(share: SharePartition) -> QueueSnapshot:
    """Copy a queue's state, and wait until the coordinator has stored it. Raises ShareError."""
    state = share.queue
    if state is None:
        raise ShareError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    selection = selection_of(state)
    snapshot = QueueSnapshot(
        share,
        state,
        selection._replace(cursors=dict(selection.cursors), skipped=selection.skipped.copy()),
        [(span.first, span.end) for span in state.open.spans],
        [copy(dead_range) for dead_range in state.progress.dead_letters],
    )
    if error := await share.stored().wait():
        raise ShareError(error)
    return snapshot


def untaken_ranges(index: QueueIndex, selection: QueueSelection, first: int, end: int) -> Steps[Ranges]:
    """Return the messages among these offsets that a queue has not taken. Raises ShareError and DiskError."""
    ranges: Ranges = []
    at = max(first, selection.first_offset)
    while at < end and len(ranges) < RANGES_MAX:
        # At the time 0 nothing has expired. An expired message may still have to become a dead letter.
        found = yield from index.untaken(lambda: selection, at, end, 0, LIVE)
        if found is None:
            raise ShareError(ErrorCode.OFFSET_NOT_AVAILABLE, _INDEX_IS_LOST)
        at, by_lane = found
        ranges += ranges_of(sorted(chain.from_iterable(by_lane.values())))
        yield
    return [*ranges, (at, end)] if at < end else ranges


class DelayedRecords(NamedTuple):
    """The records whose due time lies after some time."""

    ranges: Ranges
    first_due_ms: int


def delayed_records(index: QueueIndex, first: int, end: int, after_ms: int) -> Steps[DelayedRecords]:
    """Find the records among these offsets that are due after `after_ms`. Raises ShareError and DiskError."""
    ranges: Ranges = []
    first_due_ms = NEVER
    while first < end:
        if not (runs := index.runs_between(first, first + 1)):
            raise ShareError(ErrorCode.OFFSET_NOT_AVAILABLE, _INDEX_IS_LOST)
        delayed = index.delayed(first, min(end, runs[0].end), after_ms)
        ranges += ranges_of([offset for offset, _ in delayed])
        first_due_ms = min([first_due_ms, *(due_ms for _, due_ms in delayed)])
        first = runs[0].end
        yield
    return DelayedRecords(ranges, first_due_ms)


def union(lists: Iterable[Ranges], end: int) -> Steps[UnfinishedOffsets]:
    """Join lists of ranges below `end` into one."""
    unfinished = UnfinishedOffsets([end])
    for number, (first, stop) in enumerate(merge(*lists), 1):
        is_full = len(unfinished.borders) > 2 * RANGES_MAX
        unfinished.add(first, end if is_full else stop)
        if is_full:
            break
        if number % _RANGES_PER_STEP == 0:
            yield
    return unfinished


class _Series(NamedTuple):
    """The key of the dead letters that one queue has written to one partition with one `ShareProgress.series`."""

    topic_id: bytes
    partition: int
    series: int


class _ReadDeadLetters:
    """The dead letters of one series, up to the offset `end` of their topic."""

    def __init__(self) -> None:
        self.end = 0
        self.offsets = array("q")
        self.originals = array("q")

    async def read_on(self, share: SharePartition, dead_range: DeadLetterRange) -> None:
        unread = copy(dead_range)
        unread.first = max(dead_range.first, self.end)
        async for dead_letters, reached in read_dead_letters(share, unread, dead_range.end):
            self.offsets.extend(dead_letter.offset for _, dead_letter in dead_letters)
            self.originals.extend(original for original, _ in dead_letters)
            self.end = reached

    def originals_in(self, dead_range: DeadLetterRange) -> Iterable[int]:
        removed = set(dead_range.removed)
        low = bisect_left(self.offsets, dead_range.first)
        high = bisect_left(self.offsets, dead_range.end)
        pairs = zip(self.offsets[low:high], self.originals[low:high], strict=True)
        return (original for offset, original in pairs if offset not in removed)

    def forget_below(self, offset: int) -> None:
        count = bisect_left(self.offsets, offset)
        del self.offsets[:count]
        del self.originals[:count]


class DeadOriginals:
    """Finds the originals of the dead letters of one partition's queues. It reads each dead letter once."""

    def __init__(self) -> None:
        self._read: dict[_Series, _ReadDeadLetters] = {}

    async def ranges(self, snapshots: Iterable[QueueSnapshot]) -> Ranges:
        """Return the offsets of the originals of these queues' dead letters. Raises ShareError."""
        known = self._read
        self._read = {}
        originals: set[int] = set()
        for snapshot in snapshots:
            for dead_range in sorted(snapshot.dead_letters, key=lambda one: one.first):
                series = _Series(dead_range.topic_id, dead_range.partition, dead_range.series)
                if series not in self._read:
                    self._read[series] = known.get(series) or _ReadDeadLetters()
                    self._read[series].forget_below(dead_range.first)
                await self._read[series].read_on(snapshot.share, dead_range)
                originals.update(self._read[series].originals_in(dead_range))
        return ranges_of(sorted(originals))
