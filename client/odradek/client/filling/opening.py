"""The last step of a restore, a migration and a promotion: clients may use the filled topics."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from odradek.client.filling.calls import Calls
from odradek.client.filling.epochs import raise_epochs
from odradek.client.filling.restore_id import RESTORE_ID, RestoreId
from odradek.client.filling.topics import set_topics
from odradek.v1.backup_service_pb2 import RestoredTopicEpoch


@dataclass(frozen=True, slots=True, kw_only=True)
class FilledTopic:
    """A topic that has all its records, with what is known of its source."""

    name: str
    restore_id: RestoreId
    settings: Mapping[str, str]
    """All that it has of its own once it is open."""
    source_epoch: int
    """The highest leader epoch that it is known to have had at the source, or 0."""


async def open_topics(calls: Calls, topics: Sequence[FilledTopic]) -> None:
    """Take the restore id from all topics in one change. Raises OdradekError."""
    assert not any(RESTORE_ID in one.settings for one in topics)
    await raise_epochs(calls, [_with_source_epoch(one) for one in topics])
    await set_topics(calls, {one.name: one.settings for one in topics})


def _with_source_epoch(topic: FilledTopic) -> RestoredTopicEpoch:
    return RestoredTopicEpoch(
        name=topic.name, restore_id=str(topic.restore_id), source_leader_epoch=topic.source_epoch
    )
