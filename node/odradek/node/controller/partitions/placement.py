"""Chooses the brokers for the replicas of new partitions.

Each partition gets one of the ring's replica lists (`proto/ring`), so that a broker has few followers. The lists are
chosen so that every broker holds and leads the same number of a topic's partitions, as far as the racks allow, and so
that racks and hosts take turns to lead. Ties go to the brokers with less load in the whole cluster, so that many small
topics spread too. Where that is not enough, as after a broker was added, balance wins: a follower with too much load is
replaced by the nearest broker with less.

Replicas are in as many racks as possible. Two replicas of a partition are on processes of one host only if no other
host has a broker. A broker that is fenced or shutting down leaves the ring's order as it is, and others stand in for
it. It is chosen only when there are too few active ones, and never as the preferred leader.

Brokers without a rack share one rack. Partitions with equal replica lists share one tuple, to save memory.

A broker registers its host separately from `broker.rack`, which users need for zones.

Source: the goals of Kafka's StripedReplicaPlacer (KIP-36, KIP-631).
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from math import gcd
from typing import Final, TypeVar

from odradek.common.slices import Steps
from odradek.node.metadata.image import BrokerImage
from odradek.proto.ring import Replicas, Ring, RingMember, ring_of

T = TypeVar("T")
_Domains = Mapping[int, Hashable]
"""The failure domain of each broker: its rack, or its host."""


class PlacementError(Exception):
    """There are too few brokers to place the replicas. The message is meant for the client."""


_PATTERN_LENGTH_MIN: Final = 500
_PATTERN_LEADERS_MIN: Final = 12
"""How many partitions of a new topic are placed one by one in an irregular ring, in all and for each broker. The others
repeat them, which multiplies their unevenness."""
_TOLERATED_PART: Final = 0.05
_TOLERATED_REPLICAS: Final = 3
_TOLERATED_REPLICAS_IF_OVERLAPPING: Final = 5
_TOLERATED_LEADERS: Final = 2
"""How much more load in the cluster a broker may have than one that could relieve it, before a partition leaves the
ring: this part of its load, or this number if that is more. Loads differ more where a topic's lists overlap."""
_ONE_ON_EACH_HOST: Final = "a host holds at most one replica of a partition while there are other hosts"


class BrokerLoad:
    """Counts the replicas and the preferred leaderships of each broker."""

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
    topic: BrokerLoad | None = None,
    cluster: BrokerLoad | None = None,
    leader: int | None = None,
) -> Steps[list[tuple[int, ...]]]:
    """Return the replicas of `count` new partitions, the preferred leader first. Raises `PlacementError`. `topic` is
    the load of the existing partitions of a growing topic, `cluster` that of all topics. If `leader` is an active one
    of `brokers`, it is the preferred leader of all."""
    known = list(brokers)
    hosts = len({broker.host_id for broker in known})
    most = len(known) if hosts == 1 else hosts
    if replication_factor > most:
        limit = f"brokers, {most}" if most == len(known) else f"hosts, {most}: {_ONE_ON_EACH_HOST}"
        raise PlacementError(f"replication factor {replication_factor} is larger than the number of {limit}")
    if not any(broker.is_active for broker in known):
        raise PlacementError("no broker is available to lead new partitions: all are fenced")
    if len(known) == 1:
        return [(known[0].broker_id,)] * count
    # The processes of the only host may share a partition.
    members = [
        RingMember(one.broker_id, one.rack or "", one.host_id if hosts > 1 else one.broker_id)
        for one in known
    ]
    active = {broker.broker_id for broker in known if broker.is_active}
    placer = _ReplicaPlacer(
        members, active, replication_factor, topic or BrokerLoad(), cluster or BrokerLoad(), leader
    )
    repeats = 0 if topic else count // placer.period
    pattern = yield from placer.place(placer.period if repeats else 0)
    rest = yield from placer.place(count - repeats * len(pattern))
    # The order of the followers repeats only when each of them has been the first.
    orders = max(replication_factor - 1, 1)
    cycles, further = divmod(repeats, orders)
    cycle = yield from placer.vary_successors(pattern * orders)
    end = yield from placer.vary_successors(pattern * further + rest)
    return cycle * cycles + end


def shared_host(brokers: Mapping[int, BrokerImage], replicas: Iterable[int]) -> str | None:
    """Say which two of these registered brokers must not both have a replica, or return None if all may."""
    seen: dict[int, int] = {}
    for replica in replicas:
        if (other := seen.setdefault(brokers[replica].host_id, replica)) != replica:
            is_only_host = len({broker.host_id for broker in brokers.values()}) == 1
            return None if is_only_host else f"names brokers {other} and {replica}: {_ONE_ON_EACH_HOST}"
    return None


