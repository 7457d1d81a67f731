"""Derives the settings of a copied topic: while it is being filled, and for good.

What a topic inherited from its brokers becomes a setting of its own wherever the target has another default. So it
behaves as it did before. Values decide, and not where they come from: Kafka calls a value a built-in default if a
broker has it in hours or minutes.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Final

from odradek.client.filling.restore_id import RESTORE_ID, RestoreId
from odradek.client.text.wording import few
from odradek.proto.queue_configs import DEAD_LETTER_DEFAULTS, keeps_dead_letters
from odradek.v1.backup_service_pb2 import ClusterSnapshot, TopicSnapshot

QUEUE_ENABLE: Final = "odradek.queue.enable"
UNLIMITED: Final = "-1"
TOPIC: Final = 2
BROKER: Final = 4
GROUP: Final = 32
SAFER: Final[Mapping[str, Callable[[int, int], int]]] = {
    "flush.messages": min,
    "flush.ms": min,
    "min.insync.replicas": max,
}
"""Chooses the more durable of two values. An inherited one must not weaken the target's durability."""
_TIERS_ENABLE: Final = "remote.storage.enable"
_RETENTION: Final = ("retention.bytes", "retention.ms")
_LOCAL_RETENTION: Final = ("local.retention.bytes", "local.retention.ms")
_AS_TOTAL_RETENTION: Final = "-2"
_WITHOUT_EFFECT: Final = ("preallocate", "remote.copy.lag.")
"""The names of these settings begin so."""
_NOBODYS_CHOICE: Final = {
    "flush.messages": str(2**63 - 1),
    "flush.ms": str(2**63 - 1),
    "segment.bytes": str(2**30),
}
"""Built-in defaults that need not be kept. Kafka never calls fsync, and a set `segment.bytes` would stop Odradek from
fitting the segments to their partition."""
_OF_NODES: Final = ("follower.replication.throttled.replicas", "leader.replication.throttled.replicas")


def is_true(settings: Mapping[str, str], name: str) -> bool:
    return settings.get(name, "").strip().lower() == "true"


def effective(snapshot: ClusterSnapshot, topic: TopicSnapshot) -> dict[str, str]:
    """Return all settings of a topic, with those that it has from its cluster."""
    return with_defaults(_chosen(snapshot, topic), snapshot.topic_defaults, topic.name)


def _chosen(snapshot: ClusterSnapshot, topic: TopicSnapshot) -> Mapping[str, str]:
    """Return a topic's own settings, without a retention that a release up to 0.6.0 has copied from its queue."""
    own = topic.configs
    if "retention.ms" not in own or not keeps_dead_letters(topic.name, own):
        return own
    notes = (one.values for one in snapshot.queue_notes.inherited_limits if one.name == topic.name)
    if all(note.get("retention.ms") != own["retention.ms"] for note in notes):
        return own
    return {name: value for name, value in own.items() if name != "retention.ms"}


def with_defaults(
    own: Mapping[str, str], cluster_defaults: Mapping[str, str], topic: str = ""
) -> dict[str, str]:
    """Return all settings of a topic that has the settings `own` in a cluster with these defaults."""
    defaults = dict(cluster_defaults)
    if is_true(own, QUEUE_ENABLE):
        defaults["cleanup.policy"] = "delete"
    if keeps_dead_letters(topic, own):
        defaults |= DEAD_LETTER_DEFAULTS
    return {**defaults, **own}


def is_tiered(settings: Mapping[str, str]) -> bool:
    return is_true(settings, _TIERS_ENABLE)


def restored_settings(
    source: ClusterSnapshot, topic: TopicSnapshot, target: ClusterSnapshot
) -> dict[str, str]:
    """Return the topic's own settings, and those of its old cluster's defaults that it needs in the new one."""
    inherited = _inherited(source, topic, target)
    pinned = {
        name: value
        for name, value in inherited.items()
        if _is_kept(topic, name, value, target.topic_defaults)
    }
    settings = pinned | {
        name: value for name, value in _chosen(source, topic).items() if name not in _OF_NODES
    }
    if is_tiered(settings) and not target.has_tiered_storage:
        del settings[_TIERS_ENABLE]
    return settings


def unkept_settings(source: ClusterSnapshot, topic: TopicSnapshot, target: ClusterSnapshot) -> dict[str, str]:
    """Return the defaults of a topic's old cluster that `restored_settings` leaves behind."""
    inherited = _inherited(source, topic, target)
    return {
        name: value
        for name, value in inherited.items()
        if not _is_kept(topic, name, value, target.topic_defaults)
    }


def notes_on_tiers(tiered_names: Sequence[str], target: ClusterSnapshot) -> list[str]:
    """Say what becomes of the topics that have tiered storage at their source, if the target has none."""
    if target.has_tiered_storage or not tiered_names:
        return []
    return [
        f"the target has no tiered storage, so its disks must hold all records of {few(tiered_names)}: to avoid that,"
        " set odradek.remote.storage.url on its nodes"
    ]


def _inherited(source: ClusterSnapshot, topic: TopicSnapshot, target: ClusterSnapshot) -> dict[str, str]:
    """Return what a topic has from its cluster, and would have otherwise at the target."""
    settings = effective(source, topic)
    alike = DEAD_LETTER_DEFAULTS if keeps_dead_letters(topic.name, topic.configs) else {}
    keeps_tiers = is_tiered(settings) and target.has_tiered_storage
    return {
        name: value
        for name, value in settings.items()
        if name in target.topic_defaults
        and name not in topic.configs
        and name not in alike
        and value not in (target.topic_defaults[name], _NOBODYS_CHOICE.get(name))
        and (keeps_tiers or name not in (_TIERS_ENABLE, *_LOCAL_RETENTION))
    }


def _is_kept(topic: TopicSnapshot, name: str, value: str, target_defaults: Mapping[str, str]) -> bool:
    if name == "retention.bytes" and is_true(topic.configs, QUEUE_ENABLE):
        return int(value) < 0  # as the topic's own, a limit would delete unfinished messages
    if name in SAFER:
        return SAFER[name](int(value), int(target_defaults[name])) == int(value)
    return not name.startswith(_WITHOUT_EFFECT)


def filling_settings(settings: Mapping[str, str], restore_id: RestoreId) -> dict[str, str]:
    """Return settings under which a log only grows, can be trimmed, and does not index the gap before its start."""
    kept = {name: value for name, value in settings.items() if name != QUEUE_ENABLE}
    return without_retention(kept) | {"cleanup.policy": "delete", RESTORE_ID: str(restore_id)}


def without_retention(settings: Mapping[str, str]) -> dict[str, str]:
    """Return settings under which a topic loses no records. It still frees its disks of the uploaded ones."""
    unlimited = {**settings, **lifting_settings(settings, _RETENTION)}
    unlimited.pop("remote.log.delete.on.disable", None)
    return unlimited


def lifting_settings(settings: Mapping[str, str], limits: Collection[str]) -> dict[str, str]:
    """Return the changes that free a topic of these limits: `retention.ms`, `retention.bytes` or both."""
    changes = dict.fromkeys(limits, UNLIMITED)
    if is_true(settings, "remote.log.copy.disable"):  # which demands equal local and total retention
        changes |= {f"local.{name}": _AS_TOTAL_RETENTION for name in limits}
    return changes
