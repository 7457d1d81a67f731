"""Plans where replicas and preferred leaders go, for a decommission, a rebalance, or another number of replicas. Pure.

Each task says which brokers a partition may use. The plan then meets these goals, an earlier one before a later one:

1. A partition has its number of replicas, on different hosts and spread evenly over the racks.
2. The brokers have equally many replicas, as far as the task may move any.
3. The fewest bytes are copied.
4. The brokers are equally often the preferred leader, with the fewest changes.

A partition that is being reassigned counts as being at its target, so a plan that is under way needs no further moves.
The exception is a new replica on a broker that has gone down: it is replaced, if there is another broker."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Sequence
from typing import Final, NamedTuple

from odradek.client.cli.tasks.balancer import Choice, Location, balance
from odradek.proto.schemas import SCHEMAS_TOPIC

_BYTE: Final = 1 << 32
"""The cost of copying a byte. It outweighs all the small costs that prefer what exists."""

Replicas = tuple[int, ...]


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
    return planner.plan(partitions, scope, wish, moves_leaders=True)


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


class _Planner:
    """Turns what a task wishes for each partition into replicas and leaders."""

    def __init__(self, brokers: Sequence[BrokerState]) -> None:
        self.alive = {one.node_id for one in brokers if one.is_alive}
        self.usable = {one.node_id for one in brokers if one.is_alive and not one.is_cordoned}
        # As in the controller, the processes of the only host may share a partition.
        is_one_host = len({one.host for one in brokers}) == 1
        self._locations = {
            one.node_id: Location(one.rack, one.node_id if is_one_host else one.host) for one in brokers
        }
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
        moves_leaders: bool = False,
    ) -> Plan:
        """Balance the partitions in `scope`. One without a wish stays. The other `partitions` only break ties."""
        for one in partitions:
            for broker in one.replicas:
                self._locations.setdefault(broker, Location("", broker))  # it was unregistered
                self._bytes[broker] += one.size_bytes
        self._others.update(broker for one in set(partitions).difference(scope) for broker in one.replicas)
        wishes = {one: wished for one in scope if (wished := wish(one))}
        load = Counter(broker for one in scope for broker in one.replicas)
        choices = {
            one: self._choose(one, wishes[one], load)
            for one in sorted(wishes, key=lambda one: -one.size_bytes)
        }
        balance(list(choices.values()), load, self._locations)
        after = {
            one: _in_order(one, choices[one].chosen) if one in choices else one.replicas for one in scope
        }
        free = [one for one in wishes if moves_leaders or one.replicas[0] not in after[one]]
        self._choose_leaders(after, free)
        return {one: replicas for one, replicas in after.items() if replicas != one.replicas}

    def _choose(self, one: Placement, wish: _Wish, load: Counter[int]) -> Choice:
        """Choose the cheapest replicas that the tiers and racks allow, and count them in `load` instead of the old."""
        self._count(one.replicas, load, -1, one.size_bytes)
        chosen: list[int] = []
        racks: Counter[str] = Counter()
        for tier in wish.tiers:
            costs = {broker: _cost(one, broker) for broker in sorted(tier)}
            while len(chosen) < wish.replica_count:
                hosts = {self._locations[broker].host for broker in chosen}
                ranked = [
                    (racks[rack], cost, load[broker], self._others[broker], self._bytes[broker], broker)
                    for broker, cost in costs.items()
                    for rack, host in [self._locations[broker]]
                    if host not in hosts
                ]
                if not ranked:
                    break
                chosen.append(min(ranked)[-1])
                racks[self._locations[chosen[-1]].rack] += 1
            if len(chosen) == wish.replica_count:
                self._count(chosen, load, 1, one.size_bytes)
                return Choice(chosen, costs)
        raise PlanningError(
            f"{one.name} needs {wish.replica_count} replicas on different hosts, and there is room for {len(chosen)}"
        )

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


def _cost(one: Placement, broker: int) -> int:
    """The cost of a replica on `broker`: least for the preferred leader, most for one that has to be copied."""
    if broker in one.replicas:
        return int(broker != one.replicas[0])
    return 2 if broker in one.holders else 3 + one.size_bytes * _BYTE


def _in_order(one: Placement, chosen: Collection[int]) -> Replicas:
    """Put new replicas in the places of those that go, so that the order of successors stays varied."""
    new = [broker for broker in chosen if broker not in one.replicas]
    kept = [broker if broker in chosen else new.pop() for broker in one.replicas if broker in chosen or new]
    return (*kept, *new)
