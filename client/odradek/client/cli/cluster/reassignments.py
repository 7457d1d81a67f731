"""The warnings of `odradek cluster reassign`: moves that leave fewer replicas, and moves that wait for a dead node."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from odradek.client.admin import Admin
from odradek.client.cli.output.confirming import confirm, is_shown
from odradek.client.cli.output.printing import complain
from odradek.client.cli.output.progress import ProgressBar
from odradek.client.cli.output.rendering import Table
from odradek.client.descriptions import Reassignment
from odradek.client.doctor.placement import min_in_sync_of
from odradek.client.records import TopicPartition
from odradek.client.text.wording import few

_POLL_S: Final = 0.5


async def confirm_fewer_replicas(
    options: argparse.Namespace, admin: Admin, moves: Mapping[TopicPartition, Sequence[int]]
) -> None:
    """Warn of moves to fewer replicas than now or than min.insync.replicas. At a terminal, ask for confirmation."""
    topics = {tp.topic for tp in moves}
    needed = await min_in_sync_of(admin, topics)
    # Do not count the replicas that an ongoing reassignment is adding: the new reassignment replaces that one.
    now = {
        TopicPartition(topic, one.partition): len(one.replicas) - len(one.adding_replicas)
        for topic in topics
        async for one in admin.list_partitions(topic)
    }
    fewer = [tp for tp, nodes in moves.items() if len(nodes) < now.get(tp, 0)]
    below = [tp for tp, nodes in moves.items() if len(nodes) < needed.get(tp.topic, 1)]
    if fewer:
        complain(f"{_names(fewer)} will have fewer replicas than now")
    if below:
        complain(
            f"{_names(below)} will have fewer replicas than min.insync.replicas: acks=all then waits only for those"
        )
    if is_shown(options):
        rows = [
            {
                "partition": _names([tp]),
                "now": now.get(tp),
                "then": len(moves[tp]),
                "least": needed.get(tp.topic),
            }
            for tp in sorted({*fewer, *below})
        ]
        columns = ("partition", "now:REPLICAS", "then:AFTERWARDS", "least:MIN.INSYNC.REPLICAS")
        confirm(options, Table(rows, columns), "Keep only so many replicas?")


async def watch(admin: Admin, only: set[TopicPartition], *, wait: bool) -> None:
    """Warn of dead brokers that block the reassignments of the partitions `only` (all, if it is empty). With `wait`,
    keep checking and show progress until those reassignments have finished."""
    named: set[int] = set()

    async def moving() -> int:
        nonlocal named
        left = [
            one async for one in admin.list_reassignments() if not only or (one.topic, one.partition) in only
        ]
        down = {node.node_id for node in (await admin.get_cluster()).nodes if not node.alive}
        held = awaited_nodes(left, down)
        for node in sorted(held.keys() - named):
            complain(
                f"node {node} is down, and the move of {_names(held[node])} waits for it: start it, or use --cancel"
            )
        named = set(held)
        return len(left)

    total = left = await moving()
    if wait:
        with ProgressBar("moving", total) as progress:
            while left:
                await asyncio.sleep(_POLL_S)
                left = await moving()
                progress.update(total - left, f"{left} partitions left")


def awaited_nodes(moves: Iterable[Reassignment], down: set[int]) -> dict[int, list[TopicPartition]]:
    """Map each dead broker to the reassignments that it blocks: as a target, or as a source if all sources are dead."""
    found: dict[int, list[TopicPartition]] = {}
    for one in moves:
        sources = set(one.replicas) - set(one.adding_replicas)
        needed = set(one.replicas) - (set() if sources <= down else set(one.removing_replicas))
        for node in needed & down:
            found.setdefault(node, []).append(TopicPartition(one.topic, one.partition))
    return found


def _names(partitions: Iterable[TopicPartition]) -> str:
    return few([f"{tp.topic}/{tp.partition}" for tp in partitions])
