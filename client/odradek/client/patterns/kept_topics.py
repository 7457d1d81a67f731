"""Opens the topics from which patterns rebuild their state, and refuses those that drop what the state needs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.client.errors import AccessDeniedError, InvalidRequestError
from odradek.client.patterns.log_access import Bounds, Cluster, Log
from odradek.client.records import TopicPartition

KEEP_ALL: Final = {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"}
"""The settings of a topic whose every record is needed."""
KEEP_NEWEST: Final = {"cleanup.policy": "compact"}
"""The settings of a topic in which the newest record of each key is needed."""


async def open_kept_topic(log: Log, topic: str, needed: Mapping[str, str]) -> None:
    """Create a topic with the `needed` settings. Raises InvalidRequestError if it exists, and keeps less."""
    await log.create_topic(topic, configs=needed)
    if not isinstance(log, Cluster):  # another log has no settings to read
        return
    settings = await _settings_of(log, topic)
    if changes := _changes(settings, needed):
        now = ", ".join(f"{name}={settings[name]}" for name in changes)
        mended = " ".join(f"{name}={needed[name]}" for name in changes)
        raise InvalidRequestError(
            "INVALID_CONFIG",
            f"topic {topic} drops records ({now}), so the state that is built from them would be lost. "
            f"Run: odradek config set topic:{topic} {mended}",
            40,
        )


async def _settings_of(cluster: Cluster, topic: str) -> dict[str, str]:
    from odradek.client.descriptions import ConfigResource

    try:
        async with cluster.admin() as admin:
            configs = admin.list_configs(ConfigResource.topic(topic), KEEP_ALL)
            return {one.name: one.value or "" async for one in configs}
    except AccessDeniedError as error:
        text = (
            f"the settings of topic {topic} must be readable, to check that it keeps its records. "
            f"Run: odradek acl add USER --operation describe_configs --topic {topic}"
        )
        raise AccessDeniedError(error.reason, text, error.code, status=error.status) from error


def _changes(settings: Mapping[str, str], needed: Mapping[str, str]) -> list[str]:
    """Return the names of the settings with which a topic keeps less than with the `needed` ones."""
    policy = settings["cleanup.policy"]
    limits = [name for name in ("retention.ms", "retention.bytes") if int(settings[name]) >= 0]
    if needed == KEEP_NEWEST:
        return ["cleanup.policy"] if "delete" in policy and limits else []
    if not policy:  # neither deleted nor compacted
        return []
    lower = [name for name in limits if not 0 <= int(needed[name]) <= int(settings[name])]
    return ["cleanup.policy", *lower] if "compact" in policy else lower


def check_start(tp: TopicPartition, bounds: Bounds, needed: int = 0) -> None:
    """Raise InvalidRequestError if a partition has lost records from offset `needed` on."""
    if bounds.start > needed:
        raise InvalidRequestError(
            "OFFSET_OUT_OF_RANGE",
            f"{tp.topic}/{tp.partition} has lost its records before offset {bounds.start}, so the state that is built "
            "from it would be wrong. Bring the topic back with `odradek backup restore`, or begin with another topic",
            1,
        )
