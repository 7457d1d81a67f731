"""The durable queues of the simulation, and the ways of a message through them.

    default exchange ──────────────────► work ── rejected ──► dead
    default exchange ──► delay ── TTL ─► work
    events ────────────────────────────► work, audit, and temporary queues

`work` has several consumers, which also requeue and reject. `audit` and `dead` have one each.
"""

from __future__ import annotations

from random import Random
from typing import NamedTuple

from tests.sim.amqp.client import AmqpClient

WORK = "work"
AUDIT = "audit"
DELAY = "delay"
DEAD = "dead"
QUEUES = (WORK, AUDIT, DELAY, DEAD)
EVENTS = "events"
BALANCED = {"x-queue-leader-locator": "balanced"}
"""One client declares all queues. With this argument, dead letters and copies still cross nodes."""
_SMALL_LIMIT = {"x-max-length": 3, "x-max-length-bytes": 100_000, "x-overflow": "reject-publish"}


class Route(NamedTuple):
    """How a message is published, and the durable queues that store it at once."""

    exchange: str
    routing_key: str
    queues: tuple[str, ...]


TO_WORK = Route("", WORK, (WORK,))
TO_DELAY = Route("", DELAY, (DELAY,))
TO_EVENTS = Route(EVENTS, "order.paid", (WORK, AUDIT))


def topic_of(queue: str) -> str:
    return f"amqp.{queue}"


def _dead_letters_to(queue: str) -> dict[str, object]:
    return {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}


class Topology:
    """What a seed draws of the declarations."""

    def __init__(self, random: Random) -> None:
        self._exchange_type = random.choice(["fanout", "topic"])
        self._queue_type = random.choice(["classic", "quorum"])
        self._ttl_ms = random.choice([100, 700, 2_000])
        is_limited = self._exchange_type == "fanout"
        self._audit_limit = _SMALL_LIMIT if is_limited else {}

    async def declare(self, client: AmqpClient) -> None:
        await client.declare(DEAD, BALANCED)
        await client.declare(AUDIT, BALANCED | self._audit_limit)
        await client.declare(WORK, BALANCED | _dead_letters_to(DEAD) | {"x-queue-type": self._queue_type})
        await client.declare(DELAY, BALANCED | _dead_letters_to(WORK) | {"x-message-ttl": self._ttl_ms})
        await client.declare_exchange(EVENTS, self._exchange_type)
        await client.bind(WORK, EVENTS, "order.*")
        await client.bind(AUDIT, EVENTS, "#")
