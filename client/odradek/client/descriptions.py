"""The immutable values that `Admin` returns, and their conversion from the messages of the gRPC API.

Enums become lower-case strings without their prefix ("stable", "preparing_rebalance"); absent numbers become None. The
module loads no generated code. It uses named tuples because a command defines all of these classes at its start,
and defining a dataclass takes a millisecond or more. Programs read the fields by name, so a tuple may get more."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from odradek.client.errors import OdradekError, from_proto
from odradek.client.topic_descriptions import Config as Config
from odradek.client.topic_descriptions import ConfigChange as ConfigChange
from odradek.client.topic_descriptions import ConfigResource as ConfigResource
from odradek.client.topic_descriptions import Partition as Partition
from odradek.client.topic_descriptions import Topic as Topic
from odradek.client.topic_descriptions import ValueT as ValueT
from odradek.client.topic_descriptions import config_of as config_of
from odradek.client.topic_descriptions import enum_text as enum_text
from odradek.client.topic_descriptions import topic_of as topic_of
from odradek.client.topic_descriptions import value_of as value_of

if TYPE_CHECKING:
    from odradek.v1 import cluster_service_pb2 as cluster_pb
    from odradek.v1 import group_service_pb2 as group_pb
    from odradek.v1 import queue_service_pb2 as queue_pb
    from odradek.v1 import transaction_service_pb2 as transaction_pb


class GroupTask(NamedTuple):
    """A unit of work of a Kafka Streams application. With the `role` "active", the member processes the task's records.
    With "standby", it keeps a spare copy of the task's data. With "warmup", it copies the data in order to take the
    task over."""

    subtopology_id: str
    partition: int
    role: str


class Subtopology(NamedTuple):
    """A connected set of processing steps in an application that uses the Java library Kafka Streams. The work is
    divided into numbered tasks: task N reads partition N of each topic in `source_topics`."""

    subtopology_id: str
    source_topics: tuple[str, ...]


class GroupMember(NamedTuple):
    """A member of a group, with its assigned partitions. The fields about tasks apply only to Kafka Streams, a Java
    library for processing records."""

    member_id: str
    instance_id: str
    client_id: str
    client_host: str
    partitions: tuple[tuple[str, int], ...]
    #: A counter that rises as the member takes part in rebalances. The value -2 means that a member with a fixed name
    #: (`instance_id`) has left, and the group is keeping its partitions in case it returns.
    epoch: int = 0
    #: Whether the member uses the "classic" group protocol, the older way of rebalancing.
    is_classic: bool = True
    #: The partitions that the member will have after the rebalance. A group whose `type` is "classic" does not report
    #: these partitions.
    target_partitions: tuple[tuple[str, int], ...] = ()
    rack: str = ""
    #: The topics that the member subscribes to. The field is empty unless the group's `type` is "consumer" or "share"
    #: (see `Group`).
    topics: tuple[str, ...] = ()
    topic_pattern: str = ""
    #: The units of work that this member of a Kafka Streams application currently runs.
    tasks: tuple[GroupTask, ...] = ()
    target_tasks: tuple[GroupTask, ...] = ()
    process_id: str = ""
    #: The host:port at which other programs can query the data of this Kafka Streams process.
    endpoint: str = ""


class RebalanceMove(NamedTuple):
    """The partitions of topic `name`, or Kafka Streams tasks, that a rebalance moved between two members.

    An empty `from_member` or `to_member` means that the partitions had no owner before or afterwards."""

    name: str
    partitions: tuple[int, ...]
    from_member: str
    to_member: str


class GroupRebalance(NamedTuple):
    """One rebalance of a group: what began it, which member it waited for, and what moved."""

    #: The value that `Group.type` had at the time of the rebalance.
    type: str
    #: The group's `generation` when the rebalance ended.
    epoch: int
    start_time_ms: int
    duration_ms: int
    is_in_progress: bool
    #: What started the rebalance, as a keyword such as "member_joined".
    cause: str
    #: What started the rebalance, as a sentence for people to read. The sentence may include an explanation that a
    #: client sent.
    reason: str
    #: How many more events that require a rebalance, such as a member joining, happened while this rebalance was
    #: running.
    further_causes: int
    #: The id of the member that held up the rebalance longest or is holding it up now. The id is "" if the rebalance
    #: waited for no member.
    waited_for: str
    waited_client: str
    waited_ms: int
    #: How many partitions (in Kafka Streams, units of work) moved to another member. `moves` lists the first few of
    #: these moves.
    moved: int
    moves: tuple[RebalanceMove, ...]


class Group(NamedTuple):
    """The description of a consumer group or queue. Use `get_group` to get all fields, because `list_groups` does not
    report the members or anything about rebalances.

    `state` is one of these values:

    * "empty": the group has no members.
    * "stable": all members have their partitions, and no rebalance is in progress.
    * "preparing_rebalance": a rebalance has begun, and the group is waiting for its members to join again.
    * "completing_rebalance": the members have joined again, and are waiting to be given their partitions.
    * "assigning": the coordinator has not yet decided which member gets which partitions.
    * "reconciling": some members are switching to their new partitions, while the other members keep reading.
    * "not_ready": topics that a Kafka Streams application needs are missing or have the wrong number of partitions.
    * "dead": the group is being deleted.

    `type` is one of these values:

    * "classic": a consumer group with the older way of rebalancing, in which all members must join the group again.
    * "consumer": a consumer group with the newer way of rebalancing, which pauses only the partitions that move.
    * "share": a queue, whose members are its workers.
    * "streams": the running instances of an application that uses the Java library Kafka Streams."""

    group_id: str
    #: What the group is doing now, as one of the states listed above.
    state: str
    protocol_type: str
    #: The strategy that divides the partitions among the members.
    assignor: str
    #: The node that manages the group.
    coordinator_id: int
    #: A counter that every rebalance increases.
    generation: int
    members: tuple[GroupMember, ...] = ()
    #: The kind of group, as one of the types listed above.
    type: str = "classic"
    #: The value that `generation` had when the coordinator last decided which member gets which partitions.
    assignment_epoch: int = 0
    #: The most recent rebalances, oldest first, including a rebalance in progress.
    rebalances: tuple[GroupRebalance, ...] = ()
    #: Only for Kafka Streams, a Java library for processing records: the version number of the application's processing
    #: steps.
    topology_epoch: int = 0
    subtopologies: tuple[Subtopology, ...] = ()


class GroupOffset(NamedTuple):
    """The committed offset of a group in one partition, with its lag."""

    topic: str
    partition: int
    #: The offset of the next record that the group will read.
    offset: int
    leader_epoch: int
    metadata: str
    #: The offset after the partition's last readable record, or -1 if the leader is unreachable.
    high_watermark: int
    #: The age of the first unread record: 0 if there is none, None if it is not known or was not asked for.
    lag_ms: int | None = None
    #: How many records are left to read, or None if the number is unknown. `lag` is the same.
    lag_records: int | None = None

    @property
    def lag(self) -> int | None:
        """How many records the group has left to read, or None if the number is unknown."""
        return self.lag_records


class Transaction(NamedTuple):
    """The latest transaction of the producer with this `transactional_id`. Its `state` is one of these values:

    * "empty": the producer has not begun a transaction.
    * "ongoing": the transaction is open, so the producer can still add records.
    * "prepare_commit", "prepare_abort": the cluster has decided to commit or abort the transaction, and is still
      recording that decision in the partitions.
    * "complete_commit", "complete_abort": the transaction is committed or aborted in all its partitions."""

    transactional_id: str
    #: How far the transaction has progressed, as one of the states listed above.
    state: str
    producer_id: int
    producer_epoch: int
    timeout_ms: int
    #: When the transaction began, or -1 if the producer has not begun a transaction.
    start_time_ms: int
    coordinator_id: int
    #: True if the transaction is unfinished, and committing it will also commit a consumer group's offsets.
    has_offsets: bool
    #: The partitions that the transaction writes to. Empty in the results of `list_transactions`, and after the
    #: transaction has ended.
    partitions: tuple[tuple[str, int], ...] = ()


class Listener(NamedTuple):
    """An address at which a node tells clients to connect."""

    #: "GRPC" for the address that `odradek.client` uses. An address for Kafka clients has the name that the node's
    #: `listeners` setting gives it.
    name: str
    host: str
    port: int


class ClusterNode(NamedTuple):
    """A broker of the cluster: whether it is running, and how many partitions it leads and stores."""

    node_id: int
    alive: bool
    rack: str
    leader_count: int
    replica_count: int
    listeners: tuple[Listener, ...] = ()
    #: The ids of the other nodes that were started together with this node by `odradek start --processes`, which runs
    #: several nodes on one machine.
    same_host_ids: tuple[int, ...] = ()


class Cluster(NamedTuple):
    """A summary of the cluster as one node sees it: controller, brokers, and counts of unhealthy partitions."""

    cluster_id: str
    #: The node id of the active controller, or -1 if there is no active controller.
    controller_id: int
    topic_count: int
    partition_count: int
    leaderless_partition_count: int
    #: How many partitions have a replica that is out of sync.
    under_replicated_partition_count: int
    #: How many partitions have fewer in-sync replicas than `min.insync.replicas`.
    under_min_in_sync_partition_count: int
    #: The id of the node that responded.
    answered_by: int
    version: str
    #: The current time on the responding node, or 0 if not reported.
    time_ms: int
    nodes: tuple[ClusterNode, ...] = ()
    #: The responding node's HTTP port for the web console and the schema registry, or 0 if none is reported.
    http_port: int = 0
    http_tls: bool = False


class UnreachablePeer(NamedTuple):
    """A node that another node cannot reach, the host:port that was tried, and what fails there."""

    node_id: int
    address: str
    reason: str


class NodeCondition(NamedTuple):
    """Whether a running node serves clients, and which other nodes it cannot reach."""

    node_id: int
    #: The active controller as this node knows it, or -1.
    controller_id: int
    #: Whether the node is a broker that has not registered since its start.
    is_starting: bool = False
    #: Whether the active controller has taken the node out of service because of a cut link.
    is_set_aside: bool = False
    #: Why the node sends its clients away, or "" if it does not.
    why_out_of_service: str = ""
    #: These include the nodes that are down.
    unreachable_peers: tuple[UnreachablePeer, ...] = ()


class NodeStatus(NamedTuple):
    """The roles and status of one node."""

    node_id: int
    is_broker: bool
    #: Whether the node has the controller role, with or without a vote.
    is_controller: bool
    is_voter: bool
    reachable: bool
    #: The node's Odradek version. Empty if the node is unreachable.
    version: str
    #: Whether the cluster places no new replicas on the node.
    cordoned: bool
    #: The host:port at which other nodes reach this controller, or "" if no such address is known.
    controller_address: str
    #: The ids of the voters that this node's own configuration names in `controller.quorum.voters`.
    listed_voters: tuple[int, ...]
    #: True if the node's settings name no other controller. If such a node loses its data, it starts a new, empty
    #: cluster instead of rejoining this cluster.
    founds_alone: bool
    #: What the node reports about itself, also if it runs behind a cut link and so is not `reachable`. None if no
    #: report arrived.
    condition: NodeCondition | None = None


class QuorumVoter(NamedTuple):
    """A voting controller, and how much of the metadata it has copied from the active controller (the leader)."""

    node_id: int
    log_end_index: int
    #: How long ago the leader heard from this voter: 0 for the leader itself, -1 for never.
    last_heard_ms: int
    #: Whether the voter's copy of the metadata is up to date, or nearly so.
    current: bool


class Quorum(NamedTuple):
    """The controllers that replicate the cluster's metadata with Raft. `leader_id` is the active controller, and `term`
    rises with each election. `commit_index` is the number of the latest metadata change that a majority of the voters
    has stored."""

    leader_id: int
    term: int
    commit_index: int
    voters: tuple[QuorumVoter, ...] = ()


class CoordinatorShard(NamedTuple):
    """The leader and voters of one coordinator shard, a replicated log that stores groups and transactions."""

    shard: int
    #: The node that leads the shard, or -1 if no reachable node does.
    leader_id: int
    voters: tuple[int, ...]
    #: The voters that respond to the shard's leader, and whose copy of the shard is up to date or nearly so.
    current_voters: tuple[int, ...]


class QuorumProbe(NamedTuple):
    """The result of `Admin.probe_quorum`, which checks that each voting controller is reachable and up to date."""

    quorum: Quorum
    unreachable_voters: tuple[int, ...]
    #: The state of each coordinator shard, as reported by the node that leads the shard. A cluster with only one voter
    #: reports no shards here.
    shards: tuple[CoordinatorShard, ...]


class Reassignment(NamedTuple):
    """A partition that is being moved to other nodes."""

    topic: str
    partition: int
    replicas: tuple[int, ...]
    adding_replicas: tuple[int, ...]
    removing_replicas: tuple[int, ...]


class PartitionOutcome(NamedTuple):
    """The result of moving one partition, or of electing its leader. `error` is None on success."""

    topic: str
    partition: int
    error: OdradekError | None = None


class Feature(NamedTuple):
    """A feature of the cluster, whose level says which protocols and data formats its nodes may use."""

    name: str
    #: The level that the cluster uses now, or 0 if the feature is switched off.
    level: int
    #: The level that a new cluster would start with, if it ran the same Odradek release as the node that responded.
    default_level: int
    max_level: int


class FeatureUpgrade(NamedTuple):
    """The change of one feature's level."""

    name: str
    old_level: int
    new_level: int


