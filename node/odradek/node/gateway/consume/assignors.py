"""Implements the range and round-robin assignors, which divide partitions among the members of a consumer group.

Each must give the same result as the assignor of its name in Kafka's clients, because any member may be the leader.
Source: RangeAssignor (KIP-54, without racks) and RoundRobinAssignor of kafka-clients.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Final

from odradek.common.slices import Steps, in_order

Subscriptions = Mapping[str, Collection[str]]
"""The subscribed topics of each member, by member id."""
Assignments = dict[str, dict[str, list[int]]]
"""The assigned partitions by member id and then by topic. Every member has an entry."""
Order = Mapping[str, tuple[bool, str]]
"""The `sort_key` of each member, by member id."""


def sort_key(member_id: str, instance_id: str | None) -> tuple[bool, str]:
    """Sort static members first, by their stable instance ids, and then dynamic members by member id."""
    return (False, instance_id) if instance_id is not None else (True, member_id)


def assign_range(order: Order, subscriptions: Subscriptions, counts: Mapping[str, int]) -> Steps[Assignments]:
    """Give each member a range of each topic's partitions. The first members get one more if they do not divide evenly.
    `counts` has each topic's number of partitions, and a topic that it lacks is left out."""
    found: Assignments = {member: {} for member in subscriptions}
    members = sorted(subscriptions, key=lambda member: order[member])
    for topic in (yield from in_order(counts)):
        yield
        takers = [member for member in members if topic in subscriptions[member]]
        if not takers:
            continue
        each, more = divmod(counts[topic], len(takers))
        first = 0
        for position, member in enumerate(takers):
            size = each + (position < more)
            if size:
                found[member][topic] = list(range(first, first + size))
            first += size
    return found


def assign_round_robin(
    order: Order, subscriptions: Subscriptions, counts: Mapping[str, int]
) -> Steps[Assignments]:
    """Give each partition in turn to the next member that subscribes to its topic."""
    found: Assignments = {member: {} for member in subscriptions}
    members = sorted(subscriptions, key=lambda member: order[member])
    turn = 0
    for topic in (yield from in_order(counts)):
        yield
        if not any(topic in subscriptions[member] for member in members):
            continue
        for partition in range(counts[topic]):
            while topic not in subscriptions[members[turn % len(members)]]:
                turn += 1
            found[members[turn % len(members)]].setdefault(topic, []).append(partition)
            turn += 1
            yield
    return found


ASSIGNORS: Final[Mapping[str, Callable[[Order, Subscriptions, Mapping[str, int]], Steps[Assignments]]]] = {
    "range": assign_range,
    "roundrobin": assign_round_robin,
}
"""The assignors by their protocol name in JoinGroup, the preferred one first."""
