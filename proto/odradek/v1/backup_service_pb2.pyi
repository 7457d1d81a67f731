from odradek.v1 import security_service_pb2 as _security_service_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ClusterSnapshot(_message.Message):
    __slots__ = ("cluster_id", "time_ms", "topics", "topic_defaults", "settings", "groups", "queue_notes", "amqp", "aws", "users", "acls", "quotas", "next_producer_id", "last_transactions", "packed_commits", "host_count", "has_authorizer", "producer_expiration_ms", "offline_topics", "migration_notes", "node_settings", "has_tiered_storage")
    class TopicDefaultsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class LastTransactionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: int
        def __init__(self, key: _Optional[int] = ..., value: _Optional[int] = ...) -> None: ...
    class MigrationNotesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class NodeSettingsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_DEFAULTS_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    QUEUE_NOTES_FIELD_NUMBER: _ClassVar[int]
    AMQP_FIELD_NUMBER: _ClassVar[int]
    AWS_FIELD_NUMBER: _ClassVar[int]
    USERS_FIELD_NUMBER: _ClassVar[int]
    ACLS_FIELD_NUMBER: _ClassVar[int]
    QUOTAS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    LAST_TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    PACKED_COMMITS_FIELD_NUMBER: _ClassVar[int]
    HOST_COUNT_FIELD_NUMBER: _ClassVar[int]
    HAS_AUTHORIZER_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EXPIRATION_MS_FIELD_NUMBER: _ClassVar[int]
    OFFLINE_TOPICS_FIELD_NUMBER: _ClassVar[int]
    MIGRATION_NOTES_FIELD_NUMBER: _ClassVar[int]
    NODE_SETTINGS_FIELD_NUMBER: _ClassVar[int]
    HAS_TIERED_STORAGE_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    time_ms: int
    topics: _containers.RepeatedCompositeFieldContainer[TopicSnapshot]
    topic_defaults: _containers.ScalarMap[str, str]
    settings: _containers.RepeatedCompositeFieldContainer[ResourceSettings]
    groups: _containers.RepeatedCompositeFieldContainer[GroupSnapshot]
    queue_notes: QueueNotes
    amqp: AmqpSnapshot
    aws: AwsSnapshot
    users: _containers.RepeatedCompositeFieldContainer[UserSnapshot]
    acls: _containers.RepeatedCompositeFieldContainer[_security_service_pb2.Acl]
    quotas: _containers.RepeatedCompositeFieldContainer[_security_service_pb2.Quota]
    next_producer_id: int
    last_transactions: _containers.ScalarMap[int, int]
    packed_commits: _containers.RepeatedScalarFieldContainer[bytes]
    host_count: int
    has_authorizer: bool
    producer_expiration_ms: int
    offline_topics: _containers.RepeatedCompositeFieldContainer[TopicSnapshot]
    migration_notes: _containers.ScalarMap[str, str]
    node_settings: _containers.ScalarMap[str, str]
    has_tiered_storage: bool
    def __init__(self, cluster_id: _Optional[str] = ..., time_ms: _Optional[int] = ..., topics: _Optional[_Iterable[_Union[TopicSnapshot, _Mapping]]] = ..., topic_defaults: _Optional[_Mapping[str, str]] = ..., settings: _Optional[_Iterable[_Union[ResourceSettings, _Mapping]]] = ..., groups: _Optional[_Iterable[_Union[GroupSnapshot, _Mapping]]] = ..., queue_notes: _Optional[_Union[QueueNotes, _Mapping]] = ..., amqp: _Optional[_Union[AmqpSnapshot, _Mapping]] = ..., aws: _Optional[_Union[AwsSnapshot, _Mapping]] = ..., users: _Optional[_Iterable[_Union[UserSnapshot, _Mapping]]] = ..., acls: _Optional[_Iterable[_Union[_security_service_pb2.Acl, _Mapping]]] = ..., quotas: _Optional[_Iterable[_Union[_security_service_pb2.Quota, _Mapping]]] = ..., next_producer_id: _Optional[int] = ..., last_transactions: _Optional[_Mapping[int, int]] = ..., packed_commits: _Optional[_Iterable[bytes]] = ..., host_count: _Optional[int] = ..., has_authorizer: _Optional[bool] = ..., producer_expiration_ms: _Optional[int] = ..., offline_topics: _Optional[_Iterable[_Union[TopicSnapshot, _Mapping]]] = ..., migration_notes: _Optional[_Mapping[str, str]] = ..., node_settings: _Optional[_Mapping[str, str]] = ..., has_tiered_storage: _Optional[bool] = ...) -> None: ...

