"""Hides the `retention.ms` that releases 0.4.0 to 0.6.0 copied from a queue's topic to its dead-letter topic.

No user has set it, so it must delete no dead letter. It stays stored, because during an upgrade a node of those
releases would otherwise apply its default of a week. They have noted each such value by topic id, in the configs of a
resource whose type no request can name.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.node.metadata.image import MetadataImage, ResourceType
from odradek.node.metadata.records import ConfigRecord

RETENTION_MS: Final = "retention.ms"
_NOTES: Final = (97, "")


def chosen_configs(image: MetadataImage, topic: str) -> Mapping[str, str]:
    """Return a topic's own configs, without an inherited retention."""
    own = image.config(ResourceType.TOPIC, topic)
    if RETENTION_MS not in own or own[RETENTION_MS] != image.config(*_NOTES).get(_key(image, topic)):
        return own
    return {name: value for name, value in own.items() if name != RETENTION_MS}


def choice_records(image: MetadataImage, topic: str) -> list[ConfigRecord]:
    """Return the records by which a retention that a user sets counts, even if it is the inherited one."""
    key = _key(image, topic)
    return [ConfigRecord.of(*_NOTES, {key: None})] if key in image.config(*_NOTES) else []


def _key(image: MetadataImage, topic: str) -> str:
    found = image.topic(topic)
    return "" if found is None else f"{found.topic_id.hex()}:{RETENTION_MS}"