class LogDirPartition(NamedTuple):
    """The size of one replica in a log directory."""

    topic: str
    partition: int
    size_bytes: int
    #: How many records remain to be copied, if the replica is being moved to this directory. Otherwise 0.
    offset_lag: int


class LogDir(NamedTuple):
    """A log directory of a broker, with its disk space and replicas."""

    path: str
    total_bytes: int
    usable_bytes: int
    partitions: tuple[LogDirPartition, ...] = ()
    error: OdradekError | None = None


class User(NamedTuple):
    """A user with a stored password. `mechanisms` lists the authentication methods with which the password works."""

    name: str
    mechanisms: tuple[str, ...]


class NodeDisconnection(NamedTuple):
    """What one node did for `disconnect_user`."""

    node_id: int
    #: How many connections, streams and console sessions the node closed.
    closed: int
    #: Why the user may still be connected to this node, or "" if the node has closed all connections.
    problem: str


class AccessKey(NamedTuple):
    """A credential with which clients of SQS and SNS log in as `user`. They use `key_id` as AWS_ACCESS_KEY_ID."""

    key_id: str
    user: str
    create_time_ms: int


class DelegationToken(NamedTuple):
    """A temporary credential. A client authenticates as the token's owner by using `token_id` as its user name."""

    token_id: str
    owner: str
    renewers: tuple[str, ...]
    #: When the token expires unless it is renewed.
    expiry_time_ms: int
    #: The time beyond which the token cannot be renewed.
    max_time_ms: int