class TopicSnapshot(_message.Message):
    __slots__ = ("name", "topic_id", "replication_factor", "configs", "partitions")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: bytes
    replication_factor: int
    configs: _containers.ScalarMap[str, str]
    partitions: _containers.RepeatedCompositeFieldContainer[PartitionSnapshot]
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., replication_factor: _Optional[int] = ..., configs: _Optional[_Mapping[str, str]] = ..., partitions: _Optional[_Iterable[_Union[PartitionSnapshot, _Mapping]]] = ...) -> None: ...

class PartitionSnapshot(_message.Message):
    __slots__ = ("log_start_offset", "high_watermark", "leader_epoch", "leader_run_id", "compaction_id", "stored_end_offset", "last_object_id")
    LOG_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    LEADER_RUN_ID_FIELD_NUMBER: _ClassVar[int]
    COMPACTION_ID_FIELD_NUMBER: _ClassVar[int]
    STORED_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_OBJECT_ID_FIELD_NUMBER: _ClassVar[int]
    log_start_offset: int
    high_watermark: int
    leader_epoch: int
    leader_run_id: int
    compaction_id: int
    stored_end_offset: int
    last_object_id: int
    def __init__(self, log_start_offset: _Optional[int] = ..., high_watermark: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., leader_run_id: _Optional[int] = ..., compaction_id: _Optional[int] = ..., stored_end_offset: _Optional[int] = ..., last_object_id: _Optional[int] = ...) -> None: ...

class ResourceSettings(_message.Message):
    __slots__ = ("resource_type", "name", "values")
    class ValuesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    RESOURCE_TYPE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    VALUES_FIELD_NUMBER: _ClassVar[int]
    resource_type: int
    name: str
    values: _containers.ScalarMap[str, str]
    def __init__(self, resource_type: _Optional[int] = ..., name: _Optional[str] = ..., values: _Optional[_Mapping[str, str]] = ...) -> None: ...

class GroupSnapshot(_message.Message):
    __slots__ = ("group_id", "is_share_group", "partitions", "has_members")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    IS_SHARE_GROUP_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    HAS_MEMBERS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    is_share_group: bool
    partitions: _containers.RepeatedCompositeFieldContainer[GroupPartitionSnapshot]
    has_members: bool
    def __init__(self, group_id: _Optional[str] = ..., is_share_group: _Optional[bool] = ..., partitions: _Optional[_Iterable[_Union[GroupPartitionSnapshot, _Mapping]]] = ..., has_members: _Optional[bool] = ...) -> None: ...

class GroupPartitionSnapshot(_message.Message):
    __slots__ = ("topic", "partition", "offset", "metadata", "share_state", "dead_letter_topics", "finished_from")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SHARE_STATE_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_TOPICS_FIELD_NUMBER: _ClassVar[int]
    FINISHED_FROM_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    metadata: str
    share_state: bytes
    dead_letter_topics: _containers.RepeatedScalarFieldContainer[str]
    finished_from: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., metadata: _Optional[str] = ..., share_state: _Optional[bytes] = ..., dead_letter_topics: _Optional[_Iterable[str]] = ..., finished_from: _Optional[int] = ...) -> None: ...

class QueueNotes(_message.Message):
    __slots__ = ("deleted_queues", "awaited_topics", "inherited_limits")
    DELETED_QUEUES_FIELD_NUMBER: _ClassVar[int]
    AWAITED_TOPICS_FIELD_NUMBER: _ClassVar[int]
    INHERITED_LIMITS_FIELD_NUMBER: _ClassVar[int]
    deleted_queues: _containers.RepeatedCompositeFieldContainer[GroupSnapshot]
    awaited_topics: _containers.RepeatedCompositeFieldContainer[AwaitedTopicSnapshot]
    inherited_limits: _containers.RepeatedCompositeFieldContainer[ResourceSettings]
    def __init__(self, deleted_queues: _Optional[_Iterable[_Union[GroupSnapshot, _Mapping]]] = ..., awaited_topics: _Optional[_Iterable[_Union[AwaitedTopicSnapshot, _Mapping]]] = ..., inherited_limits: _Optional[_Iterable[_Union[ResourceSettings, _Mapping]]] = ...) -> None: ...

