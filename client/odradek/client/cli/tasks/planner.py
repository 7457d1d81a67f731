"""Plans where replicas and preferred leaders go, for a decommission, a rebalance, or another number of replicas. Pure.

Each task says which brokers a partition may use. The plan then meets these goals, an earlier one before a later one:

1. A partition has its number of replicas, on different hosts and spread evenly over the racks.
2. The brokers have equally many replicas, as far as the task may move any.
3. The fewest bytes are copied.
4. Where a task adds or drops replicas, it avoids brokers with much of other topics or many bytes. Among the rest it
   prefers those close behind the leader in the ring (`proto/ring`), so that a broker has few followers.
5. The brokers are equally often the preferred leader, with the fewest changes.

A partition that is being reassigned counts as being at its target, so a plan that is under way needs no further moves.
The exception is a new replica on a broker that has gone down: it is replaced, if there is another broker."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final, NamedTuple

from odradek.client.cli.tasks.balancer import Choice, Location, balance
from odradek.proto.ring import Replicas, RingMember, ring_of
from odradek.proto.schemas import SCHEMAS_TOPIC

_BYTE: Final = 1 << 32
"""The cost of copying a byte. It outweighs all the small costs that prefer what exists."""
_RANK: Final = 1 << 80
"""The factor with which a cost outweighs the sum of all less important ones."""
_TOLERATED_PART: Final = 0.05
_TOLERATED_REPLICAS: Final = 3
"""How much more load than the others a neighbour in the ring may have, and still be preferred."""


class PlanningError(Exception):
    """The brokers cannot hold a partition's replicas. The message is meant for the operator."""


class BrokerState(NamedTuple):
    """A broker as the planner sees it. `host` is the same for the processes of one `odradek start`."""

    node_id: int
    rack: str
    host: int
    is_alive: bool = True
    is_cordoned: bool = False


class Placement(NamedTuple):
    """Where a partition is. During a reassignment, `replicas` is the target, and `holders` has the replicas from before
    it. Otherwise the two are equal. The preferred leader comes first."""

    topic: str
    partition: int
    replicas: Replicas
    holders: Replicas
    size_bytes: int

    @property
    def name(self) -> str:
        return f"{self.topic}/{self.partition}"


Plan = dict[Placement, Replicas]
"""The partitions that change, with their new replicas."""


class _Wish(NamedTuple):
    """The number of replicas of a partition, and its candidates. A tier counts only when earlier ones are used up."""

    replica_count: int
    tiers: Sequence[Collection[int]]


def plan_decommission(
    brokers: Sequence[BrokerState], partitions: Sequence[Placement], leaving: Collection[int]
) -> Plan:
    """Replace the replicas on the brokers `leaving`, and move no others. Raises PlanningError.

    The schema registry's topic loses the replicas for which no host is left, as the cluster has added them itself."""
    planner = _Planner([one._replace(is_cordoned=True) if one.node_id in leaving else one for one in brokers])

    def wish(one: Placement) -> _Wish | None:
        if {*one.replicas, *one.holders}.isdisjoint(leaving):
            return None
        stalled, staying = planner.stalled(one), set(one.replicas).difference(leaving)
        count = len(one.replicas)
        if one.topic == SCHEMAS_TOPIC:
            # A broker that is down counts: the topic must not lose a replica for which there is a host.
            remaining = {broker.node_id for broker in brokers if not broker.is_cordoned}.difference(leaving)
            count = max(1, min(count, planner.hosts(remaining | staying)))
        return _Wish(count, [staying - stalled, planner.usable - staying, staying & stalled])

    return planner.plan(partitions, partitions, wish)


def plan_rebalance(
    brokers: Sequence[BrokerState], partitions: Sequence[Placement], topics: Collection[str] = ()
) -> Plan:
    """Spread the replicas and leaders of `topics`, or of all. Replicas on cordoned brokers stay. So do all replicas
    of a partition that has one on a dead broker, because its move could not complete."""
    planner = _Planner(brokers)

    def wish(one: Placement) -> _Wish | None:
        kept = set(one.replicas) - planner.usable - planner.stalled(one)
        if not kept <= planner.alive or planner.hosts(planner.usable | kept) < len(one.replicas):
            return None
        return _Wish(len(one.replicas), [kept, planner.usable])

    scope = [one for one in partitions if not topics or one.topic in topics]
    return planner.plan(partitions, scope, wish, is_rebalance=True)


