"""The state of tiered storage, as `Admin.list_tiers` returns it."""

from __future__ import annotations

from dataclasses import dataclass, fields
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from odradek.v1 import topic_service_pb2 as pb


@dataclass(frozen=True)
class UnreadableRange:
    """Offsets of a partition at which consumers stop, because their records are lost."""

    start_offset: int
    #: The offset after the last one that cannot be read.
    end_offset: int
    #: The first of the missing or corrupt objects, relative to the store's URL. Empty if no object has these offsets.
    object_name: str = ""
    #: What is wrong with the objects.
    reason: str = ""


@dataclass(frozen=True)
class PartitionTiers:
    """What a partition has in the store and on its leader's disk. The numbers of the local log and of the waiting
    segments are None if the leader did not respond."""

    topic: str
    partition: int
    #: The size of the partition's objects in the store.
    remote_bytes: int = 0
    object_count: int = 0
    #: The offset after the last uploaded record, or None if the store has none.
    remote_end_offset: int | None = None
    #: The first offset on the leader's disk. Earlier records are read from the store.
    local_start_offset: int | None = None
    #: The size of the leader's log, which includes the segments that are in both tiers.
    local_bytes: int | None = None
    #: The size of the closed segments that wait for their upload.
    waiting_bytes: int | None = None
    #: The age of the oldest of them, or 0.
    waiting_ms: int | None = None
    #: Why the last upload has failed, or "". Only users with Describe on the cluster get the cause.
    upload_error: str = ""
    #: The first offset of the open transaction that holds up the next upload, if there is one.
    transaction_offset: int | None = None
    #: The id of that transaction's producer. It needs Read on the topic, or Describe on the cluster.
    transaction_producer_id: int | None = None
    #: The offsets that are known to be lost, in ascending order.
    unreadable: tuple[UnreadableRange, ...] = ()
    #: Whether no local retention is below the total one, so that uploads free no disk. It needs DescribeConfigs.
    frees_no_disk: bool = False


def tiers_of(partition: pb.Partition) -> PartitionTiers:
    names = {one.name for one in fields(PartitionTiers)}
    values: dict[str, Any] = {
        one.name: value for one, value in partition.tiers.ListFields() if one.name in names
    }
    values["unreadable"] = tuple(
        UnreadableRange(one.start_offset, one.end_offset, one.object_name, one.reason)
        for one in partition.tiers.unreadable
    )
    return PartitionTiers(partition.topic, partition.partition, **values)
