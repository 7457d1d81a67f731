"""Keeps which members of a share partition are streams, whose locks outlast their leader: see `claims`. Pure.

A *stream* is a member that a node runs for its clients: a subscription, or a worker's Receive stream. Invariants:

1. While a stream is a member, the queue's progress says `has_streams`. A successor then waits for claims.
2. A member is absent only until its first request after the load.

A call may bring the queue's `next_unlock_ms` forward.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from odradek.node.queues.state import claims
from odradek.node.queues.state.accepted import AcceptedRecords
from odradek.node.queues.state.acknowledgements import Acknowledgement, ShareError, invalid
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.proto.kafka.errors import ErrorCode


class StreamLocks:
    """The streams of one share partition. They stay when its queue is loaded again."""

    __slots__ = ("absent", "accepted", "has_had_any", "members")

    def __init__(self) -> None:
        self.members: set[str] = set()
        self.absent: tuple[str, ...] = ()
        """The members with stored locks and no request since the load."""
        self.has_had_any = False
        """Whether a successor may need this leader's last write."""
        self.accepted: AcceptedRecords  # set by `on_loaded`

    def on_loaded(self, queue: ShareQueue, log_end: int) -> None:
        """Take over a new queue, with what the streams of the last leader may have had."""
        self.accepted = AcceptedRecords(queue)
        if queue.progress.has_streams:
            queue.unsure.add_unstored(log_end)
            queue.has_progressed = True
            self.has_had_any = True
        queue.unsure.forget_below(queue.start_offset)
        queue.progress.horizon = []
        queue.streams = self.members
        self._update_progress(queue)

    def restart_locks(self, queue: ShareQueue, now_ms: int) -> None:
        """Let the stored locks of a new queue last for a whole lock duration."""
        self.absent = tuple(claims.on_loaded(queue, now_ms))

    def add(self, queue: ShareQueue | None, member_id: str) -> None:
        self.members.add(member_id)
        self.has_had_any = True
        self._update_progress(queue)

    def remove(self, queue: ShareQueue | None, member_id: str) -> bool:
        """Forget a member, and return whether it was the last stream of a loaded queue."""
        self.members.discard(member_id)
        return self._update_progress(queue)

    def _update_progress(self, queue: ShareQueue | None) -> bool:
        """Bring `has_streams` up to date, and return whether that has changed it."""
        if queue is None or queue.progress.has_streams == bool(self.members):
            return False
        assert queue.streams is self.members, (queue.streams, self.members)
        queue.progress.has_streams = bool(self.members)
        queue.has_progressed = True
        return True

    def on_heard(self, queue: ShareQueue, member_id: str, until_ms: int) -> None:
        """Note the first request of an absent member. The locks that it does not claim end at `until_ms`."""
        assert member_id in self.absent, (member_id, self.absent)
        self.absent = tuple(one for one in self.absent if one != member_id)
        claims.end_unclaimed(queue, member_id, until_ms)

    def refusal_before_load(self, member_id: str) -> ShareError:
        """Return the error for acknowledgements that come before the queue is loaded. A stream repeats them."""
        if member_id in self.members:
            return ShareError(ErrorCode.OFFSET_NOT_AVAILABLE, "The new leader is loading the locks.")
        return ShareError(ErrorCode.INVALID_RECORD_STATE, "The locks have ended with a change of leader.")

    def claim(
        self, queue: ShareQueue, member_id: str, claimed: Sequence[Acknowledgement], log: LogMoment
    ) -> set[Acknowledgement]:
        """Give a stream its locks back, and return the accepts that need none. Raises ShareError and DiskError."""
        assert member_id in self.members, (member_id, self.members)
        repeated = self.accepted.repeated(queue, member_id, claimed, log.queue_index)
        if others := [one for one in claimed if one not in repeated]:
            claims.claim(queue, member_id, others, log)
        return repeated


def check_claims(
    claimed: Sequence[Acknowledgement], leader_epoch: int, end_of_epoch: Callable[[int], tuple[int, int]]
) -> None:
    """Raise ShareError unless the claims are of records that this leader's log has."""
    if sum(one.end - one.first for one in claimed) > claims.CLAIMED_MAX:
        raise invalid(f"At most {claims.CLAIMED_MAX} records may be claimed.")
    for one in claimed:
        if one.claimed_epoch > leader_epoch:
            raise ShareError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        _, epoch_end = end_of_epoch(one.claimed_epoch)
        if 0 <= epoch_end < one.end:
            raise ShareError(ErrorCode.INVALID_RECORD_STATE, "An unclean election has replaced the record.")