def plan_replica_count(
    brokers: Sequence[BrokerState], partitions: Sequence[Placement], topic: str, count: int
) -> Plan:
    """Add or drop replicas until each partition of `topic` has `count`, and move none. Raises PlanningError."""
    planner = _Planner(brokers)

    def wish(one: Placement) -> _Wish | None:
        present, stalled = set(one.replicas), planner.stalled(one)
        if len(present) == count and not stalled:
            return None
        good = present & planner.usable
        complete, cordoned = good.intersection(one.holders), (present & planner.alive) - good
        dead = present - planner.alive - stalled
        return _Wish(count, [complete, good - complete, cordoned, dead, planner.usable - present, stalled])

    return planner.plan(partitions, [one for one in partitions if one.topic == topic], wish)


def ring_members(brokers: Sequence[BrokerState]) -> frozenset[RingMember]:
    """Return the brokers that form the ring: those that are not cordoned."""
    locations = _locations(brokers)
    return frozenset(
        RingMember(one.node_id, *locations[one.node_id]) for one in brokers if not one.is_cordoned
    )


def _locations(brokers: Sequence[BrokerState]) -> dict[int, Location]:
    # As in the controller, the processes of the only host may share a partition.
    is_one_host = len({one.host for one in brokers}) == 1
    return {one.node_id: Location(one.rack, one.node_id if is_one_host else one.host) for one in brokers}


