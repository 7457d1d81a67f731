"""Computes what stopping a node would cost: the majority of a Raft group, or the availability of partitions."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from odradek.client.doctor.facts import PartitionFact

METADATA = "metadata"


class RaftGroupFact(NamedTuple):
    """The voters of a Raft group. `current` are those that have caught up: none, if the group has no leader."""

    name: str
    voters: Collection[int] = ()
    current: Collection[int] = ()


class StopImpact(NamedTuple):
    """The names of the Raft groups and partitions that would stop working without a node."""

    without_majority: list[str]
    offline_partitions: list[str]
    under_min_in_sync_partitions: list[str]


def impact_of(
    node: int,
    down: Collection[int],
    groups: Iterable[RaftGroupFact],
    partitions: Iterable[PartitionFact],
    same_host: Collection[int] = (),
    unwritable: Collection[int] = (),
) -> StopImpact:
    """Find the Raft groups that lose their majority if `node` stops, and its partitions that go offline or below
    min.insync.replicas. Replicas and voters that are still catching up do not count as available. The other processes
    of its host, `same_host`, stop with it.

    The replicas on the `unwritable` nodes, whose disks are full or hang, cannot stand in for those of a node that takes
    writes. They do for one that is unwritable too, so that full nodes can be stopped in turn to get larger disks. No
    partition waits for such a node to catch up."""
    stopped = {node, *same_host}
    gone = {*stopped, *down}
    takes_writes = stopped.isdisjoint(unwritable)
    useless = set(unwritable) if takes_writes else set()
    impact = StopImpact(
        [one.name for one in groups if 2 * len(set(one.current) - gone) <= len(one.voters)], [], []
    )
    for one in partitions:
        if not stopped.isdisjoint(one.replicas if takes_writes else one.in_sync_replicas):
            left = set(one.in_sync_replicas) - gone
            if not left or one.leader_id < 0:
                impact.offline_partitions.append(one.name)
            elif len(left - useless) < (one.min_in_sync or 1):
                impact.under_min_in_sync_partitions.append(one.name)
    return impact


def lagging_voters(groups: Sequence[RaftGroupFact], down: Collection[int]) -> list[int]:
    """Return the ids of the running voters that lag behind the leader in any Raft group."""
    behind = {voter for one in groups if one.current for voter in one.voters if voter not in one.current}
    return sorted(behind - set(down))
