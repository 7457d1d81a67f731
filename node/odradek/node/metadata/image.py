"""Defines the metadata image: an immutable view of the cluster's metadata at one index of the metadata log.

Every part of the node reads it without locks or copies. Successive images share their unchanged parts, and equal
partitions are shared too: ten thousand partitions with the same leader and replicas are one object.

Invariants: `topics_by_name` and `topics_by_id` hold the same objects; the partitions of a topic are
numbered 0..n-1 by position; `replicas[0]` is the preferred leader; `isr` is a subset of `replicas`;
`leader` is in `isr` or -1 (nobody can lead); `eligible_leader_replicas` and `isr` have no member in common.

Source: KIP-500 and Kafka's MetadataImage, for the idea.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Final, NamedTuple

from odradek.node.metadata.acl_table import AclTable
from odradek.node.metadata.amqp_policies import AmqpPolicyRecord, PolicyKey, RankedPolicies
from odradek.node.metadata.amqp_tables import (
    AmqpBindingRecord,
    AmqpExchangeRecord,
    BindingIndex,
    BindingKey,
    DeclaredQueueRecord,
)
from odradek.node.metadata.amqp_vhosts import AmqpVhostRecord
from odradek.node.metadata.move_tasks import MoveTasksRecord
from odradek.node.metadata.persistent_map import PersistentMap
from odradek.node.metadata.sns_tables import (
    SnsSubscriptionRecord,
    SnsTopicRecord,
    SubscriptionIndex,
    SubscriptionKey,
)
from odradek.node.metadata.tables import (
    AccessKeyRecord,
    ControllerRecord,
    QuotaEntity,
    QuotaRecord,
    ScramRecord,
    TokenRecord,
)
from odradek.node.metadata.tiers import TierImage, TierKey, is_tiered
from odradek.node.metadata.topic_names import SCHEMAS_CONFIGS
from odradek.proto.schemas import SCHEMAS_TOPIC

NO_LEADER: Final = -1
UNASSIGNED_DIRECTORY: Final = bytes(16)
LOST_DIRECTORY: Final = bytes(15) + b"\x01"
RESTORE_ID: Final = "internal.restore.id"
CLUSTER_NOTES: Final = (95, "")
"""The resource whose configs are the controller's own notes. No request for configs can name its type."""
MIGRATION_NOTES: Final = (98, "")
"""The resource whose configs are the notes of `odradek migrate` and `definitions/once`.

No request for configs can name its type."""
CORDON: Final = "cordoned.log.dirs"
PARTITIONS_PER_STEP: Final = 512
"""How many partitions a cheap loop (under a microsecond each) visits before it yields to the event loop."""


class ResourceType(IntEnum):
    """The kind of resource that a config belongs to, numbered as in Kafka's protocol."""

    TOPIC = 2
    BROKER = 4
    BROKER_LOGGER = 8
    CLIENT_METRICS = 16
    GROUP = 32


ConfigResource = tuple[int, str]
"""Identifies a resource that has configs: its type and name. The BROKER named "" holds the cluster-wide defaults."""

Configs = Mapping[str, str]
"""Configuration values by name, as text. Never changed once in an image."""

NO_CONFIGS: Final[Configs] = {}


class ListenerEndpoint(NamedTuple):
    """The advertised host, port and security protocol of one listener of a broker."""

    host: str
    port: int
    security_protocol: str


@dataclass(frozen=True, slots=True)
class BrokerImage:
    """The registration of one broker. `epoch` is the log index of the registration, `endpoints` is by listener name.
    `directories` has the ids of its usable log directories, `unwritable` those of them that are full or hanging.
    `lease_ms` is how long it may act as a leader after a confirmed heartbeat, 0 until it has reported that."""

    broker_id: int
    epoch: int
    incarnation_id: bytes
    endpoints: Mapping[str, ListenerEndpoint]
    rack: str | None = None
    fenced: bool = False
    in_controlled_shutdown: bool = False
    directories: tuple[bytes, ...] = ()
    lease_ms: int = 0
    unwritable: tuple[bytes, ...] = ()
    coordinator_settings: tuple[str, ...] = ()
    """The group and transaction settings of a broker-only node, as name=value (`coordinator/config`)."""
    first_process_id: int = -1
    """For a further process of `--processes`, the node id of the first one on its host; otherwise -1."""
    has_http: bool = False
    """Whether it has an HTTP listener. False from a release before 0.3.0."""
    default_replication_factor: int = 0
    """That of its settings, or 0 if they name none (`controller/topics/default_replicas`)."""
    sets_min_insync_replicas: bool = False

    @property
    def host_id(self) -> int:
        """The same number for all brokers that run as processes of one host: the node id of the first."""
        return self.broker_id if self.first_process_id < 0 else self.first_process_id

    @property
    def is_active(self) -> bool:
        """Whether the broker may lead partitions and be in an ISR."""
        return not self.fenced and not self.in_controlled_shutdown


