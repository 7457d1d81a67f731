"""Tracks the hosted members of a share partition, whose locks outlast their leader: see `reclaiming`. Pure.

A *hosted member* is one that a node runs for its clients: a subscription for all AMQP consumers of a queue at that
node, or a worker for one gRPC client. Invariants:

1. While there is a hosted member, the queue's progress says `has_hosted_members`. The next leader then waits for
   members to reclaim their locks. Only a leader's last write, which has all locks, says otherwise.
2. A member is absent only until its first request after the load.

A call may bring the queue's `next_unlock_ms` forward.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from odradek.node.queues.state import reclaiming
from odradek.node.queues.state.accepted import AcceptedRecords
from odradek.node.queues.state.acknowledgements import Acknowledgement, ShareError, invalid
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.proto.kafka.errors import ErrorCode


class HostedMembers:
    """The hosted members of one share partition. They stay when its queue is loaded again."""

    __slots__ = ("absent", "accepted", "has_had_any", "members")

    def __init__(self) -> None:
        self.members: set[str] = set()
        self.absent: tuple[str, ...] = ()
        """The members with stored locks and no request since the load."""
        self.has_had_any = False
        """Whether the next leader may need this leader's last write."""
        self.accepted: AcceptedRecords  # set by `on_loaded`

    def on_loaded(self, queue: ShareQueue, log_end: int) -> None:
        """Attach a newly loaded queue, and note what the previous leader may have delivered to hosted members."""
        self.accepted = AcceptedRecords(queue)
        if queue.progress.has_hosted_members:
            queue.maybe_delivered.add_unstored(log_end)
            queue.has_progressed = True
            self.has_had_any = True
        queue.maybe_delivered.forget_below(queue.start_offset)
        queue.progress.delivery_bound = []
        queue.hosted = self.members
        self._update_progress(queue)

    def restart_locks(self, queue: ShareQueue, now_ms: int) -> None:
        """Let the stored locks of a new queue last for a whole lock duration."""
        self.absent = tuple(reclaiming.on_loaded(queue, now_ms))

    def add(self, queue: ShareQueue | None, member_id: str) -> None:
        self.members.add(member_id)
        self.has_had_any = True
        self._update_progress(queue)

    def remove(self, queue: ShareQueue | None, member_id: str) -> bool:
        """Forget a member, and return whether it was the last hosted member of a loaded queue."""
        self.members.discard(member_id)
        return self._update_progress(queue)

    def _update_progress(self, queue: ShareQueue | None) -> bool:
        """Bring `has_hosted_members` up to date, and return whether that has changed it."""
        if queue is None or queue.progress.has_hosted_members == bool(self.members):
            return False
        assert queue.hosted is self.members, (queue.hosted, self.members)
        queue.progress.has_hosted_members = bool(self.members)
        queue.has_progressed = True
        return True

    def on_heard(self, queue: ShareQueue, member_id: str, until_ms: int) -> None:
        """Note the first request of an absent member. The locks that it does not reclaim end at `until_ms`."""
        assert member_id in self.absent, (member_id, self.absent)
        self.absent = tuple(one for one in self.absent if one != member_id)
        reclaiming.end_unclaimed(queue, member_id, until_ms)

    def refusal_before_load(self, member_id: str) -> ShareError:
        """Return the error for acknowledgements that come before the queue is loaded. A hosted member retries."""
        if member_id in self.members:
            return ShareError(ErrorCode.OFFSET_NOT_AVAILABLE, "The new leader is loading the locks.")
        return ShareError(ErrorCode.INVALID_RECORD_STATE, "The locks have ended with a change of leader.")

    def reclaim(
        self, queue: ShareQueue, member_id: str, reclaimed: Sequence[Acknowledgement], log: LogMoment
    ) -> set[Acknowledgement]:
        """Give a member its locks back, and return the accepts that need no lock. Raises ShareError and DiskError."""
        assert member_id in self.members, (member_id, self.members)
        repeated = self.accepted.repeated(queue, member_id, reclaimed, log.queue_index)
        if others := [one for one in reclaimed if one not in repeated]:
            reclaiming.reclaim(queue, member_id, others, log)
        return repeated


def check_reclaims(
    reclaimed: Sequence[Acknowledgement], leader_epoch: int, end_of_epoch: Callable[[int], tuple[int, int]]
) -> None:
    """Raise ShareError unless this leader's log has the reclaimed records."""
    if sum(one.end - one.first for one in reclaimed) > reclaiming.RECLAIMED_MAX:
        raise invalid(f"At most {reclaiming.RECLAIMED_MAX} records may be claimed.")
    for one in reclaimed:
        if one.reclaimed_epoch > leader_epoch:
            raise ShareError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        _, epoch_end = end_of_epoch(one.reclaimed_epoch)
        if 0 <= epoch_end < one.end:
            raise ShareError(ErrorCode.INVALID_RECORD_STATE, "An unclean election has replaced the record.")
