"""Looks up where the partitions are, shows a plan of moves, and carries it out under a throttle.

All moves begin at once, so the cluster has the whole plan and completes it even if the command ends. The throttle is
one cluster-wide setting that limits only reassignments. Kafka's throttle settings are left as the operator has them."""

from __future__ import annotations

import argparse
import asyncio
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, NamedTuple, TypeVar

from odradek.client.admin import Admin
from odradek.client.cli import exits
from odradek.client.cli.cluster.reassignments import awaited_nodes
from odradek.client.cli.output.confirming import confirm, is_shown
from odradek.client.cli.output.printing import complain, say, show
from odradek.client.cli.output.progress import TransferProgress
from odradek.client.cli.output.rendering import Table
from odradek.client.cli.tasks.planner import BrokerState, Placement, Plan
from odradek.client.cli.tasks.space import Sizes, replica_sizes, shortages
from odradek.client.cli.tasks.throttle import reset_throttle, set_throttle, usual_rate
from odradek.client.connection.admin_calls import PAGE_SIZE
from odradek.client.descriptions import (
    LogDir,
    NodeStatus,
    Partition,
    PartitionOutcome,
    Reassignment,
)
from odradek.client.doctor.diagnosis import AFTER_LOSS
from odradek.client.errors import AccessDeniedError, CallTimeoutError, NodeUnavailableError
from odradek.client.records import TopicPartition
from odradek.client.text.quantities import format_duration_ms, format_size
from odradek.client.text.wording import counted, few
from odradek.proto.ring import Replicas

KRAFT_VERSION: Final = "kraft.version"
PASSING: Final = (NodeUnavailableError, CallTimeoutError)
"""The errors of a call while a node stops or a controller is elected."""
PATIENCE_S: Final = 60.0
_POLL_S: Final = 1.0
_SHOWN_MOVES: Final = 20

T = TypeVar("T")


class Survey(NamedTuple):
    """The nodes and partitions of a cluster. `leaders` has -1 for a partition without one."""

    nodes: dict[int, NodeStatus]
    brokers: list[BrokerState]
    partitions: list[Placement]
    leaders: dict[Placement, int]
    topic_ids: dict[str, bytes]


class ClusterTask(NamedTuple):
    """What a command is about to do. It also waits for the ongoing reassignments of the partitions `awaited`.
    `steps` names what it does besides moves, and `warnings` what the operator should know first."""

    survey: Survey
    plan: Plan
    awaited: list[Placement]
    steps: Sequence[str] = ()
    warnings: Sequence[str] = ()

    @property
    def moves(self) -> Plan:
        return {one: one.replicas for one in self.awaited} | self.plan


async def look_at(admin: Admin) -> Survey:
    """Look up all nodes and partitions. Raises AccessDeniedError if ACLs hide some, since a plan would miss them."""
    nodes = {one.node_id: one for one in await admin.list_nodes()}
    cluster = await admin.get_cluster()
    partitions = [one async for one in admin.list_partitions()]
    if len(partitions) < min(cluster.partition_count, (await admin.get_cluster()).partition_count):
        raise AccessDeniedError("TOPIC_AUTHORIZATION_FAILED", "this user lacks Describe on some topics")
    brokers = [
        BrokerState(
            one.node_id,
            one.rack,
            min((one.node_id, *one.same_host_ids)),
            one.alive and nodes[one.node_id].reachable,
            nodes[one.node_id].cordoned,
        )
        for one in cluster.nodes
        if one.node_id in nodes
    ]
    sizes = await _sizes(admin, [one.node_id for one in brokers if one.is_alive])
    leaders = {
        Placement(
            one.topic,
            one.partition,
            _target(one),
            tuple(node for node in one.replicas if node not in one.adding_replicas),
            max(sizes.get(node, {}).get((one.topic, one.partition), 0) for node in one.replicas),
        ): one.leader_id
        for one in partitions
    }
    return Survey(nodes, brokers, list(leaders), leaders, await _topic_ids(admin))


