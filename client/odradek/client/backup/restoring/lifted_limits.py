"""Tells an operator how to undo `--keep-expired`, which lifts the limits of retention that old records exceed.

Each command gives a topic the setting back that it had: its own value, or none. Any other value could delete records
that the topic would have kept, or keep a dead-letter topic from following its queue.
"""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Iterator, Mapping, Set

from odradek.client.backup.restoring.plan import RestorePlan
from odradek.client.backup.snapshots import group_settings
from odradek.proto.queue_configs import DEAD_LETTER_TOPIC, is_queue
from odradek.v1.backup_service_pb2 import ClusterSnapshot


def notes_on_lifted_limits(
    plan: RestorePlan,
    target: ClusterSnapshot,
    settings: Mapping[str, Mapping[str, str]],
    lifted: Mapping[str, Set[str]],
) -> Iterator[str]:
    """Name the topics that grow, with their commands in the order in which they must run.

    `settings` has what each restored topic would have of its own if nothing were lifted."""
    own = {topic.name: topic.configs for topic in target.topics} | dict(settings)
    raised = _raised_limits(plan, target, lifted)
    for name, limits in lifted.items():
        if name not in raised:
            yield f"{name} keeps its records, and grows, until you run: {_commands(name, own[name], limits)}"
    # Before the commands of its queues have run, the controller would raise a dead-letter topic's limits again.
    for name in sorted(raised.keys() & own.keys()):
        commands = _commands(name, own[name], raised[name] | lifted.get(name, set()))
        yield f"{name} may keep its dead letters, and grow, until you then run: {commands}"


def _raised_limits(
    plan: RestorePlan, target: ClusterSnapshot, lifted: Mapping[str, Set[str]]
) -> dict[str, set[str]]:
    """Return the limits that the controller may lift with those of a queue's topic, by dead-letter topic."""
    # A queue that exists keeps its settings.
    queues = _queue_settings(plan.snapshot) | _queue_settings(target)
    raised: defaultdict[str, set[str]] = defaultdict(set)
    for group in plan.groups:
        dead_letters = queues.get(group.group_id, {}).get(DEAD_LETTER_TOPIC, "").strip()
        for partition in group.partitions:
            if dead_letters and partition.topic in lifted:
                raised[dead_letters] |= lifted[partition.topic]
    return raised


def _queue_settings(snapshot: ClusterSnapshot) -> dict[str, Mapping[str, str]]:
    return {name: own for name, own in group_settings(snapshot).items() if is_queue(own)}


def _commands(topic: str, own: Mapping[str, str], limits: Set[str]) -> str:
    """Return the commands after which the topic has these limits as in `own`."""
    commands = []
    if deleted := sorted(limits - own.keys()):
        commands.append(["odradek", "config", "delete", f"topic:{topic}", *deleted])
    if values := [f"{name}={own[name]}" for name in sorted(limits & own.keys())]:
        commands.append(["odradek", "config", "set", f"topic:{topic}", *values])
    return "; ".join(map(shlex.join, commands))
