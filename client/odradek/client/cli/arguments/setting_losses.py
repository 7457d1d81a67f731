"""Finds the existing records that a change of settings would delete, and lets the change pass only if that is meant.

The counts are upper bounds, because retention deletes whole segments, and compaction keeps the newest value of each
key. What cannot be looked up counts as a loss."""

from __future__ import annotations

import argparse
import time
from collections.abc import Mapping, Sequence
from typing import Any, Final

from odradek.client.admin import Admin
from odradek.client.admin.queue_listing import listed_queues
from odradek.client.cli.arguments import retention
from odradek.client.cli.arguments.resolving import offset_bounds
from odradek.client.cli.arguments.retention import NODE_NAMES, is_on, limit
from odradek.client.cli.output.confirming import insist
from odradek.client.cli.output.printing import complain
from odradek.client.cli.output.rendering import Table
from odradek.client.errors import OdradekError
from odradek.client.records import Position, TopicPartition
from odradek.client.topic_descriptions import ConfigChange, ConfigResource
from odradek.proto.queue_configs import DEAD_LETTER_DEFAULTS, keeps_dead_letters

Settings = Mapping[str, str]
Offsets = Mapping[TopicPartition, int]

#: The default time between two checks of retention. What expires until the next one counts as deleted.
_CHECK_INTERVAL_MS: Final = 300_000
#: For a deleted setting of the nodes. The value in their files then applies, and no node shows it beforehand.
_STRICTEST: Final = {
    "cleanup.policy": "compact,delete",
    "min.compaction.lag.ms": "0",
    "retention.bytes": "0",
    "retention.ms": "0",
    "unclean.leader.election.enable": "true",
}
#: With both, `retention.ms` deletes only what all queues of the topic have finished.
_WAITS_FOR_QUEUES: Final = ("odradek.queue.enable", "odradek.queue.keep.unfinished")
_DELETE_ON_DISABLE: Final = "remote.log.delete.on.disable"


async def confirm_losses(
    options: argparse.Namespace, admin: Admin, resource: ConfigResource, changes: Sequence[ConfigChange]
) -> None:
    """Return if the changes delete no record, or the user agrees. Raises CommandError or OdradekError."""
    relevant = _under_topic_names(resource, changes)
    if not relevant:
        return
    await admin.update_configs(resource, changes, validate_only=True)
    try:
        find = _losses_of_topic if resource.type == "topic" else _losses_of_nodes
        rows = await find(admin, resource, relevant)
    except OdradekError as error:
        complain(f"cannot tell whether the change deletes records: {error.message or error.reason}")
        rows = [_row(resource.name if resource.type == "topic" else "any", "unknown", "unknown")]
    lost = Table(rows, ("topic", "cause", "records:RECORDS AT MOST"))
    insist(options, lost, "the change may delete these records for good")


def _under_topic_names(resource: ConfigResource, changes: Sequence[ConfigChange]) -> list[ConfigChange]:
    """Return the changes that can delete records, with the names that their settings have for a topic."""
    if resource.type == "node":
        names = {of_nodes: name for name, of_nodes in NODE_NAMES.items() if name in _STRICTEST}
        return [one._replace(name=names[one.name]) for one in changes if one.name in names]
    # Whoever names this setting has said that the records in the store are to be deleted.
    meant = {"remote.storage.enable"} if any(one.name == _DELETE_ON_DISABLE for one in changes) else set()
    return [one for one in changes if resource.type == "topic" and one.name in NODE_NAMES.keys() - meant]


def _changed(old: Settings, changes: Sequence[ConfigChange], defaults: Settings) -> dict[str, str]:
    new = dict(old)
    for name, value, operation in changes:
        if operation == "append":
            new[name] = f"{old[name]},{value}"
        elif operation == "subtract":
            new[name] = ",".join(set(old[name].split(",")) - set(str(value).split(",")))
        else:
            new[name] = defaults[name] if operation == "delete" else str(value)
    return new


async def _losses_of_topic(
    admin: Admin, resource: ConfigResource, changes: Sequence[ConfigChange]
) -> list[dict[str, Any]]:
    old = await retention.of_topic(admin, resource.name)
    own = (await admin.get_topic(resource.name)).configs
    changes = [one for one in changes if one.operation != "delete" or one.name in own]
    defaults = await retention.of_node(admin) if any(one.operation == "delete" for one in changes) else {}
    unfinished = await _first_unfinished(admin) if is_on(old, "odradek.queue.enable") else {}
    return await _losses(admin, resource.name, old, _changed(old, changes, defaults), unfinished)


