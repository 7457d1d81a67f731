"""Groups the topics of a consumer group into pools: topics that have the same subscribers.

The assignors then work once for each pool, and not once for each pair of member and topic. A group whose members have
equal subscriptions is one pool.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from odradek.common.slices import Steps, in_order
from odradek.node.groups.assignors.spec import MemberSpec, by_step


class TopicPool(NamedTuple):
    """The partition counts of some topics, sorted by id, and the positions of the members that subscribe to them."""

    topics: dict[bytes, int]
    members: list[int]


def find_pools(members: Sequence[MemberSpec]) -> Steps[list[TopicPool]]:
    """Return the pools, sorted by their first topic id. The positions in each ascend."""
    sharing: dict[int, list[int]] = {}
    for some in by_step(enumerate(members)):
        for position, member in some:
            sharing.setdefault(id(member.topics), []).append(position)
        yield
    subscriptions = list(sharing.values())
    counts: dict[bytes, int] = {}
    readers: dict[bytes, list[int]] = {}
    for number, positions in enumerate(subscriptions):
        yield
        for topics in by_step(members[positions[0]].topics.items()):
            for topic, count in topics:
                counts[topic] = count
                readers.setdefault(topic, []).append(number)
            yield
    pools: dict[tuple[int, ...], TopicPool] = {}
    for topic in (yield from in_order(counts)):
        numbers = tuple(readers.pop(topic))
        if (pool := pools.get(numbers)) is None:
            ascending = yield from in_order(each for number in numbers for each in subscriptions[number])
            pool = pools[numbers] = TopicPool({}, ascending)
        pool.topics[topic] = counts[topic]
        yield
    return list(pools.values())
