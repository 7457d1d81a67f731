"""What the clients know of each AMQP message, and the checks of loss (A3), order (A4) and `redelivered` (A7).

Each publish has a body of its own, and is never repeated. So a queue has one copy of it, unless that is a dead letter,
which is written at least once.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.sim.amqp.client import Delivery
from tests.sim.amqp.topology import AUDIT, DEAD, TO_DELAY, WORK, Route
from tests.sim.verdict import Verdict


class Receipt(NamedTuple):
    """One delivery. `connected_s` is when its connection was opened, and tells that from the others."""

    message: Message
    connected_s: float
    at_s: float
    is_redelivered: bool


class Ready(NamedTuple):
    """A message is in its queue since `since_s`, as the result of a publish or a delivery at `cause_s`."""

    cause_s: float
    since_s: float


@dataclass(eq=False)
class Message:
    """One publish."""

    publisher: str
    number: int
    route: Route = field(repr=False)
    sent_s: float
    is_confirmed: bool = False
    must_be_refused: bool = field(default=False, repr=False)
    """It was sent to full disks."""
    acked_in: set[str] = field(default_factory=set)
    receipts: dict[str, list[Receipt]] = field(default_factory=dict, repr=False)
    """By queue."""

    @property
    def label(self) -> bytes:
        """The start of its body."""
        return f"<{self.publisher} {self.number}>".encode()

    @property
    def is_finished(self) -> bool:
        """Whether consumers have acknowledged each of its copies. Only a rejection leads to `DEAD`."""
        lacks_audit = AUDIT in self.route.queues and AUDIT not in self.acked_in
        return not lacks_audit and not self.acked_in.isdisjoint({WORK, DEAD})

    def is_dead_letter_in(self, queue: str) -> bool:
        return queue not in self.route.queues


class Messages:
    """All messages of a run."""

    def __init__(self, verdict: Verdict, now_s: Callable[[], float]) -> None:
        self.ready: dict[tuple[str, Message], Ready] = {}
        """By queue and message, what waits for a consumer."""
        self._verdict = verdict
        self._now_s = now_s
        self._by_label: dict[bytes, Message] = {}
        self._rejected: set[Message] = set()
        self._receipts: dict[str, list[Receipt]] = defaultdict(list)

    def new(self, publisher: str, route: Route) -> Message:
        message = Message(publisher, len(self._by_label), route, self._now_s())
        self._by_label[message.label] = message
        return message

    def on_confirmed(self, message: Message) -> None:
        message.is_confirmed = True
        self._verdict.count("AMQP confirms")
        for queue in message.route.queues:
            if queue not in message.receipts:
                self.ready[queue, message] = Ready(message.sent_s, self._now_s())

    def on_delivery(self, queue: str, delivery: Delivery, connected_s: float) -> Message:
        message = self._by_label.get(delivery.body.rstrip(b"."))
        self._verdict.check(message is not None, "A3 a delivery is what was published", queue, delivery)
        assert message is not None
        if queue == DEAD:
            self._verdict.check(message in self._rejected, "A3 only a rejected message is dead", message)
            self._verdict.count("AMQP dead letters")
        elif message.route is TO_DELAY:
            self._verdict.count("AMQP delayed deliveries")
        if delivery.is_redelivered:
            self._verdict.count("AMQP redeliveries")
        receipt = Receipt(message, connected_s, self._now_s(), delivery.is_redelivered)
        self._check_flag(queue, receipt)
        receipts = message.receipts.setdefault(queue, [])
        # A first delivery that a redelivery on another connection has overtaken is not the latest one.
        is_overtaken = not receipt.is_redelivered and all(one.is_redelivered for one in receipts)
        receipts.insert(0 if is_overtaken else len(receipts), receipt)
        self._receipts[queue].append(receipt)
        self.ready.pop((queue, message), None)
        return message

    def on_acked(self, queue: str, message: Message) -> None:
        message.acked_in.add(queue)

    def on_returned(self, queue: str, message: Message, delivered_s: float) -> None:
        """A consumer has requeued a message, or has left with it."""
        if message.receipts[queue][-1].at_s == delivered_s:  # else another consumer has got it since
            self.ready[queue, message] = Ready(delivered_s, self._now_s())

    def on_rejected(self, message: Message, delivered_s: float) -> None:
        self._rejected.add(message)
        if DEAD not in message.receipts:
            self.ready[DEAD, message] = Ready(delivered_s, self._now_s())

    def unfinished(self) -> list[Message]:
        return [one for one in self._by_label.values() if one.is_confirmed and not one.is_finished]

    def _check_flag(self, queue: str, receipt: Receipt) -> None:
        """The first delivery may arrive after a later one, but only on an older connection, which was held up."""
        if receipt.is_redelivered or receipt.message.is_dead_letter_in(queue):
            return
        for earlier in receipt.message.receipts.get(queue, ()):
            is_same_connection = earlier.connected_s == receipt.connected_s
            has_overtaken = not is_same_connection and earlier.at_s > receipt.connected_s
            self._verdict.check(
                earlier.is_redelivered and has_overtaken,
                "A7 a message without the flag was never delivered",
                queue,
                earlier,
                receipt,
            )

    def check_order(self) -> None:
        """Call it when all confirms have arrived.

        Several consumers take messages at the same time, so only the order within a queue of one is defined."""
        latest: dict[str, Receipt] = {}
        for receipt in self._receipts[AUDIT]:
            message = receipt.message
            if receipt.is_redelivered or not message.is_confirmed:
                continue
            before = latest.get(message.publisher)
            is_in_order = before is None or before.message.number < message.number
            self._verdict.check(is_in_order, "A4 first deliveries are in order", before, receipt)
            latest[message.publisher] = receipt