class AwaitedTopicSnapshot(_message.Message):
    __slots__ = ("topic", "queue", "configs")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    queue: str
    configs: _containers.ScalarMap[str, str]
    def __init__(self, topic: _Optional[str] = ..., queue: _Optional[str] = ..., configs: _Optional[_Mapping[str, str]] = ...) -> None: ...

class AmqpSnapshot(_message.Message):
    __slots__ = ("exchanges", "queues", "bindings", "policies", "vhosts")
    EXCHANGES_FIELD_NUMBER: _ClassVar[int]
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    BINDINGS_FIELD_NUMBER: _ClassVar[int]
    POLICIES_FIELD_NUMBER: _ClassVar[int]
    VHOSTS_FIELD_NUMBER: _ClassVar[int]
    exchanges: _containers.RepeatedCompositeFieldContainer[AmqpExchangeSnapshot]
    queues: _containers.RepeatedCompositeFieldContainer[AmqpQueueSnapshot]
    bindings: _containers.RepeatedCompositeFieldContainer[AmqpBindingSnapshot]
    policies: _containers.RepeatedCompositeFieldContainer[AmqpPolicySnapshot]
    vhosts: _containers.RepeatedCompositeFieldContainer[AmqpVhostSnapshot]
    def __init__(self, exchanges: _Optional[_Iterable[_Union[AmqpExchangeSnapshot, _Mapping]]] = ..., queues: _Optional[_Iterable[_Union[AmqpQueueSnapshot, _Mapping]]] = ..., bindings: _Optional[_Iterable[_Union[AmqpBindingSnapshot, _Mapping]]] = ..., policies: _Optional[_Iterable[_Union[AmqpPolicySnapshot, _Mapping]]] = ..., vhosts: _Optional[_Iterable[_Union[AmqpVhostSnapshot, _Mapping]]] = ...) -> None: ...

class AmqpVhostSnapshot(_message.Message):
    __slots__ = ("name", "description", "tags", "default_queue_type")
    NAME_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    DEFAULT_QUEUE_TYPE_FIELD_NUMBER: _ClassVar[int]
    name: str
    description: str
    tags: _containers.RepeatedScalarFieldContainer[str]
    default_queue_type: str
    def __init__(self, name: _Optional[str] = ..., description: _Optional[str] = ..., tags: _Optional[_Iterable[str]] = ..., default_queue_type: _Optional[str] = ...) -> None: ...

class AmqpPolicySnapshot(_message.Message):
    __slots__ = ("vhost", "name", "pattern", "apply_to", "priority", "definition", "principal", "client_host", "author_allowed", "author_denied")
    VHOST_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    APPLY_TO_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    CLIENT_HOST_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_ALLOWED_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_DENIED_FIELD_NUMBER: _ClassVar[int]
    vhost: str
    name: str
    pattern: str
    apply_to: str
    priority: int
    definition: str
    principal: str
    client_host: str
    author_allowed: _containers.RepeatedScalarFieldContainer[str]
    author_denied: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, vhost: _Optional[str] = ..., name: _Optional[str] = ..., pattern: _Optional[str] = ..., apply_to: _Optional[str] = ..., priority: _Optional[int] = ..., definition: _Optional[str] = ..., principal: _Optional[str] = ..., client_host: _Optional[str] = ..., author_allowed: _Optional[_Iterable[str]] = ..., author_denied: _Optional[_Iterable[str]] = ...) -> None: ...