Layout = tuple[tuple[int, ...], int, bool]
"""A partition's replicas, its leader, and whether it is being reassigned: all that `PartitionCounts` depends on."""


@dataclass(frozen=True, slots=True)
class PartitionCounts:
    """The numbers of partitions of all topics, so that no reader needs a scan for them.

    The mappings are by broker id, and lack the brokers whose count is 0."""

    total: int = 0
    replicated: int = 0
    """Partitions with more than one replica."""
    offline: int = 0
    """Partitions without a leader."""
    reassigning: int = 0
    replicas: Mapping[int, int] = field(default_factory=dict)
    preferred: Mapping[int, int] = field(default_factory=dict)
    """Partitions whose preferred leader the broker is."""
    displaced: Mapping[int, int] = field(default_factory=dict)
    """Those of `preferred` that the broker does not lead."""
    leaderless: Mapping[int, int] = field(default_factory=dict)
    """Offline partitions that have a replica on the broker."""


class PartitionImage(NamedTuple):
    """The replicas, ISR, leader and epochs of one partition. `directories` has the log directory of each replica. It is
    a tuple, because a failover creates and compares thousands."""

    replicas: tuple[int, ...]
    isr: tuple[int, ...]
    leader: int
    leader_epoch: int = 0
    partition_epoch: int = 0
    directories: tuple[bytes, ...] = ()
    adding_replicas: tuple[int, ...] = ()
    removing_replicas: tuple[int, ...] = ()
    eligible_leader_replicas: tuple[int, ...] = ()
    last_known_elr: tuple[int, ...] = ()
    opening_epoch: int = 0
    """The leader epoch in which a restored topic was opened (`controller/topics/opening_epochs`), or else 0."""

    @property
    def is_reassigning(self) -> bool:
        return bool(self.adding_replicas or self.removing_replicas)

    @property
    def layout(self) -> Layout:
        return self.replicas, self.leader, self.is_reassigning

    def needed_in_sync(self, min_insync_replicas: int) -> int:
        """How large the ISR must be to commit records: the setting, but at most the number of replicas. Those that a
        reassignment adds do not count, or a partition with one replica would stop while it moves."""
        count = len(self.replicas) - len(self.adding_replicas)
        return min(min_insync_replicas or default_min_insync(count), count)


def default_min_insync(replica_count: int) -> int:
    """Return the `min.insync.replicas` of a partition for which neither its topic nor the cluster sets one.

    With a minimum of one, a leader that is left alone would acknowledge records that only its disk has. Two replicas
    keep that minimum, or every restart would stop the writes."""
    return 2 if replica_count >= 3 else 1


def is_under_replicated(partition: PartitionImage) -> bool:
    """Whether a replica is out of the ISR. As in Kafka, those that a reassignment adds do not count."""
    if len(partition.isr) == len(partition.replicas):
        return False
    return any(
        replica not in partition.isr
        for replica in partition.replicas
        if replica not in partition.adding_replicas
    )


def assigned_directory(partition_image: PartitionImage, node_id: int) -> bytes:
    """Return the id of the log directory that the metadata names for a node's replica of a partition."""
    if not partition_image.directories:
        return UNASSIGNED_DIRECTORY
    return partition_image.directories[partition_image.replicas.index(node_id)]


