"""Implements the assignor `uniform` of consumer groups, which is balanced first, sticky second and rack-aware third.

It decides how many partitions of each pool a member gets (`shares`), and then which ones. A member keeps as many of its
previous partitions as its share allows, and the rest is dealt (`dealer`).
"""

from __future__ import annotations

import heapq
from collections.abc import Mapping, Sequence

from odradek.common.slices import Steps, collect
from odradek.node.groups.assignors.dealer import Dealer, Holdings
from odradek.node.groups.assignors.pools import TopicPool, find_pools
from odradek.node.groups.assignors.shares import Shares
from odradek.node.groups.assignors.spec import ITEMS_PER_STEP, MemberSpec, Partition, Racks, by_step


def assign_uniform(members: Sequence[MemberSpec], racks: Racks) -> Steps[list[list[Partition]]]:
    """Give each subscribed partition to one member, and return the targets in the order of `members`.

    No partition could move to a subscriber that has two fewer than its owner. With equal subscriptions, no balanced
    result moves fewer partitions."""
    pools = yield from find_pools(members)
    owners = yield from _previous_owners(members)
    shares = Shares(len(members))
    found = []
    for pool in pools:
        held, sizes, free = yield from _split(pool, owners)
        yield from shares.add_pool(pool.members, sizes, sum(pool.topics.values()))
        found.append((pool, held, sizes, free))
    yield from shares.balance()

    targets = yield from collect(list[Partition]() for _ in members)
    for number, (pool, held, sizes, free) in enumerate(found):
        given = dict.fromkeys(pool.topics, 0)
        for some in by_step(sizes.items()):
            for member, size in some:
                if (excess := size - shares.of(number, member)) > 0:
                    yield from _give_up(held[member], excess, pool.topics, given, free)
            yield
        if free:
            dealer = Dealer(held, (yield from shares.vacancies(number)))
            yield from dealer.deal(free, members, racks)
        yield from _list(held, targets)
    return targets


def _previous_owners(members: Sequence[MemberSpec]) -> Steps[dict[Partition, int]]:
    """Return the position of the first member that had each partition and still subscribes to its topic."""
    owners: dict[Partition, int] = {}
    for position, member in enumerate(members):
        for count, partition in enumerate(member.previous, 1):
            if partition[0] in member.topics:
                owners.setdefault(partition, position)
            if count % ITEMS_PER_STEP == 0:
                yield
        yield
    return owners


def _split(
    pool: TopicPool, owners: Mapping[Partition, int]
) -> Steps[tuple[Holdings, dict[int, int], dict[bytes, list[int]]]]:
    """Return what each member has of a pool, how many partitions that is, and the partitions without an owner."""
    held: Holdings = {}
    sizes: dict[int, int] = {}
    free: dict[bytes, list[int]] = {}
    for topic, count in pool.topics.items():
        for index in range(count):
            if (owner := owners.get((topic, index))) is None:
                free.setdefault(topic, []).append(index)
            else:
                held.setdefault(owner, {}).setdefault(topic, []).append(index)
                sizes[owner] = sizes.get(owner, 0) + 1
            if index % ITEMS_PER_STEP == 0:
                yield
    return held, sizes, free


def _give_up(
    own: dict[bytes, list[int]],
    excess: int,
    counts: Mapping[bytes, int],
    given: dict[bytes, int],
    free: dict[bytes, list[int]],
) -> Steps[None]:
    """Move `excess` partitions from `own` to `free`.

    `given` counts what all members have given up of each topic. It grows in proportion to the sizes of the topics, so
    that a member that joins gets a part of each."""

    def turn(topic: bytes) -> tuple[float, int, bytes]:
        return (given[topic] + 0.5) / counts[topic], -len(own[topic]), topic

    turns: list[tuple[float, int, bytes]] = []
    for topic in own:
        heapq.heappush(turns, turn(topic))
        yield
    for _ in range(excess):
        topic = heapq.heappop(turns)[-1]
        free.setdefault(topic, []).append(own[topic].pop())
        given[topic] += 1
        if own[topic]:
            heapq.heappush(turns, turn(topic))
        yield


def _list(held: Holdings, targets: list[list[Partition]]) -> Steps[None]:
    """Move the partitions in `held` to the targets of their members."""
    listed = 0
    while held:
        member, own = held.popitem()
        for topic, indexes in own.items():
            for index in indexes:
                targets[member].append((topic, index))
                listed += 1
                if listed % ITEMS_PER_STEP == 0:
                    yield
