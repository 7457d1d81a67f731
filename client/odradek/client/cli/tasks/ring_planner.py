"""Plans the moves that put partitions into the ring of brokers (`proto/ring`), for a rebalance. Pure.

Each replica set of the ring gets a quota of partitions, with which the brokers are even. `balancer` fills the quotas
with the fewest copied bytes. Most partitions may have to move, so none goes to a set that has its share of the topic
already, or a topic that was spread would bunch up. Then `planner` evens out what the ring cannot, such as the load
beside a cordoned broker."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from fractions import Fraction
from itertools import accumulate, pairwise
from math import ceil, floor
from typing import Final, NamedTuple

from odradek.client.cli.tasks.balancer import Choice, Location, balance
from odradek.client.cli.tasks.planner import BrokerState, Placement, Plan, plan_rebalance, ring_members
from odradek.proto.ring import Replicas, Ring, ring_of

_BYTE: Final = 1 << 32
"""The cost of copying a byte. It outweighs the number of copied replicas."""
_LEAVING_BYTES: Final = 1 << 60
"""Added to the size of a partition in the ring, so that those with one replica move first. They have no followers."""
_OUTSIDE_PART_MAX: Final = 0.8
"""Which part of the followers outside the ring a plan may leave there. A smaller gain may be chance, and would come
again whenever the partitions' sizes have changed."""
_FOLLOWERS_FOR_FULL_COPY: Final = 5
"""How many followers the average broker must lose for a copy of all data to be worth it. A smaller copy needs less."""

Pair = tuple[int, int]
"""A preferred leader and one of its followers."""


class _ReplicaSet(NamedTuple):
    """Brokers that share partitions in the ring, those of them that may lead, and their part of all partitions."""

    brokers: frozenset[int]
    leaders: list[int]
    share: Fraction


def plan_ring(
    brokers: Sequence[BrokerState], partitions: Sequence[Placement], topics: Collection[str], balanced: Plan
) -> Plan:
    """Return a plan that is as even as `balanced`, the result of `plan_rebalance`, and has `topics` or all in the ring.

    It is `balanced` itself if that gains too little, or while a broker is down, which keeps its place in the ring."""
    if any(not one.is_alive and not one.is_cordoned for one in brokers):
        return balanced
    scope = [one for one in partitions if not topics or one.topic in topics]
    rings = _rings(brokers, scope)
    in_ring = _pairs(replicas for ring in rings.values() for replicas in ring.shares)

    best = [balanced.get(one, one.replicas) for one in scope]
    start = scope
    # The search ends only where it finds nothing from its own result, so that a second rebalance moves nothing.
    while outside := _pairs(best) - in_ring:
        found = _place(brokers, start, rings)
        # Topics are moved one after the other, and the followers may become fewer only with the last.
        has_gain = bool(topics) or _is_worth_copying(start, found, best)
        if has_gain and len(_pairs(found) - in_ring) <= len(outside) * _OUTSIDE_PART_MAX:
            best = found
        elif [one.replicas for one in start] == best:
            break
        start = [one._replace(replicas=replicas) for one, replicas in zip(scope, best)]
    return {one: replicas for one, replicas in zip(scope, best) if replicas != one.replicas}


def count_followers(placements: Iterable[Replicas]) -> float:
    """Return how many brokers follow a preferred leader, on average."""
    pairs = _pairs(placements)
    return len(pairs) / max(len({leader for leader, _ in pairs}), 1)


def _is_worth_copying(
    partitions: Sequence[Placement], found: Sequence[Replicas], best: Sequence[Replicas]
) -> bool:
    """Whether `found` spares the brokers enough followers for the bytes that it copies beyond those of `best`."""
    further_bytes = _copied_bytes(partitions, found) - _copied_bytes(partitions, best)
    all_bytes = sum(one.size_bytes * len(one.replicas) for one in partitions)
    further_part = max(further_bytes, 0) / max(all_bytes, 1)
    return count_followers(best) - count_followers(found) > further_part * _FOLLOWERS_FOR_FULL_COPY


