"""`odradek cluster health`: reports whether every node works, and which nodes may stop (see `stop_impact`)."""

from __future__ import annotations

import argparse
import asyncio
from typing import Any, Final, NamedTuple

from odradek.client.admin import Admin
from odradek.client.cli import exits
from odradek.client.cli.cluster.stop_impact import (
    METADATA,
    RaftGroupFact,
    StopImpact,
    impact_of,
    lagging_voters,
)
from odradek.client.cli.main import complain, open_admin, show
from odradek.client.cli.output.rendering import properties
from odradek.client.descriptions import Cluster, QuorumProbe
from odradek.client.doctor.diagnosis import VOTER_SILENT_MS
from odradek.client.doctor.facts import PartitionFact
from odradek.client.doctor.placement import partition_facts
from odradek.client.errors import AccessDeniedError, CallTimeoutError, NodeUnavailableError
from odradek.client.wording import few

_QUORUM_TIMEOUT_S: Final = 10.0
#: The quorum is probed several times, because a coordinator shard is briefly leaderless when its leader changes.
_PROBES, _PROBE_PAUSE_S = 3, 0.25


class _Voters(NamedTuple):
    """The Raft groups of the cluster, and the ids of the voters that are down."""

    groups: list[RaftGroupFact]
    down: set[int]


async def health(options: argparse.Namespace) -> int:
    voters, partitions = _Voters([], set()), None
    async with open_admin(options) as admin:
        cluster = await admin.get_cluster()
        try:
            voters = await _voters(admin)
            cluster = await admin.get_cluster()  # the voters may have elected a leader meanwhile
            partitions = await _partitions(admin, cluster)
        except AccessDeniedError as error:
            if options.without is not None:
                raise
            # Still print the counts from GetCluster: they need no permission, and scripts rely on that.
            unknown = "which nodes may stop" if voters.groups else "whether all controllers run"
            complain(f"cannot tell {unknown}: {error.message or error.reason}")
    groups = voters.groups
    nodes = sorted({node.node_id for node in cluster.nodes}.union(*(one.voters for one in groups)))
    down = sorted(voters.down | {node.node_id for node in cluster.nodes if not node.alive})
    lagging, leaderless = lagging_voters(groups, down), [one.name for one in groups if not one.current]
    counts = cluster_counts(cluster)
    troubles = [down, lagging, leaderless, *(counts[name] for name in counts if name.endswith("_partitions"))]
    same_host = {node.node_id: node.same_host_ids for node in cluster.nodes}

    def impact(node: int) -> StopImpact:
        return impact_of(node, down, groups, partitions or (), same_host.get(node, ()))

    impacts = {node: impact(node) for node in nodes}
    may_stop = [node for node in nodes if node not in down and not any(impacts[node])]
    data: dict[str, Any] = {
        "healthy": cluster.controller_id >= 0 and not any(troubles),
        "nodes_down": down,
        "controllers_lagging": lagging,
        "quorums_without_leader": leaderless,
        "any_node_may_stop": None if partitions is None else not any(map(any, impacts.values())),
        "nodes_that_may_stop": None if partitions is None else may_stop,
        **counts,
    }
    if options.without is None:
        show(options, data, [properties(data)])
        return exits.OK if data["healthy"] else exits.FAILED
    # While the metadata quorum has no leader, a controller-only node may be missing from the list.
    if options.without not in nodes and METADATA not in leaderless:
        known = ", ".join(map(str, nodes))
        raise exits.CommandError(
            f"there is no node {options.without}: the nodes are {known}", exits.NOT_FOUND
        )
    return _show_impact(options, data, impact(options.without))


def cluster_counts(cluster: Cluster) -> dict[str, Any]:
    return {
        "cluster_id": cluster.cluster_id,
        "version": cluster.version,
        "controller": cluster.controller_id if cluster.controller_id >= 0 else None,
        "topics": cluster.topic_count,
        "partitions": cluster.partition_count,
        "leaderless_partitions": cluster.leaderless_partition_count,
        "under_replicated_partitions": cluster.under_replicated_partition_count,
        "under_min_in_sync_partitions": cluster.under_min_in_sync_partition_count,
    }


def _show_impact(options: argparse.Namespace, data: dict[str, Any], impact: StopImpact) -> int:
    answer = {"node": options.without, "may_stop": not any(impact)}
    short = {name: few(names) or None for name, names in impact._asdict().items()}
    tables = [properties(data), properties(answer | short)]
    show(options, {**data, "without": answer | impact._asdict()}, tables)
    return exits.OK if answer["may_stop"] else exits.FAILED


async def _voters(admin: Admin) -> _Voters:
    try:
        async with asyncio.timeout(_QUORUM_TIMEOUT_S):
            found = _voters_of(await admin.probe_quorum())
            for _ in range(_PROBES - 1):
                if found.down or all(one.current and one.current == one.voters for one in found.groups):
                    break
                await asyncio.sleep(_PROBE_PAUSE_S)
                found = _voters_of(await admin.probe_quorum())
    except (NodeUnavailableError, CallTimeoutError, TimeoutError):
        return _Voters([RaftGroupFact(METADATA)], set())
    return found


def _voters_of(probe: QuorumProbe) -> _Voters:
    """Extract the Raft groups and the voters that are down from a quorum probe. Older releases do not probe voters, so
    a voter also counts as down if the quorum leader has had no recent contact with it."""
    voters = probe.quorum.voters
    silent = {one.node_id for one in voters if not 0 <= one.last_heard_ms <= VOTER_SILENT_MS}
    if probe.quorum.leader_id < 0:  # only an active controller knows which nodes lag
        silent.clear()
    metadata = RaftGroupFact(
        METADATA, {one.node_id for one in voters}, {one.node_id for one in voters if one.current}
    )
    shards = [
        RaftGroupFact(f"shard {one.shard}", set(one.voters), set(one.current_voters)) for one in probe.shards
    ]
    return _Voters([metadata, *shards], silent | set(probe.unreachable_voters))


async def _partitions(admin: Admin, cluster: Cluster) -> tuple[PartitionFact, ...]:
    """Look up all partitions. Raises AccessDeniedError if ACLs hide some, since the report would be incomplete."""
    found, _ = await partition_facts(admin)
    # Fetch the partition count again: topics may have been deleted in the meantime.
    if len(found) < cluster.partition_count and len(found) < (await admin.get_cluster()).partition_count:
        raise AccessDeniedError("TOPIC_AUTHORIZATION_FAILED", "this user lacks Describe on some topics")
    if unknown := sorted({one.topic for one in found if one.min_in_sync is None}):
        raise AccessDeniedError(
            "TOPIC_AUTHORIZATION_FAILED", f"this user lacks DescribeConfigs on {few(unknown)}"
        )
    return found
