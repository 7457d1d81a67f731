"""Defines the commands that request handlers send to the group coordinator, and their results.

Assignments and protocol metadata are opaque bytes. Only subscribed topics are read (`classic/consumer_protocol`).
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence, Set
from typing import Final, NamedTuple

from odradek.node.groups.records import Topology
from odradek.node.groups.share.records import QueueEnd
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.topics import CreateTopicsRequest

NO_MEMBER_ID = ""
NO_GENERATION = -1
NO_OFFSET = -1

Unit = tuple[bytes, int]
"""What is assigned to a member: a topic id and a partition, or the role and subtopology of a task and its number."""


class GroupProtocol(NamedTuple):
    """An assignment protocol that a member supports, with the member's metadata for the group leader."""

    name: str
    metadata: bytes


class JoinGroup(NamedTuple):
    """A JoinGroup request. `member_id` is "" for a new member. With `known_member_id_required` (version 4+), a new
    dynamic member first gets an id and must join again with it. With `can_skip_assignment` (9+), a returning static
    leader can be told to skip the assignment. `is_connected` says whether the client can still get the response, and
    is None if another node has forwarded the request."""

    group_id: str
    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    session_timeout_ms: int
    rebalance_timeout_ms: int
    protocol_type: str
    protocols: tuple[GroupProtocol, ...]
    known_member_id_required: bool = True
    can_skip_assignment: bool = True
    reason: str | None = None
    is_connected: Callable[[], bool] | None = None


class JoinedMember(NamedTuple):
    """A member and its metadata, as the JoinGroup response lists it for the group leader."""

    member_id: str
    instance_id: str | None
    metadata: bytes


class JoinResult(NamedTuple):
    """The response to JoinGroup. Only the group leader gets `members`."""

    error: ErrorCode
    member_id: str
    generation: int = NO_GENERATION
    protocol_type: str | None = None
    protocol_name: str | None = None
    leader_id: str = ""
    skip_assignment: bool = False
    members: tuple[JoinedMember, ...] = ()


class SyncGroup(NamedTuple):
    """A SyncGroup request. A protocol type or name of None is not checked. Only the leader has `assignments`."""

    group_id: str
    generation: int
    member_id: str
    instance_id: str | None
    protocol_type: str | None
    protocol_name: str | None
    assignments: dict[str, bytes]


class SyncResult(NamedTuple):
    """The response to SyncGroup, with the member's assignment."""

    error: ErrorCode
    assignment: bytes = b""
    protocol_type: str | None = None
    protocol_name: str | None = None


class MemberHeartbeat(NamedTuple):
    """A Heartbeat request of a group member."""

    group_id: str
    generation: int
    member_id: str
    instance_id: str | None


class LeavingMember(NamedTuple):
    """A member to remove from a group. An administrator names a static member by instance id, with member id ""."""

    member_id: str
    instance_id: str | None
    reason: str | None = None

    @property
    def left(self) -> str:
        """Says what the member did, for the history of rebalances."""
        return ("left" if self.member_id else "was removed") + (f": {self.reason}" if self.reason else "")


class LeaveGroup(NamedTuple):
    """A LeaveGroup request."""

    group_id: str
    members: tuple[LeavingMember, ...]


class LeftMember(NamedTuple):
    """The result of LeaveGroup for one member."""

    member_id: str
    instance_id: str | None
    error: ErrorCode


class LeaveResult(NamedTuple):
    """The response to LeaveGroup."""

    error: ErrorCode
    members: tuple[LeftMember, ...] = ()


class MemberDescription(NamedTuple):
    """One member in a DescribeGroups response."""

    member_id: str
    instance_id: str | None
    client_id: str
    client_host: str
    metadata: bytes
    assignment: bytes


class GroupDescription(NamedTuple):
    """One group in a DescribeGroups response. An unknown group has GROUP_ID_NOT_FOUND and the state "Dead"."""

    error: ErrorCode
    group_id: str
    state: str = "Dead"
    protocol_type: str = ""
    protocol_name: str = ""
    members: tuple[MemberDescription, ...] = ()
    generation: int = 0


class GroupListing(NamedTuple):
    """One group in a ListGroups response."""

    group_id: str
    protocol_type: str
    state: str
    group_type: str


class DeleteGroup(NamedTuple):
    """A request to delete one empty group and its offsets."""

    group_id: str
    ends: Sequence[QueueEnd] = ()


