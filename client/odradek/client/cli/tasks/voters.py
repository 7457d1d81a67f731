"""`odradek cluster voters`: list, add, remove."""

from __future__ import annotations

import argparse
from collections.abc import Awaitable, Callable, Collection, Mapping
from functools import partial

from odradek.client.admin import Admin
from odradek.client.cli import exits
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.confirming import confirm, is_shown
from odradek.client.cli.output.printing import complain, say, show_rows
from odradek.client.cli.output.rendering import Table
from odradek.client.cli.tasks.moves import KRAFT_VERSION, patiently
from odradek.client.descriptions import NodeStatus
from odradek.client.doctor.diagnosis import outdated_settings, voter_addresses
from odradek.client.errors import OdradekError, unavailable
from odradek.client.text.wording import counted

Nodes = Mapping[int, NodeStatus]


def listed(nodes: Collection[int]) -> str:
    return ", ".join(map(str, sorted(nodes)))


def voters_of(nodes: Nodes) -> set[int]:
    return {one.node_id for one in nodes.values() if one.is_voter}


async def nodes_of(admin: Admin) -> dict[int, NodeStatus]:
    return {one.node_id: one for one in await admin.list_nodes()}


async def list_voters(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        nodes, leader_id = await admin.list_nodes(), (await admin.get_cluster()).controller_id
    rows = [
        {
            "node": one.node_id,
            "role": "voter" if one.is_voter else "observer",
            "leader": one.node_id == leader_id,
            "alive": one.reachable,
            "address": one.controller_address or None,
        }
        for one in nodes
        if one.is_controller
    ]
    show_rows(options, rows, ("node", "role", "leader", "alive", "address"))
    return exits.OK


async def add_voters(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        await admin.discover_nodes()
        nodes = await nodes_of(admin)
        for node in options.nodes:
            if node not in nodes or not nodes[node].is_controller:
                servers = voter_addresses(nodes.values(), voters_of(nodes))
                raise exits.CommandError(
                    f"there is no controller {node}: start it with the role controller, and with"
                    f" controller.quorum.bootstrap.servers={servers} in place of"
                    " controller.quorum.voters",
                    exits.NOT_FOUND,
                )
            if not (nodes[node].reachable or nodes[node].is_voter):
                raise exits.CommandError(f"node {node} does not answer: start it first")
        return await _change(options, admin, nodes, voters_of(nodes) | set(options.nodes))


async def remove_voters(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        await admin.discover_nodes()
        nodes = await nodes_of(admin)
        refuse_unknown(nodes, options.nodes)
        return await _change(options, admin, nodes, voters_of(nodes) - set(options.nodes))


def refuse_unknown(nodes: Nodes, wanted: Collection[int]) -> None:
    if unknown := set(wanted) - nodes.keys():
        message = f"there is no node {listed(unknown)}: the nodes are {listed(nodes)}"
        raise exits.CommandError(message, exits.NOT_FOUND)


async def _change(options: argparse.Namespace, admin: Admin, nodes: Nodes, after: set[int]) -> int:
    if (before := voters_of(nodes)) != after:
        for warning in check_voters(nodes, after):
            complain(warning)
        if options.dry_run:
            say(f"the voters could change from {listed(before)} to {listed(after)}")
            return exits.OK
        if before - after and is_shown(options):
            change = Table(
                [{"voters": sorted(before), "afterwards": sorted(after)}], ("voters", "afterwards")
            )
            confirm(options, change, "Remove them?")
        await change_voters(admin, after - before, before - after)
    say(f"the voters are {listed(after)}")
    return exits.OK


def check_voters(nodes: Nodes, after: set[int], leaving: Collection[int] = ()) -> list[str]:
    """Return what the operator should know of a change to the voters `after`. Raises CommandError if it cannot work.
    The settings of the nodes that are `leaving` the cluster do not matter."""
    before = voters_of(nodes)
    if not after:
        raise exits.CommandError(
            f"the cluster would have no voter without node {listed(before)}: add another first (odradek cluster voters"
            " add)"
        )
    for voters in (before, after):
        down = {node for node in voters if not nodes[node].reachable}
        if 2 * len(down) >= len(voters):
            raise exits.CommandError(
                f"the voters {listed(voters)} have no majority while node {listed(down)} is down: start it first"
                + ", or remove it too" * (voters is after)
            )
    warnings = []
    if before != after and (len(after) % 2 == 0 or len(after) == 1):
        spare = (len(after) - 1) // 2
        warnings.append(
            f"a cluster with {counted(len(after), 'voter')} stops at the loss of {counted(spare + 1, 'voter')}:"
            f" one with {2 * spare + 3} would survive that"
        )
    if before != after:
        staying = [one for one in nodes.values() if one.node_id not in leaving]
        warnings += [f"afterwards: {one.problem} {one.advice}" for one in outdated_settings(staying, after)]
    return warnings


async def change_voters(admin: Admin, added: Collection[int], removed: Collection[int]) -> None:
    """Add and remove voters one by one, and wait until the coordinator shards have them too."""
    if not any(one.name == KRAFT_VERSION and one.level for one in await admin.list_features()):
        await patiently(lambda: admin.upgrade_features({KRAFT_VERSION: 1}))
    nodes, leader_id = await nodes_of(admin), (await admin.get_cluster()).controller_id
    # Dead voters go first, so that every step keeps a majority. The leader goes last, to need only one election.
    for node in [*sorted(added), *sorted(removed, key=lambda one: (nodes[one].reachable, one == leader_id))]:
        await patiently(partial(_step, admin.add_voter if node in added else admin.remove_voter, node))
    await await_shards(admin)


async def _step(change: Callable[[int], Awaitable[None]], node: int) -> None:
    try:
        await change(node)
    except OdradekError as error:
        # An earlier attempt was carried out, though its answer was lost.
        if error.reason not in ("DUPLICATE_VOTER", "VOTER_NOT_FOUND"):
            raise


async def await_shards(admin: Admin) -> None:
    """Wait until each coordinator shard has a leader and the voters of the metadata, so that a former one may stop."""

    async def check() -> None:
        probe = await admin.probe_quorum()
        voters = {one.node_id for one in probe.quorum.voters}
        if probe.quorum.leader_id < 0 or any(set(one.voters) != voters for one in probe.shards):
            raise unavailable("not all coordinator shards have the new voters yet: keep all nodes running")

    await patiently(check)