class _Planner:
    """Turns what a task wishes for each partition into replicas and leaders."""

    def __init__(self, brokers: Sequence[BrokerState]) -> None:
        self.alive = {one.node_id for one in brokers if one.is_alive}
        self.usable = {one.node_id for one in brokers if one.is_alive and not one.is_cordoned}
        self._locations = _locations(brokers)
        members = ring_members(brokers)
        self._ring = ring_of(members, 1).order if members else ()
        self._racks: set[str] = set()
        self._mean_bytes = 0
        self._others: Counter[int] = Counter()
        self._bytes: Counter[int] = Counter()

    def stalled(self, one: Placement) -> set[int]:
        """Return the dead brokers that an ongoing reassignment adds to a partition."""
        return set(one.replicas).difference(one.holders, self.alive)

    def hosts(self, brokers: Collection[int]) -> int:
        return len({self._locations[one].host for one in brokers})

    def plan(
        self,
        partitions: Sequence[Placement],
        scope: Sequence[Placement],
        wish: Callable[[Placement], _Wish | None],
        *,
        is_rebalance: bool = False,
    ) -> Plan:
        """Balance the partitions in `scope`. One without a wish stays. The other `partitions` only break ties."""
        for one in partitions:
            for broker in one.replicas:
                self._locations.setdefault(broker, Location("", broker))  # it was unregistered
                self._bytes[broker] += one.size_bytes
        self._racks = {one.rack for one in self._locations.values()}
        self._others.update(broker for one in set(partitions).difference(scope) for broker in one.replicas)
        wishes = {one: wished for one in scope if (wished := wish(one))}
        added_bytes = sum(one.size_bytes * (wishes[one].replica_count - len(one.replicas)) for one in wishes)
        self._mean_bytes = (self._bytes.total() + added_bytes) // max(len(self.usable), 1)
        load = Counter(broker for one in scope for broker in one.replicas)
        choices = {
            one: self._choose(one, wishes[one], load, is_rebalance)
            for one in sorted(wishes, key=lambda one: -one.size_bytes)
        }
        balance(list(choices.values()), load, self._locations)
        after = {
            one: _in_order(one, choices[one].chosen) if one in choices else one.replicas for one in scope
        }
        free = [one for one in wishes if is_rebalance or one.replicas[0] not in after[one]]
        self._choose_leaders(after, free)
        return {one: replicas for one, replicas in after.items() if replicas != one.replicas}

    def _choose(self, one: Placement, wish: _Wish, load: Counter[int], is_rebalance: bool) -> Choice:
        """Choose the cheapest replicas that the tiers and racks allow, and count them in `load` instead of the old."""
        self._count(one.replicas, load, -1, one.size_bytes)
        chosen: list[int] = []
        for tier in wish.tiers:
            costs = _costs(one, tier)
            if not is_rebalance:
                costs = self._with_preferences(one, costs)
            ranked = sorted(costs, key=costs.__getitem__)
            while (
                len(chosen) < wish.replica_count
                and (broker := self._first_to_spread(ranked, chosen)) is not None
            ):
                chosen.append(broker)
            if len(chosen) == wish.replica_count:
                self._count(chosen, load, 1, one.size_bytes)
                if not is_rebalance and self._is_large(one):
                    # The later choices count on these bytes, so the balancer should rather change a small partition.
                    costs = {broker: cost + _RANK * (broker not in chosen) for broker, cost in costs.items()}
                return Choice(chosen, costs)
        raise PlanningError(
            f"{one.name} needs {wish.replica_count} replicas on different hosts, and there is room for {len(chosen)}"
        )

    def _with_preferences(self, one: Placement, costs: Mapping[int, int]) -> dict[int, int]:
        """Break the ties of `costs` by the load of other topics, then by bytes, then by the distance in the ring."""
        fewest = min((self._others[broker] for broker in self.usable), default=0)
        replicas_max = fewest + max(int(fewest * _TOLERATED_PART), _TOLERATED_REPLICAS)
        bytes_max = int(self._mean_bytes * (1 + _TOLERATED_PART))
        is_large = self._is_large(one)
        start = next((self._ring.index(broker) for broker in one.replicas if broker in self._ring), 0)
        steps = {broker: (place - start) % len(self._ring) for place, broker in enumerate(self._ring)}
        refined = {}
        for broker, cost in costs.items():
            excess_replicas = max(self._others[broker] - replicas_max, 0)
            excess_bytes = max(self._bytes[broker] + one.size_bytes - bytes_max, 0) if is_large else 0
            # With squares, a broker gets its new replicas from few leaders.
            distance = steps.get(broker, 0) ** 2
            refined[broker] = cost * _RANK**3 + excess_replicas * _RANK**2 + excess_bytes * _RANK + distance
        return refined

    def _is_large(self, one: Placement) -> bool:
        return one.size_bytes > self._mean_bytes * _TOLERATED_PART

    def _first_to_spread(self, ranked: Sequence[int], chosen: Sequence[int]) -> int | None:
        """Return the first broker on another host than those `chosen`, in a rack with the fewest of them."""
        hosts = {self._locations[broker].host for broker in chosen}
        racks = dict.fromkeys(self._racks, 0)
        for broker in chosen:
            racks[self._locations[broker].rack] += 1
        for count in sorted(set(racks.values())):
            for broker in ranked:
                rack, host = self._locations[broker]
                if racks[rack] == count and host not in hosts:
                    return broker
        return None

    def _count(self, replicas: Collection[int], load: Counter[int], sign: int, size_bytes: int) -> None:
        for broker in replicas:
            load[broker] += sign
            self._bytes[broker] += sign * size_bytes

    def _choose_leaders(self, after: dict[Placement, Replicas], free: Sequence[Placement]) -> None:
        """Put the preferred leader first in the replicas of the partitions `free`."""
        choices = {}
        for one in free:
            if costs := {
                broker: int(broker != one.replicas[0]) for broker in after[one] if broker in self.usable
            }:
                choices[one] = Choice([min(costs, key=costs.__getitem__)], costs)
        load = Counter((choices[one].chosen if one in choices else after[one])[0] for one in after)
        balance(list(choices.values()), load, self._locations)
        for one, ((leader,), _) in choices.items():
            after[one] = (leader, *(broker for broker in after[one] if broker != leader))


def _costs(one: Placement, brokers: Collection[int]) -> dict[int, int]:
    """The cost of a replica on each broker: least for the preferred leader, most for one that has to be copied."""
    costs = dict.fromkeys(sorted(brokers), 3 + one.size_bytes * _BYTE)
    present = dict.fromkeys(one.holders, 2) | dict.fromkeys(one.replicas, 1) | {one.replicas[0]: 0}
    return costs | {broker: cost for broker, cost in present.items() if broker in costs}


def _in_order(one: Placement, chosen: Collection[int]) -> Replicas:
    """Put new replicas in the places of those that go, so that the order of successors stays varied."""
    new = [broker for broker in chosen if broker not in one.replicas]
    kept = [broker if broker in chosen else new.pop() for broker in one.replicas if broker in chosen or new]
    return (*kept, *new)
