"""Defines the records of groups and committed offsets in a coordinator shard's log. `stored` applies them.

Source: Kafka's `GroupMetadataValue` and `OffsetCommitValue` for what must survive; the layout is ours.
"""

from __future__ import annotations

from typing import Final

from odradek.proto.kafka.schema import Message, Struct, array, boolean, int32, int64, octets, string, uuid

Record = Message

NO_TIMESTAMP: Final = -1
MAX_TIMESTAMP: Final = (1 << 63) - 1


class GroupMetadataRecord(Message, key=1, versions="0", flexible="0+"):
    """Stores a group's members and assignments after a rebalance, or after a static member got a new member id."""

    class Protocol(Struct):
        name: str = string("0+")
        metadata: bytes = octets("0+")

    class Member(Struct):
        member_id: str = string("0+")
        instance_id: str | None = string("0+", nullable="0+", default=None)
        client_id: str = string("0+")
        client_host: str = string("0+")
        rebalance_timeout_ms: int = int32("0+")
        session_timeout_ms: int = int32("0+")
        protocols: list[GroupMetadataRecord.Protocol] = array("Protocol", "0+")
        assignment: bytes = octets("0+")

    group_id: str = string("0+")
    protocol_type: str | None = string("0+", nullable="0+", default=None)
    generation: int = int32("0+")
    protocol_name: str | None = string("0+", nullable="0+", default=None)
    leader_id: str | None = string("0+", nullable="0+", default=None)
    state_timestamp_ms: int = int64("0+", default=NO_TIMESTAMP)
    members: list[GroupMetadataRecord.Member] = array(Member, "0+")


class GroupTombstone(Message, key=2, versions="0", flexible="0+"):
    """Deletes a group and all its offsets."""

    group_id: str = string("0+")


class OffsetCommitRecord(Message, key=3, versions="0", flexible="0+"):
    """Stores the offsets of one commit. An `expire_timestamp_ms` of -1 means the broker's retention."""

    class Partition(Struct):
        partition: int = int32("0+")
        offset: int = int64("0+")
        leader_epoch: int = int32("0+", default=-1)
        metadata: str = string("0+")

    class Topic(Struct):
        topic: str = string("0+")
        topic_id: bytes = uuid("0+")
        partitions: list[OffsetCommitRecord.Partition] = array("Partition", "0+")

    group_id: str = string("0+")
    commit_timestamp_ms: int = int64("0+")
    expire_timestamp_ms: int = int64("0+", default=NO_TIMESTAMP)
    topics: list[OffsetCommitRecord.Topic] = array(Topic, "0+")


class OffsetTombstone(Message, key=4, versions="0", flexible="0+"):
    """Deletes committed offsets of a group. A topic without partitions stands for all of its partitions."""

    class Topic(Struct):
        topic: str = string("0+")
        partitions: list[int] = array(int32, "0+")

    group_id: str = string("0+")
    topics: list[OffsetTombstone.Topic] = array(Topic, "0+")


class PendingOffsetsRecord(Message, key=7, versions="0", flexible="0+"):
    """Stores the offsets of a TxnOffsetCommit, which take effect only if the producer's transaction commits."""

    group_id: str = string("0+")
    producer_id: int = int64("0+")
    number: int = int32("0+")
    commit_timestamp_ms: int = int64("0+")
    topics: list[OffsetCommitRecord.Topic] = array(OffsetCommitRecord.Topic, "0+")


class OffsetMarkerRecord(Message, key=8, versions="0", flexible="0+"):
    """Commits or aborts the pending offsets of one transaction, in all groups of the shard."""

    producer_id: int = int64("0+")
    number: int = int32("0+")
    is_commit: bool = boolean("0+")
