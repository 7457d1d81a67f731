"""Raises the leader epochs of topics above their source's, for consumers that store an epoch with their position.

The node's `controller/topics/opening_epochs` explains the rule. The functions raise OdradekError.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

from odradek.client.filling.calls import Calls
from odradek.client.filling.restore_id import RESTORE_ID
from odradek.v1 import backup_service_pb2 as pb


class SourcePartition(Protocol):
    """A partition in a backup's snapshot, or in the metadata of a Kafka cluster."""

    @property
    def leader_epoch(self) -> int: ...


def highest_epoch(partitions: Iterable[SourcePartition]) -> int:
    """Return the highest leader epoch of a topic's partitions. It is 0 for a source that tells no epochs."""
    return max([0, *(one.leader_epoch for one in partitions)])


async def raise_lagging_epochs(
    calls: Calls, copies: Iterable[pb.TopicSnapshot], source_epochs: Mapping[str, int]
) -> None:
    """Before records are appended, raise the epochs of the copies that are not above their source's.

    Copies that `source_epochs` does not name are left alone."""
    lagging = []
    for copy in copies:
        epoch = source_epochs.get(copy.name)
        if epoch is not None and any(one.leader_epoch <= epoch for one in copy.partitions):
            restore_id = copy.configs.get(RESTORE_ID, "")
            lagging.append(
                pb.RestoredTopicEpoch(name=copy.name, restore_id=restore_id, source_leader_epoch=epoch)
            )
    await raise_epochs(calls, lagging)


async def raise_epochs(calls: Calls, topics: Sequence[pb.RestoredTopicEpoch]) -> None:
    """Raise the epochs of all topics in one change."""
    if topics:
        await calls.send(pb.RaiseLeaderEpochsRequest(topics=topics))
