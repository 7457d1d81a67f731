"""Raises the leader epochs of topics that are being restored above those of their source (RaiseLeaderEpochs).

A consumer may keep its position with a leader epoch of the source. Java's consumer then ignores all metadata with a
lower epoch, and librdkafka resets its position if the leader does not know the epoch. So all partitions of the topic
jump to one *opening epoch*, and tell consumers that each earlier epoch ends where that one begins
(`LocalPartition.end_of_epoch_for_consumer`). To the replicas, the jump is an election that keeps the leader.

A restoring program raises the epochs twice. The raise before it opens the topic marks the end of the restored records.
The one before it fills the topic gives those records a higher epoch than they had at the source: librdkafka orders
positions by their epoch first, and would commit none that follows a position from the source.

The source may have had later epochs than the program knows, and so may an earlier restore of the same backup. So the
opening epoch is at least the number of seconds since 2020, which grows faster than a partition has elections.

A running librdkafka client ignores a lower epoch even if the topic has a new id. So the cluster notes the epoch of such
a topic when it is deleted, and opens the next topic of that name above it.

Restored batches get the epochs of this cluster's leaders, because the source's epochs would hide a failover during the
restore from the replicas. The cost is that the source's own truncations are forgotten.

Source: KIP-320; Kafka's Metadata and SubscriptionState; librdkafka's `rd_kafka_fetch_pos_cmp`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.controller.operations import ControllerError
from odradek.node.metadata.image import RESTORE_ID, MetadataImage, PartitionImage, ResourceType, TopicImage
from odradek.node.metadata.partition_changes import PartitionChanges
from odradek.node.metadata.records import ConfigRecord, Record
from odradek.proto.kafka.errors import ErrorCode

UNKNOWN_ELECTIONS: Final = 1_000
"""The margin above the source's epoch, which counts if the source has just been restored itself or a clock is wrong."""
JUMP_MAX: Final = 2_000_000_000
"""Neither a clock nor a source takes an epoch further, so that the 32 bits of an epoch have room for elections."""
_YEAR_2020_S: Final = 1_577_836_800
_NOTES: Final = 94
"""The type of the resources whose configs are the notes on deleted topics, by name. No request can name it."""
_NEXT_EPOCH: Final = "next.epoch"


class EpochRaise(NamedTuple):
    """A topic whose epochs are to be raised, with the highest one that it is known to have had at its source."""

    name: str
    restore_id: str
    source_epoch: int


def raise_epochs(image: MetadataImage, topics: Iterable[EpochRaise], now_ms: int) -> Steps[list[Record]]:
    """Give each topic a new opening epoch. Raises ControllerError if one is not being filled by its restore."""
    clock_epoch = now_ms // 1000 - _YEAR_2020_S
    changes = PartitionChanges()
    seen: set[str] = set()
    for asked in topics:
        topic = _being_restored(image, asked)
        if topic.name in seen:
            raise ControllerError(ErrorCode.INVALID_REQUEST, f"topic {topic.name} is in the request twice")
        seen.add(topic.name)
        least = min(max(clock_epoch, asked.source_epoch + UNKNOWN_ELECTIONS), JUMP_MAX)
        yield from _raise_topic(topic, least, changes)
    return changes.records


def notes_on_deletion(image: MetadataImage, topic: TopicImage) -> Steps[list[Record]]:
    """Return the records from which `first_epoch` knows the epochs of a deleted topic, if they were raised."""
    if not topic.partitions[0].opening_epoch or image.is_being_restored(topic.name):
        return []
    epoch = yield from _next_epoch(topic)
    return [ConfigRecord.of(_NOTES, topic.name, {_NEXT_EPOCH: str(epoch)})]


def first_epoch(image: MetadataImage, name: str) -> int:
    """Return the leader epoch in which a new topic of this name opens."""
    return int(image.config(_NOTES, name).get(_NEXT_EPOCH, 0))


def _being_restored(image: MetadataImage, asked: EpochRaise) -> TopicImage:
    topic = image.topic(asked.name)
    restore_id = image.config(ResourceType.TOPIC, asked.name).get(RESTORE_ID)
    if topic is None or not restore_id or restore_id != asked.restore_id:
        message = f"topic {asked.name[:255]} is not being filled by this restore"
        raise ControllerError(ErrorCode.POLICY_VIOLATION, message)
    return topic


def _next_epoch(topic: TopicImage) -> Steps[int]:
    epoch = 0
    for partition in topic.partitions:
        epoch = max(epoch, partition.leader_epoch + 1)
        yield
    return epoch


def _raise_topic(topic: TopicImage, least: int, changes: PartitionChanges) -> Steps[None]:
    epoch = max(least, (yield from _next_epoch(topic)))
    for number, before in enumerate(topic.partitions):
        changes.add(topic.topic_id, number, before, _opened_in(before, epoch))
        yield


def _opened_in(before: PartitionImage, epoch: int) -> PartitionImage:
    return before._replace(
        leader_epoch=epoch, opening_epoch=epoch, partition_epoch=before.partition_epoch + 1
    )