def _target(one: Partition) -> Replicas:
    return tuple(node for node in one.replicas if node not in one.removing_replicas)


async def _topic_ids(admin: Admin) -> dict[str, bytes]:
    return {one.name: one.topic_id async for one in admin.list_topics()}


async def current_partitions(admin: Admin) -> list[Partition]:
    """List all partitions, with every change that the controller has made so far."""
    # A node waits for the latest metadata when it passes on an answer of the controller.
    _ = [one async for one in admin.list_reassignments()]
    return [one async for one in admin.list_partitions()]


async def _targets(admin: Admin, survey: Survey, wanted: Collection[Placement]) -> Plan:
    """Look up which replicas these partitions have now, or are moving to. Those of a deleted topic are left out, and
    those of a topic that was created again get none."""
    found = {(one.topic, one.partition): _target(one) for one in await current_partitions(admin)}
    ids = await _topic_ids(admin)
    return {
        one: found[key] if ids[one.topic] == survey.topic_ids.get(one.topic) else ()
        for one in wanted
        if (key := (one.topic, one.partition)) in found and one.topic in ids
    }


async def _still_valid(admin: Admin, survey: Survey, plan: Plan) -> Plan:
    """Return the plan without deleted topics. Raises CommandError if somebody has changed one of its partitions."""
    now = await _targets(admin, survey, plan)
    # A partition has its new replicas if an earlier attempt was carried out, though its answer was lost.
    if changed := [one.name for one in now if now[one] not in (one.replicas, plan[one])]:
        raise exits.CommandError(
            f"{few(changed)} changed after the plan was made: run the command again for a new plan"
        )
    return {one: plan[one] for one in now}


async def _sizes(admin: Admin, nodes: Collection[int]) -> dict[int, Sizes]:
    return {node: replica_sizes(found) for node, found in (await _log_dirs(admin, nodes)).items()}


async def _log_dirs(admin: Admin, nodes: Collection[int]) -> dict[int, list[LogDir]]:
    """Ask brokers for their log directories. One that does not answer is left out."""
    found: dict[int, list[LogDir]] = {}

    async def ask(node: int) -> None:
        with suppress(*PASSING):
            found[node] = [one async for one in admin.list_log_dirs(node)]

    await asyncio.gather(*map(ask, nodes))
    return found


def is_moving(one: Placement) -> bool:
    return set(one.replicas) != set(one.holders)


async def patiently(attempt: Callable[[], Awaitable[T]]) -> T:
    """Repeat `attempt` while a node stops or a controller is elected, for a minute at most."""
    deadline_s = time.monotonic() + PATIENCE_S
    while True:
        try:
            return await attempt()
        except PASSING:
            if time.monotonic() > deadline_s:
                raise
        await asyncio.sleep(_POLL_S)


def tell(options: argparse.Namespace, text: str) -> None:
    """Print that a step is done: on standard error if standard output has the plan as JSON or YAML."""
    if options.output == "table":
        say(text)
        sys.stdout.flush()
    else:
        sys.stderr.write(f"{text}\n")


# -- the plan


