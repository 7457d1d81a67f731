"""Keeps where the dead letters of a share partition are in their topic, so that a redrive finds each once. Pure."""

from __future__ import annotations

from bisect import bisect_left
from copy import copy
from random import Random

from odradek.node.queues.state.progress import DeadLetterRange
from odradek.node.queues.state.queue import ShareQueue
from odradek.proto.discards import DiscardReason

# -- dead letters that are written


def begin_series(queue: ShareQueue, random: Random) -> None:
    """Draw the series, a number that the next dead letters carry in a header, unless there is one."""
    if not queue.progress.series:
        queue.progress.series = random.getrandbits(62) + 1


def before_write(queue: ShareQueue) -> int:
    """End the series, and return it for `add`.

    If the write's outcome stays unknown, the next dead letters must have another series."""
    series = queue.progress.series
    queue.progress.series = 0
    return series


def add(queue: ShareQueue, series: int, topic_id: bytes, partition: int, offsets: range) -> DeadLetterRange:
    """Add written dead letters to the range of their series, which then continues. Returns that range."""
    progress = queue.progress
    progress.series = series
    queue.has_progressed = True
    for dead_range in progress.dead_letters:
        is_same = (
            dead_range.topic_id == topic_id
            and dead_range.partition == partition
            and dead_range.series == series
        )
        if is_same and not dead_range.is_passed:
            dead_range.first = min(dead_range.first, offsets.start)
            dead_range.end = max(dead_range.end, offsets.stop)
            dead_range.count += len(offsets)
            return dead_range
    new = DeadLetterRange(
        topic_id=topic_id,
        partition=partition,
        series=series,
        first=offsets.start,
        end=offsets.stop,
        count=len(offsets),
    )
    progress.dead_letters.append(new)
    return new


def note_death(dead_range: DeadLetterRange, offset: int, now_ms: int) -> None:
    """Note that a record from this offset on has died now."""
    dead_range.deaths = [min([offset, *dead_range.deaths[::2]]), now_ms]


# -- dead letters that leave


def advance(queue: ShareQueue, dead_range: DeadLetterRange, first: int, count: int) -> int:
    """Note that `count` dead letters below `first` have left a range.

    Those that the rest of the range cannot hold were deleted from their topic. Returns how many they are."""
    if first <= dead_range.first:
        return 0
    left = dead_range.count - count
    dead_range.first = first
    dead_range.removed = dead_range.removed[bisect_left(dead_range.removed, first) :]
    room = dead_range.end - first - len(dead_range.removed)
    dead_range.count = max(min(left, room), 0)
    lost = max(left - dead_range.count, 0)
    queue.count_discarded(DiscardReason.TRIMMED, lost)
    queue.progress.lost_open += lost
    queue.progress.dead_letters = [one for one in queue.progress.dead_letters if one.first < one.end]
    queue.has_progressed = True
    return lost


def remove(queue: ShareQueue, dead_range: DeadLetterRange, offset: int) -> None:
    """Note that a dead letter has left a range, of which it was not the first."""
    dead_range.removed = sorted([*dead_range.removed, offset])
    dead_range.count -= 1
    queue.has_progressed = True


def keep(
    queue: ShareQueue,
    dead_range: DeadLetterRange,
    offset: int,
    last: DeadLetterRange | None,
    holes: list[int],
) -> DeadLetterRange:
    """Note a dead letter that a redrive leaves behind, and return its new range.

    `last` is the range of the previous dead letter, if that was left behind too. `holes` is `dead_range.removed` from
    before the redrive."""
    if last is None:
        last = copy(dead_range)
        last.first = offset
        last.count = 0
        last.is_passed = True
        last.deaths = []
        queue.progress.dead_letters.append(last)
    last.end = offset + 1
    last.count += 1
    last.removed = holes[bisect_left(holes, last.first) : bisect_left(holes, last.end)]
    queue.has_progressed = True
    return last
