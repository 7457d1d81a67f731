"""Reads the settings in a snapshot, and derives those of a restored topic: while it is being filled, and for good.

If the new cluster has different defaults for retention, compaction, message size or timestamps, or a lower
`min.insync.replicas`, the old values become settings of the topic. So the topic behaves as it did before.
"""

from __future__ import annotations

from collections.abc import Mapping, MutableMapping
from typing import Final

from odradek.proto.kafka.config_types import split_list
from odradek.proto.queue_configs import BINDINGS, LIMITED_TOPICS
from odradek.v1.backup_service_pb2 import ClusterSnapshot, TopicSnapshot

RESTORE_ID: Final = "internal.restore.id"
MIGRATION: Final = "migrate "
"""Begins the restore id of a topic that `odradek migrate` fills."""
QUEUE_ENABLE: Final = "odradek.queue.enable"
UNLIMITED: Final = {"retention.ms": "-1", "retention.bytes": "-1"}
TOPIC: Final = 2
BROKER: Final = 4
GROUP: Final = 32
_MIN_ISR: Final = "min.insync.replicas"
_OF_RECORDS: Final = (
    "cleanup.policy",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
)
"""These decide which records a topic keeps and takes, so another cluster's defaults must not change them."""
_OF_NODES: Final = ("follower.replication.throttled.replicas", "leader.replication.throttled.replicas")


def is_true(settings: Mapping[str, str], name: str) -> bool:
    return settings.get(name, "").strip().lower() == "true"


def is_migrating(settings: Mapping[str, str]) -> bool:
    return settings.get(RESTORE_ID, "").startswith(MIGRATION)


def group_settings(snapshot: ClusterSnapshot) -> dict[str, MutableMapping[str, str]]:
    return {one.name: one.values for one in snapshot.settings if one.resource_type == GROUP}


def bindings_of(settings: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return the topic and the pattern of each binding in a queue's settings."""
    parts = (one.partition(":") for one in split_list(settings.get(BINDINGS, "")))
    return [(topic.strip(), pattern) for topic, _, pattern in parts]


def limited_topics_of(settings: Mapping[str, str]) -> list[str]:
    """Return the topics to which a queue's length limit applies."""
    return list(split_list(settings.get(LIMITED_TOPICS, "")))


def effective(snapshot: ClusterSnapshot, topic: TopicSnapshot) -> dict[str, str]:
    """Return all settings of a topic, with those that it has from its cluster."""
    is_queue = is_true(topic.configs, QUEUE_ENABLE)
    return {**snapshot.topic_defaults, **({"cleanup.policy": "delete"} if is_queue else {}), **topic.configs}


def has_policy(snapshot: ClusterSnapshot, topic: TopicSnapshot, policy: str) -> bool:
    return policy in effective(snapshot, topic)["cleanup.policy"]


def takes_dead_letters(snapshot: ClusterSnapshot, topic: TopicSnapshot) -> bool:
    return is_true(effective(snapshot, topic), "errors.deadletterqueue.group.enable")


def restored_settings(
    source: ClusterSnapshot, topic: TopicSnapshot, target_defaults: Mapping[str, str]
) -> dict[str, str]:
    """Return the topic's own settings, and those of its old cluster's defaults that it needs in the new one."""
    had = effective(source, topic)
    pinned = {name: had[name] for name in _OF_RECORDS if had[name] != target_defaults[name]}
    if int(had[_MIN_ISR]) > int(target_defaults[_MIN_ISR]):
        pinned[_MIN_ISR] = had[_MIN_ISR]
    return pinned | {name: value for name, value in topic.configs.items() if name not in _OF_NODES}


def filling_settings(settings: Mapping[str, str], restore_id: str) -> dict[str, str]:
    """Return settings under which a log only grows, can be trimmed, and does not index the gap before its start."""
    kept = {name: value for name, value in settings.items() if name != QUEUE_ENABLE}
    return kept | UNLIMITED | {"cleanup.policy": "delete", RESTORE_ID: restore_id}
