"""Counts the waiting records of a share partition that new bindings do not match.

A record that was delivered or redriven stays whatever the bindings, and so does not count.
"""

from __future__ import annotations

from odradek.common.slices import Steps
from odradek.node.queues.state.open_records import BACKING_OFF, READY, Span
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.node.queues.state.sweeps import selection_of
from odradek.proto.discards import DiscardReason
from odradek.proto.routes import Bindings
from odradek.storage.queue.index import QueueIndex
from odradek.storage.queue.lanes import QueueSelection
from odradek.storage.queue.marks import LIVE


def count_changes(queue: ShareQueue, log: LogMoment, bindings: Bindings) -> Steps[tuple[int, int]]:
    """Return how many records the queue would drop and gain with these bindings. Raises DiskError."""
    if log.queue_index is None:
        return 0, 0
    now = selection_of(queue)._replace(cursors=dict(queue.cursors))
    unmatched = yield from _taken_ahead(queue, log, bindings)
    dropped, added = yield from _untaken_changes(log.queue_index, log, now, bindings)
    return len(unmatched) + dropped, added


def count_unbound(queue: ShareQueue, log: LogMoment, earlier: Bindings | None) -> Steps[None]:
    """Count the untaken messages as discarded that only the `earlier` bindings match. Raises DiskError."""
    bindings = queue.settings.bindings.get(queue.topic)
    if log.queue_index is None or bindings is None:
        return
    before = selection_of(queue)._replace(cursors=dict(queue.cursors), bindings=earlier)
    dropped, _ = yield from _untaken_changes(log.queue_index, log, before, bindings)
    queue.count_discarded(DiscardReason.UNBOUND, max(dropped, 0))


def _untaken_changes(
    index: QueueIndex, log: LogMoment, selection: QueueSelection, bindings: Bindings
) -> Steps[tuple[int, int]]:
    """Return how many untaken messages a selection would lose and gain with other bindings."""
    # What only one set of bindings matches is what either matches, less what the other matches.
    own = selection.bindings
    either = None if own is None else Bindings(own.patterns | bindings.patterns)
    counts = {}
    for matching in dict.fromkeys((either, bindings, own)):
        backlog = yield from index.backlog(selection._replace(bindings=matching), log.end_offset, log.wall_ms)
        counts[matching] = backlog.ready + backlog.delayed
    return counts[either] - counts[bindings], counts[either] - counts[own]


def _is_undelivered(span: Span) -> bool:
    return span.state in (READY, BACKING_OFF) and not (span.deliveries or span.is_redriven)


def _taken_ahead(queue: ShareQueue, log: LogMoment, bindings: Bindings) -> Steps[list[int]]:
    """Return the offsets of the open, undelivered records that do not match."""
    unmatched: list[int] = []
    index = log.queue_index
    if index is None:
        return unmatched
    matching = selection_of(queue)._replace(cursors={}, first_offset=0, bindings=bindings)
    every = matching._replace(bindings=None)
    undelivered = [(span.first, span.end) for span in queue.open.spans if _is_undelivered(span)]
    for first, end in undelivered:
        while first < end:
            found = yield from index.untaken(lambda: every, first, end, log.wall_ms, LIVE)
            kept = yield from index.untaken(lambda: matching, first, end, log.wall_ms, LIVE)
            if found is None or kept is None or found.end != kept.end:  # the index is being rebuilt
                break
            offsets = set().union(*found.by_lane.values())
            unmatched += sorted(offsets.difference(*kept.by_lane.values()))
            first = found.end
            yield
    return unmatched