class AmqpExchangeSnapshot(_message.Message):
    __slots__ = ("key", "vhost", "name", "kind", "is_durable", "is_auto_delete", "is_internal", "arguments")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VHOST_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    IS_DURABLE_FIELD_NUMBER: _ClassVar[int]
    IS_AUTO_DELETE_FIELD_NUMBER: _ClassVar[int]
    IS_INTERNAL_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    key: str
    vhost: str
    name: str
    kind: str
    is_durable: bool
    is_auto_delete: bool
    is_internal: bool
    arguments: bytes
    def __init__(self, key: _Optional[str] = ..., vhost: _Optional[str] = ..., name: _Optional[str] = ..., kind: _Optional[str] = ..., is_durable: _Optional[bool] = ..., is_auto_delete: _Optional[bool] = ..., is_internal: _Optional[bool] = ..., arguments: _Optional[bytes] = ...) -> None: ...

class AmqpQueueSnapshot(_message.Message):
    __slots__ = ("key", "vhost", "name", "is_durable", "is_auto_delete", "arguments", "has_dead_letters", "principal", "client_host", "target_topic", "target_group", "declarer_allowed", "declarer_denied", "policy")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VHOST_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    IS_DURABLE_FIELD_NUMBER: _ClassVar[int]
    IS_AUTO_DELETE_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    HAS_DEAD_LETTERS_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    CLIENT_HOST_FIELD_NUMBER: _ClassVar[int]
    TARGET_TOPIC_FIELD_NUMBER: _ClassVar[int]
    TARGET_GROUP_FIELD_NUMBER: _ClassVar[int]
    DECLARER_ALLOWED_FIELD_NUMBER: _ClassVar[int]
    DECLARER_DENIED_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    key: str
    vhost: str
    name: str
    is_durable: bool
    is_auto_delete: bool
    arguments: bytes
    has_dead_letters: bool
    principal: str
    client_host: str
    target_topic: str
    target_group: str
    declarer_allowed: _containers.RepeatedScalarFieldContainer[str]
    declarer_denied: _containers.RepeatedScalarFieldContainer[str]
    policy: str
    def __init__(self, key: _Optional[str] = ..., vhost: _Optional[str] = ..., name: _Optional[str] = ..., is_durable: _Optional[bool] = ..., is_auto_delete: _Optional[bool] = ..., arguments: _Optional[bytes] = ..., has_dead_letters: _Optional[bool] = ..., principal: _Optional[str] = ..., client_host: _Optional[str] = ..., target_topic: _Optional[str] = ..., target_group: _Optional[str] = ..., declarer_allowed: _Optional[_Iterable[str]] = ..., declarer_denied: _Optional[_Iterable[str]] = ..., policy: _Optional[str] = ...) -> None: ...

class AmqpBindingSnapshot(_message.Message):
    __slots__ = ("source", "destination", "is_to_exchange", "routing_key", "arguments", "is_of_subscriber")
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    IS_TO_EXCHANGE_FIELD_NUMBER: _ClassVar[int]
    ROUTING_KEY_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    IS_OF_SUBSCRIBER_FIELD_NUMBER: _ClassVar[int]
    source: str
    destination: str
    is_to_exchange: bool
    routing_key: str
    arguments: bytes
    is_of_subscriber: bool
    def __init__(self, source: _Optional[str] = ..., destination: _Optional[str] = ..., is_to_exchange: _Optional[bool] = ..., routing_key: _Optional[str] = ..., arguments: _Optional[bytes] = ..., is_of_subscriber: _Optional[bool] = ...) -> None: ...

class UserSnapshot(_message.Message):
    __slots__ = ("name", "credentials", "access_keys")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    ACCESS_KEYS_FIELD_NUMBER: _ClassVar[int]
    name: str
    credentials: _containers.RepeatedCompositeFieldContainer[ScramCredential]
    access_keys: _containers.RepeatedCompositeFieldContainer[_security_service_pb2.AccessKey]
    def __init__(self, name: _Optional[str] = ..., credentials: _Optional[_Iterable[_Union[ScramCredential, _Mapping]]] = ..., access_keys: _Optional[_Iterable[_Union[_security_service_pb2.AccessKey, _Mapping]]] = ...) -> None: ...