async def agree(options: argparse.Namespace, admin: Admin, task: ClusterTask) -> bool:
    """Show the plan and ask. Returns False for --dry-run, and raises CommandError if the plan is not confirmed."""
    if offline := [one.name for one, new in task.plan.items() if task.survey.leaders[one] < 0]:
        raise exits.CommandError(
            f"{few(offline)} cannot move without a leader: start the node that has the records. {AFTER_LOSS}"
        )
    alive = {one.node_id for one in task.survey.brokers if one.is_alive}
    if stuck := {
        one.name: down
        for one, new in task.plan.items()
        if set(new) != set(one.holders) and (down := set(new) - alive)
    }:
        lost = set().union(*stuck.values())
        nodes = " ".join(map(str, sorted(lost)))
        raise exits.CommandError(
            f"{few(list(stuck))} cannot move while node {nodes} is down: start it, or if it is lost, run"
            f" `odradek cluster decommission {decommission_arguments(task.survey, lost, set())}` first"
        )
    if options.throttle is None:
        options.throttle = await usual_rate(admin, alive)
    has_news = bool(task.plan or task.steps)
    if has_news and not options.dry_run:
        # This changes nothing, and fails now for a user who could set the throttle but move nothing.
        await admin.upgrade_features({KRAFT_VERSION: 1}, validate_only=True)
    data, tables, steps = _described(task, options.throttle, whole=options.dry_run)
    will_ask = has_news and not options.dry_run and not options.yes and is_shown(options)
    show(options, data, [table for table in (tables if will_ask else [*tables, steps]) if table.rows])
    sys.stdout.flush()
    for warning in (*task.warnings, *_fewer_racks(task)):
        complain(warning)
    await _check_space(options, admin, task)
    if has_news and not options.dry_run:
        if not is_shown(options):
            raise exits.usage("nothing was changed: without a terminal, confirm with --yes")
        if will_ask:
            confirm(options, steps, "Go ahead?")
            await patiently(partial(_still_valid, admin, task.survey, task.moves))
    return not options.dry_run


def decommission_arguments(survey: Survey, lost: set[int], leaving: set[int]) -> str:
    """Return the ids with which `cluster decommission` gets rid of lost nodes, and if it can of those `leaving`. One
    run takes either hosts or further processes."""
    further = {one.node_id: one.host for one in survey.brokers if one.host != one.node_id}
    alive = {one.node_id for one in survey.brokers if one.is_alive}
    if lost_hosts := {further.get(node, node) for node in lost} - alive:
        named = lost_hosts | leaving.difference(further)
    else:
        named = lost | leaving.intersection(further)
    return " ".join(map(str, sorted(named)))


async def find_shortages(admin: Admin, task: ClusterTask, part: float = 1) -> str:
    """Describe the disks on which the moves need more than this `part` of the room, with those of other commands."""
    receivers = {node for one, new in task.moves.items() for node in _added(one, new)}
    hosts = {one.host for one in task.survey.brokers if one.node_id in receivers}
    asked = {one.node_id for one in task.survey.brokers if one.host in hosts and one.is_alive}
    moves = {one: one.replicas for one in task.survey.partitions if is_moving(one)} | task.plan
    return "; ".join(shortages(moves, task.survey.brokers, await _log_dirs(admin, asked), part))


async def _check_space(options: argparse.Namespace, admin: Admin, task: ClusterTask) -> None:
    """Raise CommandError if new moves would fill a disk."""
    if short := await find_shortages(admin, task):
        if task.plan and not options.ignore_space:
            raise exits.CommandError(
                f"{short}. Nothing was changed: free some space, keep new replicas off such a node with"
                " `odradek config set node:ID 'cordoned.log.dirs=*'`, or give --ignore-space"
            )
        complain(short)