def _copied_bytes(partitions: Sequence[Placement], targets: Sequence[Replicas]) -> int:
    return sum(one.size_bytes * len(set(new) - set(one.replicas)) for one, new in zip(partitions, targets))


def _rings(brokers: Sequence[BrokerState], partitions: Sequence[Placement]) -> dict[int, Ring]:
    """Return a ring for each replication factor that has followers, and for which there are enough hosts."""
    members = ring_members(brokers)
    hosts = len({one.host for one in members})
    factors = {len(one.replicas) for one in partitions}
    return {factor: ring_of(members, factor) for factor in factors if 1 < factor <= hosts}


def _pairs(placements: Iterable[Replicas]) -> set[Pair]:
    return {(replicas[0], follower) for replicas in placements for follower in replicas[1:]}


def _place(
    brokers: Sequence[BrokerState], partitions: Sequence[Placement], rings: Mapping[int, Ring]
) -> list[Replicas]:
    """Return the replicas of each partition, in the ring of its replication factor as far as the balance allows."""
    targets = {one: one.replicas for one in partitions}
    load = _RingLoad()
    for factor, ring in sorted(rings.items(), reverse=True):
        members = set(ring.order)
        movable = [
            one for one in partitions if len(one.replicas) == factor and members.issuperset(one.replicas)
        ]
        targets |= _fill_sets(movable, _sets_of(ring), load)
    placed = [
        one._replace(replicas=new, holders=new, size_bytes=one.size_bytes + _LEAVING_BYTES * (len(new) > 1))
        for one, new in targets.items()
    ]
    evened = plan_rebalance(brokers, placed)
    return [evened.get(one, one.replicas) for one in placed]


def _sets_of(ring: Ring) -> list[_ReplicaSet]:
    lists: dict[frozenset[int], list[Replicas]] = defaultdict(list)
    for replicas in ring.shares:
        lists[frozenset(replicas)].append(replicas)
    return [
        _ReplicaSet(brokers, [one[0] for one in some], sum((ring.shares[one] for one in some), Fraction(0)))
        for brokers, some in lists.items()
    ]


class _RingLoad:
    """Counts the replicas of each broker, and the leaderships that the ring fixes."""

    def __init__(self) -> None:
        self._held: Counter[int] = Counter()
        self._led: Counter[int] = Counter()

    def add(self, sets: Sequence[_ReplicaSet], counts: Sequence[int]) -> None:
        self._held, self._led = self._with(sets, counts)

    def unevenness(self, sets: Sequence[_ReplicaSet], counts: Sequence[int]) -> tuple[int, int]:
        """Return the sums of the squared replicas and leaderships, if the sets had so many further partitions."""
        held, led = self._with(sets, counts)
        return sum(count**2 for count in held.values()), sum(count**2 for count in led.values())

    def _with(self, sets: Sequence[_ReplicaSet], counts: Sequence[int]) -> tuple[Counter[int], Counter[int]]:
        held, led = self._held.copy(), self._led.copy()
        for (brokers, leaders, _), count in zip(sets, counts):
            for broker in brokers:
                held[broker] += count
            if len(leaders) == 1:
                led[leaders[0]] += count
        return held, led


def _fill_sets(partitions: Sequence[Placement], sets: Sequence[_ReplicaSet], load: _RingLoad) -> Plan:
    """Give each partition one of the sets, and add them to `load`."""
    choices = _cheapest_choices(partitions, sets)
    counts = Counter(choice.chosen[0] for choice in choices.values())
    quotas = _quotas(sets, [counts[index] for index in range(len(sets))], load)
    load.add(sets, quotas)
    surplus = Counter({index: counts[index] - quota for index, quota in enumerate(quotas)})
    balance(list(choices.values()), surplus, {index: Location("", index) for index in surplus})

    plan: Plan = {}
    turns: Counter[int] = Counter()
    for one in partitions:
        brokers, leaders, _ = sets[choices[one].chosen[0]]
        leader = one.replicas[0] if one.replicas[0] in leaders else leaders[0]
        if leader != one.replicas[0] or brokers != set(one.replicas):
            # The first follower takes over when the leader fails, so the followers take turns.
            followers = sorted(brokers - {leader})
            turn = turns[leader] % len(followers)
            turns[leader] += 1
            plan[one] = (leader, *followers[turn:], *followers[:turn])
    return plan


