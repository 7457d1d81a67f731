"""The requests that only Odradek's nodes send. Their API keys are far above Kafka's."""

from __future__ import annotations

from enum import IntEnum

from odradek.proto.kafka.schema import (
    Message,
    Request,
    Struct,
    array,
    boolean,
    float64,
    int8,
    int16,
    int32,
    int64,
    octets,
    string,
    struct,
    uuid,
)


class OpenRaftStreamResponse(Message, key=10000, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)
    uses_frames: bool = boolean("0+", tag=0)


class OpenRaftStreamRequest(Request[OpenRaftStreamResponse], key=10000, versions="0", flexible="0+"):
    """After a response without an error, the connection carries Raft's frames (`raft/transport/connection`). Both
    nodes must set `uses_frames`."""

    uses_frames: bool = boolean("0+", tag=0)


class OpenLinkResponse(Message, key=10021, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)


class OpenLinkRequest(Request[OpenLinkResponse], key=10021, versions="0", flexible="0+"):
    """After a response without an error, the connection carries streams (`net/link`). From data version 18 on."""


class PollControllerResponse(Message, key=10001, versions="0", flexible="0+"):
    """Only the active controller sends metadata. `needs_snapshot`: it no longer has the next entry of the broker."""

    class Leadership(Struct):
        group: int = int32("0+")
        term: int = int64("0+")

    class Voter(Struct):
        node_id: int = int32("0+")
        host: str = string("0+")
        port: int = int32("0+")

    class Entry(Struct):
        previous_index: int = int64("0+")
        index: int = int64("0+")
        data: bytes = octets("0+")

    class Relayed(Struct):
        request_id: int = int64("0+")
        frame: bytes = octets("0+")

    error_code: int = int16("0+")
    node_id: int = int32("0+")
    leads: list[Leadership] = array("Leadership", "0+")
    voters: list[Voter] = array("Voter", "0+")
    entries: list[Entry] = array("Entry", "0+")
    needs_snapshot: bool = boolean("0+")
    snapshot_index: int = int64("0+")
    snapshot: bytes = octets("0+")
    relayed: list[Relayed] = array("Relayed", "0+")
    error_message: str | None = string("0+", nullable="0+", default=None, tag=0)


class PollControllerRequest(Request[PollControllerResponse], key=10001, versions="0", flexible="0+"):
    """Waits until the controller has news for a broker.

    `groups`: the Raft groups that this controller led in its last response. `working_on`: the ids of its relayed
    requests that the broker has taken and not answered yet. `topic_ids`: a few topics of the broker's metadata, if
    that has its registration. `unreachable_controllers`: those whose last poll has failed.
    """

    broker_id: int = int32("0+")
    applied_index: int = int64("0+")
    wants_snapshot: bool = boolean("0+")
    max_wait_ms: int = int32("0+")
    groups: list[int] = array(int32, "0+")
    working_on: list[int] = array(int64, "0+")
    topic_ids: list[bytes] = array(uuid, "0+", tag=0)
    broker_epoch: int = int64("0+", default=-1, tag=1)
    unreachable_controllers: list[int] = array(int32, "0+", tag=2)


class AnswerControllerResponse(Message, key=10002, versions="0", flexible="0+"):
    error_code: int = int16("0+")


class AnswerControllerRequest(Request[AnswerControllerResponse], key=10002, versions="0", flexible="0+"):
    """The response of a broker to a relayed request."""

    broker_id: int = int32("0+")
    request_id: int = int64("0+")
    frame: bytes = octets("0+")