def _described(task: ClusterTask, rate: int, *, whole: bool) -> tuple[dict[str, Any], list[Table], Table]:
    """Describe a plan: as data for scripts, as tables of the moves and the nodes, and as a table of the steps."""
    moves = [
        {
            "topic": one.topic,
            "partition": one.partition,
            "replicas": list(one.holders),
            "new_replicas": list(new),
            "copy_bytes": (size := one.size_bytes * len(_added(one, new))),
            "copy": format_size(size) if _added(one, new) else None,
        }
        for one, new in sorted(task.moves.items())
    ]
    copied: Counter[tuple[str, int]] = Counter()
    for one, new in task.moves.items():
        for node in _added(one, new):
            copied["in", node] += one.size_bytes
            copied["out", task.survey.leaders[one]] += one.size_bytes
    total = sum(size for (direction, _), size in copied.items() if direction == "in")
    steps = list(task.steps)
    if moves:
        pace = "without a throttle"
        if rate:
            least_ms = 1000 * max(copied.values(), default=0) / rate
            pace = f"at {format_size(rate)}/s for each node"
            pace += f", in {format_duration_ms(least_ms)} or more" if least_ms >= 1000 else ""
        running = f" ({len(task.awaited)} under way)" if task.awaited else ""
        steps.insert(
            0, f"change {counted(len(moves), 'partition')}{running}: copy {format_size(total)} {pace}"
        )
    nodes = _node_rows(task)
    shown = moves if whole else moves[:_SHOWN_MOVES]
    title = f"the first {len(shown)} moves; --dry-run shows all" if len(shown) < len(moves) else ""
    tables = [
        Table(shown, ("topic", "partition", "replicas", "new_replicas", "copy"), title),
        Table(
            nodes if moves else [],
            ("node", "rack", "replica_change:REPLICAS", "leader_change:LEADERS", "size"),
        ),
    ]
    data = {
        "moves": [{key: row[key] for key in row if key != "copy"} for row in moves],
        "copy_bytes": total,
        "throttle_bytes_per_second": rate or None,
        "steps": steps,
    }
    return data, tables, Table([{"plan": step} for step in steps], ("plan",))


def _added(one: Placement, new: Replicas) -> list[int]:
    return [node for node in new if node not in one.holders]


def _node_rows(task: ClusterTask) -> list[dict[str, Any]]:
    """Count the replicas, preferred leaders and bytes of each broker, before and after the plan."""
    counts: Counter[tuple[str, bool, int]] = Counter()
    for one in task.survey.partitions:
        for is_after, replicas in ((False, one.holders), (True, task.plan.get(one, one.replicas))):
            counts["leaders", is_after, replicas[0]] += 1
            for node in replicas:
                counts["replicas", is_after, node] += 1
                counts["bytes", is_after, node] += one.size_bytes

    def change(what: str, node: int, text: Callable[[int], str] = str) -> str:
        return f"{text(counts[what, False, node])} -> {text(counts[what, True, node])}"

    return [
        {
            "node": one.node_id,
            "rack": one.rack,
            "replica_change": change("replicas", one.node_id),
            "leader_change": change("leaders", one.node_id),
            "size": change("bytes", one.node_id, format_size),
        }
        for one in task.survey.brokers
    ]


def _fewer_racks(task: ClusterTask) -> list[str]:
    rack = {one.node_id: one.rack for one in task.survey.brokers}
    names = [
        one.name
        for one, new in task.plan.items()
        if len({*map(rack.get, new)})
        < min(len(new), len({rack[node] for node in one.holders if node in rack}))
    ]
    return [
        f"{few(names)} will be in fewer racks than now: the other racks have no broker to take them"
    ] * bool(names)


# -- the moves


async def carry_out(options: argparse.Namespace, admin: Admin, task: ClusterTask) -> None:
    """Start the moves under the throttle, wait for them, and reset the throttle. Raises CommandError unless the
    partitions end up as planned."""
    moves = task.moves
    try:
        if any(_added(one, new) for one, new in moves.items()):
            await patiently(lambda: set_throttle(admin, options.throttle))
        refused = await _begin(admin, task)
        await _wait(admin, moves)
    except asyncio.CancelledError:
        complain(
            "interrupted: the moves that have begun go on under the throttle. Run the command again to finish"
        )
        raise
    except exits.CommandError:
        await patiently(lambda: reset_throttle(admin))
        raise
    await patiently(lambda: reset_throttle(admin))
    if refused:
        raise exits.CommandError(f"{few(refused)}: run the command again for a new plan")
    if moves:
        now = await patiently(partial(_targets, admin, task.survey, moves))
        if undone := [one.name for one in now if now[one] != moves[one]]:
            raise exits.CommandError(
                f"the move of {few(undone)} was cancelled or replaced: run the command again for a new plan"
            )
        tell(options, f"{counted(len(moves), 'partition')} changed")