class Acl(NamedTuple):
    """An access control rule. `Acl("User:alice", "write", "topic", "orders")` lets alice write to the topic orders."""

    principal: str
    #: The action that the rule allows or forbids, in lower case, such as "read", "write" or "describe_configs" (view
    #: settings). "all" covers every action.
    operation: str
    #: What the rule protects: a "topic", a "group" (also a queue), the "cluster", a "transactional_id", a
    #: "delegation_token" (a temporary credential) or a "user" (as the owner of such credentials).
    resource_type: str
    resource_name: str
    #: Whether the rule covers every name that starts with `resource_name`.
    prefixed: bool = False
    #: Whether the rule forbids the operation instead of allowing it.
    deny: bool = False
    #: The client IP address or range that the rule applies to, or `*` for all.
    host: str = "*"


class QuotaEntity(NamedTuple):
    """Whom a quota applies to: a user, a client id, both, or an IP address. An empty string, as in `user=""`, selects
    the default for everyone who has no quota of their own."""

    user: str | None = None
    client_id: str | None = None
    ip: str | None = None


class Quota(NamedTuple):
    """The rate limits of one user, client id or IP address. The keys of `values` name the limits, such as
    `producer_byte_rate` for the bytes per second that a client may write."""

    entity: QuotaEntity
    values: Mapping[str, float]


