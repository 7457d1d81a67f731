"""Which brokers get the replicas of new partitions.

Decides: of each topic every broker holds and leads as many partitions as the others, give or take one, as far as the
racks allow it. Between brokers that have the same of a topic, the one with less of the cluster is chosen, so that many
small topics spread too. Replicas are in as many racks as there are. A broker that is fenced or shutting down is chosen
only when there are not enough live ones, and never as the preferred leader. Does not decide how many replicas there
should be, nor where on a broker's disks they go.

Brokers without a rack share one rack. Equal placements share one tuple.
Source: the goals of Kafka's StripedReplicaPlacer (KIP-36, KIP-631).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from random import Random
from typing import Final

from odradek.common.slices import Steps
from odradek.node.metadata.image import BrokerImage


class PlacementError(Exception):
    """There are not enough brokers; the text is a sentence for the client."""


_STEPS_MIN: Final = 100
_STEPS_MAX: Final = 500
"""Partitions of a new topic that are placed one by one: enough to vary, and some racks never come out even."""


class BrokerLoad:
    """What brokers have, by id: replicas, and partitions that they lead by preference."""

    def __init__(
        self, replicas: Mapping[int, int] | None = None, preferred: Mapping[int, int] | None = None
    ) -> None:
        self.replicas = defaultdict(int, replicas or {})
        self.preferred = defaultdict(int, preferred or {})

    def add(self, placement: tuple[int, ...], count: int = 1) -> None:
        self.preferred[placement[0]] += count
        for broker_id in placement:
            self.replicas[broker_id] += count


def place_replicas(
    brokers: Iterable[BrokerImage],
    count: int,
    replication_factor: int,
    random: Random,
    topic: BrokerLoad | None = None,
    cluster: BrokerLoad | None = None,
) -> Steps[list[tuple[int, ...]]]:
    """Replicas of `count` more partitions, the preferred leader first. Raises `PlacementError`.

    `topic`: what brokers have of a topic that grows; `cluster`: what they have of everything.
    """
    known = list(brokers)
    if replication_factor > len(known):
        raise PlacementError(
            f"replication factor {replication_factor} is larger than the number of brokers, {len(known)}"
        )
    if not any(broker.is_active for broker in known):
        raise PlacementError("no broker is available to lead new partitions: all are fenced")
    if len(known) == 1:
        return [(known[0].broker_id,)] * count
    dealer = _ReplicaPlacer(known, topic or BrokerLoad(), cluster or BrokerLoad(), random)
    placements: list[tuple[int, ...]] = []
    while len(placements) < count:
        yield
        placements.append(dealer.next(replication_factor))
        is_long = topic is None and len(placements) >= _STEPS_MIN
        if is_long and (dealer.is_even or len(placements) >= _STEPS_MAX):
            break  # a large new topic repeats what came out even
    return (placements * (count // len(placements) + 1))[:count]


class _ReplicaPlacer:
    """Gives partition after partition to the brokers that have least."""

    def __init__(
        self, brokers: list[BrokerImage], topic: BrokerLoad, cluster: BrokerLoad, random: Random
    ) -> None:
        self._brokers = brokers
        self._topic = BrokerLoad(topic.replicas, topic.preferred)
        self._cluster = cluster
        self._random = random
        self._successors: dict[tuple[int, ...], int] = defaultdict(int)
        racks = [broker.rack for broker in brokers if broker.is_active]
        self._sizes = {rack: racks.count(rack) for rack in racks}
        self._of_racks: dict[str | None, int] = defaultdict(int)
        self._cluster_of_racks: dict[str | None, int] = defaultdict(int)
        for broker in brokers:
            self._of_racks[broker.rack] += topic.replicas[broker.broker_id]
            self._cluster_of_racks[broker.rack] += cluster.replicas[broker.broker_id]
        self._made: dict[tuple[int, ...], tuple[int, ...]] = {}

    @property
    def is_even(self) -> bool:
        """All live brokers lead the same, and those of a rack hold the same."""
        live = [broker for broker in self._brokers if broker.is_active]
        led = {self._topic.preferred[broker.broker_id] for broker in live}
        held = {(broker.rack, self._topic.replicas[broker.broker_id]) for broker in live}
        return len(led) == 1 and len(held) == len(self._sizes)

    def next(self, replication_factor: int) -> tuple[int, ...]:
        chosen: list[BrokerImage] = []
        rest = self._random.sample(self._brokers, len(self._brokers))  # of equals the first one is chosen
        while len(chosen) < replication_factor:
            broker = min(rest, key=lambda one: self._order(one, chosen))
            rest.remove(broker)
            chosen.append(broker)
            self._of_racks[broker.rack] += 1
        leader = min(
            (one for one in chosen if one.is_active),
            key=lambda one: (
                *self._led(one),
                sum([self._successors[one.broker_id, other.broker_id] for other in chosen]),
            ),
        )
        first = leader.broker_id
        followers = [broker for broker in chosen if broker is not leader]
        # The first live follower leads when the leader fails: not always the same one.
        followers.sort(key=lambda one: (not one.is_active, self._successors[first, one.broker_id]))
        ids = (first, *(broker.broker_id for broker in followers))
        self._successors[ids[:2]] += 1
        self._topic.add(ids)
        return self._made.setdefault(ids, ids)

    def _order(self, broker: BrokerImage, chosen: list[BrokerImage]) -> tuple[float, ...]:
        """The least comes first: live ones, other racks, racks and brokers with less."""
        rack, number = broker.rack, broker.broker_id
        size = self._sizes.get(rack, 1)
        led, led_in_cluster = self._led(broker)
        # A broker that leads little is put together with others that lead much, so that it will lead.
        sign = -1 if chosen else 1
        return (
            not broker.is_active,
            sum(one.rack == rack for one in chosen),
            self._of_racks[rack] / size,
            self._cluster_of_racks[rack] / size,
            self._topic.replicas[number],
            self._cluster.replicas[number],
            sign * led,
            sign * led_in_cluster,
        )

    def _led(self, broker: BrokerImage) -> tuple[int, int]:
        return self._topic.preferred[broker.broker_id], self._cluster.preferred[broker.broker_id]
