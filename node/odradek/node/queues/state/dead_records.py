"""Decides what becomes of a dead record that gets no dead letter, or that an operator redrives. Pure."""

from __future__ import annotations

from odradek.node.queues.state.open_records import ARCHIVING, READY, REDRIVEN, Span
from odradek.node.queues.state.queue import EXCEEDED, EXPIRED, OVERFLOWED, ShareQueue
from odradek.proto.discards import DiscardReason


def is_dead(queue: ShareQueue, offset: int) -> bool:
    """Whether a record waits for its dead letter."""
    spans = queue.open.overlapping(offset, offset + 1)
    return bool(spans) and spans[0].state == ARCHIVING


def discard_without_dead_letter(queue: ShareQueue, span: Span) -> None:
    """Discard dead records, because their queue has lost its destination for dead letters since they died."""
    assert span.state == ARCHIVING, span
    queue.discard(span, _cause_of_death(span))


def _cause_of_death(span: Span) -> DiscardReason:
    """Derive the cause from the stored text. A text that a member has given counts as its rejection."""
    if span.reason == EXPIRED:
        return DiscardReason.EXPIRED
    if span.reason == OVERFLOWED:
        return DiscardReason.LENGTH_LIMIT
    if span.reason == EXCEEDED:
        return DiscardReason.DELIVERY_LIMIT
    return DiscardReason.REJECTED


def revive(queue: ShareQueue, offset: int) -> None:
    """Make a dead record ready again. One that has expired would die again at once, and so is discarded."""
    (span,) = queue.open.isolate(offset, offset + 1)
    assert span.state == ARCHIVING, f"{span} is not dead"
    if span.reason == EXPIRED:
        queue.discard(span, DiscardReason.EXPIRED)
    else:
        queue.open.move(span, READY)


def reopen(queue: ShareQueue, offset: int, lane: int) -> None:
    """Make a dead or finished record ready again, with no deliveries and no expiry."""
    before = queue.open.overlapping(offset - 1, offset)
    joins = bool(before) and before[0].state == REDRIVEN and before[0].lane == lane
    first = before[0].first if joins else offset
    queue.open.add(Span(first, offset + 1, lane, REDRIVEN, is_redriven=True))
