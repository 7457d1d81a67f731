"""`odradek cluster rebalance` and `odradek topic set-replicas`."""

from __future__ import annotations

import argparse
from collections import Counter
from functools import partial
from typing import Final

from odradek.client.admin import Admin
from odradek.client.cli import exits
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.tasks.moves import (
    ClusterTask,
    Survey,
    agree,
    carry_out,
    elect_preferred,
    find_shortages,
    is_moving,
    look_at,
    patiently,
    tell,
)
from odradek.client.cli.tasks.planner import Plan, PlanningError, plan_rebalance, plan_replica_count
from odradek.client.cli.tasks.ring_planner import count_followers, plan_ring
from odradek.client.doctor.placement import min_in_sync_of
from odradek.client.text.quantities import format_size
from odradek.client.text.wording import counted, few

_RING_PART_OF_ROOM: Final = 0.5
"""How much of a disk's room the moves into the ring may take. They can last long, and producers need room meanwhile."""


async def rebalance(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        await admin.discover_nodes()
        for topic in options.topics:
            await admin.get_topic(topic)
        survey = await look_at(admin)
        balanced = plan_rebalance(survey.brokers, survey.partitions, options.topics)
        plan, warnings = await _with_ring(options, admin, survey, balanced)
        scope = [one for one in survey.partitions if not options.topics or one.topic in options.topics]
        alive = {one.node_id for one in survey.brokers if one.is_alive}
        warnings += _unusable_nodes(survey)
        warnings += [] if options.topics else _uneven_bytes(survey, plan)
        needs_election = plan or any(
            one.replicas[0] in alive and survey.leaders[one] != one.replicas[0] for one in scope
        )
        steps = [] if plan == balanced else _ring_steps(survey, plan, balanced)
        steps += ["elect the preferred leaders"] if needs_election else []
        task = ClusterTask(survey, plan, list(filter(is_moving, scope)), steps, warnings)
        if await agree(options, admin, task):
            await carry_out(options, admin, task)
            await elect_preferred(admin, options.topics)
        if not (options.dry_run and (task.moves or steps)):
            tell(options, "replicas and leaders are spread as evenly as they can be")
    return exits.OK


def _unusable_nodes(survey: Survey) -> list[str]:
    return [
        f"node {one.node_id} is cordoned: it keeps its replicas, and gets none"
        if one.is_alive
        else f"node {one.node_id} is down: its partitions stay where they are, and none moves for the ring"
        for one in survey.brokers
        if one.is_cordoned or not one.is_alive
    ]


async def _with_ring(
    options: argparse.Namespace, admin: Admin, survey: Survey, balanced: Plan
) -> tuple[Plan, list[str]]:
    """Return the plan that also puts replicas into the ring, or `balanced` and a warning if the disks are too full."""
    if options.balance_only:
        return balanced, []
    plan = plan_ring(survey.brokers, survey.partitions, options.topics, balanced)
    if plan == balanced or options.ignore_space:
        return plan, []
    if short := await find_shortages(admin, ClusterTask(survey, plan, []), _RING_PART_OF_ROOM):
        return balanced, [
            f"nothing moves for the ring, which would take over half of a disk's room: {short}."
            " Name a few topics at a time, or give --ignore-space"
        ]
    return plan, []


def _ring_steps(survey: Survey, plan: Plan, balanced: Plan) -> list[str]:
    """Say what the ring gains, and what the plan would copy without it."""
    with_ring, without = (
        count_followers(some.get(one, one.replicas) for one in survey.partitions) for some in (plan, balanced)
    )
    copied_bytes = sum(one.size_bytes * len(set(new) - set(one.holders)) for one, new in balanced.items())
    return [
        f"put replicas into the ring, for cheaper writes: a broker has {with_ring:.1f} followers on average",
        f"(--balance-only would change {counted(len(balanced), 'partition')}, copy {format_size(copied_bytes)},"
        f" and leave {without:.1f} followers)",
    ]


def _uneven_bytes(survey: Survey, plan: Plan) -> list[str]:
    """Point to the largest topic if the plan leaves it on few brokers. It moves small partitions where it can."""
    sizes: Counter[str] = Counter()
    for one in survey.partitions:
        sizes[one.topic] += one.size_bytes
    topic = max(sizes, key=sizes.__getitem__, default="")
    held = {one.node_id: 0 for one in survey.brokers if one.is_alive and not one.is_cordoned}
    after = [one._replace(replicas=plan.get(one, one.replicas)) for one in survey.partitions]
    for one in after:
        for node in held.keys() & one.replicas:
            held[node] += one.size_bytes
    if not held or max(held.values()) <= 2 * min(held.values()):
        return []
    if all(
        set(new) == set(one.replicas) for one, new in plan_rebalance(survey.brokers, after, [topic]).items()
    ):
        return []
    return [f"the bytes stay uneven: `odradek cluster rebalance {topic}` spreads the largest topic"]


async def set_replicas(options: argparse.Namespace) -> int:
    topic, count = options.topic, options.count
    if count < 1:
        raise exits.usage("a topic needs at least 1 replica")
    async with open_admin(options) as admin:
        await admin.discover_nodes()
        await admin.get_topic(topic)
        survey = await look_at(admin)
        try:
            plan = plan_replica_count(survey.brokers, survey.partitions, topic, count)
        except PlanningError as error:
            raise exits.CommandError(f"{error}: add or start a broker, or end a cordon") from None
        warnings = []
        if plan and count < (needed := (await min_in_sync_of(admin, [topic])).get(topic, 1)):
            warnings.append(
                f"{topic} will have fewer replicas than min.insync.replicas={needed}: acks=all then waits only for"
                " those"
            )
        if any(len(one.holders) > count for one in plan):
            warnings.append(f"{topic} will have fewer replicas than now: the others are deleted")
        awaited = [one for one in survey.partitions if one.topic == topic and is_moving(one)]
        task = ClusterTask(survey, plan, awaited, (), warnings)
        if await agree(options, admin, task):
            await carry_out(options, admin, task)
            await patiently(partial(_check_count, admin, topic, count))
        if not (options.dry_run and task.moves):
            tell(options, f"{topic}: has {counted(count, 'replica')}")
    return exits.OK


async def _check_count(admin: Admin, topic: str, count: int) -> None:
    """Raise an error if the topic was deleted, or a partition outside the plan was added or changed meanwhile."""
    others = [
        f"{topic}/{one.partition}"
        async for one in admin.list_partitions(topic)
        if len(one.replicas) - len(one.removing_replicas) != count
    ]
    if others:
        raise exits.CommandError(
            f"{few(others)} got another number of replicas meanwhile: run the command again"
        )
