from odradek.v1 import record_pb2 as _record_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Topic(_message.Message):
    __slots__ = ("name", "topic_id", "partition_count", "replication_factor", "configs", "min_in_sync_replicas")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    MIN_IN_SYNC_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic_id: bytes
    partition_count: int
    replication_factor: int
    configs: _containers.ScalarMap[str, str]
    min_in_sync_replicas: int
    def __init__(self, name: _Optional[str] = ..., topic_id: _Optional[bytes] = ..., partition_count: _Optional[int] = ..., replication_factor: _Optional[int] = ..., configs: _Optional[_Mapping[str, str]] = ..., min_in_sync_replicas: _Optional[int] = ...) -> None: ...

class Partition(_message.Message):
    __slots__ = ("topic", "partition", "leader_id", "leader_epoch", "replicas", "in_sync_replicas", "offline_replicas", "eligible_leader_replicas", "adding_replicas", "removing_replicas", "under_replicated", "tiers")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LEADER_ID_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    REPLICAS_FIELD_NUMBER: _ClassVar[int]
    IN_SYNC_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    OFFLINE_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    ELIGIBLE_LEADER_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    ADDING_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    REMOVING_REPLICAS_FIELD_NUMBER: _ClassVar[int]
    UNDER_REPLICATED_FIELD_NUMBER: _ClassVar[int]
    TIERS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    leader_id: int
    leader_epoch: int
    replicas: _containers.RepeatedScalarFieldContainer[int]
    in_sync_replicas: _containers.RepeatedScalarFieldContainer[int]
    offline_replicas: _containers.RepeatedScalarFieldContainer[int]
    eligible_leader_replicas: _containers.RepeatedScalarFieldContainer[int]
    adding_replicas: _containers.RepeatedScalarFieldContainer[int]
    removing_replicas: _containers.RepeatedScalarFieldContainer[int]
    under_replicated: bool
    tiers: PartitionTiers
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., leader_id: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., replicas: _Optional[_Iterable[int]] = ..., in_sync_replicas: _Optional[_Iterable[int]] = ..., offline_replicas: _Optional[_Iterable[int]] = ..., eligible_leader_replicas: _Optional[_Iterable[int]] = ..., adding_replicas: _Optional[_Iterable[int]] = ..., removing_replicas: _Optional[_Iterable[int]] = ..., under_replicated: _Optional[bool] = ..., tiers: _Optional[_Union[PartitionTiers, _Mapping]] = ...) -> None: ...

class PartitionTiers(_message.Message):
    __slots__ = ("remote_bytes", "object_count", "remote_end_offset", "local_start_offset", "local_bytes", "waiting_bytes", "waiting_ms", "upload_error", "transaction_offset", "transaction_producer_id", "unreadable", "frees_no_disk")
    REMOTE_BYTES_FIELD_NUMBER: _ClassVar[int]
    OBJECT_COUNT_FIELD_NUMBER: _ClassVar[int]
    REMOTE_END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LOCAL_START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LOCAL_BYTES_FIELD_NUMBER: _ClassVar[int]
    WAITING_BYTES_FIELD_NUMBER: _ClassVar[int]
    WAITING_MS_FIELD_NUMBER: _ClassVar[int]
    UPLOAD_ERROR_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_OFFSET_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    UNREADABLE_FIELD_NUMBER: _ClassVar[int]
    FREES_NO_DISK_FIELD_NUMBER: _ClassVar[int]
    remote_bytes: int
    object_count: int
    remote_end_offset: int
    local_start_offset: int
    local_bytes: int
    waiting_bytes: int
    waiting_ms: int
    upload_error: str
    transaction_offset: int
    transaction_producer_id: int
    unreadable: _containers.RepeatedCompositeFieldContainer[UnreadableRange]
    frees_no_disk: bool
    def __init__(self, remote_bytes: _Optional[int] = ..., object_count: _Optional[int] = ..., remote_end_offset: _Optional[int] = ..., local_start_offset: _Optional[int] = ..., local_bytes: _Optional[int] = ..., waiting_bytes: _Optional[int] = ..., waiting_ms: _Optional[int] = ..., upload_error: _Optional[str] = ..., transaction_offset: _Optional[int] = ..., transaction_producer_id: _Optional[int] = ..., unreadable: _Optional[_Iterable[_Union[UnreadableRange, _Mapping]]] = ..., frees_no_disk: _Optional[bool] = ...) -> None: ...

class UnreadableRange(_message.Message):
    __slots__ = ("start_offset", "end_offset", "object_name", "reason")
    START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    END_OFFSET_FIELD_NUMBER: _ClassVar[int]
    OBJECT_NAME_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    start_offset: int
    end_offset: int
    object_name: str
    reason: str
    def __init__(self, start_offset: _Optional[int] = ..., end_offset: _Optional[int] = ..., object_name: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class ListTopicsRequest(_message.Message):
    def _response(self) -> ListTopicsResponse: ...
    __slots__ = ("page_size", "page_token", "name_pattern", "include_configs")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    NAME_PATTERN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_CONFIGS_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    name_pattern: str
    include_configs: bool
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., name_pattern: _Optional[str] = ..., include_configs: _Optional[bool] = ...) -> None: ...

