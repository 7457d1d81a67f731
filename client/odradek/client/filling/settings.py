"""Derives the settings of a copied topic: while it is being filled, and for good.

If the new cluster has different defaults for retention, compaction, message size or timestamps, or a lower
`min.insync.replicas`, the old values become settings of the topic. So the topic behaves as it did before.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.client.filling.restore_id import RESTORE_ID, RestoreId
from odradek.v1.backup_service_pb2 import ClusterSnapshot, TopicSnapshot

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


def effective(snapshot: ClusterSnapshot, topic: TopicSnapshot) -> dict[str, str]:
    """Return all settings of a topic, with those that it has from its cluster."""
    is_queue = is_true(topic.configs, QUEUE_ENABLE)
    return {**snapshot.topic_defaults, **({"cleanup.policy": "delete"} if is_queue else {}), **topic.configs}


def restored_settings(
    source: ClusterSnapshot, topic: TopicSnapshot, target_defaults: Mapping[str, str]
) -> dict[str, str]:
    """Return the topic's own settings, and those of its old cluster's defaults that it needs in the new one."""
    had = effective(source, topic)
    pinned = {name: had[name] for name in _OF_RECORDS if had[name] != target_defaults[name]}
    if int(had[_MIN_ISR]) > int(target_defaults[_MIN_ISR]):
        pinned[_MIN_ISR] = had[_MIN_ISR]
    return pinned | {name: value for name, value in topic.configs.items() if name not in _OF_NODES}


def filling_settings(settings: Mapping[str, str], restore_id: RestoreId) -> dict[str, str]:
    """Return settings under which a log only grows, can be trimmed, and does not index the gap before its start."""
    kept = {name: value for name, value in settings.items() if name != QUEUE_ENABLE}
    return kept | UNLIMITED | {"cleanup.policy": "delete", RESTORE_ID: str(restore_id)}