async def elect_preferred(admin: Admin, topics: Collection[str]) -> None:
    """Have the preferred replicas lead where they are in sync."""
    partitions = [
        TopicPartition(one.topic, one.partition)
        for one in await patiently(partial(current_partitions, admin))
        if (not topics or one.topic in topics)
        and one.replicas[0] in one.in_sync_replicas
        and one.leader_id != one.replicas[0]
    ]
    for first in range(0, len(partitions), PAGE_SIZE):
        await patiently(partial(admin.elect_leaders, partitions[first : first + PAGE_SIZE]))


async def _begin(admin: Admin, task: ClusterTask) -> list[str]:
    """Start the reassignments, and return the refusals. A topic that was deleted meanwhile is none."""
    outcomes: list[PartitionOutcome] = []

    async def submit(page: Plan, keeps_count: bool) -> list[PartitionOutcome]:
        valid = await _still_valid(admin, task.survey, page)
        changes = {TopicPartition(one.topic, one.partition): new for one, new in valid.items()}
        return (
            await admin.alter_reassignments(changes, keep_replication_factor=keeps_count) if changes else []
        )

    # The controller checks the number of replicas too, since it may change between the look and the request.
    for keeps_count in (True, False):
        some = [(one, new) for one, new in task.plan.items() if (len(new) == len(one.holders)) == keeps_count]
        for first in range(0, len(some), PAGE_SIZE):
            outcomes += await patiently(partial(submit, dict(some[first : first + PAGE_SIZE]), keeps_count))
    return [
        f"{one.topic}/{one.partition} cannot move ({one.error.message})"
        for one in outcomes
        if one.error and one.error.reason != "UNKNOWN_TOPIC_OR_PARTITION"
    ]


async def _wait(admin: Admin, moves: Plan) -> None:
    """Show the progress until the moves are complete, and name the dead nodes that they wait for."""
    sizes = {(one.topic, one.partition): one.size_bytes for one in moves}
    total = sum(one.size_bytes * len(_added(one, new)) for one, new in moves.items())
    named: set[int] = set()

    async def look() -> tuple[list[Reassignment], int]:
        nonlocal named
        left = [one async for one in admin.list_reassignments() if (one.topic, one.partition) in sizes]
        alive = {node.node_id for node in (await admin.get_cluster()).nodes if node.alive}
        involved = {node for one in left for node in one.replicas}
        held = awaited_nodes(left, involved - alive)
        for node in sorted(held.keys() - named):
            complain(
                f"node {node} is down, and {counted(len(held[node]), 'move')} cannot complete without it: start it. Or"
                f" press Ctrl-C, and run this command again, or `odradek cluster decommission {node}` if it is lost"
            )
        named = set(held)
        return left, _bytes_left(left, sizes, await _sizes(admin, involved & alive))

    with TransferProgress("moving", total) as progress:
        pause_s = _POLL_S / 10
        while True:
            began_s = time.monotonic()
            left, bytes_left = await patiently(look)
            if not left:
                return
            progress.report(bytes_left, f"{len(moves) - len(left)} of {counted(len(moves), 'partition')}")
            # With many partitions a look is work for the nodes too.
            await asyncio.sleep(max(pause_s, min(4 * (time.monotonic() - began_s), 10 * _POLL_S)))
            pause_s = min(2 * pause_s, _POLL_S)


def _bytes_left(left: Sequence[Reassignment], planned: Sizes, found: dict[int, Sizes]) -> int:
    """Add up how much smaller the new replicas are than the largest of their partition."""
    missing = 0
    for one in left:
        key = one.topic, one.partition
        have = {node: found[node].get(key, 0) for node in one.replicas if node in found}
        whole = max(have.values(), default=planned[key])
        missing += sum(whole - have.get(node, 0) for node in one.adding_replicas)
    return missing