class ListTopicsResponse(_message.Message):
    __slots__ = ("topics", "next_page_token")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[Topic]
    next_page_token: str
    def __init__(self, topics: _Optional[_Iterable[_Union[Topic, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class GetTopicRequest(_message.Message):
    def _response(self) -> GetTopicResponse: ...
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class GetTopicResponse(_message.Message):
    __slots__ = ("topic",)
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    topic: Topic
    def __init__(self, topic: _Optional[_Union[Topic, _Mapping]] = ...) -> None: ...

class CreateTopicRequest(_message.Message):
    def _response(self) -> CreateTopicResponse: ...
    __slots__ = ("name", "partition_count", "replication_factor", "configs", "assignments", "validate_only")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    name: str
    partition_count: int
    replication_factor: int
    configs: _containers.ScalarMap[str, str]
    assignments: _containers.RepeatedCompositeFieldContainer[ReplicaAssignment]
    validate_only: bool
    def __init__(self, name: _Optional[str] = ..., partition_count: _Optional[int] = ..., replication_factor: _Optional[int] = ..., configs: _Optional[_Mapping[str, str]] = ..., assignments: _Optional[_Iterable[_Union[ReplicaAssignment, _Mapping]]] = ..., validate_only: _Optional[bool] = ...) -> None: ...

class ReplicaAssignment(_message.Message):
    __slots__ = ("node_ids",)
    NODE_IDS_FIELD_NUMBER: _ClassVar[int]
    node_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, node_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class CreateTopicResponse(_message.Message):
    __slots__ = ("topic",)
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    topic: Topic
    def __init__(self, topic: _Optional[_Union[Topic, _Mapping]] = ...) -> None: ...

class DeleteTopicRequest(_message.Message):
    def _response(self) -> DeleteTopicResponse: ...
    __slots__ = ("name", "restore_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    RESTORE_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    restore_id: str
    def __init__(self, name: _Optional[str] = ..., restore_id: _Optional[str] = ...) -> None: ...

class DeleteTopicResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListPartitionsRequest(_message.Message):
    def _response(self) -> ListPartitionsResponse: ...
    __slots__ = ("page_size", "page_token", "topic", "only_unhealthy", "only_tiered")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    ONLY_UNHEALTHY_FIELD_NUMBER: _ClassVar[int]
    ONLY_TIERED_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    topic: str
    only_unhealthy: bool
    only_tiered: bool
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., topic: _Optional[str] = ..., only_unhealthy: _Optional[bool] = ..., only_tiered: _Optional[bool] = ...) -> None: ...

class ListPartitionsResponse(_message.Message):
    __slots__ = ("partitions", "next_page_token")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[Partition]
    next_page_token: str
    def __init__(self, partitions: _Optional[_Iterable[_Union[Partition, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class CreatePartitionsRequest(_message.Message):
    def _response(self) -> CreatePartitionsResponse: ...
    __slots__ = ("topic", "partition_count", "assignments", "validate_only", "restore_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENTS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    RESTORE_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition_count: int
    assignments: _containers.RepeatedCompositeFieldContainer[ReplicaAssignment]
    validate_only: bool
    restore_id: str
    def __init__(self, topic: _Optional[str] = ..., partition_count: _Optional[int] = ..., assignments: _Optional[_Iterable[_Union[ReplicaAssignment, _Mapping]]] = ..., validate_only: _Optional[bool] = ..., restore_id: _Optional[str] = ...) -> None: ...

class CreatePartitionsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DeleteRecordsRequest(_message.Message):
    def _response(self) -> DeleteRecordsResponse: ...
    __slots__ = ("before", "restore_id")
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    RESTORE_ID_FIELD_NUMBER: _ClassVar[int]
    before: _containers.RepeatedCompositeFieldContainer[_record_pb2.TopicPartitionOffset]
    restore_id: str
    def __init__(self, before: _Optional[_Iterable[_Union[_record_pb2.TopicPartitionOffset, _Mapping]]] = ..., restore_id: _Optional[str] = ...) -> None: ...

class DeleteRecordsResponse(_message.Message):
    __slots__ = ("log_start_offsets",)
    LOG_START_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    log_start_offsets: _containers.RepeatedCompositeFieldContainer[_record_pb2.TopicPartitionOffset]
    def __init__(self, log_start_offsets: _Optional[_Iterable[_Union[_record_pb2.TopicPartitionOffset, _Mapping]]] = ...) -> None: ...
