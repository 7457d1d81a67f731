"""`odradek cluster health`: reports whether every node works, and which nodes may stop (see `stop_impact`)."""

from __future__ import annotations

import argparse
import asyncio
from dataclasses import dataclass, field, replace
from itertools import chain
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
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.printing import complain, show
from odradek.client.cli.output.rendering import properties
from odradek.client.descriptions import Cluster, NodeStatus, QuorumProbe
from odradek.client.doctor.diagnosis import VOTER_SILENT_MS, node_failures
from odradek.client.doctor.disk_rules import slow_disks
from odradek.client.doctor.fact_finding import (
    cluster_facts,
    find_disk_facts,
    find_security_facts,
    probe_quorum,
)
from odradek.client.doctor.facts import DoctorFinding, Facts, PartitionFact
from odradek.client.doctor.link_rules import cut_links, cut_off_nodes, link_findings, out_of_service
from odradek.client.doctor.placement import partition_facts
from odradek.client.doctor.survey import all_conditions, survey
from odradek.client.errors import AccessDeniedError, CallTimeoutError, NodeUnavailableError, OdradekError
from odradek.client.text.wording import few

_QUORUM_TIMEOUT_S: Final = 10.0
_NODE_TIMEOUT_S: Final = 6.0


class _Voters(NamedTuple):
    """The Raft groups of the cluster, and the ids of the voters that are down."""

    groups: list[RaftGroupFact]
    down: set[int]


@dataclass
class ClusterHealth:
    """What the command has found out about a cluster, and what follows from that."""

    cluster: Cluster
    groups: list[RaftGroupFact] = field(default_factory=list)
    #: The nodes that do not answer, although they may not be fenced yet.
    silent: set[int] = field(default_factory=set)
    #: None if the user may not see all of them. `denial` then says why.
    partitions: tuple[PartitionFact, ...] | None = None
    denial: AccessDeniedError | None = None
    #: By node id, why a running node refuses writes.
    failures: dict[int, list[DoctorFinding]] = field(default_factory=dict)
    #: By node id, its slow disks.
    slow: dict[int, list[DoctorFinding]] = field(default_factory=dict)
    #: What the nodes tell of their service and their links.
    links: Facts = field(default_factory=Facts)
    #: Why the disks of a node that answers could not be checked.
    unchecked_disks: str = ""
    #: Why its certificates could not be checked, although its disks could.
    unchecked_certificates: str = ""

    @property
    def nodes(self) -> list[int]:
        brokers = {node.node_id for node in self.cluster.nodes}
        return sorted(brokers.union(*(one.voters for one in self.groups)))

    @property
    def absent(self) -> set[int]:
        """The nodes that the cluster cannot count on: those that are down, and those that run but are cut off."""
        fenced = {node.node_id for node in self.cluster.nodes if not node.alive}
        return self.silent | fenced

    @property
    def down(self) -> list[int]:
        return sorted(self.absent - out_of_service(self.links) - cut_off_nodes(self.links))

    @property
    def has_gaps(self) -> bool:
        """Whether a check could not run, so that finding no problem does not show that there is none."""
        return any([self.denial, self.unchecked_disks, self.unchecked_certificates])

    def impact(self, node_id: int) -> StopImpact:
        same_host = next((one.same_host_ids for one in self.cluster.nodes if one.node_id == node_id), ())
        return impact_of(node_id, self.absent, self.groups, self.partitions or (), same_host, self.failures)

    def report(self) -> dict[str, Any]:
        """Return the fields that the command prints."""
        absent = self.absent
        out = sorted(out_of_service(self.links))
        cuts = [f"{link.source_id} -> {link.peer.node_id}" for link in cut_links(self.links)]
        lagging = lagging_voters(self.groups, absent)
        leaderless = [one.name for one in self.groups if not one.current]
        counts = cluster_counts(self.cluster)
        bad_partitions = [counts[name] for name in counts if name.endswith("_partitions")]
        is_troubled = any([absent, out, cuts, lagging, leaderless, self.failures, self.slow, *bad_partitions])
        spare = [node for node in self.nodes if not any(self.impact(node))]
        is_known = self.partitions is not None
        is_well = self.cluster.controller_id >= 0 and not is_troubled
        return {
            "healthy": None if is_well and self.has_gaps else is_well,
            "nodes_down": self.down,
            "nodes_out_of_service": out,
            "cut_links": cuts,
            "nodes_refusing_writes": sorted(self.failures) or (None if self.unchecked_disks else []),
            "nodes_with_slow_disks": sorted(self.slow) or (None if self.unchecked_disks else []),
            "controllers_lagging": lagging,
            "quorums_without_leader": leaderless,
            "any_node_may_stop": spare == self.nodes if is_known else None,
            "nodes_that_may_stop": [node for node in spare if node not in absent] if is_known else None,
            **counts,
        }


