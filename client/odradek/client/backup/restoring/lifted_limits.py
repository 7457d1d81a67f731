"""Finds the commands that undo `--keep-expired`, which lifts the limits of retention that old records exceed.

Each command gives a topic the setting back that it had: its own value, or none. Any other value could delete records
that the topic would have kept, or keep a dead-letter topic from following its queue.
"""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Iterator, Mapping, Set

from odradek.client.backup.restoring.plan import RestorePlan
from odradek.client.backup.snapshots import group_settings
from odradek.client.filling.settings import UNLIMITED
from odradek.proto.queue_configs import DEAD_LETTER_TOPIC, is_queue
from odradek.v1.backup_service_pb2 import ClusterSnapshot


def undoing_commands(
    plan: RestorePlan,
    target: ClusterSnapshot,
    settings: Mapping[str, Mapping[str, str]],
    lifted: Mapping[str, Set[str]],
) -> Iterator[str]:
    """Yield the commands in the order in which they must run, with a comment in place of one that is unknown.

    `target` is the cluster before the restore. `settings` has what each restored topic has of its own if nothing is
    lifted, and `lifted` has the names of the lifted settings."""
    own = {topic.name: topic.configs for topic in target.topics} | dict(settings)
    for topic, limits in _with_raised(lifted, _dead_letter_topics(plan, target)).items():
        if topic in own:
            # Without uploads, a local limit must equal the total one, so it can only come back after that.
            local = {name for name in limits if name.startswith("local.")}
            yield from _commands(topic, own[topic], limits - local)
            yield from _commands(topic, own[topic], local)


def _dead_letter_topics(plan: RestorePlan, target: ClusterSnapshot) -> dict[str, set[str]]:
    """Return the dead-letter topics of the queues that read a topic, by that topic."""
    # A queue that exists keeps its settings.
    queues = _queue_settings(plan.snapshot) | _queue_settings(target)
    readers = [(one.queue, one.topic) for one in target.queue_notes.awaited_topics]
    for group in (*plan.groups, *target.groups):
        readers += [(group.group_id, one.topic) for one in group.partitions]
    found: defaultdict[str, set[str]] = defaultdict(set)
    for queue, topic in readers:
        if name := queues.get(queue, {}).get(DEAD_LETTER_TOPIC, "").strip():
            found[topic].add(name)
    return found


def _queue_settings(snapshot: ClusterSnapshot) -> dict[str, Mapping[str, str]]:
    return {name: own for name, own in group_settings(snapshot).items() if is_queue(own)}


def _with_raised(
    lifted: Mapping[str, Set[str]], dead_letter_topics: Mapping[str, Set[str]]
) -> dict[str, set[str]]:
    """Add the limits of dead-letter topics, which the controller raises to those of their queues' topics.

    A dead-letter topic comes after these topics. While they are unlimited, the controller would raise it again."""
    found: dict[str, set[str]] = {}

    def add_last(topic: str, limits: Set[str], sources: Set[str]) -> None:
        found[topic] = found.pop(topic, set()) | limits
        visited = {*sources, topic}
        for name in sorted(dead_letter_topics.get(topic, set()) - visited):
            add_last(name, limits, visited)

    for topic, limits in lifted.items():
        add_last(topic, limits, set())
    return found


def _commands(topic: str, own: Mapping[str, str], limits: Set[str]) -> Iterator[str]:
    """Yield the commands after which the topic has these limits as in `own`."""
    if deleted := sorted(limits - own.keys()):
        yield shlex.join(["odradek", "config", "delete", f"topic:{topic}", *deleted])
    unlimited = {name for name in limits if own.get(name) == UNLIMITED}
    if values := [f"{name}={own[name]}" for name in sorted((limits - unlimited) & own.keys())]:
        yield shlex.join(["odradek", "config", "set", f"topic:{topic}", *values])
    # An earlier restore may have caused a dead-letter topic's -1, and has printed the value that it had before.
    for name in sorted(unlimited):
        yield f"# {topic} has no limit for {name}: if an earlier restore lifted it, now run its command for {topic}"
