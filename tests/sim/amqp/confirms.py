"""Compares each confirm with the disks, at the moment at which a node writes it to its socket (A1, A2)."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from pamqp import frame
from tests.sim.amqp.client import AmqpClient
from tests.sim.amqp.messages import Message
from tests.sim.amqp.topology import DELAY, topic_of
from tests.sim.cluster import DATA, Node

if TYPE_CHECKING:
    from tests.sim.world import World

_FRAME_HEADER_BYTES = 7
_KEPT_S = 5
"""A leader keeps a finished message in the log for at least so long."""


class ConfirmWatch:
    """Reads what a node sends to one publisher. Append each message to `published` as it is sent."""

    def __init__(self, world: World, client: AmqpClient) -> None:
        self.published: list[Message] = []
        self._world = world
        self._answered: set[int] = set()
        self._buffer = bytearray()
        pipe = client.transport.peer.out
        self._write = pipe.write
        pipe.write = self._on_write

    def _on_write(self, data: bytes) -> None:
        self._write(data)
        self._buffer += data
        while len(self._buffer) >= _FRAME_HEADER_BYTES:
            size = _FRAME_HEADER_BYTES + int.from_bytes(self._buffer[3:7]) + 1
            if len(self._buffer) < size:
                return
            _, _, sent = frame.unmarshal(bytes(self._buffer[:size]))
            del self._buffer[:size]
            if sent.name in ("Basic.Ack", "Basic.Nack"):
                self._on_answer(sent.delivery_tag, sent.multiple, is_ack=sent.name == "Basic.Ack")

    def _on_answer(self, last_tag: int, is_multiple: bool, *, is_ack: bool) -> None:
        for tag in range(1 if is_multiple else last_tag, last_tag + 1):
            if is_ack and tag not in self._answered:
                # No time passes, but the node's turn ends, in which the ISR may have changed.
                self._world.scheduler.after(0, partial(_check, self._world, self.published[tag - 1]))
            self._answered.add(tag)


def _check(world: World, message: Message) -> None:
    check = world.verdict.check
    check(not message.must_be_refused, "A2 full disks confirm nothing", message)
    is_old = world.scheduler.now_us / 1e6 - message.sent_s > _KEPT_S
    for queue in message.route.queues:
        if is_old and (queue == DELAY or queue in message.receipts):
            continue  # it may be finished and deleted
        topic = topic_of(queue)
        holders = [node for node in world.cluster.brokers if _has_synced(node, topic, message.label)]
        lacking = [node for node in world.invariants.replicas.candidates((topic, 0)) if node not in holders]
        check(not lacking, "A1 the in-sync replicas have synced what is confirmed", message, queue, lacking)
        emptied = [node for node in world.cluster.brokers if node.has_new_disks and node not in holders]
        is_enough = len(holders) + len(emptied) >= world.invariants.replicas.min_insync
        check(is_enough, "A1 min.insync.replicas have synced what is confirmed", message, queue, holders)


def _has_synced(node: Node, topic: str, label: bytes) -> bool:
    """Whether a power cut would leave these bytes in the node's log of the topic."""
    for directory in DATA:
        journaled = node.disk.journaled(directory)
        for path in node.disk.segments(f"{directory}/{topic}-0/", durable=True):
            segment = node.disk.replayed_view(journaled, path)
            if segment is not None and label in segment[:]:
                return True
    return False