async def _losses_of_nodes(
    admin: Admin, resource: ConfigResource, changes: Sequence[ConfigChange]
) -> list[dict[str, Any]]:
    """Find the losses of all topics that take the changed settings from one node, or from all."""
    source = "node" if resource.name else "cluster"
    own = {one.name async for one in admin.list_configs(resource) if one.source == source}
    changes = [one for one in changes if one.operation != "delete" or NODE_NAMES[one.name] in own]
    if not changes:
        return []
    topic_count = (await admin.get_cluster()).topic_count
    topics = [one async for one in admin.list_topics(include_configs=True)]
    rows = [_row("hidden from this user", "unknown", "unknown")] if len(topics) < topic_count else []
    defaults = await retention.of_node(admin)
    defaults_there = await retention.of_node(admin, int(resource.name)) if resource.name else defaults
    unfinished = await _first_unfinished(admin)
    for topic in topics:
        old = await retention.of_topic(admin, topic.name)
        # Some topics, such as those for dead letters, have defaults of their own.
        inherited = {name for name in _STRICTEST if name not in topic.configs and old[name] == defaults[name]}
        if keeps_dead_letters(topic.name, topic.configs):
            inherited -= DEAD_LETTER_DEFAULTS.keys()
        old |= {name: defaults_there[name] for name in inherited}
        new = _changed(old, [one for one in changes if one.name in inherited], _STRICTEST)
        rows += await _losses(admin, topic.name, old, new, unfinished)
    return rows


async def _first_unfinished(admin: Admin) -> Offsets:
    """Return the offset of each partition's oldest message that some queue has not finished."""
    offsets: dict[TopicPartition, int] = {}
    async for _, queue in listed_queues(admin):
        for one in queue.partitions if queue else ():
            tp = TopicPartition(one.topic, one.partition)
            if one.start_offset >= 0:
                offsets[tp] = min(one.start_offset, offsets.get(tp, one.start_offset))
    return offsets


async def _losses(
    admin: Admin, topic: str, old: Settings, new: Settings, unfinished: Offsets
) -> list[dict[str, Any]]:
    """Return a row for each way in which the new settings delete records of a topic that the old ones keep."""
    if old == new:
        return []
    counts: dict[str, int | str] = {}
    if _lost(old, new, *_WAITS_FOR_QUEUES) or _is_lower(old, new, "retention.ms"):
        held = unfinished if all(is_on(new, name) for name in _WAITS_FOR_QUEUES) else {}
        counts["retention.ms"] = await _older_than(admin, topic, limit(new, "retention.ms"), held)
    if _lost(old, new, "odradek.queue.enable") or _is_lower(old, new, "retention.bytes"):
        counts["retention.bytes"] = await _larger_than(admin, topic, new)
    lag = "min.compaction.lag.ms"
    if "compact" in new["cleanup.policy"] and (
        "compact" not in old["cleanup.policy"] or int(new[lag]) < int(old[lag])
    ):
        counts["compaction"] = await _older_than(admin, topic, int(new[lag]), {})
    if _lost(old, new, "remote.storage.enable"):
        counts["remote.storage.enable"] = sum((await _counts(admin, topic)).values())
    if _lost(new, old, "unclean.leader.election.enable"):
        is_leaderless = any([one.leader_id < 0 async for one in admin.list_partitions(topic)])
        counts["unclean election"] = "unknown" if is_leaderless else 0
    return [_row(topic, cause, count) for cause, count in counts.items() if count]


def _row(topic: str, cause: str, records: int | str) -> dict[str, Any]:
    return {"topic": topic, "cause": cause, "records": records}


def _lost(old: Settings, new: Settings, *switches: str) -> bool:
    """Return whether all of the switches were on, and one is off afterwards."""
    return all(is_on(old, name) for name in switches) and not all(is_on(new, name) for name in switches)


def _is_lower(old: Settings, new: Settings, name: str) -> bool:
    return limit(new, name) < limit(old, name)


async def _partitions(admin: Admin, topic: str) -> list[TopicPartition]:
    return [TopicPartition(topic, index) for index in range((await admin.get_topic(topic)).partition_count)]


async def _counts(admin: Admin, topic: str) -> dict[TopicPartition, int]:
    start, end = await offset_bounds(admin, await _partitions(admin, topic))
    return {tp: end[tp] - start[tp] for tp in start}


async def _older_than(admin: Admin, topic: str, age_ms: float, held: Offsets) -> int:
    """Count the records at the start of each partition that have this age at the next check of retention, and are
    below the offsets in `held`."""
    cutoff_ms = time.time() * 1000 + _CHECK_INTERVAL_MS - age_ms
    if cutoff_ms <= 0:
        return 0
    partitions = await _partitions(admin, topic)
    start, end = await offset_bounds(admin, partitions)
    kept = await admin.list_offsets(dict.fromkeys(partitions, Position.at_time(int(cutoff_ms))))
    first_kept = {tp: min(end[tp] if kept[tp] < 0 else kept[tp], held.get(tp, end[tp])) for tp in partitions}
    return sum(max(0, first_kept[tp] - start[tp]) for tp in partitions)


async def _larger_than(admin: Admin, topic: str, settings: Settings) -> int:
    """Count the records of the partitions that exceed `retention.bytes`."""
    size_max = limit(settings, "retention.bytes")
    counts = await _counts(admin, topic) if size_max < float("inf") else {}
    if not any(counts.values()):
        return 0
    sizes: dict[int, int] = {}
    for leader in {one.leader_id async for one in admin.list_partitions(topic)}:
        async for log_dir in admin.list_log_dirs(leader):
            sizes |= {one.partition: one.size_bytes for one in log_dir.partitions if one.topic == topic}
    if is_on(settings, "remote.storage.enable"):
        async for tiers in admin.list_tiers(topic):
            sizes[tiers.partition] = sizes.get(tiers.partition, 0) + tiers.remote_bytes
    return sum(count for tp, count in counts.items() if sizes.get(tp.partition, 0) > size_max)
