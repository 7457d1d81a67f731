"""Counts the messages and the consumers of many declared queues at once, for listings."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from odradek.node.metadata.amqp_tables import AmqpQueueRecord
from odradek.node.queues.errors import QueueError

_ANSWER_S: Final = 1.0
_QUEUES_AT_ONCE: Final = 32


class QueueNumbers(NamedTuple):
    """What a queue has now. RabbitMQ's `messages` is `ready` plus `unacknowledged`."""

    ready: int
    unacknowledged: int
    delayed: int
    """Not due yet, such as Celery's countdown tasks."""
    consumers: int


async def count_each(
    queues: Iterable[AmqpQueueRecord], count_one: Callable[[AmqpQueueRecord], Awaitable[QueueNumbers]]
) -> dict[str, QueueNumbers | None]:
    """Return the numbers of each queue by its key, or None if its leader or coordinator is silent."""
    numbers: dict[str, QueueNumbers | None] = {}

    async def count(waiting: Iterator[AmqpQueueRecord]) -> None:
        for queue in waiting:
            numbers[queue.key] = None
            with suppress(QueueError, TimeoutError):
                async with asyncio.timeout(_ANSWER_S):
                    numbers[queue.key] = await count_one(queue)

    waiting = iter(queues)
    await asyncio.gather(*(count(waiting) for _ in range(_QUEUES_AT_ONCE)))
    return numbers