def _cheapest_choices(
    partitions: Sequence[Placement], sets: Sequence[_ReplicaSet]
) -> dict[Placement, Choice]:
    """Choose the set in which a partition is, or else the cheapest with room for its topic. Sets are given by their
    index, and a choice may change to those that still have room in the end."""
    indexes = {one.brokers: index for index, one in enumerate(sets)}
    topics: dict[str, list[Placement]] = defaultdict(list)
    for one in sorted(partitions, key=lambda one: (frozenset(one.replicas) not in indexes, -one.size_bytes)):
        topics[one.topic].append(one)
    choices = {}
    surplus = [-float(len(partitions) * one.share) for one in sets]
    for of_topic in topics.values():
        room = {index: ceil(len(of_topic) * one.share) for index, one in enumerate(sets)}
        costs = {one: _costs(one, sets) for one in of_topic}
        chosen = {}
        for one in of_topic:
            index = indexes.get(frozenset(one.replicas))
            if index is None:
                index = min((costs[one][at], surplus[at], at) for at in room if room[at] > 0)[-1]
            chosen[one] = index
            surplus[index] += 1
            room[index] -= 1
        with_room = [index for index in room if room[index] > 0]
        for one, index in chosen.items():
            choices[one] = Choice([index], {at: costs[one][at] for at in (index, *with_room)})
    return choices


def _costs(one: Placement, sets: Sequence[_ReplicaSet]) -> list[int]:
    """Return the cost of moving a partition to each set. Most have none of its brokers, and cost the same."""
    own = set(one.replicas)
    elsewhere = next((_cost(one, target) for target in sets if own.isdisjoint(target.brokers)), 0)
    return [elsewhere if own.isdisjoint(target.brokers) else _cost(one, target) for target in sets]


def _cost(one: Placement, target: _ReplicaSet) -> int:
    """The cost of moving a partition: its copied bytes, then its new replicas, then a change of its leader."""
    copies = len(target.brokers.difference(one.replicas))
    return copies * one.size_bytes * _BYTE + 2 * copies + (one.replicas[0] not in target.leaders)


def _quotas(sets: Sequence[_ReplicaSet], counts: Sequence[int], load: _RingLoad) -> list[int]:
    """Return how many partitions each set should have, near the `counts` that they have.

    A broker's sets follow each other. So if the running sum of the shares is rounded, instead of each share, every
    broker gets its own share, give or take one. Where the rounding begins is free."""
    total = sum(counts)
    ends = [total * end for end in accumulate((one.share for one in sets), initial=Fraction(0))]

    def rounded(offset: Fraction) -> list[int]:
        return [floor(end - offset) - floor(begin - offset) for begin, end in pairwise(ends)]

    def rank(quotas: Sequence[int]) -> tuple[int, ...]:
        return *load.unevenness(sets, quotas), sum(abs(quota - count) for quota, count in zip(quotas, counts))

    quotas = min(map(rounded, sorted({end % 1 for end in ends})), key=rank)
    # Other quotas may be as even, and spare a move.
    for giver in range(len(sets)):
        for taker in range(len(sets)):
            if quotas[giver] > counts[giver] and quotas[taker] < counts[taker]:
                changed = quotas.copy()
                changed[giver] -= 1
                changed[taker] += 1
                quotas = min(quotas, changed, key=rank)
    return quotas
