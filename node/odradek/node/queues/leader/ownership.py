"""Decides what a share partition sends to its group's coordinator, and for how long it may then deliver. Pure.

A change takes effect in memory at once, and a member learns of it when the coordinator has stored it. Nothing is rolled
back: the write is repeated until it succeeds, or until the state turns out to have another owner.

A leader may be replaced without knowing it, and would then deliver records that the next leader has finished. So it
delivers only for `OWNED_MS` after it has asked the coordinator and was confirmed as the owner, and a new owner
delivers nothing for that long. Invariants:

1. The versions of an owner's writes have no gap: no update follows a write whose outcome is unknown.
2. A callback is confirmed only by an update that was built after it began to wait.
3. A response confirms the owner from the time of its request, however late it comes.

Asking the coordinator before every delivery would double the round trips. If it is in this process and is its shard's
only voter, the leader reads the owner from its state directly.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.node.queues.state import reclaiming
from odradek.node.queues.state.delivery_bound import DeliveryBound
from odradek.node.queues.state.queue import LogMoment, ShareQueue
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import SharePartitionUpdate, ShareUpdateKind

OWNED_MS: Final = 300
SLOW_CONFIRMATION_MS: Final = 100
"""A response that comes after `OWNED_MS` still serves the fetches that have waited for it, but only for so long."""

PartitionId = tuple[bytes, int]
"""A topic id and the index of a partition."""
OnConfirmed = Callable[[ErrorCode, PartitionId], None]
"""Takes the outcome of a confirmation, and the partition's key."""


class Ownership:
    """A leader's ownership of the stored state of one share partition, and the callbacks that wait for its updates."""

    __slots__ = (
        "_confirmed_ms",
        "_key",
        "_sent",
        "_unconfirmed",
        "asked_ms",
        "delivery_bound",
        "from_ms",
        "is_requested",
        "must_write",
        "owner",
        "renew_ms",
        "until_ms",
        "version",
        "waiting",
    )

    def __init__(self, key: PartitionId, now_ms: int) -> None:
        self.owner = 0
        """The random id under which the state was loaded."""
        self.version = 0
        """Counts the writes since the load."""
        self.from_ms = 0
        """Before this time, the previous owner may still deliver, or hosted members may still reclaim their locks."""
        self.until_ms = 0
        """A fetch that arrives later gets no records before the coordinator has confirmed the owner again."""
        self.asked_ms = now_ms
        """When the last update was built."""
        self.renew_ms = now_ms
        """A delivery after this time asks the coordinator again, so that the next one need not wait."""
        self.must_write = False
        """Whether the next update stores the queue's changes. Otherwise it only checks the owner."""
        self.is_requested = False
        """Whether the next update was asked for without lingering."""
        self.waiting: list[OnConfirmed] = []
        """The callbacks that wait for the next update."""
        self.delivery_bound: DeliveryBound | None = None
        self._key = key
        self._confirmed_ms = 0
        self._sent: list[OnConfirmed] = []  # those that wait for the update in flight
        self._unconfirmed: SharePartitionUpdate | None = None  # a WRITE whose outcome is not known

    def has_waited(self, arrived_ms: int, now_ms: int) -> bool:
        """Whether a fetch has waited for a slow confirmation, which has only just come."""
        return arrived_ms < self.until_ms and now_ms < self._confirmed_ms + SLOW_CONFIRMATION_MS

    def next_load(
        self, owner: int, leader_epoch: int, partition_count: int, now_ms: int
    ) -> SharePartitionUpdate:
        """Return the update that makes `owner` the only writer, and asks for the stored state."""
        assert self._unconfirmed is None, self._unconfirmed
        self.owner = owner
        self.version = 0
        update = self._begin_update(ShareUpdateKind.LOAD, now_ms)
        update.leader_epoch = leader_epoch
        update.partition_count = partition_count
        return update

    def on_loaded(self, queue: ShareQueue, now_ms: int, *, is_alone: bool) -> None:
        """Begin to wait until the previous owner, which may be on another node, has stopped delivering.

        If that has left hosted members, they get time to reclaim their locks. Otherwise the only node of a cluster need
        not wait, nor a partition's first leader: so a new queue delivers at once."""
        if queue.progress.has_hosted_members:
            self.from_ms = now_ms + reclaiming.RECLAIM_WAIT_MS
        elif not is_alone and queue.progress.leader_epoch != 0:
            self.from_ms = now_ms + OWNED_MS + 1

    def next_write_or_check(self, queue: ShareQueue, view: LogMoment, now_ms: int) -> SharePartitionUpdate:
        """Return the update of a queue that is loaded. A WRITE is repeated until its outcome is known."""
        if self._unconfirmed is not None:
            self.is_requested = False
            return self._unconfirmed
        if not (self.must_write and queue.is_changed):
            return self._begin_update(ShareUpdateKind.CHECK, now_ms)
        self.version += 1
        self._unconfirmed = self._begin_update(ShareUpdateKind.WRITE, now_ms)
        if self.delivery_bound is not None:
            self.delivery_bound.advance(view)
        queue.take_update(self._unconfirmed)
        return self._unconfirmed

    def _begin_update(self, kind: ShareUpdateKind, now_ms: int) -> SharePartitionUpdate:
        self._sent += self.waiting
        self.waiting = []
        self.asked_ms = now_ms
        self.renew_ms = now_ms + OWNED_MS // 2
        self.is_requested = False
        self.must_write = False
        topic_id, index = self._key
        return SharePartitionUpdate(
            kind=kind, topic_id=topic_id, partition=index, owner=self.owner, version=self.version
        )

    def on_stored(self, now_ms: int) -> list[OnConfirmed]:
        """Note that the update in flight was applied, and return the callbacks that it confirms."""
        assert self.asked_ms <= now_ms, (self.asked_ms, now_ms)
        self._unconfirmed = None
        self.until_ms = self.asked_ms + OWNED_MS
        self._confirmed_ms = now_ms
        if self.delivery_bound is not None:
            self.delivery_bound.on_stored()
        return self.take_sent()

    def take_sent(self) -> list[OnConfirmed]:
        """Remove and return the callbacks that wait for the update in flight."""
        callbacks = self._sent
        self._sent = []
        return callbacks

    def on_checked(self, now_ms: int) -> None:
        """Note that the coordinator has confirmed the owner at this moment, without an update."""
        self.until_ms = now_ms + OWNED_MS
        self.renew_ms = now_ms + OWNED_MS // 2

    def on_lost(self) -> None:
        """Note that the state was reset, or has another owner. Only a load can follow."""
        self._unconfirmed = None
        self.delivery_bound = None

    def take_callbacks(self) -> list[OnConfirmed]:
        """Remove and return all callbacks, so that they can fail. The write in flight is still repeated."""
        callbacks = self._sent + self.waiting
        self._sent = []
        self.waiting = []
        return callbacks

    def last_updates(self, queue: ShareQueue, *, with_changes: bool) -> list[SharePartitionUpdate]:
        """Return the writes of a leader that steps down: the one in flight, and then the queue's changes."""
        updates = [] if self._unconfirmed is None else [self._unconfirmed]
        if with_changes:
            topic_id, index = self._key
            last = SharePartitionUpdate(
                kind=ShareUpdateKind.WRITE,
                topic_id=topic_id,
                partition=index,
                owner=self.owner,
                version=self.version + 1,
            )
            queue.take_update(last)
            updates.append(last)
        return updates
