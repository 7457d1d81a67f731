"""Reads the settings that decide which records a topic keeps, under the names that they have for a topic."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.client.admin import Admin
from odradek.client.topic_descriptions import ConfigResource

#: For each setting, the setting of the nodes that is its default, if there is one.
NODE_NAMES: Final[Mapping[str, str | None]] = {
    "cleanup.policy": "log.cleanup.policy",
    "message.timestamp.type": "log.message.timestamp.type",
    "min.compaction.lag.ms": "log.cleaner.min.compaction.lag.ms",
    "odradek.queue.enable": None,
    "odradek.queue.keep.unfinished": None,
    "remote.storage.enable": None,
    "retention.bytes": "log.retention.bytes",
    "retention.ms": "log.retention.ms",
    "unclean.leader.election.enable": "unclean.leader.election.enable",
}
_BUILT_IN: Final = {
    "odradek.queue.enable": "false",
    "odradek.queue.keep.unfinished": "true",
    "remote.storage.enable": "false",
}
#: What stands in for `log.retention.ms` if that is not set, in order of precedence.
_COARSE_UNITS_MS: Final = {"log.retention.minutes": 60_000, "log.retention.hours": 3_600_000}


async def of_topic(admin: Admin, topic: str) -> dict[str, str]:
    """Return the values that apply to a topic. Raises OdradekError."""
    listed = admin.list_configs(ConfigResource.topic(topic), NODE_NAMES)
    return _BUILT_IN | {one.name: one.value async for one in listed if one.value is not None}


async def of_node(admin: Admin, node_id: int | None = None) -> dict[str, str]:
    """Return the values that a node, by default any, gives to a topic without settings. Raises OdradekError."""
    node = ConfigResource.node((await admin.get_cluster()).answered_by if node_id is None else node_id)
    names = [*filter(None, NODE_NAMES.values()), *_COARSE_UNITS_MS]
    found = {one.name: one.value async for one in admin.list_configs(node, names) if one.value is not None}
    for name, unit_ms in _COARSE_UNITS_MS.items():
        if name in found:
            found.setdefault("log.retention.ms", str(max(int(found[name]) * unit_ms, -1)))
    return _BUILT_IN | {name: found[of_nodes] for name, of_nodes in NODE_NAMES.items() if of_nodes}


def is_on(settings: Mapping[str, str], name: str) -> bool:
    return settings[name].strip().lower() == "true"


def limit(settings: Mapping[str, str], name: str) -> float:
    """Return `retention.ms` or `retention.bytes`, which is infinite if it does not apply."""
    value = int(settings[name])
    return value if value >= 0 and "delete" in settings["cleanup.policy"] else float("inf")