class ScramCredential(_message.Message):
    __slots__ = ("mechanism", "iterations", "salt", "stored_key", "server_key")
    MECHANISM_FIELD_NUMBER: _ClassVar[int]
    ITERATIONS_FIELD_NUMBER: _ClassVar[int]
    SALT_FIELD_NUMBER: _ClassVar[int]
    STORED_KEY_FIELD_NUMBER: _ClassVar[int]
    SERVER_KEY_FIELD_NUMBER: _ClassVar[int]
    mechanism: str
    iterations: int
    salt: bytes
    stored_key: bytes
    server_key: bytes
    def __init__(self, mechanism: _Optional[str] = ..., iterations: _Optional[int] = ..., salt: _Optional[bytes] = ..., stored_key: _Optional[bytes] = ..., server_key: _Optional[bytes] = ...) -> None: ...

class GetSnapshotRequest(_message.Message):
    def _response(self) -> GetSnapshotResponse: ...
    __slots__ = ("allow_offline",)
    ALLOW_OFFLINE_FIELD_NUMBER: _ClassVar[int]
    allow_offline: bool
    def __init__(self, allow_offline: _Optional[bool] = ...) -> None: ...

class GetSnapshotResponse(_message.Message):
    __slots__ = ("snapshot",)
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    snapshot: ClusterSnapshot
    def __init__(self, snapshot: _Optional[_Union[ClusterSnapshot, _Mapping]] = ...) -> None: ...

class ReserveProducerIdsRequest(_message.Message):
    def _response(self) -> ReserveProducerIdsResponse: ...
    __slots__ = ("count",)
    COUNT_FIELD_NUMBER: _ClassVar[int]
    count: int
    def __init__(self, count: _Optional[int] = ...) -> None: ...

class ReserveProducerIdsResponse(_message.Message):
    __slots__ = ("first_producer_id",)
    FIRST_PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    first_producer_id: int
    def __init__(self, first_producer_id: _Optional[int] = ...) -> None: ...

class RestoreRecordsRequest(_message.Message):
    def _response(self) -> RestoreRecordsResponse: ...
    __slots__ = ("topic", "partition", "restore_id", "record_batches")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    RESTORE_ID_FIELD_NUMBER: _ClassVar[int]
    RECORD_BATCHES_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    restore_id: str
    record_batches: bytes
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., restore_id: _Optional[str] = ..., record_batches: _Optional[bytes] = ...) -> None: ...

class RestoreRecordsResponse(_message.Message):
    __slots__ = ("log_end_offset", "open_transactions")
    LOG_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    OPEN_TRANSACTIONS_FIELD_NUMBER: _ClassVar[int]
    log_end_offset: int
    open_transactions: _containers.RepeatedCompositeFieldContainer[OpenTransaction]
    def __init__(self, log_end_offset: _Optional[int] = ..., open_transactions: _Optional[_Iterable[_Union[OpenTransaction, _Mapping]]] = ...) -> None: ...

class OpenTransaction(_message.Message):
    __slots__ = ("producer_id", "producer_epoch")
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    producer_id: int
    producer_epoch: int
    def __init__(self, producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ...) -> None: ...

class RaiseLeaderEpochsRequest(_message.Message):
    def _response(self) -> RaiseLeaderEpochsResponse: ...
    __slots__ = ("topics",)
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[RestoredTopicEpoch]
    def __init__(self, topics: _Optional[_Iterable[_Union[RestoredTopicEpoch, _Mapping]]] = ...) -> None: ...

class RestoredTopicEpoch(_message.Message):
    __slots__ = ("name", "restore_id", "source_leader_epoch")
    NAME_FIELD_NUMBER: _ClassVar[int]
    RESTORE_ID_FIELD_NUMBER: _ClassVar[int]
    SOURCE_LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    name: str
    restore_id: str
    source_leader_epoch: int
    def __init__(self, name: _Optional[str] = ..., restore_id: _Optional[str] = ..., source_leader_epoch: _Optional[int] = ...) -> None: ...

class RaiseLeaderEpochsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RestoreGroupRequest(_message.Message):
    def _response(self) -> RestoreGroupResponse: ...
    __slots__ = ("group", "omitted_letters", "only_while_restoring")
    GROUP_FIELD_NUMBER: _ClassVar[int]
    OMITTED_LETTERS_FIELD_NUMBER: _ClassVar[int]
    ONLY_WHILE_RESTORING_FIELD_NUMBER: _ClassVar[int]
    group: GroupSnapshot
    omitted_letters: _containers.RepeatedCompositeFieldContainer[OmittedDeadLetter]
    only_while_restoring: bool
    def __init__(self, group: _Optional[_Union[GroupSnapshot, _Mapping]] = ..., omitted_letters: _Optional[_Iterable[_Union[OmittedDeadLetter, _Mapping]]] = ..., only_while_restoring: _Optional[bool] = ...) -> None: ...

