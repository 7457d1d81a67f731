"""A queue with small segments whose finished messages lie between unfinished ones, and the invariants A8 and A9.

A message is held by a delay of a month, or by a consumer that keeps it until its connection ends.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING

from tests.sim.amqp.applications import Application
from tests.sim.amqp.client import AmqpClient, Delivery
from tests.sim.amqp.stored import files_of, limit_segments, segments_of
from tests.sim.amqp.topology import topic_of
from tests.sim.cluster import Node

if TYPE_CHECKING:
    from tests.sim.world import World

HELD = "held"
_TOPIC = topic_of(HELD)
_LATER = "held-later"
_MONTH_MS = 30 * 86_400_000
_SEGMENT_BYTES = 4_000
_BODY_BYTES = 400
_STORED_BYTES = _BODY_BYTES + 300
"""A message with its headers, the header of its batch, and a gap."""
_UNCONFIRMED_MAX = 10
_LOOK_US = 500_000


async def declare_held(client: AmqpClient) -> None:
    await client.declare(HELD)
    await client.declare_exchange(_LATER, "x-delayed-message", arguments={"x-delayed-type": "fanout"})
    await client.bind(HELD, _LATER)


class HoldingApplication(Application):
    """Publishes bursts, which mix both kinds of message in one batch, and consumes them."""

    def __init__(self, world: World, name: str) -> None:
        super().__init__(world, name)
        limit_segments(world.patches, _SEGMENT_BYTES)
        self.is_draining = False
        """Whether it has stopped publishing, and acknowledges all that it gets."""
        self._sent = 0
        self._delayed: set[bytes] = set()
        self._confirmed: set[bytes] = set()
        self._acked: set[bytes] = set()

    async def use(self, client: AmqpClient) -> None:
        kept: list[Delivery] = []
        confirms: list[asyncio.Future[bool | None]] = []
        client.on_delivery = partial(self._on_delivery, client, kept)
        await client.consume(HELD)
        while not self.is_stopping:
            confirms = [one for one in confirms if not one.done()]
            while self.is_draining and kept:
                self._ack(client, kept.pop())
            if not self.is_draining and len(confirms) < _UNCONFIRMED_MAX:
                confirms += [self._publish(client) for _ in range(self._random.choice([1, 6]))]
            await self._live(client, self._random.uniform(0.2, 1))

    def _publish(self, client: AmqpClient) -> asyncio.Future[bool | None]:
        self._sent += 1
        label = b"<held %d>" % self._sent
        headers = {}
        if self._sent == 1 or self._random.random() < 0.05:
            headers["x-delay"] = _MONTH_MS
            self._delayed.add(label)
        confirm = client.publish(_LATER, "", label.ljust(_BODY_BYTES, b"."), headers=headers)
        confirm.add_done_callback(lambda done: done.result() and self._confirmed.add(label))
        return confirm

    def _on_delivery(self, client: AmqpClient, kept: list[Delivery], delivery: Delivery) -> None:
        if self._random.random() < 0.1:
            kept.append(delivery)
        else:
            self._ack(client, delivery)

    def _ack(self, client: AmqpClient, delivery: Delivery) -> None:
        self._acked.add(delivery.body.rstrip(b"."))
        client.ack(delivery)

    def undelivered(self) -> list[object]:
        return sorted(self._confirmed - self._acked - self._delayed)

    def watch_replicas(self) -> None:
        """A8. A node that is starting may not have recovered its files yet."""
        world = self._world
        world.scheduler.after(_LOOK_US, self.watch_replicas)
        for node in world.invariants.replicas.candidates((_TOPIC, 0)):
            if node.is_running and node.is_started and _has_recovered(node):
                stored = b"".join(bytes(node.disk.view(path)) for path in segments_of(node, _TOPIC))
                lost = sorted(label for label in self._confirmed - self._acked if label not in stored)
                world.verdict.check(not lost, "A8 no replica lacks an unfinished message", node, lost)
                if any(path.endswith("cleaner-checkpoint") for path in files_of(node, _TOPIC)):
                    world.verdict.count("AMQP looks at compacted queues")

    def large_replicas(self) -> list[object]:
        """A9, once all but the delayed messages are finished."""
        bytes_max = 2 * len(self._delayed) * _STORED_BYTES + 2 * _SEGMENT_BYTES
        replicas = self._world.invariants.replicas.place((_TOPIC, 0)).replicas
        large: list[object] = []
        for node in self._world.cluster.brokers:
            size = sum(node.disk.size(path) for path in files_of(node, _TOPIC) if ".log" in path)
            if node.node_id in replicas and size > bytes_max:
                large.append((node, size, bytes_max))
        return large


def _has_recovered(node: Node) -> bool:
    partition = node.broker._node.replicas.get(_TOPIC, 0)
    return partition is not None and partition.log.is_loaded and not partition.log.is_offline