class ReadIndexResponse(Message, key=10003, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    index: int = int64("0+")


class ReadIndexRequest(Request[ReadIndexResponse], key=10003, versions="0", flexible="0+"):
    """Asks for an index of the metadata log that covers everything committed before."""


class FindQuorumResponse(Message, key=10004, versions="0", flexible="0+"):
    class Controller(Struct):
        node_id: int = int32("0+")
        host: str = string("0+")
        port: int = int32("0+")

    class Shard(Struct):
        number: int = int32("0+")
        term: int = int64("0+")
        voters: list[int] = array(int32, "0+")
        current_voters: list[int] = array(int32, "0+")

    class Peer(Struct):
        node_id: int = int32("0+")
        address: str = string("0+")
        reason: str = string("0+")

    class Condition(Struct):
        """See `NodeCondition` in cluster_service.proto."""

        node_id: int = int32("0+")
        controller_id: int = int32("0+", default=-1)
        is_starting: bool = boolean("0+")
        is_set_aside: bool = boolean("0+")
        why_out_of_service: str = string("0+")
        unreachable_peers: list[FindQuorumResponse.Peer] = array("Peer", "0+")
        alarm: str = string("0+", tag=0)
        """Why the node holds publishers back, for the health checks of the other processes of its host."""

    error_code: int = int16("0+")
    node_id: int = int32("0+")
    directory_id: bytes = uuid("0+")
    cluster_id: str = string("0+")
    has_log: bool = boolean("0+")
    history: str = string("0+")
    """The ids that identify the lineage of the node's Raft log (`History` in `raft/transport/handshake`)."""
    leader_id: int = int32("0+", default=-1)
    voters: list[int] = array(int32, "0+")
    """Without a log: those that it would found a quorum with."""
    controllers: list[Controller] = array("Controller", "0+")
    tells_shards: bool = boolean("0+", tag=0)
    """Always true from a controller. Only release 0.6.0 reads it."""
    shards: list[Shard] = array("Shard", "0+", tag=1)
    """The coordinator shards that it leads."""
    error_message: str | None = string("0+", nullable="0+", default=None, tag=2)
    own_user: bytes = octets("0+", tag=3)
    """A `ScramRecord` of the metadata, for the user with which it logs in. Only on a controller listener."""
    coordinator_shards: int = int32("0+", tag=4)
    """How many it has, or would give a new cluster."""
    guesses_shards: bool = boolean("0+", tag=5)
    """Whether it has yet to check and store that number."""
    release: str = string("0+", tag=6)
    """A node that is only a broker sends this and the next field with its error."""
    listed_voters: list[int] = array(int32, "0+", tag=7)
    """The ids in its `controller.quorum.voters`."""
    founds_alone: bool = boolean("0+", tag=8)
    """Whether it is a controller whose settings name no other."""
    reports_traffic: bool = boolean("0+", tag=9)
    """Always true. Release 0.6.0 sends ReportTraffic only to a node that sets it."""
    condition: Condition | None = struct("Condition", "0+", nullable="0+", default=None, tag=10)
    """A node that is only a broker sends it too."""


class FindQuorumRequest(Request[FindQuorumResponse], key=10004, versions="0", flexible="0+"):
    """A node asks a controller which quorum it belongs to."""

    relay_to: int = int32("0+", default=-1, tag=0)
    """Another node, which the receiver is to ask, and whose response it returns."""


class RetireNodeResponse(Message, key=10010, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)


class RetireNodeRequest(Request[RetireNodeResponse], key=10010, versions="0", flexible="0+"):
    """Makes a node that has neither replicas nor a vote stop for good."""

    node_id: int = int32("0+", default=-1)


class CloseConnectionsResponse(Message, key=10015, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    closed: int = int32("0+")
    is_current: bool = boolean("0+")
    """Whether the node had all committed metadata, and so the latest passwords, when it closed them."""


class CloseConnectionsRequest(Request[CloseConnectionsResponse], key=10015, versions="0", flexible="0+"):
    """Makes a node close the connections of a principal. A request with the same `order_id` only gets the answer."""

    principal: str = string("0+")
    order_id: bytes = uuid("0+")


class ShareRange(Struct):
    """Records that a share group has taken from the log and not finished. They are stored in the coordinator shards."""

    first: int = int64("0+")
    end: int = int64("0+")
    lane: int = int16("0+")
    deliveries: int = int16("0+")
    due_ms: int = int64("0+", tag=0)
    """The wall time before which they are not delivered. With a `reason`, the rank of their dead letters."""
    is_redriven: bool = boolean("0+", tag=1)
    reason: str = string("0+", tag=2)
    """Why they are to become dead letters. Empty for records that are to be delivered."""
    holder: str = string("0+", tag=3)
    """The id of the hosted member that has their lock. `deliveries` does not count that delivery."""
    suspicion: int = int8("0+", tag=4)
    """See `queues/state/poison` in the node."""
    is_in_flight: bool = boolean("0+", tag=5)
    """Whether they are in flight, as in SQS, until `due_ms`."""
    first_received_ms: int = int64("0+", tag=6)


class ShareUpdateKind(IntEnum):
    """What a `SharePartitionUpdate` does."""

    LOAD = 0
    """Makes `owner` the only writer, unless a later leader epoch has loaded the state."""
    WRITE = 1
    """Applies the owner's next change: the one whose `version` is one above the stored one."""
    CHECK = 2
    """Only asks whether `owner` is still the writer."""
    PUT = 3
    """Replaces the state. Only the coordinator makes it, for a reset or a snapshot."""


class SharePartitionUpdate(Struct):
    """A change of a share group's state in one partition, or all of that state. Stored in the coordinator shards."""

    kind: int = int8("0+")
    topic_id: bytes = uuid("0+")
    partition: int = int32("0+")
    owner: int = int64("0+")
    """A random number that the partition's leader draws for each LOAD."""
    version: int = int64("0+")
    leader_epoch: int = int32("0+", default=-1)
    partition_count: int = int32("0+")
    """The partitions of the topic when the group first met it. Those that are added later start at offset 0."""
    start_offset: int = int64("0+", default=-1)
    """No record below it is unfinished. -1 until a leader has applied `share.auto.offset.reset`."""
    progress: bytes = octets("0+")
    """The leader's cursors and counters, which the coordinator does not read. Empty before the first WRITE."""
    cleared: list[int] = array(int64, "0+")
    """Pairs of a first and an end offset. Between them, `ranges` replace the stored ranges."""
    ranges: list[ShareRange] = array(ShareRange, "0+")
    is_reset: bool = boolean("0+", tag=0)
    """Whether `progress` is from before a reset, so that only its counters and dead letters still hold."""
    skipped_open: int = int64("0+", tag=1)
    """With `is_reset`, how many open records the reset has skipped. The next leader counts them as discarded."""


class UpdateShareStateResponse(Message, key=10005, versions="0", flexible="0+"):
    class Outcome(Struct):
        is_owner: bool = boolean("0+")
        state: SharePartitionUpdate | None = struct(SharePartitionUpdate, "0+", nullable="0+", default=None)
        """All of the state, after a LOAD."""

    error_code: int = int16("0+")
    outcomes: list[Outcome] = array("Outcome", "0+")
    """In the order of the updates."""


class UpdateShareStateRequest(Request[UpdateShareStateResponse], key=10005, versions="0", flexible="0+"):
    """A partition's leader loads or changes the state of a share group at the group's coordinator."""

    group_id: str = string("0+")
    updates: list[SharePartitionUpdate] = array(SharePartitionUpdate, "0+")


class UpdateShareStatesResponse(Message, key=10022, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    groups: list[UpdateShareStateResponse] = array(UpdateShareStateResponse, "0+")
    """In the order of the request. An error here is final, and concerns only its group."""


class UpdateShareStatesRequest(Request[UpdateShareStatesResponse], key=10022, versions="0", flexible="0+"):
    """UpdateShareState for several groups of one coordinator shard. From data version 18 on."""

    groups: list[UpdateShareStateRequest] = array(UpdateShareStateRequest, "0+")


class ShareStopCause(IntEnum):
    """What most of the records wait for that fill a limit. The numbers are those of gRPC's `StopCause`."""

    RETRIES = 1
    IN_PROGRESS = 2
    DEAD_LETTERS = 3


class ShareStop(Struct):
    """The limit that keeps a share partition from delivering new records: see `queues/state/open_limit` in the node."""

    cause: int = int8("0+")
    setting: str = string("0+")
    """The group config that sets the limit. Empty if the limit is fixed."""
    limit: int = int32("0+")
    is_partial: bool = boolean("0+")
    """Whether it stops only a lane, which has filled its half."""


class ShareCounts(Message, versions="0", flexible="0+"):
    """The records of one partition by their state in a share group. Times are wall ms, or -1 for none."""

    start_offset: int = int64("0+", default=-1)
    """The lowest unfinished offset, or the offset of the next record."""
    ready: int = int64("0+")
    acquired: int = int64("0+")
    backing_off: int = int64("0+")
    delayed: int = int64("0+")
    archiving: int = int64("0+")
    """Those whose dead letter is not written yet. `problem` says why, if an attempt has failed."""
    dead: int = int64("0+")
    """The dead letters that were neither redriven nor purged."""
    expired: int = int64("0+")
    """How many have ever expired, with or without a dead letter."""
    discarded: int = int64("0+")
    """How many were ever discarded without a dead letter, because the group has no dead-letter topic."""
    lost: int = int64("0+")
    """How many unfinished records and dead letters retention or DeleteRecords has ever removed."""
    oldest_ready_ms: int = int64("0+", default=-1)
    """Since when the oldest ready record is ready: its due time, else its timestamp."""
    next_due_ms: int = int64("0+", default=-1)
    problem: str = string("0+")
    held_bytes: int = int64("0+", tag=0)
    """The size of the segments that are older than `retention.ms`, and stay because the group is a queue."""
    last_failure_ms: int = int64("0+", tag=1)
    """As in `ShareProgress`, like the next two: 0 for none."""
    last_expiry_ms: int = int64("0+", tag=2)
    last_loss_ms: int = int64("0+", tag=3)
    is_full: bool = boolean("0+", tag=4)
    """Whether the partition has reached its part of the queue's length limit."""
    refused: int = int64("0+", tag=5)
    """How many messages were ever refused for that limit. A change of leader may lose the latest."""
    dropped: int = int64("0+", tag=6)
    """How many were ever dead-lettered or discarded for that limit."""
    blocked: int = int64("0+", tag=7)
    """In an ordered queue, how many of the `ready` ones the look-ahead has found to wait behind their key."""
    blocking_key: bytes | None = octets("0+", nullable="0+", default=None, tag=8)
    """If those fill the look-ahead, the first 64 bytes of the key with the most. Only readers of the topic get it."""
    stop: ShareStop | None = struct(ShareStop, "0+", nullable="0+", default=None, tag=20)
    discards: list[int] = array(int64, "0+", tag=40)
    """How many were ever discarded, by `DiscardReason`. Counts of 0 at the end may be left out."""
    end_offset: int = int64("0+", default=-1, tag=41)
    """The partition's high watermark. -1 from a node of 0.6.0."""

    @property
    def lag(self) -> int:
        return self.ready + self.acquired + self.backing_off + self.delayed + self.archiving


class ShareAction(IntEnum):
    """What a `ManageSharePartitionRequest` does."""

    DESCRIBE = 0
    """Fills `counts`."""
    PEEK = 1
    """Fills `entries` with up to `limit` records of one of `states`, in about the order of their delivery."""
    PURGE = 2
    """Finishes all records of `states`, and says how many in `changed`. Acquired records cannot be purged."""
    REDRIVE = 3
    """Makes dead records ready again, with no deliveries and no expiry, and says how many in `changed`."""
    COUNT_UNBOUND = 4
    """Says how many waiting records the group would drop (`unbound`) and gain (`added`) if bound to `patterns`."""
    DROP_UNBOUND = 5
    """Does nothing. A node of 0.6.0 sends it after a change of bindings."""
    CANCEL_ONE = 6
    REDRIVE_ONE = 7
    DROP_ONE = 8
    """These three change the record at `offset` and set `changed`, or fail."""
    HAND_OVER = 9
    """A new leader asks the previous one to store its last changes."""
    TAKE_OVER = 10
    """A single active consumer begins. The leader first releases what the previous one has lost."""
    COUNT_REFUSED = 11
    """Adds `refused` to the queue's discarded messages."""


class ShareRecordState(IntEnum):
    """The states of a record that `ManageSharePartitionRequest` can name."""

    READY = 0
    ACQUIRED = 1
    BACKING_OFF = 2
    DELAYED = 3
    DEAD = 4


class HandedPartition(Struct):
    """A share partition whose new leader asks for the last write of the previous one."""

    group_id: str = string("0+")
    topic_id: bytes = uuid("0+")
    partition: int = int32("0+")


class ManageSharePartitionResponse(Message, key=10006, versions="0", flexible="0+"):
    class Entry(Struct):
        batch: bytes = octets("0+")
        """A record batch with one record. For DEAD it is the dead letter, with its offset in the dead-letter topic."""
        deliveries: int = int16("0+")
        due_ms: int = int64("0+", default=-1)
        member_id: str = string("0+")
        """The member that has acquired it."""
        dead_letter_topic_id: bytes = uuid("0+")
        """DEAD: the topic that has the dead letter. The group may have another one by now."""

    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)
    counts: ShareCounts = struct(ShareCounts, "0+")
    entries: list[Entry] = array("Entry", "0+")
    changed: int = int64("0+")
    gone: int = int64("0+")
    """REDRIVE: the dead letters that stay, because the log no longer has their records."""
    remaining: int = int64("0+")
    """REDRIVE: the dead letters that it did not reach, for lack of time or of room among the open records."""
    unbound: int = int64("0+", default=-1, tag=0)
    added: int = int64("0+", tag=1)


class ManageSharePartitionRequest(
    Request[ManageSharePartitionResponse], key=10006, versions="0", flexible="0+"
):
    """Asks a partition's leader to show or change the records of a share group. The group must have state there."""

    group_id: str = string("0+")
    topic: str = string("0+")
    topic_id: bytes = uuid("0+")
    partition: int = int32("0+")
    action: int = int8("0+")
    states: list[int] = array(int8, "0+")
    """PURGE takes READY and DELAYED only together."""
    limit: int = int32("0+")
    """The most records of a PEEK or, unless it is 0, of a REDRIVE."""
    copies: bool = boolean("0+")
    """REDRIVE: publish a dead letter to the topic again if the log has lost its record. All groups get the copy."""
    patterns: list[str] = array(string, "0+", tag=0)
    offset: int = int64("0+", tag=1)
    time_ms: int = int32("0+", tag=2)
    """REDRIVE: after so long it begins no further dead letter."""
    is_use: bool = boolean("0+", tag=3)
    """Whether an AMQP client has used the queue, which puts off its `x-expires`."""
    has_left: bool = boolean("0+", tag=4)
    """Whether a consumer has left, so that an auto-delete queue may have to go."""
    refused: int = int64("0+", tag=5)
    """COUNT_REFUSED: how many copies the queue's settings or permissions have refused."""
    others: list[HandedPartition] = array(HandedPartition, "0+", tag=20)
    """HAND_OVER: further partitions. From data version 18 on."""


class ReportOffsetsResponse(Message, key=10007, versions="0", flexible="0+"):
    """The arrays of a topic have one element for each of its `partitions`."""

    class LedTopic(Struct):
        topic_id: bytes = uuid("0+")
        partitions: list[int] = array(int32, "0+")
        """Those that the node leads, and whose high watermark it knows."""
        log_start_offsets: list[int] = array(int64, "0+")
        high_watermarks: list[int] = array(int64, "0+")

    class CommittedTopic(Struct):
        topic_id: bytes = uuid("0+")
        partitions: list[int] = array(int32, "0+")
        offsets: list[int] = array(int64, "0+")

    class Group(Struct):
        group_id: str = string("0+")
        members: int = int32("0+")
        topics: list[ReportOffsetsResponse.CommittedTopic] = array("CommittedTopic", "0+")
        is_subscribed: bool = boolean("0+", tag=0)
        """Whether it has members, and their topics are known. False for a share group."""
        subscribed_ids: list[bytes] = array(uuid, "0+", tag=1)
        assigned_ms: int = int64("0+", default=-1, tag=2)
        """The wall time at which they got their partitions. -1 during a rebalance, or if it is not known."""

    class LedShard(Struct):
        number: int = int32("0+")
        groups: list[ReportOffsetsResponse.Group] = array("Group", "0+")

    error_code: int = int16("0+")
    topics: list[LedTopic] = array("LedTopic", "0+")
    shards: list[LedShard] = array("LedShard", "0+")


class ReportOffsetsRequest(Request[ReportOffsetsResponse], key=10007, versions="0", flexible="0+"):
    """Asks a node for the offsets of all partitions and groups that it is responsible for, as metrics show them."""

    omits_groups: bool = boolean("0+", tag=0)
    omits_topics: bool = boolean("0+", tag=1)
    topic_ids: list[bytes] = array(uuid, "0+", tag=2)
    """Only the partitions of these topics. Empty: all."""
    group_ids: list[str] = array(string, "0+", tag=3)
    """Only these groups. Empty: all."""


class ClusterSample(Struct):
    """One sample of a cluster's history, as `HistorySample` of the gRPC API describes it. -1 is for "absent"."""

    time_ms: int = int64("0+")
    records_in_rate: float = float64("0+")
    bytes_in_rate: float = float64("0+")
    bytes_out_rate: float = float64("0+")
    produce_p50_ms: float = float64("0+", default=-1.0)
    produce_p99_ms: float = float64("0+", default=-1.0)
    lag_records: int = int64("0+", default=-1)


class ReportedCount(Struct):
    """One number for the metrics. Only the processes of one host exchange it, so a release may choose other names."""

    name: str = string("0+")
    labels: list[str] = array(string, "0+")
    value: int = int64("0+")


class ReportTrafficResponse(Message, key=10012, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    started_ms: int = int64("0+")
    """The wall time of its start. With another one, the counters have begun again."""
    monotonic_ms: int = int64("0+")
    wall_ms: int = int64("0+")
    records_in: int = int64("0+")
    bytes_in: int = int64("0+")
    bytes_out: int = int64("0+")
    produce_durations: list[int] = array(int64, "0+")
    """The counts of a histogram of `common/durations`."""
    keeps_history: bool = boolean("0+")
    sample_count: int = int32("0+")
    """How many samples its history has."""
    samples: list[ClusterSample] = array(ClusterSample, "0+")
    counters: list[ReportedCount] = array(ReportedCount, "0+", tag=0)
    gauges: list[ReportedCount] = array(ReportedCount, "0+", tag=1)


class ReportTrafficRequest(Request[ReportTrafficResponse], key=10012, versions="0", flexible="0+"):
    """Asks a node how much its clients have written and read since its start, for the cluster's history."""

    samples_after_ms: int = int64("0+", default=-1)
    """Unless -1, also asks for the samples of its history that are later."""
    wants_counts: bool = boolean("0+", tag=0)
    """Also asks for `counters` and `gauges`, which the first process of a host sums for its metrics."""


class ShardExport(IntEnum):
    """What an `ExportShardRequest` asks for."""

    TRANSACTIONS = 0
    """Fills `numbers` with each producer's last decided transaction, and waits until the markers of all are written."""
    PRODUCERS = 1
    """Fills `numbers` with each producer's last decided transaction, without waiting for markers, and `commits`."""
    GROUPS = 2
    """Fills `groups`, and `numbers` with each producer's last transaction whose offsets they show."""


class CopiedCommit(Struct):
    """A committed transaction, by what a producer says when it repeats the commit."""

    transactional_id: str = string("0+")
    producer_id: int = int64("0+")
    producer_epoch: int = int16("0+")
    number: int = int32("0+")
    """That of the transaction's markers, or 0 if the transaction is of another cluster."""
    may_be_bumped: bool = boolean("0+")
    """Whether the epoch is the coordinator's after the commit, which in protocol V2 is one above the producer's."""


class ExportShardResponse(Message, key=10011, versions="0", flexible="0+"):
    class Number(Struct):
        producer_id: int = int64("0+")
        number: int = int32("0+")

    class Offset(Struct):
        topic: str = string("0+")
        topic_id: bytes = uuid("0+")
        partition: int = int32("0+")
        offset: int = int64("0+")
        metadata: str = string("0+")

    class Group(Struct):
        group_id: str = string("0+")
        is_share_group: bool = boolean("0+")
        has_members: bool = boolean("0+")
        offsets: list[ExportShardResponse.Offset] = array("Offset", "0+")
        states: list[SharePartitionUpdate] = array(SharePartitionUpdate, "0+")

    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)
    numbers: list[Number] = array("Number", "0+")
    groups: list[Group] = array("Group", "0+")
    deleted_queues: list[Group] = array("Group", "0+", tag=5)
    """Their `offsets` are where they ended, by topic id."""
    commits: list[CopiedCommit] = array(CopiedCommit, "0+", tag=6)


class ExportShardRequest(Request[ExportShardResponse], key=10011, versions="0", flexible="0+"):
    """Asks the leader of a coordinator shard for its part of a backup, or for the share groups of some topics."""

    shard: int = int32("0+")
    part: int = int8("0+")
    topic_ids: list[bytes] = array(uuid, "0+", tag=0)
    """Narrows GROUPS to the share groups' states in these topics, without progress and ranges."""
    offline_topics: list[str] = array(string, "0+", tag=1)
    """TRANSACTIONS does not wait for the markers in these topics."""


class RestoreCommitsResponse(Message, key=10031, versions="0", flexible="0+"):
    error_code: int = int16("0+")


class RestoreCommitsRequest(Request[RestoreCommitsResponse], key=10031, versions="0", flexible="0+"):
    """Asks the leader of a coordinator shard to store commits of another cluster."""

    shard: int = int32("0+")
    replaces: bool = boolean("0+")
    commits: list[CopiedCommit] = array(CopiedCommit, "0+")


class RestoreShareGroupResponse(Message, key=10008, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)


class RestoreShareGroupRequest(Request[RestoreShareGroupResponse], key=10008, versions="0", flexible="0+"):
    """Creates a share group if there is none, and replaces all its state in the topics of `states`."""

    class End(Struct):
        topic_id: bytes = uuid("0+")
        offsets: list[int] = array(int64, "0+")

    group_id: str = string("0+")
    states: list[SharePartitionUpdate] = array(SharePartitionUpdate, "0+")
    ends: list[End] = array("End", "0+", tag=0)
    """If there are any, the request only notes where a deleted queue ended."""


class RestoreMetadataResponse(Message, key=10009, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)
    first_producer_id: int = int64("0+")


class RestoreMetadataRequest(Request[RestoreMetadataResponse], key=10009, versions="0", flexible="0+"):
    """Asks the active controller to set producer ids aside, and to add the users and AMQP rows that it lacks."""

    class User(Struct):
        record: bytes = octets("0+")
        """A `ScramRecord` of the metadata."""
        access_keys: list[bytes] = array(octets, "0+", tag=0)
        """Its `AccessKeyRecord`s."""

    class Note(Struct):
        """Configs of a topic that the controller remembers for queues, or the notes of `odradek migrate`."""

        topic: str = string("0+")
        queue: str = string("0+")
        names: list[str] = array(string, "0+")
        values: list[str] = array(string, "0+")

    producer_id_count: int = int64("0+")
    users: list[User] = array("User", "0+")
    awaited_topics: list[Note] = array("Note", "0+", tag=0)
    inherited_limits: list[Note] = array("Note", "0+", tag=1)
    """Ignored. A node of 0.6.0 may send it."""
    amqp_exchanges: list[bytes] = array(octets, "0+", tag=2)
    declared_queues: list[bytes] = array(octets, "0+", tag=3)
    amqp_bindings: list[bytes] = array(octets, "0+", tag=4)
    """Records of `metadata/amqp_tables`."""
    migration_notes: list[Note] = array("Note", "0+", tag=5)
    sns_topics: list[bytes] = array(octets, "0+", tag=6)
    sns_subscriptions: list[bytes] = array(octets, "0+", tag=7)
    """Records of `metadata/sns_tables`."""


class RaiseEpochsResponse(Message, key=10029, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)


class RaiseEpochsRequest(Request[RaiseEpochsResponse], key=10029, versions="0", flexible="0+"):
    """Asks the active controller to raise the leader epochs of topics that are being restored: of all, or of none."""

    class Topic(Struct):
        name: str = string("0+")
        restore_id: str = string("0+")
        source_epoch: int = int32("0+")
        """The highest leader epoch that the topic is known to have had at its source."""

    topics: list[Topic] = array("Topic", "0+")


class TopologyChange(IntEnum):
    """What a `ChangeTopologyRequest` does. Any row but a queue's says itself if it is removed."""

    CREATE_QUEUE = 0
    DELETE_QUEUE = 1
    MARK_CONSUMED = 2
    EXCHANGE = 3
    BINDING = 4
    SET_DECLARER = 5
    POLICY = 6
    VHOST = 7
    UPDATE_QUEUE = 8
    SNS_TOPIC = 9
    SNS_SUBSCRIPTION = 10
    MOVE_TASK = 11


class ChangeTopologyResponse(Message, key=10013, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)
    index: int = int64("0+")
    """The metadata has the change from this entry on."""


class ChangeTopologyRequest(Request[ChangeTopologyResponse], key=10013, versions="0", flexible="0+"):
    """Asks the active controller to change one row of AMQP's tables, without checking any ACL."""

    change: int = int8("0+")
    row: bytes = octets("0+")
    """A record of `metadata/amqp_tables`, `amqp_policies`, `amqp_vhosts`, `sns_tables` or `move_tasks`."""
    topic_id: bytes = uuid("0+")
    """That of the queue to change or delete, or of the source of a move task."""
    topic_configs: list[str] = array(string, "0+")
    group_configs: list[str] = array(string, "0+")
    """Those of a new queue, as name=value."""
    leader_id: int = int32("0+", default=-1, tag=0)
    """The broker at which a new queue is declared, or -1 for none."""
    spreads_connections: bool = boolean("0+", tag=1)
    """Whether all processes of that broker's host serve clients."""


class AwaitMetadataResponse(Message, key=10014, versions="0", flexible="0+"):
    error_code: int = int16("0+")


class AwaitMetadataRequest(Request[AwaitMetadataResponse], key=10014, versions="0", flexible="0+"):
    """Is answered when a broker has applied an entry of the metadata log."""

    index: int = int64("0+")


class WakeShareMemberResponse(Message, key=10026, versions="0", flexible="0+"):
    error_code: int = int16("0+")


class WakeShareMemberRequest(Request[WakeShareMemberResponse], key=10026, versions="0", flexible="0+"):
    """Has a node's member send a heartbeat now, because its state at the coordinator has changed."""

    group_id: str = string("0+")
    member_id: str = string("0+")


class BatchedShareHeartbeatResponse(Message, key=10019, versions="0", flexible="0+"):
    class GroupReport(Struct):
        group_id: str = string("0+")
        epoch: int = int32("0+")
        """A member with another epoch must send a heartbeat."""
        missing_members: list[str] = array(string, "0+")
        """The node's members that the group does not have."""
        topic_ids: list[bytes] = array(uuid, "0+")
        """The topics in which the group has a start offset."""

    error_code: int = int16("0+")
    """SHARE_SESSION_NOT_FOUND if the sender must list all its members again."""
    groups: list[GroupReport] = array("GroupReport", "0+")
    """Those that the request names, and those that have changed since their last report."""
    has_more: bool = boolean("0+")


class BatchedShareHeartbeatRequest(
    Request[BatchedShareHeartbeatResponse], key=10019, versions="0", flexible="0+"
):
    """Keeps a node's members of one shard's share groups alive (`queues/members`)."""

    class ListedGroup(Struct):
        group_id: str = string("0+")
        member_ids: list[str] = array(string, "0+")
        """All that the node has in the group now."""

    class Leave(Struct):
        group_id: str = string("0+")
        member_id: str = string("0+")

    shard: int = int32("0+")
    sender_id: str = string("0+")
    sequence: int = int64("0+")
    """Grows by one with each request of the sender."""
    is_first: bool = boolean("0+")
    """Whether the sender's member list begins anew, with no groups but these."""
    groups: list[ListedGroup] = array("ListedGroup", "0+")
    leaves: list[Leave] = array("Leave", "0+")


class ForwardRepliesResponse(Message, key=10020, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    has_consumer: bool = boolean("0+")
    """Whether the probed address has its consumer."""
    without_consumer: list[int] = array(int32, "0+")
    """The indexes of the replies whose consumer has gone. Empty if the request is a repeat."""


class ForwardRepliesRequest(Request[ForwardRepliesResponse], key=10020, versions="0", flexible="0+"):
    """Passes AMQP's direct replies to the node of their consumers (`amqp/replies`)."""

    class DirectReply(Struct):
        vhost: str = string("0+")
        address: str = string("0+")
        routing_key: bytes = octets("0+")
        """It differs from the address if the header CC or BCC has named that."""
        properties: bytes = octets("0+")
        body: bytes = octets("0+")

    broker_id: int = int32("0+")
    broker_epoch: int = int64("0+")
    sequence: int = int64("0+")
    """With the sender's epoch, it orders that node's requests."""
    replies: list[DirectReply] = array("DirectReply", "0+")
    probed_vhost: str = string("0+")
    probed_address: str = string("0+")


class RevokeTasksResponse(Message, key=10017, versions="0", flexible="0+"):
    error_code: int = int16("0+")


class RevokeTasksRequest(Request[RevokeTasksResponse], key=10017, versions="0", flexible="0+"):
    """Tells a broker which of Celery's tasks are revoked (`amqp/revocations`)."""

    class RevokedTasks(Struct):
        vhost: str = string("0+")
        principal: str = string("0+")
        client_host: str = string("0+")
        """With `principal`, the client that has revoked them."""
        names: list[int] = array(int64, "0+")
        """The digests of task ids and of stamps."""

    revocations: list[RevokedTasks] = array("RevokedTasks", "0+")


class WatchQueuesResponse(Message, key=10018, versions="0", flexible="0+"):
    class WokenWatch(Struct):
        watch_id: int = int64("0+")
        error_code: int = int16("0+")

    error_code: int = int16("0+")
    woken: list[WokenWatch] = array("WokenWatch", "0+")


class WatchQueuesRequest(Request[WatchQueuesResponse], key=10018, versions="0", flexible="0+"):
    """Sets and cancels a node's watches at a leader, or polls for the woken ones (`queues/consuming/watches`)."""

    class WatchedPartition(Struct):
        topic_id: bytes = uuid("0+")
        index: int = int32("0+")

    class AddedWatch(Struct):
        watch_id: int = int64("0+")
        group_id: str = string("0+")
        member_id: str = string("0+")
        risk_filter: int = int8("0+")
        partitions: list[WatchQueuesRequest.WatchedPartition] = array("WatchedPartition", "0+")

    node_id: int = int32("0+")
    session_id: int = int64("0+")
    opens_session: bool = boolean("0+")
    """The session is new, and replaces the node's last one."""
    is_poll: bool = boolean("0+")
    """The request changes nothing, and waits for a watch to wake."""
    added: list[AddedWatch] = array("AddedWatch", "0+")
    cancelled: list[int] = array(int64, "0+")


class CompactQueueResponse(Message, key=10023, versions="0", flexible="0+"):
    error_code: int = int16("0+")


class CompactQueueRequest(Request[CompactQueueResponse], key=10023, versions="0", flexible="0+"):
    """Lets a replica remove the finished messages of a queue's partition."""

    topic_id: bytes = uuid("0+")
    partition: int = int32("0+")
    leader_epoch: int = int32("0+")
    epochs: list[int] = array(int64, "0+")
    """Pairs of a leader epoch and its first offset in the leader's log."""
    unfinished: list[int] = array(int64, "0+")
    """The first offset and the end of each range that must stay, and then the offset from which all must stay."""


class CountQueuesResponse(Message, key=10024, versions="0", flexible="0+"):
    class QueueCount(Struct):
        is_known: bool = boolean("0+", default=True)
        ready: int = int64("0+")
        acquired: int = int64("0+")
        delayed: int = int64("0+")
        published: int = int64("0+")
        """How many messages the queue has ever had."""

    class PartitionCount(Struct):
        is_known: bool = boolean("0+", default=True)
        """If not, a `ManageSharePartitionRequest` must count the partition."""
        counts: ShareCounts = struct(ShareCounts, "0+")

    error_code: int = int16("0+")
    counts: list[QueueCount] = array("QueueCount", "0+")
    """In the order of the request. The list ends early if the broker has run out of time."""
    partition_counts: list[PartitionCount] = array("PartitionCount", "0+", tag=0)
    """The same for `partitions`, but with at least one entry."""


class CountQueuesRequest(Request[CountQueuesResponse], key=10024, versions="0", flexible="0+"):
    """Asks a broker for the numbers of messages in queues that it leads."""

    class StoredPartition(Struct):
        group_id: str = string("0+")
        state: SharePartitionUpdate = struct(SharePartitionUpdate, "0+")
        """What the group's coordinator has now."""

    topic_ids: list[bytes] = array(uuid, "0+")
    """Declared queues, for `counts`. Only a node of 0.6.0 names them."""
    partitions: list[StoredPartition] = array("StoredPartition", "0+", tag=0)
    """In their place, share partitions of any kind, for `partition_counts`."""
    needs_only_totals: bool = boolean("0+", tag=1)
    """Whether they are declared queues, of which only the numbers by state and `end_offset` are needed."""


class ReadShareGroupsResponse(Message, key=10028, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    members: list[int] = array(int32, "0+")
    """How many each group has. One that does not exist has none."""
    states: list[SharePartitionUpdate] = array(SharePartitionUpdate, "0+")
    """One for each of `topic_ids`. It has only defaults if nothing is stored."""


class ReadShareGroupsRequest(Request[ReadShareGroupsResponse], key=10028, versions="0", flexible="0+"):
    """Asks a coordinator shard about many share groups, and changes nothing."""

    shard: int = int32("0+")
    group_ids: list[str] = array(string, "0+")
    topic_ids: list[bytes] = array(uuid, "0+")
    """Empty, or for each group the topic in whose partition 0 its state is wanted."""


class AppendRestoredResponse(Message, key=10016, versions="0", flexible="0+"):
    class Producer(Struct):
        producer_id: int = int64("0+")
        producer_epoch: int = int16("0+")

    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)
    log_end_offset: int = int64("0+")
    open_transactions: list[Producer] = array(Producer, "0+", tag=0)
    """Only in the answer to a request without batches."""


class AppendRestoredRequest(Request[AppendRestoredResponse], key=10016, versions="0", flexible="0+"):
    """Asks a partition's leader to append the batches of a backup."""

    topic: str = string("0+")
    partition: int = int32("0+")
    restore_id: str = string("0+")
    batches: bytes = octets("0+")
    timeout_ms: int = int32("0+")