def group_of(message: group_pb.Group) -> Group:
    kind = enum_text(message, "type")
    return value_of(
        Group,
        message,
        type=kind,
        state=enum_text(message, "state"),
        members=tuple(_member_of(one, kind) for one in message.members),
        rebalances=tuple(map(_rebalance_of, message.rebalances)),
        subtopologies=tuple(value_of(Subtopology, one) for one in message.subtopologies),
    )


def _member_of(message: group_pb.GroupMember, group_type: str) -> GroupMember:
    def tasks(messages: Iterable[group_pb.GroupTask]) -> tuple[GroupTask, ...]:
        return tuple(value_of(GroupTask, one, role=enum_text(one, "role")) for one in messages)

    return value_of(
        GroupMember,
        message,
        is_classic=message.is_classic or group_type == "classic",
        partitions=tuple((tp.topic, tp.partition) for tp in message.partitions),
        target_partitions=tuple((tp.topic, tp.partition) for tp in message.target_partitions),
        tasks=tasks(message.tasks),
        target_tasks=tasks(message.target_tasks),
    )


def _rebalance_of(message: group_pb.Rebalance) -> GroupRebalance:
    moves = tuple(value_of(RebalanceMove, one) for one in message.moves)
    return value_of(GroupRebalance, message, type=enum_text(message, "type"), moves=moves)