class OffsetToCommit(NamedTuple):
    """The offset of one partition in an OffsetCommit request."""

    topic: str
    topic_id: bytes
    partition: int
    offset: int
    leader_epoch: int
    metadata: str


STARTED_MARK: Final = "<started>"
"""The name, which no topic can have, of the hidden offset that `gateway/consume/first_start` gives a group."""
START_OFFSETS_MAX: Final = 250
"""The most offsets of a commit with `is_start`, which the coordinator compares with the stored ones in one step."""


class CommitOffsets(NamedTuple):
    """An OffsetCommit request, or a TxnOffsetCommit if `transaction` is set: the producer id, and the counter that
    tells this transaction from the producer's earlier ones. A `retention_ms` of -1 means the broker's retention."""

    group_id: str
    generation: int
    member_id: str
    instance_id: str | None
    retention_ms: int
    offsets: tuple[OffsetToCommit, ...]
    transaction: tuple[int, int] | None = None
    admit: Callable[[], bool] | None = None
    """Called just before the write. False refuses the commit, because a later request may have overtaken it."""
    has_member_epoch: bool = True
    """False for OffsetCommit before version 9, which only classic members may send."""
    is_restore: bool = False
    """Whether it comes from outside the group, and all its topics are being restored."""
    is_start: bool = False
    """Whether it names no member, and only fills in offsets that the group lacks. So it can undo no commit."""


class CommitResult(NamedTuple):
    """The response to an offset commit: one error code per offset, in the order of the request."""

    errors: tuple[ErrorCode, ...]
    error: ErrorCode = ErrorCode.NONE  # if the group refuses the member


class CommittedOffset(NamedTuple):
    """The stored offset of one partition. Times are wall clock ms; an expiry of -1 means the broker's retention."""

    offset: int
    leader_epoch: int
    metadata: str
    commit_timestamp_ms: int
    expire_timestamp_ms: int
    topic_id: bytes


class DeleteOffsets(NamedTuple):
    """An OffsetDelete request."""

    group_id: str
    partitions: tuple[tuple[str, int], ...]
    admit: Callable[[], bool] | None = None
    """Called just before the write. False refuses the deletion, because a later request may have overtaken it."""


class DeleteOffsetsResult(NamedTuple):
    """The response to OffsetDelete: one of `errors` per partition, or none if the whole request fails with `error`."""

    error: ErrorCode
    errors: tuple[ErrorCode, ...] = ()


class GroupHeartbeat(NamedTuple):
    """A ConsumerGroupHeartbeat, ShareGroupHeartbeat or StreamsGroupHeartbeat request."""

    group_id: str
    member_id: str
    epoch: int
    instance_id: str | None
    changes: Mapping[str, object]
    """The fields of the member's `MemberRecord` for which the request has values."""
    owned: Set[Unit] | None
    admit: Callable[[], bool] | None = None
    """Called just before the group changes. False refuses the request, because a later one may have overtaken it."""
    is_full: bool = False
    """Whether a consumer has sent all fields, as after an error. It then gets its assignment again."""
    # Only of streams groups:
    topology: Topology | None = None
    task_offsets: Mapping[tuple[str, int], int] | None = None
    task_end_offsets: Mapping[tuple[str, int], int] | None = None
    shutdown: bool = False
    endpoints_epoch: int = 0
    # Only of share groups:
    only_existing: bool = False
    """Whether a member that joins must not create the group."""


class EndpointPartitions(NamedTuple):
    """Where a member of a streams group serves interactive queries, and for which partitions, by topic."""

    host: str
    port: int
    active: Mapping[str, list[int]]
    standby: Mapping[str, list[int]]


class StreamsReport(NamedTuple):
    """The rest of the response to StreamsGroupHeartbeat, and the internal topics that the handler must create."""

    statuses: Sequence[tuple[int, str]] = ()
    endpoints_epoch: int = 0
    endpoints: Sequence[EndpointPartitions] | None = None
    missing_topics: Sequence[CreateTopicsRequest.CreatableTopic] = ()


class HeartbeatResult(NamedTuple):
    """The response to a `GroupHeartbeat`. `assigned` is None if the member knows its assignment."""

    error: ErrorCode = ErrorCode.NONE
    message: str | None = None
    member_id: str | None = None
    epoch: int = 0
    interval_ms: int = 0
    assigned: Collection[Unit] | None = None
    streams: StreamsReport = StreamsReport()
    # Only of share groups (`share/single_active`):
    active_term: int = 0
    must_yield: bool = False
