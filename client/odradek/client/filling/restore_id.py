"""The setting `internal.restore.id`, which a topic has while it is being filled.

Such a topic takes records only from a caller that names the id, and Kafka's clients do not see it. The id says where
the records come from, so that only the same work continues an interrupted one. Its text is stored, and other releases
read it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

RESTORE_ID: Final = "internal.restore.id"
_OF_BACKUP: Final = re.compile(r"(?P<backup>\S+) (?P<until>all|-?\d+) (?P<topics>[0-9a-f]+) (?P<first>\d+)")
_OF_TOPIC: Final = re.compile(
    r"(?P<follower>migrate|standby|promote) (?P<cluster>.+) (?P<topic>(?:[0-9a-f]{2})*) (?P<first>\d+)"
)


class Follower(StrEnum):
    """A command that keeps a copy up to date with a topic of another cluster."""

    MIGRATION = "migrate"
    STANDBY = "standby"
    PROMOTION = "promote"


@dataclass(frozen=True, slots=True)
class BackupOrigin:
    """Some topics of one backup, up to a time or whole."""

    backup_id: str
    until_ms: int | None
    topics_crc: int

    def __str__(self) -> str:
        until = "all" if self.until_ms is None else self.until_ms
        return f"{self.backup_id} {until} {self.topics_crc:x}"


@dataclass(frozen=True, slots=True)
class TopicOrigin:
    """A topic of another cluster, which may still grow."""

    follower: Follower
    cluster_id: str
    topic_id: bytes

    def __str__(self) -> str:
        return f"{self.follower} {self.cluster_id} {self.topic_id.hex()}"


@dataclass(frozen=True, slots=True)
class RestoreId:
    """Where a topic's records come from, and the first producer id that the cluster has set aside for them."""

    origin: BackupOrigin | TopicOrigin
    first_producer_id: int

    def __str__(self) -> str:
        return f"{self.origin} {self.first_producer_id}"


def restore_id_of(settings: Mapping[str, str]) -> RestoreId | None:
    """Return a topic's restore id. None if the topic is open, or if another program than `odradek` fills it."""
    text = settings.get(RESTORE_ID, "")
    if found := _OF_TOPIC.fullmatch(text):
        topic = TopicOrigin(Follower(found["follower"]), found["cluster"], bytes.fromhex(found["topic"]))
        return RestoreId(topic, int(found["first"]))
    if found := _OF_BACKUP.fullmatch(text):
        until_ms = None if found["until"] == "all" else int(found["until"])
        backup = BackupOrigin(found["backup"], until_ms, int(found["topics"], 16))
        return RestoreId(backup, int(found["first"]))
    return None


def followed_topic(settings: Mapping[str, str], follower: Follower) -> TopicOrigin | None:
    """Return the topic of which `follower` keeps a copy in the topic with these settings."""
    restore_id = restore_id_of(settings)
    if restore_id and isinstance(restore_id.origin, TopicOrigin) and restore_id.origin.follower is follower:
        return restore_id.origin
    return None


def is_migrating(settings: Mapping[str, str]) -> bool:
    return settings.get(RESTORE_ID, "").startswith(f"{Follower.MIGRATION} ")
