"""Implements the assignor `range` of consumer groups, with the results of Kafka's server-side RangeAssignor."""

from __future__ import annotations

from collections.abc import Sequence

from odradek.common.slices import Steps, collect, in_order
from odradek.node.groups.assignors.pools import find_pools
from odradek.node.groups.assignors.spec import ITEMS_PER_STEP, MemberSpec, Partition, Racks


def assign_range(members: Sequence[MemberSpec], racks: Racks) -> Steps[list[list[Partition]]]:
    """Give each subscriber of a topic a range of its partitions, and return them in the order of `members`.

    The first members get one more if the partitions do not divide evenly. So topics with the same subscribers and the
    same number of partitions are divided alike, which joins need. Racks and previous targets do not count."""
    keys = yield from collect((*_sort_key(member), position) for position, member in enumerate(members))
    order = [position for _, _, position in (yield from in_order(keys))]
    targets = yield from collect(list[Partition]() for _ in members)
    for pool in (yield from find_pools([members[position] for position in order])):
        for topic, count in pool.topics.items():
            each, more = divmod(count, len(pool.members))
            in_longer_ranges = more * (each + 1)
            for index in range(count):
                turn = index // (each + 1) if index < in_longer_ranges else (index - more) // each
                targets[order[pool.members[turn]]].append((topic, index))
                if index % ITEMS_PER_STEP == 0:
                    yield
    return targets


def _sort_key(member: MemberSpec) -> tuple[bool, bytes]:
    """Sort static members first, by instance id, and the others by member id. Java compares UTF-16 code units."""
    name = member.member_id if member.instance_id is None else member.instance_id
    return member.instance_id is None, name.encode("utf-16-be", "surrogatepass")
