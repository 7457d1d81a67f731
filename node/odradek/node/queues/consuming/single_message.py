"""Takes one message from a queue, for a client that has no subscription."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from odradek.node.metadata.amqp_tables import AmqpQueueRecord
from odradek.node.queues.consuming.consumer import AmqpConsumer, Credit, Delivery
from odradek.node.queues.consuming.subscription import QueueSubscription
from odradek.node.queues.errors import not_found, unavailable
from odradek.node.queues.service import QueueService
from odradek.node.requests.router import after

_GET_S: Final = 0.1
"""How long a `basic.get` first waits for a message that was counted as ready, before it counts again."""
_GET_TIMEOUT_S: Final = 30.0


async def get_one(
    service: QueueService,
    queue: AmqpQueueRecord,
    topics: list[str],
    deliver: Callable[[QueueSubscription, Delivery, int], None],
) -> bool:
    """Call `deliver` with the next message and the number of those that are left. False if the queue is empty.

    An empty fetch does not say that: its leader may be new, or be reading from its disk."""
    await service.caught_up(queue)
    deadline, found, wait_s = after(_GET_TIMEOUT_S), asyncio.Event(), _GET_S

    def on_message(deliveries: list[Delivery]) -> None:
        deliver(subscription, deliveries[0], counts.ready - 1)
        found.set()

    while not found.is_set():
        counts = await service.catalog.count(queue, is_use=True)
        if counts.ready == counts.backing_off:
            break
        if after(0) >= deadline:
            raise unavailable(f"the queue '{queue.name}' has messages, but none could be delivered")
        if queue.key not in service.ports.image().amqp_queues:
            raise not_found(queue)
        subscription = service.subscription(queue, topics)
        subscription.add(
            consumer := AmqpConsumer(Credit(1), Credit(), lambda: True, on_message, lambda: None)
        )
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(wait_s):
                    await found.wait()
        finally:
            subscription.remove(consumer)
        if not found.is_set():
            await subscription.settled(with_accepts=False)
            wait_s = min(2 * wait_s, _GET_TIMEOUT_S / 8)
    return found.is_set()