class OmittedDeadLetter(_message.Message):
    __slots__ = ("series", "offset")
    SERIES_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    series: int
    offset: int
    def __init__(self, series: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class RestoreGroupResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RestoreQueueNotesRequest(_message.Message):
    def _response(self) -> RestoreQueueNotesResponse: ...
    __slots__ = ("notes",)
    NOTES_FIELD_NUMBER: _ClassVar[int]
    notes: QueueNotes
    def __init__(self, notes: _Optional[_Union[QueueNotes, _Mapping]] = ...) -> None: ...

class RestoreQueueNotesResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RestoreAmqpRequest(_message.Message):
    def _response(self) -> RestoreAmqpResponse: ...
    __slots__ = ("amqp",)
    AMQP_FIELD_NUMBER: _ClassVar[int]
    amqp: AmqpSnapshot
    def __init__(self, amqp: _Optional[_Union[AmqpSnapshot, _Mapping]] = ...) -> None: ...

class RestoreAmqpResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AwsSnapshot(_message.Message):
    __slots__ = ("queues", "topics", "subscriptions")
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTIONS_FIELD_NUMBER: _ClassVar[int]
    queues: _containers.RepeatedCompositeFieldContainer[SqsQueueSnapshot]
    topics: _containers.RepeatedCompositeFieldContainer[SnsTopicSnapshot]
    subscriptions: _containers.RepeatedCompositeFieldContainer[SnsSubscriptionSnapshot]
    def __init__(self, queues: _Optional[_Iterable[_Union[SqsQueueSnapshot, _Mapping]]] = ..., topics: _Optional[_Iterable[_Union[SnsTopicSnapshot, _Mapping]]] = ..., subscriptions: _Optional[_Iterable[_Union[SnsSubscriptionSnapshot, _Mapping]]] = ...) -> None: ...

class SqsQueueSnapshot(_message.Message):
    __slots__ = ("name", "attributes", "tags", "create_time_ms", "change_time_ms", "principal", "client_host")
    class AttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class TagsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    CREATE_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    CHANGE_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    CLIENT_HOST_FIELD_NUMBER: _ClassVar[int]
    name: str
    attributes: _containers.ScalarMap[str, str]
    tags: _containers.ScalarMap[str, str]
    create_time_ms: int
    change_time_ms: int
    principal: str
    client_host: str
    def __init__(self, name: _Optional[str] = ..., attributes: _Optional[_Mapping[str, str]] = ..., tags: _Optional[_Mapping[str, str]] = ..., create_time_ms: _Optional[int] = ..., change_time_ms: _Optional[int] = ..., principal: _Optional[str] = ..., client_host: _Optional[str] = ...) -> None: ...

class SnsTopicSnapshot(_message.Message):
    __slots__ = ("name", "attributes", "tags", "create_time_ms")
    class AttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class TagsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    CREATE_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    name: str
    attributes: _containers.ScalarMap[str, str]
    tags: _containers.ScalarMap[str, str]
    create_time_ms: int
    def __init__(self, name: _Optional[str] = ..., attributes: _Optional[_Mapping[str, str]] = ..., tags: _Optional[_Mapping[str, str]] = ..., create_time_ms: _Optional[int] = ...) -> None: ...

class SnsSubscriptionSnapshot(_message.Message):
    __slots__ = ("topic", "subscription_id", "endpoint", "attributes", "principal", "client_host", "known_creators", "subscriber")
    class AttributesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class KnownCreatorsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTION_ID_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    CLIENT_HOST_FIELD_NUMBER: _ClassVar[int]
    KNOWN_CREATORS_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIBER_FIELD_NUMBER: _ClassVar[int]
    topic: str
    subscription_id: str
    endpoint: str
    attributes: _containers.ScalarMap[str, str]
    principal: str
    client_host: str
    known_creators: _containers.ScalarMap[str, str]
    subscriber: str
    def __init__(self, topic: _Optional[str] = ..., subscription_id: _Optional[str] = ..., endpoint: _Optional[str] = ..., attributes: _Optional[_Mapping[str, str]] = ..., principal: _Optional[str] = ..., client_host: _Optional[str] = ..., known_creators: _Optional[_Mapping[str, str]] = ..., subscriber: _Optional[str] = ...) -> None: ...

class RestoreAwsRequest(_message.Message):
    def _response(self) -> RestoreAwsResponse: ...
    __slots__ = ("aws",)
    AWS_FIELD_NUMBER: _ClassVar[int]
    aws: AwsSnapshot
    def __init__(self, aws: _Optional[_Union[AwsSnapshot, _Mapping]] = ...) -> None: ...

class RestoreAwsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RestoreSettingsRequest(_message.Message):
    def _response(self) -> RestoreSettingsResponse: ...
    __slots__ = ("resources", "keep_others")
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    KEEP_OTHERS_FIELD_NUMBER: _ClassVar[int]
    resources: _containers.RepeatedCompositeFieldContainer[ResourceSettings]
    keep_others: bool
    def __init__(self, resources: _Optional[_Iterable[_Union[ResourceSettings, _Mapping]]] = ..., keep_others: _Optional[bool] = ...) -> None: ...

class RestoreSettingsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RestoreSchemasRequest(_message.Message):
    def _response(self) -> RestoreSchemasResponse: ...
    __slots__ = ("end_offset", "subjects", "all_subjects", "used_ids", "validate_only")
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    SUBJECTS_FIELD_NUMBER: _ClassVar[int]
    ALL_SUBJECTS_FIELD_NUMBER: _ClassVar[int]
    USED_IDS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    end_offset: int
    subjects: _containers.RepeatedScalarFieldContainer[str]
    all_subjects: bool
    used_ids: _containers.RepeatedScalarFieldContainer[bytes]
    validate_only: bool
    def __init__(self, end_offset: _Optional[int] = ..., subjects: _Optional[_Iterable[str]] = ..., all_subjects: _Optional[bool] = ..., used_ids: _Optional[_Iterable[bytes]] = ..., validate_only: _Optional[bool] = ...) -> None: ...

class RestoreSchemasResponse(_message.Message):
    __slots__ = ("subjects", "deleted_ids")
    SUBJECTS_FIELD_NUMBER: _ClassVar[int]
    DELETED_IDS_FIELD_NUMBER: _ClassVar[int]
    subjects: _containers.RepeatedScalarFieldContainer[str]
    deleted_ids: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, subjects: _Optional[_Iterable[str]] = ..., deleted_ids: _Optional[_Iterable[bytes]] = ...) -> None: ...

