"""`odradek cluster decommission`: cordons nodes, moves their replicas away, removes them from the voters, stops and
unregisters them. Each step is skipped if the cluster shows that it is done.

Further processes of a host that stays are only cordoned and emptied. Their supervisor would start them again, so the
operator restarts the host with fewer processes, which unregisters them."""

from __future__ import annotations

import argparse
import asyncio
import logging
import time
from functools import partial

from odradek.client.admin import Admin
from odradek.client.cli import exits
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.printing import complain
from odradek.client.cli.tasks.moves import (
    PASSING,
    ClusterTask,
    Survey,
    agree,
    carry_out,
    current_partitions,
    decommission_arguments,
    elect_preferred,
    is_moving,
    look_at,
    patiently,
    tell,
)
from odradek.client.cli.tasks.planner import PlanningError, plan_decommission
from odradek.client.cli.tasks.voters import (
    await_shards,
    change_voters,
    check_voters,
    listed,
    nodes_of,
    refuse_unknown,
    voters_of,
)
from odradek.client.connection.cluster import log as connection_log
from odradek.client.errors import InvalidRequestError, OdradekError
from odradek.client.text.wording import few
from odradek.client.topic_descriptions import ConfigChange, ConfigResource
from odradek.common.addresses import format_address

_POLL_S = 0.5
_REFUSAL_S = 3.0
"""How long a node may refuse to stop before the operator is told: it may lack the latest metadata for a moment."""
_REMINDER_S = 30.0
_ANSWER_S = 4.0