class TopicImage:
    """The immutable metadata of one topic. It is hashed by its id, so that a large topic is a cheap key."""

    __slots__ = ("name", "partitions", "topic_id")

    def __init__(self, name: str, topic_id: bytes, partitions: tuple[PartitionImage, ...]) -> None:
        self.name = name
        self.topic_id = topic_id
        self.partitions = partitions

    def fewest_replicas(self) -> int:
        """Return the smallest number of replicas of a partition, without those that a reassignment adds."""
        return min((len(one.replicas) - len(one.adding_replicas) for one in self.partitions), default=1)

    def __eq__(self, other: object) -> bool:
        return self is other or (
            isinstance(other, TopicImage)
            and self.topic_id == other.topic_id
            and self.name == other.name
            and self.partitions == other.partitions
        )

    def __hash__(self) -> int:
        return hash(self.topic_id)

    def __repr__(self) -> str:
        return f"TopicImage({self.name!r}, {self.topic_id.hex()}, {len(self.partitions)} partitions)"


@dataclass(frozen=True, slots=True)
class MetadataImage:
    """All committed metadata of the cluster, as of the entry `applied_index` of the metadata log.

    `next_producer_id` is the first id no broker has been given. The maps of ACLs, users, tokens and quotas stay the
    same object until they change. `has_had_scram_users` stays true when the last user is deleted. Read
    `predates_http_api` through the function of that name in `controller/features`."""

    applied_index: int = 0
    cluster_id: str = ""
    brokers: Mapping[int, BrokerImage] = field(default_factory=dict)
    topics_by_name: PersistentMap[str, TopicImage] = field(default_factory=PersistentMap)
    topics_by_id: PersistentMap[bytes, TopicImage] = field(default_factory=PersistentMap)
    configs: PersistentMap[ConfigResource, Configs] = field(default_factory=PersistentMap)
    collisions: PersistentMap[str, tuple[str, ...]] = field(default_factory=PersistentMap)
    next_producer_id: int = 0
    features: Mapping[str, int] = field(default_factory=dict)
    data_level: int = 0
    """The level of `odradek.data.version` in `features` (`metadata/data_levels`)."""
    partition_counts: PartitionCounts = PartitionCounts()
    acls: AclTable = field(default_factory=PersistentMap)
    scram: PersistentMap[str, ScramRecord] = field(default_factory=PersistentMap)
    has_had_scram_users: bool = False
    predates_http_api: bool = False
    tokens: PersistentMap[str, TokenRecord] = field(default_factory=PersistentMap)
    access_keys: PersistentMap[str, AccessKeyRecord] = field(default_factory=PersistentMap)
    quotas: PersistentMap[QuotaEntity, QuotaRecord] = field(default_factory=PersistentMap)
    controllers: PersistentMap[int, ControllerRecord] = field(default_factory=PersistentMap)
    declared_queues: PersistentMap[str, DeclaredQueueRecord] = field(default_factory=PersistentMap)
    amqp_exchanges: PersistentMap[str, AmqpExchangeRecord] = field(default_factory=PersistentMap)
    amqp_bindings: PersistentMap[BindingKey, AmqpBindingRecord] = field(default_factory=PersistentMap)
    amqp_binding_index: BindingIndex = field(default_factory=PersistentMap)
    amqp_policies: PersistentMap[PolicyKey, AmqpPolicyRecord] = field(default_factory=PersistentMap)
    amqp_ranked_policies: RankedPolicies = field(default_factory=dict)
    amqp_vhosts: PersistentMap[str, AmqpVhostRecord] = field(default_factory=PersistentMap)
    move_tasks: PersistentMap[str, MoveTasksRecord] = field(default_factory=PersistentMap)
    sns_topics: PersistentMap[str, SnsTopicRecord] = field(default_factory=PersistentMap)
    sns_subscriptions: PersistentMap[SubscriptionKey, SnsSubscriptionRecord] = field(
        default_factory=PersistentMap
    )
    sns_subscription_index: SubscriptionIndex = field(default_factory=PersistentMap)
    sns_fifo_sources: PersistentMap[str, int] = field(default_factory=PersistentMap)
    """How many FIFO topics each standard queue subscribes to, by its key. It deduplicates in their place."""
    remote_storage_url: str = ""
    """The store that the brokers have probed last. It binds them only while a topic has tiers (`url_in_use`)."""
    store_mark: bytes = b""
    """The id in the name of that store's mark, once a broker has written it (`tiers/marked_store`)."""
    tiers: PersistentMap[TierKey, TierImage] = field(default_factory=PersistentMap)

    @property
    def partition_count(self) -> int:
        return self.partition_counts.total

    def topic(self, name: str) -> TopicImage | None:
        return self.topics_by_name.get(name)

    def declared_queue_of(self, name: str) -> DeclaredQueueRecord | None:
        """The declared queue, of AMQP or SQS, to which the topic or the share group of this name belongs."""
        queue = self.declared_queues.get(name)
        return None if queue is None or queue.target_topic else queue

    @property
    def has_schemas(self) -> bool:
        """Whether the registry's topic is in service: neither half restored, nor a client's from before 0.4.0."""
        configs = self.config(ResourceType.TOPIC, SCHEMAS_TOPIC)
        return SCHEMAS_CONFIGS.items() <= configs.items() and not configs.get(RESTORE_ID)

    def is_being_restored(self, topic: str) -> bool:
        return bool(self.config(ResourceType.TOPIC, topic).get(RESTORE_ID))

    def is_tiered(self, topic: str) -> bool:
        return is_tiered(self.config(ResourceType.TOPIC, topic))

    def url_in_use(self) -> str:
        """The URL of the store if any topic has tiered storage, or else "". It may look at all configs."""
        is_used = bool(self.remote_storage_url) and any(map(is_tiered, self.configs.values()))
        return self.remote_storage_url if is_used else ""

    def needs_store(self) -> bool:
        """Whether a topic has tiered storage, or objects wait for their deletion."""
        return bool(self.tiers or self.url_in_use())

    def assignable_topic(self, name: str) -> TopicImage | None:
        """A topic, unless it is being restored: a member would begin before its group's offsets are back."""
        return None if self.is_being_restored(name) else self.topics_by_name.get(name)

    def partition(self, topic: str, partition: int) -> PartitionImage | None:
        image = self.topics_by_name.get(topic)
        if image is None or not 0 <= partition < len(image.partitions):
            return None
        return image.partitions[partition]

    def config(self, resource_type: int, name: str) -> Configs:
        """The dynamic configuration of one resource; empty where there is none."""
        return self.configs.get((resource_type, name), NO_CONFIGS)

    def coordinator_settings(self) -> Configs:
        """The group and transaction settings of the broker-only node that registered last with any."""
        registered = (broker for broker in self.brokers.values() if broker.coordinator_settings)
        last = max(registered, key=lambda broker: broker.epoch, default=None)
        return dict(text.partition("=")[::2] for text in last.coordinator_settings) if last else NO_CONFIGS

    def directory_of(self, node_id: int) -> bytes:
        """The id of a node's metadata directory, or of its first log directory if no controller has registered."""
        if (row := self.controllers.get(node_id)) is not None:
            return row.directory_id
        broker = self.brokers.get(node_id)
        return broker.directories[0] if broker is not None and broker.directories else UNASSIGNED_DIRECTORY

    def is_cordoned(self, broker_id: int) -> bool:
        """Whether a broker is to get no new replicas, because its dynamic `cordoned.log.dirs` is * (KIP-1066)."""
        return self.config(ResourceType.BROKER, str(broker_id)).get(CORDON, "").strip() == "*"

    def host_of(self, broker_id: int) -> int:
        """The `host_id` of a broker. One that is not registered counts as a host of its own."""
        broker = self.brokers.get(broker_id)
        return broker_id if broker is None else broker.host_id

    @property
    def live_brokers(self) -> list[BrokerImage]:
        """The unfenced brokers, sorted by id."""
        return [broker for _, broker in sorted(self.brokers.items()) if not broker.fenced]


EMPTY_IMAGE: Final = MetadataImage()


def collision_key(topic: str) -> str:
    """Return the key that no two topics may share, because metric names cannot tell '.' from '_'."""
    return topic.replace(".", "_")


def may_collide(topic: str) -> bool:
    return "." in topic or "_" in topic
