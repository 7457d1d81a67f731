"""Defines the records of groups and committed offsets in a coordinator shard's log. `stored` applies them.

Source: Kafka's `GroupMetadataValue` and `OffsetCommitValue` for what must survive; the layout is ours.
"""

from __future__ import annotations

from typing import Final

from odradek.proto.kafka.messages.streams import StreamsGroupHeartbeatRequest
from odradek.proto.kafka.schema import (
    Message,
    Struct,
    array,
    boolean,
    int8,
    int32,
    int64,
    octets,
    string,
    struct,
    uuid,
)

Record = Message
Topology = StreamsGroupHeartbeatRequest.Topology

NO_TIMESTAMP: Final = -1
MAX_TIMESTAMP: Final = (1 << 63) - 1
REBALANCES_KEPT: Final = 5
ACTIVE: Final = b"A"
STANDBY: Final = b"S"
WARMUP: Final = b"W"
"""The roles in which a member can have a task."""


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
    needs_rebalance: bool = boolean("0+", tag=0)  # it was a consumer group, whose assignment was not complete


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


class GroupEpochRecord(Message, key=9, versions="0", flexible="0+"):
    """Stores the epochs of a group that is not classic. A group of another type loses its members, not its offsets."""

    group_id: str = string("0+")
    group_type: str = string("0+")
    epoch: int = int32("0+")
    assignment_epoch: int = int32("0+")
    metadata_hash: int = int64("0+")
    is_ready: bool = boolean("0+")
    changed_ms: int = int64("0+")


class MemberRecord(Message, key=10, versions="0", flexible="0+"):
    """Stores what a member of a consumer, share or streams group has said about itself."""

    class Tag(Struct):
        key: str = string("0+")
        value: str = string("0+")

    group_id: str = string("0+")
    member_id: str = string("0+")
    instance_id: str | None = string("0+", nullable="0+", default=None)
    rack_id: str | None = string("0+", nullable="0+", default=None)
    client_id: str = string("0+")
    client_host: str = string("0+")
    rebalance_timeout_ms: int = int32("0+", default=-1)
    # In a consumer group; a share group has only `topics`. Only members with the classic protocol have the last two.
    topics: list[str] = array(string, "0+")
    pattern: str = string("0+")
    principal: str = string("0+")
    assignor: str | None = string("0+", nullable="0+", default=None)
    session_timeout_ms: int = int32("0+")
    protocols: list[GroupMetadataRecord.Protocol] = array(GroupMetadataRecord.Protocol, "0+")
    # In a streams group.
    topology_epoch: int = int32("0+", default=-1)
    process_id: str = string("0+")
    endpoint_host: str | None = string("0+", nullable="0+", default=None)
    endpoint_port: int = int32("0+")
    tags: list[MemberRecord.Tag] = array(Tag, "0+")
    # In the share group of a queue with a single active consumer (`share/single_active`).
    activation: int = int8("0+", tag=0)
    priority: int = int64("0+", tag=1)
    active_term: int = int32("0+", tag=2)
    yielded_term: int = int32("0+", tag=3)


class MemberAssignmentRecord(Message, key=11, versions="0", flexible="0+"):
    """Stores a member's epoch, the partitions or tasks that it owns, and those that it has yet to give up."""

    class Units(Struct):
        """Partitions of the topic whose id is `scope`, or tasks: `scope` is then a role and a subtopology's id."""

        scope: bytes = octets("0+")
        numbers: list[int] = array(int32, "0+")
        epochs: list[int] = array(int32, "0+")  # at which the member got each; empty in a target

    group_id: str = string("0+")
    member_id: str = string("0+")
    epoch: int = int32("0+")
    previous_epoch: int = int32("0+")
    is_waiting: bool = boolean("0+")
    assigned: list[MemberAssignmentRecord.Units] = array(Units, "0+")
    revoking: list[MemberAssignmentRecord.Units] = array(Units, "0+")


class MemberTargetRecord(Message, key=12, versions="0", flexible="0+"):
    """Stores the partitions or tasks that the assignor has chosen for a member."""

    group_id: str = string("0+")
    member_id: str = string("0+")
    target: list[MemberAssignmentRecord.Units] = array(MemberAssignmentRecord.Units, "0+")


class MemberTombstone(Message, key=13, versions="0", flexible="0+"):
    """Removes a member from a consumer, share or streams group."""

    group_id: str = string("0+")
    member_id: str = string("0+")


class TopologyRecord(Message, key=14, versions="0", flexible="0+"):
    """Stores the topology of a streams group, encoded as in version 0 of StreamsGroupHeartbeat."""

    group_id: str = string("0+")
    topology: Topology = struct(Topology, "0+")


class RebalanceRecord(Message, key=15, versions="0", flexible="0+"):
    """Explains one rebalance of a group of any type (`history`). A group keeps its last `REBALANCES_KEPT`."""

    class Move(Struct):
        """Partitions of a topic, or tasks of a subtopology, that changed their owner. "" stands for no owner."""

        name: str = string("0+")
        partitions: list[int] = array(int32, "0+")
        from_member: str = string("0+")
        to_member: str = string("0+")

    group_id: str = string("0+")
    group_type: str = string("0+")
    epoch: int = int32("0+")  # the generation or group epoch at the end
    started_ms: int = int64("0+")
    duration_ms: int = int64("0+")
    is_in_progress: bool = boolean("0+")
    cause: str = string("0+")
    reason: str = string("0+")
    further_causes: int = int32("0+")
    waited_for: str = string("0+")  # the member that took the longest
    waited_client: str = string("0+")
    waited_ms: int = int64("0+")
    moved: int = int32("0+")
    moves: list[RebalanceRecord.Move] = array(Move, "0+")  # the first few