async def health(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        found = await check_health(admin)
    if (denial := found.denial) is not None:
        if options.without is not None:
            raise denial
        # Still print the counts from GetCluster: they need no permission.
        unknown = "which nodes may stop" if found.groups else "whether all controllers run"
        complain(f"cannot tell {unknown}: {denial.message or denial.reason}")
    if found.unchecked_disks:
        complain(f"cannot tell whether all nodes take writes: {found.unchecked_disks}")
    if found.unchecked_certificates:
        complain(f"cannot tell whether a certificate has expired: {found.unchecked_certificates}")
    for node_id, failures in sorted(found.failures.items()):
        for one in failures:
            complain(f"node {node_id}: {one.problem}")
    for one in chain(link_findings(found.links), *found.slow.values()):
        complain(one.problem)
    data = found.report()
    if options.without is None:
        show(options, data, [properties(data)])
        if data["healthy"] is None and denial is not None:
            return exits.DENIED
        return exits.OK if data["healthy"] else exits.FAILED
    # While the metadata quorum has no leader, a controller-only node may be missing from the list.
    if options.without not in found.nodes and METADATA not in data["quorums_without_leader"]:
        known = ", ".join(map(str, found.nodes))
        raise exits.CommandError(
            f"there is no node {options.without}: the nodes are {known}", exits.NOT_FOUND
        )
    return _show_impact(options, data, found.impact(options.without))


async def check_health(admin: Admin) -> ClusterHealth:
    """Ask the cluster for all that the user may see. Raises OdradekError if even GetCluster fails."""
    admin, cluster, conditions = await survey(admin)
    found = ClusterHealth(cluster)
    statuses: list[NodeStatus] = []
    try:
        (found.groups, found.silent), statuses = await asyncio.gather(_voters(admin), _statuses(admin))
        found.cluster = await admin.get_cluster()  # the voters may have elected a leader meanwhile
        found.partitions = await _partitions(admin, found.cluster)
    except AccessDeniedError as error:
        found.denial = error
    links = cluster_facts(found.cluster, all_conditions(conditions, statuses))
    found.links = replace(links, statuses=tuple(statuses))
    running = [node for node in found.nodes if node not in found.absent]
    await asyncio.gather(*(_check_node(admin, node, found) for node in running))
    return found


async def _check_node(admin: Admin, node_id: int, found: ClusterHealth) -> None:
    is_broker = any(node.node_id == node_id for node in found.cluster.nodes)
    failures: list[DoctorFinding] = []
    are_disks_checked = False
    try:
        async with asyncio.timeout(_NODE_TIMEOUT_S):
            disks = await find_disk_facts(admin, node_id, is_broker=is_broker)
            failures += node_failures(disks)
            if slow := list(slow_disks(disks)):
                found.slow[node_id] = slow
            are_disks_checked = True
            failures += node_failures(await find_security_facts(admin, node_id))
    except (NodeUnavailableError, CallTimeoutError, TimeoutError):
        if is_broker:  # a controller has just answered the probe, and its release may not serve these calls
            found.silent.add(node_id)
    except OdradekError as error:
        if are_disks_checked:
            found.unchecked_certificates = error.message or error.reason
        else:
            found.unchecked_disks = error.message or error.reason
    if failures:
        found.failures[node_id] = failures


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
            return _voters_of(await probe_quorum(admin))
    except (NodeUnavailableError, CallTimeoutError, TimeoutError):
        return _Voters([RaftGroupFact(METADATA)], set())


async def _statuses(admin: Admin) -> list[NodeStatus]:
    try:
        async with asyncio.timeout(_QUORUM_TIMEOUT_S):
            return await admin.list_nodes()
    except (OdradekError, TimeoutError):  # `_voters` meets the same error
        return []


def _voters_of(probe: QuorumProbe) -> _Voters:
    """Extract the Raft groups and the voters that are down from a quorum probe. A voter also counts as down if the
    quorum leader has had no recent contact with it."""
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
