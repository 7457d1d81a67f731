"""Finishes all messages of a share partition that are in given states."""

from __future__ import annotations

from typing import Final

from odradek.common.slices import Steps
from odradek.node.queues.admin.reading import count_untaken, current_view, require_whole_log
from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.state import purges
from odradek.node.queues.state.acknowledgements import invalid
from odradek.node.queues.state.open_records import ARCHIVING, BACKING_OFF, READY, REDRIVEN
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.proto.kafka.messages.between_nodes import ShareRecordState

_OPEN_STATES: Final[dict[int, tuple[int, ...]]] = {
    ShareRecordState.READY: (READY, REDRIVEN),
    ShareRecordState.BACKING_OFF: (BACKING_OFF,),
    ShareRecordState.DEAD: (ARCHIVING,),
}


def purge(share: SharePartition, queue: ShareQueue, states: list[int]) -> Steps[int]:
    """Return how many messages were finished. Nothing is delivered meanwhile. Raises ShareError and DiskError."""
    if (ShareRecordState.READY in states) != (ShareRecordState.DELAYED in states):
        raise invalid("Ready and delayed records can only be purged together.")
    count = 0
    share.pauses += 1
    try:
        view = yield from current_view(share, queue)
        if ShareRecordState.READY in states:
            count += yield from _purge_untaken(share, queue, view)
        open_states = {one for state in states for one in _OPEN_STATES.get(state, ())}
        count += yield from purges.purge_open(queue, open_states)
    finally:
        if share.ordering is not None:
            share.ordering.await_write()
        share.resume()
    if ShareRecordState.DEAD in states:
        count += purges.purge_dead_letters(queue)
    return count


def _purge_untaken(share: SharePartition, queue: ShareQueue, view: LogMoment) -> Steps[int]:
    """Finish the untaken messages, and return how many they were. A new leader must know its whole log first."""
    require_whole_log(share, queue, view)
    taken_end = queue.taken_end
    decided = share.sweeper.decided_end(queue, view)
    backlog = yield from count_untaken(share, queue, view)
    yield from purges.purge_untaken(queue, view, max(taken_end, decided), backlog)
    return backlog.ready + backlog.delayed