def group_offset_of(message: group_pb.GroupOffset) -> GroupOffset:
    lags = {
        name: getattr(message, name) if message.HasField(name) else None for name in ("lag_ms", "lag_records")
    }
    return value_of(GroupOffset, message, **lags)


def transaction_of(message: transaction_pb.TransactionDescription) -> Transaction:
    partitions = tuple((tp.topic, tp.partition) for tp in message.partitions)
    return value_of(Transaction, message, partitions=partitions, state=enum_text(message, "state"))


def cluster_of(message: cluster_pb.GetClusterResponse) -> Cluster:
    nodes = tuple(
        value_of(ClusterNode, node, listeners=tuple(value_of(Listener, one) for one in node.listeners))
        for node in message.nodes
    )
    return value_of(Cluster, message, nodes=nodes)


def status_of(message: cluster_pb.NodeStatus) -> NodeStatus:
    condition = None
    if message.HasField("condition"):
        peers = tuple(value_of(UnreachablePeer, one) for one in message.condition.unreachable_peers)
        condition = value_of(NodeCondition, message.condition, unreachable_peers=peers)
    return value_of(NodeStatus, message, condition=condition)


def quorum_of(message: cluster_pb.GetQuorumResponse) -> Quorum:
    return value_of(Quorum, message, voters=tuple(value_of(QuorumVoter, one) for one in message.voters))


def probe_of(message: cluster_pb.GetQuorumResponse) -> QuorumProbe:
    shards = tuple(value_of(CoordinatorShard, one) for one in message.shards)
    return QuorumProbe(quorum_of(message), tuple(message.unreachable_voters), shards)


def outcome_of(message: cluster_pb.PartitionOutcome) -> PartitionOutcome:
    return value_of(PartitionOutcome, message, error=error_of(message))


def log_dir_of(message: cluster_pb.LogDir) -> LogDir:
    partitions = tuple(value_of(LogDirPartition, one) for one in message.partitions)
    return value_of(LogDir, message, partitions=partitions, error=error_of(message))


def error_of(
    message: cluster_pb.PartitionOutcome | cluster_pb.LogDir | queue_pb.QueuePartition,
) -> OdradekError | None:
    return from_proto(message.error) if message.HasField("error") else None