async def decommission(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        asked = (await admin.get_cluster()).answered_by
        await admin.discover_nodes()
        survey = await look_at(admin)
        further = {one.node_id for one in survey.brokers if one.host != one.node_id}
        if further.issuperset(options.nodes):
            return await _empty_processes(options, admin, survey)
        leaving = _leaving(survey, set(options.nodes))
        task = _moves(survey, leaving)
        voters = voters_of(survey.nodes)
        warnings = [
            *check_voters(survey.nodes, voters - leaving, leaving),
            *await _too_few(admin, survey, leaving),
        ]
        task = task._replace(steps=_steps(survey, leaving), warnings=warnings)
        if not await agree(options, admin, task):
            return exits.OK
        task = await _move_away(options, admin, task, leaving)
        if removed := voters_of(task.survey.nodes) & leaving:
            check_voters(
                task.survey.nodes, voters_of(task.survey.nodes) - leaving
            )  # the moves may take hours
            await change_voters(admin, (), removed)
            tell(options, f"the voters are {listed(voters_of(task.survey.nodes) - leaving)}")
        else:
            await await_shards(admin)
        await admin.discover_nodes()
        connection_log.setLevel(logging.ERROR)  # it is no news that the nodes stop answering
        for node in sorted(set(options.nodes)):
            await _stop(admin, node, leaving)
        await _check_empty(admin, leaving)
        for node in sorted(
            leaving, reverse=True
        ):  # the first process of a host last, to name it in another run
            await patiently(partial(_unregister, admin, node))
            tell(options, f"node {node}: decommissioned")
        if asked in leaving:
            listeners = (one for node in (await patiently(admin.get_cluster)).nodes for one in node.listeners)
            servers = ",".join(format_address(one.host, one.port) for one in listeners if one.name == "GRPC")
            complain(f"this command was given the address of node {asked}: from now on use -s {servers}")
    return exits.OK


async def _empty_processes(options: argparse.Namespace, admin: Admin, survey: Survey) -> int:
    """Move all replicas off the named further processes, so that their hosts can restart without them."""
    leaving = set(options.nodes)
    restarts = _restarts(survey, leaving)
    steps = [f"keep new partitions off node {listed(leaving)}"]
    task = _moves(survey, leaving)._replace(steps=steps, warnings=await _too_few(admin, survey, leaving))
    if await agree(options, admin, task):
        await _move_away(options, admin, task, leaving)
        next_step = f"restart {', and '.join(restarts)}"
        tell(options, f"no replicas are left on node {listed(leaving)}: now {next_step}")
    return exits.OK


def _restarts(survey: Survey, leaving: set[int]) -> list[str]:
    """Say how each host starts without these processes. Raises CommandError unless they are its last ones."""
    restarts = []
    for host in sorted({one.host for one in survey.brokers if one.node_id in leaving}):
        processes = {one.node_id for one in survey.brokers if one.host == host}
        staying = processes - leaving
        lowest = min(processes & leaving)
        if higher := {node for node in staying if node > lowest}:
            raise exits.CommandError(
                f"node {host} can only drop its processes with the highest ids: also name node {listed(higher)}"
            )
        restarts.append(f"node {host} with --processes {len(staying)}")
    return restarts


async def _move_away(
    options: argparse.Namespace, admin: Admin, task: ClusterTask, leaving: set[int]
) -> ClusterTask:
    """Cordon the brokers and move their replicas. Returns a task without moves, which has the latest survey."""
    for node in sorted(leaving.intersection(one.node_id for one in task.survey.brokers)):
        cordon = [ConfigChange("cordoned.log.dirs", "*")]
        await patiently(partial(admin.update_configs, ConfigResource.node(node), cordon))
    await carry_out(options, admin, task)
    if moved := {one.topic for one in task.moves}:
        await elect_preferred(admin, moved)
    # Topics may have been created between the plan and the cordon.
    while (task := _moves(await patiently(partial(look_at, admin)), leaving)).moves:
        await carry_out(options, admin, task)
    return task


def _leaving(survey: Survey, named: set[int]) -> set[int]:
    """Return the nodes that are named, and the other processes of their hosts."""
    holders = {node for one in survey.partitions for node in one.holders}
    refuse_unknown(survey.nodes, named - holders)  # one that was unregistered too early still has replicas
    for one in survey.brokers:
        if one.node_id in named and one.host != one.node_id:
            raise exits.CommandError(
                f"node {one.node_id} is a process of node {one.host}: name that alone to remove it with all its"
                " processes, or name only processes to run fewer of them"
            )
    return named | {one.node_id for one in survey.brokers if one.host in named}


def _moves(survey: Survey, leaving: set[int]) -> ClusterTask:
    """Plan the moves. Raises CommandError if they could not be completed."""
    if survey.brokers and not any(one.is_alive and one.node_id not in leaving for one in survey.brokers):
        raise exits.CommandError("no running broker would be left: add one first")
    try:
        plan = plan_decommission(survey.brokers, survey.partitions, leaving)
    except PlanningError as error:
        raise exits.CommandError(
            f"without node {listed(leaving)}, {error}: add or start a broker first, or keep fewer replicas (odradek"
            " topic set-replicas)"
        ) from None
    alive = {one.node_id for one in survey.brokers if one.is_alive}
    if blocked := {one.name: down for one, new in plan.items() if (down := set(new) - alive)}:
        nodes = set().union(*blocked.values())
        raise exits.CommandError(
            f"{few(list(blocked))} cannot move while node {listed(nodes)} is down: start it, or if it is lost, run"
            f" `odradek cluster decommission {decommission_arguments(survey, nodes, leaving)}`"
        )
    return ClusterTask(
        survey,
        plan,
        [one for one in survey.partitions if not leaving.isdisjoint(one.holders) and is_moving(one)],
    )


def _steps(survey: Survey, leaving: set[int]) -> list[str]:
    voters = voters_of(survey.nodes)
    running = {one.node_id for one in survey.nodes.values() if one.reachable} & leaving
    steps = [
        (voters & leaving, f"change the voters from {listed(voters)} to {listed(voters - leaving)}"),
        (running, f"stop node {listed(running)} for good"),
        (leaving, f"unregister node {listed(leaving)}"),
    ]
    return [text for nodes, text in steps if nodes]


async def _too_few(admin: Admin, survey: Survey, leaving: set[int]) -> list[str]:
    """Warn if too few brokers are left for a new topic with the default number of replicas."""
    left = [one for one in survey.brokers if one.node_id not in leaving]
    asked = ConfigResource.node(next(one.node_id for one in left if one.is_alive))
    return [
        f"default.replication.factor={one.value} is more than the number of brokers left, {len(left)}: lower it, or new"
        " topics need --replicas"
        async for one in admin.list_configs(asked, ["default.replication.factor"])
        if one.source != "default" and int(one.value or 1) > len(left)
    ]


async def _check_empty(admin: Admin, leaving: set[int]) -> None:
    """Raise CommandError if the nodes have got replicas again, as they can if somebody ends their cordon."""
    partitions = await patiently(partial(current_partitions, admin))
    if held := [one for one in partitions if not leaving.isdisjoint(one.replicas)]:
        nodes = {node for one in held for node in one.replicas} & leaving
        names = few([f"{one.topic}/{one.partition}" for one in held])
        raise exits.CommandError(
            f"node {listed(nodes)} has got replicas of {names} meanwhile: start it if it is down, and run the command"
            " again"
        )


async def _stop(admin: Admin, node: int, leaving: set[int]) -> None:
    """Have a node stop, and wait until it is down: a running one would register again."""
    began_s = reminded_s = time.monotonic()
    refusal = ""
    while True:
        status = (await patiently(partial(nodes_of, admin))).get(node)
        brokers = (await patiently(admin.get_cluster)).nodes
        is_unfenced = any(one.alive and node in (one.node_id, *one.same_host_ids) for one in brokers)
        if status is None or not (status.reachable or is_unfenced):
            return
        is_news = refusal and status.reachable and reminded_s == began_s
        if time.monotonic() - reminded_s >= (_REFUSAL_S if is_news else _REMINDER_S):
            reminded_s = time.monotonic()
            await _check_empty(admin, leaving)
            reason = refusal or "it has not stopped yet"
            complain(f"node {node} has no replicas: stop it by hand. This command waits for that ({reason})")
        refusal = await _retire(admin, node)
        await asyncio.sleep(_POLL_S)


async def _retire(admin: Admin, node: int) -> str:
    """Ask a node to stop for good. Returns why it does not, or "" if it agrees."""
    try:
        async with asyncio.timeout(_ANSWER_S):
            await admin.retire_node(node)
    except InvalidRequestError as error:
        return error.message
    except (TimeoutError, *PASSING):
        return "it does not answer the request to stop: see in its log whether it is ready"
    return ""


async def _unregister(admin: Admin, node: int) -> None:
    for remove in (admin.unregister_controller, admin.unregister_node):
        try:
            await remove(node)
        except OdradekError as error:
            if error.status != "NOT_FOUND":
                raise
