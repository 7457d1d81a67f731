"""Gets one message from a queue for `basic.get`, whose client is not a consumer of the queue."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from odradek.common.slices import UNPAUSED_STEPS, run_if_long
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.queues.consuming.consumer import Delivery
from odradek.node.queues.consuming.leader import Demand
from odradek.node.queues.consuming.leaders import NO_LEADER
from odradek.node.queues.consuming.subscription import PUT_BACK, QueueSubscription
from odradek.node.queues.errors import unavailable
from odradek.node.queues.leader.ownership import PartitionId
from odradek.node.queues.service import QueueService
from odradek.node.requests.router import after

_TIMEOUT_S: Final = 30.0
_PAUSE_MIN_S: Final = 0.01
_PAUSE_MAX_S: Final = 0.5

Deliver = Callable[[QueueSubscription, Delivery, int], None]
"""Takes the subscription that holds a message, the message, and the number of those that are left."""


class _Outcome(Enum):
    """How one attempt has ended."""

    DELIVERED = auto()
    EMPTY = auto()
    UNKNOWN = auto()


async def get_one(
    service: QueueService, queue: DeclaredQueueRecord, topics: list[str], deliver: Deliver
) -> bool:
    """Call `deliver` with the next message, or return False if the queue is empty. Raises QueueError.

    That takes one call to each leader. After a failure the catalog counts the queue first, because that waits for a
    leader and names the error."""
    await service.caught_up(queue)
    get = _SingleGet(deliver)
    give_up_s = after(_TIMEOUT_S)
    pause_s = _PAUSE_MIN_S
    while True:
        subscription = service.subscription(service.catalog.as_declared_now(queue), topics)
        outcome = await get.attempt(service, subscription)
        if outcome is not _Outcome.UNKNOWN:
            return outcome is _Outcome.DELIVERED
        if after(0) >= give_up_s:
            raise unavailable(f"the queue '{queue.name}' has messages, but none could be delivered")
        await asyncio.sleep(pause_s)
        pause_s = min(2 * pause_s, _PAUSE_MAX_S)
        counts = await service.catalog.count(queue, is_use=True)
        if not counts.by_state.ready:
            return False
        get.counted = counts.ready


class _SingleGet:
    """One client's wait for a message."""

    def __init__(self, deliver: Deliver) -> None:
        self.counted = 0
        """The catalog's last count of the queue, with the message that is to be delivered."""
        self._deliver: Deliver | None = deliver
        self._outcome = _Outcome.UNKNOWN

    async def attempt(self, service: QueueService, subscription: QueueSubscription) -> _Outcome:
        """Ask the leaders in a task that outlasts a cancellation, and then puts its message back."""
        subscription.begin_get()
        asking = service.spawn(self._ask_leaders(subscription, subscription.get_count))
        try:
            await asyncio.shield(asking)
        except asyncio.CancelledError:
            self._deliver = None
            raise
        return self._outcome

    async def _ask_leaders(self, subscription: QueueSubscription, turn: int) -> None:
        """Acquire a message from the first leader that has one. The others only count."""
        by_leader = subscription.partitions_by_leader()
        is_counted = bool(by_leader) and NO_LEADER not in by_leader
        by_leader.pop(NO_LEADER, None)
        found: list[Delivery] = []
        left = 0
        try:
            for node_id, partitions in _rotated(by_leader, turn):
                demand = Demand(partitions, most=0 if found else 1, max_bytes=1)
                acquired = await subscription.leaders.at(node_id).acquire_and_count(demand)
                if subscription.is_ended:
                    return
                found += await run_if_long(subscription.hold(acquired), UNPAUSED_STEPS)
                is_counted &= acquired.ready_count >= 0
                left += max(acquired.ready_count, 0)
            if not found:
                self._outcome = _Outcome.EMPTY if is_counted and not left else _Outcome.UNKNOWN
            elif self._deliver is not None and not subscription.is_ended:
                if not is_counted:
                    left = max(left, self.counted - 1)
                self._deliver(subscription, found.pop(0), left)
                self._outcome = _Outcome.DELIVERED
        finally:
            if found:
                subscription.acknowledge([held_id for held_id, *_ in found], PUT_BACK)
            subscription.end_get()


def _rotated(by_leader: dict[int, list[PartitionId]], turn: int) -> list[tuple[int, list[PartitionId]]]:
    """Let the leaders take turns at being first, or one with a steady flow would starve the others."""
    leaders = [*by_leader.items()]
    first = turn % max(len(leaders), 1)
    return leaders[first:] + leaders[:first]