class RestoreUsersRequest(_message.Message):
    def _response(self) -> RestoreUsersResponse: ...
    __slots__ = ("users",)
    USERS_FIELD_NUMBER: _ClassVar[int]
    users: _containers.RepeatedCompositeFieldContainer[UserSnapshot]
    def __init__(self, users: _Optional[_Iterable[_Union[UserSnapshot, _Mapping]]] = ...) -> None: ...

class RestoreUsersResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class TransactionCommit(_message.Message):
    __slots__ = ("transactional_id", "producer_id", "producer_epoch", "number", "may_be_bumped")
    TRANSACTIONAL_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    MAY_BE_BUMPED_FIELD_NUMBER: _ClassVar[int]
    transactional_id: str
    producer_id: int
    producer_epoch: int
    number: int
    may_be_bumped: bool
    def __init__(self, transactional_id: _Optional[str] = ..., producer_id: _Optional[int] = ..., producer_epoch: _Optional[int] = ..., number: _Optional[int] = ..., may_be_bumped: _Optional[bool] = ...) -> None: ...

class TransactionCommits(_message.Message):
    __slots__ = ("commits",)
    COMMITS_FIELD_NUMBER: _ClassVar[int]
    commits: _containers.RepeatedCompositeFieldContainer[TransactionCommit]
    def __init__(self, commits: _Optional[_Iterable[_Union[TransactionCommit, _Mapping]]] = ...) -> None: ...

