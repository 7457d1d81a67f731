"""Deals the messages of a subscription out to its consumers, in turns and within their credit. Pure."""

from __future__ import annotations

from collections import OrderedDict
from typing import NamedTuple

from odradek.node.queues.consuming.consumer import UNLIMITED, Delivery, SubscribedConsumer


class Grant:
    """Credit that an acquisition has taken from consumers. `is_shared` if other queues can use some of it too."""

    __slots__ = ("count", "is_shared", "parts")

    def __init__(self) -> None:
        self.parts: dict[SubscribedConsumer, int] = {}
        self.count = 0
        self.is_shared = False

    def give_back(self) -> None:
        """Return the credit, unless that is done."""
        parts = self.parts
        self.parts = {}
        for consumer, count in parts.items():
            consumer.return_credit(count)


class _Hand(NamedTuple):
    """The messages that are dealt to a consumer, and not yet sent."""

    consumer: SubscribedConsumer
    deliveries: list[Delivery]


class MessageDealer:
    """Knows whose turn it is."""

    __slots__ = ("hungry",)

    def __init__(self) -> None:
        self.hungry: OrderedDict[SubscribedConsumer, None] = OrderedDict()
        """The consumers that may have credit, in the order of their turns."""

    def grant(self, most: int) -> Grant:
        """Take up to `most` of the consumers' credit, and forget the consumers that have none."""
        grant = Grant()
        sated = []
        for consumer in self.hungry:
            count = consumer.take_credit(most - grant.count)
            if not count:
                sated.append(consumer)
                continue
            grant.parts[consumer] = count
            grant.count += count
            grant.is_shared |= consumer.shared.limit < UNLIMITED
            if grant.count == most:
                break
        for consumer in sated:
            del self.hungry[consumer]
        return grant

    def deal(self, deliveries: list[Delivery]) -> list[Delivery]:
        """Give the consumers one message each in turns, and then send each all of its own. Returns what is left."""
        hungry = self.hungry
        hands: dict[object, _Hand] = {}  # by channel
        dealt = 0
        if len(deliveries) >= 2 * len(hungry) > 2:
            dealt = self._deal_whole_rounds(deliveries, hands)
        while dealt < len(deliveries) and hungry:
            consumer, _ = hungry.popitem(last=False)
            count = consumer.take_credit(1 if hungry else len(deliveries) - dealt)
            if not count:
                continue
            hungry[consumer] = None
            share = deliveries[dealt : dealt + count]
            dealt += count
            hand = hands.get(consumer.channel)
            if hand is not None and hand.consumer is consumer:
                hand.deliveries.extend(share)
                continue
            if hand is not None:  # the channel's earlier messages go first
                hand.consumer.deliver(hand.deliveries)
            hands[consumer.channel] = _Hand(consumer, share)
        for hand in hands.values():
            hand.consumer.deliver(hand.deliveries)
        return deliveries[dealt:]

    def _deal_whole_rounds(self, deliveries: list[Delivery], hands: dict[object, _Hand]) -> int:
        """Deal many turns at once, for as long as each consumer with credit gets a message. Returns how many are dealt.

        It deals none to consumers that share a channel, because they also share a credit and an order."""
        if len({consumer.channel for consumer in self.hungry}) < len(self.hungry):
            return 0
        credits = {consumer: consumer.usable_credit() for consumer in self.hungry}
        dealt = 0
        while takers := [consumer for consumer, credit in credits.items() if credit > 0]:
            least_credit = min(credits[consumer] for consumer in takers)
            rounds = min(least_credit, (len(deliveries) - dealt) // len(takers))
            if not rounds:
                break
            end = dealt + rounds * len(takers)
            for first, consumer in enumerate(takers, dealt):
                credits[consumer] -= rounds
                hand = hands.setdefault(consumer.channel, _Hand(consumer, []))
                hand.deliveries.extend(deliveries[first : end : len(takers)])
            dealt = end
        for hand in hands.values():
            hand.consumer.use_credit(len(hand.deliveries))
        return dealt