def _must_take_turns(domains: _Domains) -> bool:
    """Whether there are several racks or hosts, and one of them has several brokers."""
    return 1 < len(set(domains.values())) < len(domains)


class _ReplicaPlacer:
    """Places the partitions of one topic, and counts the load that they add."""

    def __init__(
        self,
        members: Sequence[RingMember],
        active: set[int],
        factor: int,
        topic: BrokerLoad,
        cluster: BrokerLoad,
        leader: int | None,
    ) -> None:
        self._members = {one.broker_id: one for one in members}
        self._active = active
        self._factor = factor
        self._ring = _ring_for(members, active, factor)
        self._places = {broker: place for place, broker in enumerate(self._ring.order)}
        self._lists = list(self._ring.shares)
        self._leaders = [leader] if leader in active else list(active)
        self._racks = {broker: self._members[broker].rack for broker in self._leaders}
        self._hosts = {broker: self._members[broker].host for broker in self._leaders}
        takes_turns = _must_take_turns(self._racks) or _must_take_turns(self._hosts)
        self._can_adjoin = self._ring.is_regular and not takes_turns
        """Whether a topic's lists can be laid end to end. Not if racks or hosts must take turns to lead."""
        self._topic = BrokerLoad(topic.replicas, topic.preferred)
        self._cluster = BrokerLoad(cluster.replicas, cluster.preferred)
        self._turns = defaultdict(int, cluster.preferred)

    @property
    def period(self) -> int:
        """After how many partitions of a new topic the brokers are even, so that the placements can repeat."""
        if self._ring.is_regular and len(self._leaders) == len(self._lists):
            return len(self._lists)
        return len(self._active) * max(_PATTERN_LENGTH_MIN // len(self._active), _PATTERN_LEADERS_MIN)

    def place(self, count: int) -> Steps[list[Replicas]]:
        placements = []
        for remaining in range(count, 0, -1):
            yield
            placements.append(self._choose(remaining))
        for index, replicas in enumerate(placements):
            yield
            placements[index] = self._relieve(replicas)
        return placements

    def _choose(self, remaining: int) -> Replicas:
        """Return the ring's least loaded list for the first of `remaining` partitions."""
        leaders = self._due_leaders(remaining)
        for domains in self._racks, self._hosts:
            leaders = self._in_domains_with_room(leaders, domains, remaining) or leaders
        choices = [replicas for replicas in self._lists if replicas[0] in leaders]
        held = self._topic.replicas
        lightest = _least(choices, lambda one: sum([held[broker] for broker in one]))
        if self._can_adjoin and self._factor > 1:
            # A list begins where another ends. A gap between them could be too short for a later list.
            adjoining = _least(lightest, lambda one: -self._held_before(self._topic, one))
            chosen = self._lightest_run(adjoining, remaining)
        else:
            chosen = min(lightest, key=self._weigh)
        self._count(chosen, 1)
        return chosen

    def _due_leaders(self, remaining: int) -> set[int]:
        """Return the brokers that lead the least of the topic. If those that lag in the cluster need all `remaining`
        partitions, return only them."""
        fewest = _least(self._leaders, self._topic.preferred.__getitem__)
        led = self._cluster.preferred
        most = max([led[broker] for broker in self._active])
        limit = most - max(_TOLERATED_LEADERS, most * _TOLERATED_PART)
        lagging = sorted([led[broker] for broker in fewest if led[broker] < limit])
        if len(lagging) < remaining:
            return set(fewest)
        return {broker for broker in fewest if led[broker] <= lagging[remaining - 1]}

    def _in_domains_with_room(self, brokers: set[int], domains: _Domains, remaining: int) -> set[int]:
        """Return the brokers whose rack or host leads less than its share of the topic. Otherwise one of three would
        lead all of a small topic, as lists of three that adjoin begin in the same one."""
        led: Counter[Hashable] = Counter()
        for broker, domain in domains.items():
            led[domain] += self._topic.preferred[broker]
        share = (led.total() + remaining) / len(domains)
        if share >= 1:
            return brokers  # every broker will lead
        sizes = Counter(domains.values())
        return {broker for broker in brokers if led[domains[broker]] < share * sizes[domains[broker]]}

    def _weigh(self, replicas: Replicas) -> int:
        """Add up the cluster's replicas on these brokers, and the leaderships of the first. Those weigh more, as they
        are fewer."""
        leader = replicas[0]
        # A follower that is not active will be replaced, so its lack of load must not count.
        held = sum(
            [self._cluster.replicas[broker if broker in self._active else leader] for broker in replicas]
        )
        return held + self._cluster.preferred[leader] * self._factor

    def _lightest_run(self, starts: Sequence[Replicas], remaining: int) -> Replicas:
        """Return the list that has the least load in the cluster, together with those that will adjoin it."""
        if len(starts) == 1:
            return starts[0]
        size = len(self._lists)
        weights = list(map(self._weigh, self._lists))
        length = min(remaining, size // gcd(size, self._factor))

        def weigh_run(first: Replicas) -> tuple[int, int]:
            start = self._places[first[0]]
            weight = sum([weights[(start + step * self._factor) % size] for step in range(length)])
            return weight, -self._held_before(self._cluster, first)

        return min(starts, key=weigh_run)

    def _held_before(self, load: BrokerLoad, replicas: Replicas) -> int:
        """Return how many more replicas than the leader the broker before it in the ring has."""
        leader = replicas[0]
        return load.replicas[self._ring.order[self._places[leader] - 1]] - load.replicas[leader]

    def _relieve(self, replicas: Replicas) -> Replicas:
        """Replace those followers of a chosen list that are not active, or have too much load."""
        for follower in replicas[1:]:
            others = tuple([broker for broker in replicas if broker != follower])
            if substitutes := self._substitutes(follower, others):
                replicas = self._replace(
                    replicas, (*others, self._nearest_of_lightest(substitutes, replicas[0]))
                )
        return replicas

    def _substitutes(self, follower: int, others: Replicas) -> list[int]:
        """Return the brokers that should rather hold a replica beside `others` than `follower`."""
        racks = [self._members[broker].rack for broker in others if broker in self._active]
        hosts = {self._members[broker].host for broker in others}

        def crowding(broker: int) -> int:
            return racks.count(self._members[broker].rack)

        free = [broker for broker in self._active if self._members[broker].host not in hosts]
        if follower not in self._active:
            return _least(free, crowding)
        lighter = [broker for broker in free if self._is_much_lighter(broker, follower)]
        return _least([broker for broker in lighter if crowding(broker) <= crowding(follower)], crowding)

    def _is_much_lighter(self, broker: int, follower: int) -> bool:
        """Whether moving a replica from `follower` to `broker` gains enough to leave the ring."""
        in_topic = self._topic.replicas[follower] - self._topic.replicas[broker]
        if in_topic <= 0:
            return False
        # Lists that do not adjoin overlap in ways that cannot always be evened out to one.
        if in_topic > (1 if self._can_adjoin else 2):
            return True
        held = self._cluster.replicas
        tolerated = _TOLERATED_REPLICAS if self._can_adjoin else _TOLERATED_REPLICAS_IF_OVERLAPPING
        return held[follower] - held[broker] > max(tolerated, held[follower] * _TOLERATED_PART)

    def _nearest_of_lightest(self, brokers: Sequence[int], leader: int) -> int:
        lightest = _least(brokers, self._topic.replicas.__getitem__)
        held = self._cluster.replicas
        limit = min(held[broker] for broker in lightest) * (1 + _TOLERATED_PART / 2) + 1
        return min(
            (broker for broker in lightest if held[broker] <= limit),
            key=lambda broker: (self._places[broker] - self._places[leader]) % len(self._places),
        )

    def vary_successors(self, pattern: Sequence[Replicas]) -> Steps[list[Replicas]]:
        """Let the active followers of each leader take turns as the first, which takes over when the leader fails."""
        made: dict[Replicas, Replicas] = {}
        placements = []
        for leader, *followers in pattern:
            yield
            active = [broker for broker in followers if broker in self._active]
            inactive = [broker for broker in followers if broker not in self._active]
            turn = self._turns[leader] % max(len(active), 1)
            self._turns[leader] += 1
            replicas = (leader, *active[turn:], *active[:turn], *inactive)
            placements.append(made.setdefault(replicas, replicas))
        return placements

    def _replace(self, old: Replicas, new: Replicas) -> Replicas:
        self._count(old, -1)
        self._count(new, 1)
        return new

    def _count(self, replicas: Replicas, count: int) -> None:
        self._topic.add(replicas, count)
        self._cluster.add(replicas, count)


def _ring_for(members: Sequence[RingMember], active: set[int], factor: int) -> Ring:
    """Return the ring of all brokers, closed over the inactive ones if that leaves it regular and in its order."""
    whole = ring_of(frozenset(members), factor)
    rest = frozenset([one for one in members if one.broker_id in active])
    if len(rest) == len(members) or len({one.host for one in rest}) < factor:
        return whole
    closed = ring_of(rest, factor)
    is_in_order = list(closed.order) == [broker for broker in whole.order if broker in active]
    return closed if closed.is_regular and is_in_order else whole


def _least(items: Sequence[T], key: Callable[[T], int]) -> list[T]:
    """Return all items with the least key."""
    keys = [key(item) for item in items]
    least = min(keys, default=0)
    return [item for item, its_key in zip(items, keys) if its_key == least]