class RestoreCommitsRequest(_message.Message):
    def _response(self) -> RestoreCommitsResponse: ...
    __slots__ = ("commits", "replaces")
    COMMITS_FIELD_NUMBER: _ClassVar[int]
    REPLACES_FIELD_NUMBER: _ClassVar[int]
    commits: _containers.RepeatedCompositeFieldContainer[TransactionCommit]
    replaces: bool
    def __init__(self, commits: _Optional[_Iterable[_Union[TransactionCommit, _Mapping]]] = ..., replaces: _Optional[bool] = ...) -> None: ...

class RestoreCommitsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class SetMigrationNotesRequest(_message.Message):
    def _response(self) -> SetMigrationNotesResponse: ...
    __slots__ = ("notes",)
    class NotesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NOTES_FIELD_NUMBER: _ClassVar[int]
    notes: _containers.ScalarMap[str, str]
    def __init__(self, notes: _Optional[_Mapping[str, str]] = ...) -> None: ...

class SetMigrationNotesResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class BackupManifest(_message.Message):
    __slots__ = ("snapshot", "chunks", "added_bytes", "interval_ms", "chunk_lists", "copied_bytes", "trim_times_ms", "trim_counts")
    class CopiedBytesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class TrimTimesMsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    class TrimCountsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    SNAPSHOT_FIELD_NUMBER: _ClassVar[int]
    CHUNKS_FIELD_NUMBER: _ClassVar[int]
    ADDED_BYTES_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    CHUNK_LISTS_FIELD_NUMBER: _ClassVar[int]
    COPIED_BYTES_FIELD_NUMBER: _ClassVar[int]
    TRIM_TIMES_MS_FIELD_NUMBER: _ClassVar[int]
    TRIM_COUNTS_FIELD_NUMBER: _ClassVar[int]
    snapshot: ClusterSnapshot
    chunks: _containers.RepeatedCompositeFieldContainer[BackupChunk]
    added_bytes: int
    interval_ms: int
    chunk_lists: _containers.RepeatedScalarFieldContainer[str]
    copied_bytes: _containers.ScalarMap[str, int]
    trim_times_ms: _containers.ScalarMap[str, int]
    trim_counts: _containers.ScalarMap[str, int]
    def __init__(self, snapshot: _Optional[_Union[ClusterSnapshot, _Mapping]] = ..., chunks: _Optional[_Iterable[_Union[BackupChunk, _Mapping]]] = ..., added_bytes: _Optional[int] = ..., interval_ms: _Optional[int] = ..., chunk_lists: _Optional[_Iterable[str]] = ..., copied_bytes: _Optional[_Mapping[str, int]] = ..., trim_times_ms: _Optional[_Mapping[str, int]] = ..., trim_counts: _Optional[_Mapping[str, int]] = ...) -> None: ...

class BackupChunk(_message.Message):
    __slots__ = ("topic", "partition", "first_offset", "end_offset", "leader_epoch", "size_bytes", "sha256", "last_batch_crc", "pack", "pack_position", "pack_size_bytes", "copy_time_ms", "chunk_list")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    SHA256_FIELD_NUMBER: _ClassVar[int]
    LAST_BATCH_CRC_FIELD_NUMBER: _ClassVar[int]
    PACK_FIELD_NUMBER: _ClassVar[int]
    PACK_POSITION_FIELD_NUMBER: _ClassVar[int]
    PACK_SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    COPY_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    CHUNK_LIST_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    first_offset: int
    end_offset: int
    leader_epoch: int
    size_bytes: int
    sha256: str
    last_batch_crc: int
    pack: str
    pack_position: int
    pack_size_bytes: int
    copy_time_ms: int
    chunk_list: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., first_offset: _Optional[int] = ..., end_offset: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., size_bytes: _Optional[int] = ..., sha256: _Optional[str] = ..., last_batch_crc: _Optional[int] = ..., pack: _Optional[str] = ..., pack_position: _Optional[int] = ..., pack_size_bytes: _Optional[int] = ..., copy_time_ms: _Optional[int] = ..., chunk_list: _Optional[str] = ...) -> None: ...
