from odradek.v1 import error_pb2 as _error_pb2
from odradek.v1 import record_pb2 as _record_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GroupProtocol(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    GROUP_PROTOCOL_UNSPECIFIED: _ClassVar[GroupProtocol]
    GROUP_PROTOCOL_CLASSIC: _ClassVar[GroupProtocol]
    GROUP_PROTOCOL_CONSUMER: _ClassVar[GroupProtocol]

class OffsetReset(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OFFSET_RESET_UNSPECIFIED: _ClassVar[OffsetReset]
    OFFSET_RESET_EARLIEST: _ClassVar[OffsetReset]
    OFFSET_RESET_LATEST: _ClassVar[OffsetReset]
    OFFSET_RESET_NONE: _ClassVar[OffsetReset]

class RecordKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RECORD_KIND_UNSPECIFIED: _ClassVar[RecordKind]
    RECORD_KIND_DATA: _ClassVar[RecordKind]
    RECORD_KIND_COMMIT_MARKER: _ClassVar[RecordKind]
    RECORD_KIND_ABORT_MARKER: _ClassVar[RecordKind]

class RecordOutcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RECORD_OUTCOME_UNSPECIFIED: _ClassVar[RecordOutcome]
    RECORD_OUTCOME_OPEN: _ClassVar[RecordOutcome]
    RECORD_OUTCOME_COMMITTED: _ClassVar[RecordOutcome]
    RECORD_OUTCOME_ABORTED: _ClassVar[RecordOutcome]
    RECORD_OUTCOME_UNKNOWN: _ClassVar[RecordOutcome]
GROUP_PROTOCOL_UNSPECIFIED: GroupProtocol
GROUP_PROTOCOL_CLASSIC: GroupProtocol
GROUP_PROTOCOL_CONSUMER: GroupProtocol
OFFSET_RESET_UNSPECIFIED: OffsetReset
OFFSET_RESET_EARLIEST: OffsetReset
OFFSET_RESET_LATEST: OffsetReset
OFFSET_RESET_NONE: OffsetReset
RECORD_KIND_UNSPECIFIED: RecordKind
RECORD_KIND_DATA: RecordKind
RECORD_KIND_COMMIT_MARKER: RecordKind
RECORD_KIND_ABORT_MARKER: RecordKind
RECORD_OUTCOME_UNSPECIFIED: RecordOutcome
RECORD_OUTCOME_OPEN: RecordOutcome
RECORD_OUTCOME_COMMITTED: RecordOutcome
RECORD_OUTCOME_ABORTED: RecordOutcome
RECORD_OUTCOME_UNKNOWN: RecordOutcome

class PublishRequest(_message.Message):
    def _response(self) -> PublishResponse: ...
    __slots__ = ("topic", "records", "producer_name", "sequence", "acks", "transaction")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_NAME_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKS_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    topic: str
    records: _containers.RepeatedCompositeFieldContainer[_record_pb2.Record]
    producer_name: str
    sequence: int
    acks: _record_pb2.Acks
    transaction: _record_pb2.Transaction
    def __init__(self, topic: _Optional[str] = ..., records: _Optional[_Iterable[_Union[_record_pb2.Record, _Mapping]]] = ..., producer_name: _Optional[str] = ..., sequence: _Optional[int] = ..., acks: _Optional[_Union[_record_pb2.Acks, str]] = ..., transaction: _Optional[_Union[_record_pb2.Transaction, _Mapping]] = ...) -> None: ...

class PublishResponse(_message.Message):
    __slots__ = ("partitions", "offsets", "transaction")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedScalarFieldContainer[int]
    offsets: _containers.RepeatedScalarFieldContainer[int]
    transaction: _record_pb2.Transaction
    def __init__(self, partitions: _Optional[_Iterable[int]] = ..., offsets: _Optional[_Iterable[int]] = ..., transaction: _Optional[_Union[_record_pb2.Transaction, _Mapping]] = ...) -> None: ...

class PublishStreamRequest(_message.Message):
    def _response(self) -> PublishStreamResponse: ...
    __slots__ = ("topic", "records", "producer_name", "sequence", "acks", "transaction")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_NAME_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    ACKS_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    topic: str
    records: _containers.RepeatedCompositeFieldContainer[_record_pb2.Record]
    producer_name: str
    sequence: int
    acks: _record_pb2.Acks
    transaction: _record_pb2.Transaction
    def __init__(self, topic: _Optional[str] = ..., records: _Optional[_Iterable[_Union[_record_pb2.Record, _Mapping]]] = ..., producer_name: _Optional[str] = ..., sequence: _Optional[int] = ..., acks: _Optional[_Union[_record_pb2.Acks, str]] = ..., transaction: _Optional[_Union[_record_pb2.Transaction, _Mapping]] = ...) -> None: ...

class PublishStreamResponse(_message.Message):
    __slots__ = ("record_count", "ranges", "transaction")
    RECORD_COUNT_FIELD_NUMBER: _ClassVar[int]
    RANGES_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    record_count: int
    ranges: _containers.RepeatedCompositeFieldContainer[PublishedRange]
    transaction: _record_pb2.Transaction
    def __init__(self, record_count: _Optional[int] = ..., ranges: _Optional[_Iterable[_Union[PublishedRange, _Mapping]]] = ..., transaction: _Optional[_Union[_record_pb2.Transaction, _Mapping]] = ...) -> None: ...

class PublishedRange(_message.Message):
    __slots__ = ("partition", "first_offset", "last_offset", "record_count")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    RECORD_COUNT_FIELD_NUMBER: _ClassVar[int]
    partition: int
    first_offset: int
    last_offset: int
    record_count: int
    def __init__(self, partition: _Optional[int] = ..., first_offset: _Optional[int] = ..., last_offset: _Optional[int] = ..., record_count: _Optional[int] = ...) -> None: ...

class ConsumeRequest(_message.Message):
    def _response(self) -> ConsumeResponse: ...
    __slots__ = ("subscribe", "assign", "acknowledge", "commit", "seek", "pause", "resume", "release", "transact", "credit", "credit_bytes")
    SUBSCRIBE_FIELD_NUMBER: _ClassVar[int]
    ASSIGN_FIELD_NUMBER: _ClassVar[int]
    ACKNOWLEDGE_FIELD_NUMBER: _ClassVar[int]
    COMMIT_FIELD_NUMBER: _ClassVar[int]
    SEEK_FIELD_NUMBER: _ClassVar[int]
    PAUSE_FIELD_NUMBER: _ClassVar[int]
    RESUME_FIELD_NUMBER: _ClassVar[int]
    RELEASE_FIELD_NUMBER: _ClassVar[int]
    TRANSACT_FIELD_NUMBER: _ClassVar[int]
    CREDIT_FIELD_NUMBER: _ClassVar[int]
    CREDIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    subscribe: Subscribe
    assign: Assign
    acknowledge: Acknowledge
    commit: Commit
    seek: Seek
    pause: Pause
    resume: Resume
    release: Release
    transact: Transact
    credit: int
    credit_bytes: int
    def __init__(self, subscribe: _Optional[_Union[Subscribe, _Mapping]] = ..., assign: _Optional[_Union[Assign, _Mapping]] = ..., acknowledge: _Optional[_Union[Acknowledge, _Mapping]] = ..., commit: _Optional[_Union[Commit, _Mapping]] = ..., seek: _Optional[_Union[Seek, _Mapping]] = ..., pause: _Optional[_Union[Pause, _Mapping]] = ..., resume: _Optional[_Union[Resume, _Mapping]] = ..., release: _Optional[_Union[Release, _Mapping]] = ..., transact: _Optional[_Union[Transact, _Mapping]] = ..., credit: _Optional[int] = ..., credit_bytes: _Optional[int] = ...) -> None: ...

class Subscribe(_message.Message):
    __slots__ = ("topics", "topic_pattern", "group_id", "instance_id", "offset_reset", "session_timeout_ms", "rebalance_timeout_ms", "commit_interval_ms", "isolation_level", "explicit_release", "exactly_once", "group_protocol")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_PATTERN_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    OFFSET_RESET_FIELD_NUMBER: _ClassVar[int]
    SESSION_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    REBALANCE_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    COMMIT_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_LEVEL_FIELD_NUMBER: _ClassVar[int]
    EXPLICIT_RELEASE_FIELD_NUMBER: _ClassVar[int]
    EXACTLY_ONCE_FIELD_NUMBER: _ClassVar[int]
    GROUP_PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    topic_pattern: str
    group_id: str
    instance_id: str
    offset_reset: OffsetReset
    session_timeout_ms: int
    rebalance_timeout_ms: int
    commit_interval_ms: int
    isolation_level: _record_pb2.IsolationLevel
    explicit_release: bool
    exactly_once: bool
    group_protocol: GroupProtocol
    def __init__(self, topics: _Optional[_Iterable[str]] = ..., topic_pattern: _Optional[str] = ..., group_id: _Optional[str] = ..., instance_id: _Optional[str] = ..., offset_reset: _Optional[_Union[OffsetReset, str]] = ..., session_timeout_ms: _Optional[int] = ..., rebalance_timeout_ms: _Optional[int] = ..., commit_interval_ms: _Optional[int] = ..., isolation_level: _Optional[_Union[_record_pb2.IsolationLevel, str]] = ..., explicit_release: _Optional[bool] = ..., exactly_once: _Optional[bool] = ..., group_protocol: _Optional[_Union[GroupProtocol, str]] = ...) -> None: ...

class Assign(_message.Message):
    __slots__ = ("partitions", "group_id", "offset_reset", "commit_interval_ms", "isolation_level")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    OFFSET_RESET_FIELD_NUMBER: _ClassVar[int]
    COMMIT_INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_LEVEL_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[AssignedStart]
    group_id: str
    offset_reset: OffsetReset
    commit_interval_ms: int
    isolation_level: _record_pb2.IsolationLevel
    def __init__(self, partitions: _Optional[_Iterable[_Union[AssignedStart, _Mapping]]] = ..., group_id: _Optional[str] = ..., offset_reset: _Optional[_Union[OffsetReset, str]] = ..., commit_interval_ms: _Optional[int] = ..., isolation_level: _Optional[_Union[_record_pb2.IsolationLevel, str]] = ...) -> None: ...

class AssignedStart(_message.Message):
    __slots__ = ("topic", "partition", "position", "topic_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    position: _record_pb2.Position
    topic_id: bytes
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., position: _Optional[_Union[_record_pb2.Position, _Mapping]] = ..., topic_id: _Optional[bytes] = ...) -> None: ...

class Acknowledge(_message.Message):
    __slots__ = ("records",)
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[_record_pb2.TopicPartitionOffset]
    def __init__(self, records: _Optional[_Iterable[_Union[_record_pb2.TopicPartitionOffset, _Mapping]]] = ...) -> None: ...

class Commit(_message.Message):
    __slots__ = ("offsets", "request_id")
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    offsets: _containers.RepeatedCompositeFieldContainer[CommitOffset]
    request_id: int
    def __init__(self, offsets: _Optional[_Iterable[_Union[CommitOffset, _Mapping]]] = ..., request_id: _Optional[int] = ...) -> None: ...

class CommitOffset(_message.Message):
    __slots__ = ("topic", "partition", "offset", "metadata")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    metadata: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., metadata: _Optional[str] = ...) -> None: ...

class Transact(_message.Message):
    __slots__ = ("inputs", "outputs", "request_id")
    INPUTS_FIELD_NUMBER: _ClassVar[int]
    OUTPUTS_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    inputs: _containers.RepeatedCompositeFieldContainer[Input]
    outputs: _containers.RepeatedCompositeFieldContainer[Output]
    request_id: int
    def __init__(self, inputs: _Optional[_Iterable[_Union[Input, _Mapping]]] = ..., outputs: _Optional[_Iterable[_Union[Output, _Mapping]]] = ..., request_id: _Optional[int] = ...) -> None: ...

class Input(_message.Message):
    __slots__ = ("topic", "partition", "first_offset", "last_offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    LAST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    first_offset: int
    last_offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., first_offset: _Optional[int] = ..., last_offset: _Optional[int] = ...) -> None: ...

class Output(_message.Message):
    __slots__ = ("topic", "records")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    records: _containers.RepeatedCompositeFieldContainer[_record_pb2.Record]
    def __init__(self, topic: _Optional[str] = ..., records: _Optional[_Iterable[_Union[_record_pb2.Record, _Mapping]]] = ...) -> None: ...

class Seek(_message.Message):
    __slots__ = ("topic", "partition", "position", "request_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    position: _record_pb2.Position
    request_id: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., position: _Optional[_Union[_record_pb2.Position, _Mapping]] = ..., request_id: _Optional[int] = ...) -> None: ...

class Pause(_message.Message):
    __slots__ = ("partitions",)
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[_record_pb2.TopicPartition]
    def __init__(self, partitions: _Optional[_Iterable[_Union[_record_pb2.TopicPartition, _Mapping]]] = ...) -> None: ...

class Resume(_message.Message):
    __slots__ = ("partitions",)
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[_record_pb2.TopicPartition]
    def __init__(self, partitions: _Optional[_Iterable[_Union[_record_pb2.TopicPartition, _Mapping]]] = ...) -> None: ...

class Release(_message.Message):
    __slots__ = ("generation",)
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    generation: int
    def __init__(self, generation: _Optional[int] = ...) -> None: ...

class ConsumeResponse(_message.Message):
    __slots__ = ("records", "assigned", "revoking", "committed", "seeked", "reset", "transacted", "stalled")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    ASSIGNED_FIELD_NUMBER: _ClassVar[int]
    REVOKING_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_FIELD_NUMBER: _ClassVar[int]
    SEEKED_FIELD_NUMBER: _ClassVar[int]
    RESET_FIELD_NUMBER: _ClassVar[int]
    TRANSACTED_FIELD_NUMBER: _ClassVar[int]
    STALLED_FIELD_NUMBER: _ClassVar[int]
    records: Records
    assigned: Assigned
    revoking: Revoking
    committed: Committed
    seeked: Seeked
    reset: Reset
    transacted: Transacted
    stalled: Stalled
    def __init__(self, records: _Optional[_Union[Records, _Mapping]] = ..., assigned: _Optional[_Union[Assigned, _Mapping]] = ..., revoking: _Optional[_Union[Revoking, _Mapping]] = ..., committed: _Optional[_Union[Committed, _Mapping]] = ..., seeked: _Optional[_Union[Seeked, _Mapping]] = ..., reset: _Optional[_Union[Reset, _Mapping]] = ..., transacted: _Optional[_Union[Transacted, _Mapping]] = ..., stalled: _Optional[_Union[Stalled, _Mapping]] = ...) -> None: ...

class Records(_message.Message):
    __slots__ = ("partitions", "skipped")
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[PartitionRecords]
    skipped: _containers.RepeatedCompositeFieldContainer[Skipped]
    def __init__(self, partitions: _Optional[_Iterable[_Union[PartitionRecords, _Mapping]]] = ..., skipped: _Optional[_Iterable[_Union[Skipped, _Mapping]]] = ...) -> None: ...

class Skipped(_message.Message):
    __slots__ = ("topic", "partition", "offset", "high_watermark")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    high_watermark: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., high_watermark: _Optional[int] = ...) -> None: ...

class PartitionRecords(_message.Message):
    __slots__ = ("topic", "partition", "high_watermark", "records", "size_bytes")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    SIZE_BYTES_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    high_watermark: int
    records: _containers.RepeatedCompositeFieldContainer[_record_pb2.ConsumedRecord]
    size_bytes: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., high_watermark: _Optional[int] = ..., records: _Optional[_Iterable[_Union[_record_pb2.ConsumedRecord, _Mapping]]] = ..., size_bytes: _Optional[int] = ...) -> None: ...

class Assigned(_message.Message):
    __slots__ = ("partitions", "member_id", "generation", "group_protocol", "topic_ids")
    class TopicIdsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: bytes
        def __init__(self, key: _Optional[str] = ..., value: _Optional[bytes] = ...) -> None: ...
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    GROUP_PROTOCOL_FIELD_NUMBER: _ClassVar[int]
    TOPIC_IDS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[_record_pb2.TopicPartitionOffset]
    member_id: str
    generation: int
    group_protocol: GroupProtocol
    topic_ids: _containers.ScalarMap[str, bytes]
    def __init__(self, partitions: _Optional[_Iterable[_Union[_record_pb2.TopicPartitionOffset, _Mapping]]] = ..., member_id: _Optional[str] = ..., generation: _Optional[int] = ..., group_protocol: _Optional[_Union[GroupProtocol, str]] = ..., topic_ids: _Optional[_Mapping[str, bytes]] = ...) -> None: ...

class Revoking(_message.Message):
    __slots__ = ("wait_ms", "partitions")
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    wait_ms: int
    partitions: _containers.RepeatedCompositeFieldContainer[_record_pb2.TopicPartition]
    def __init__(self, wait_ms: _Optional[int] = ..., partitions: _Optional[_Iterable[_Union[_record_pb2.TopicPartition, _Mapping]]] = ...) -> None: ...

class Committed(_message.Message):
    __slots__ = ("request_id", "partitions")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    request_id: int
    partitions: _containers.RepeatedCompositeFieldContainer[CommittedPartition]
    def __init__(self, request_id: _Optional[int] = ..., partitions: _Optional[_Iterable[_Union[CommittedPartition, _Mapping]]] = ...) -> None: ...

class CommittedPartition(_message.Message):
    __slots__ = ("topic", "partition", "reason")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    reason: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class Transacted(_message.Message):
    __slots__ = ("request_id", "duplicate")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    DUPLICATE_FIELD_NUMBER: _ClassVar[int]
    request_id: int
    duplicate: bool
    def __init__(self, request_id: _Optional[int] = ..., duplicate: _Optional[bool] = ...) -> None: ...

class Seeked(_message.Message):
    __slots__ = ("request_id", "topic", "partition", "offset")
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    request_id: int
    topic: str
    partition: int
    offset: int
    def __init__(self, request_id: _Optional[int] = ..., topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class Reset(_message.Message):
    __slots__ = ("topic", "partition", "offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ...) -> None: ...

class Stalled(_message.Message):
    __slots__ = ("partitions",)
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    partitions: _containers.RepeatedCompositeFieldContainer[_record_pb2.TopicPartitionOffset]
    def __init__(self, partitions: _Optional[_Iterable[_Union[_record_pb2.TopicPartitionOffset, _Mapping]]] = ...) -> None: ...

class ReadRecordsRequest(_message.Message):
    def _response(self) -> ReadRecordsResponse: ...
    __slots__ = ("topic", "partitions", "start", "backward", "limit", "filter", "page_token", "wait_ms", "max_field_bytes", "isolation_level", "include_markers")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    BACKWARD_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    WAIT_MS_FIELD_NUMBER: _ClassVar[int]
    MAX_FIELD_BYTES_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_LEVEL_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_MARKERS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partitions: _containers.RepeatedScalarFieldContainer[int]
    start: _record_pb2.Position
    backward: bool
    limit: int
    filter: RecordFilter
    page_token: str
    wait_ms: int
    max_field_bytes: int
    isolation_level: _record_pb2.IsolationLevel
    include_markers: bool
    def __init__(self, topic: _Optional[str] = ..., partitions: _Optional[_Iterable[int]] = ..., start: _Optional[_Union[_record_pb2.Position, _Mapping]] = ..., backward: _Optional[bool] = ..., limit: _Optional[int] = ..., filter: _Optional[_Union[RecordFilter, _Mapping]] = ..., page_token: _Optional[str] = ..., wait_ms: _Optional[int] = ..., max_field_bytes: _Optional[int] = ..., isolation_level: _Optional[_Union[_record_pb2.IsolationLevel, str]] = ..., include_markers: _Optional[bool] = ...) -> None: ...

class RecordFilter(_message.Message):
    __slots__ = ("key", "text", "header_key", "header_value", "key_may_be_json")
    KEY_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    HEADER_KEY_FIELD_NUMBER: _ClassVar[int]
    HEADER_VALUE_FIELD_NUMBER: _ClassVar[int]
    KEY_MAY_BE_JSON_FIELD_NUMBER: _ClassVar[int]
    key: bytes
    text: str
    header_key: str
    header_value: bytes
    key_may_be_json: bool
    def __init__(self, key: _Optional[bytes] = ..., text: _Optional[str] = ..., header_key: _Optional[str] = ..., header_value: _Optional[bytes] = ..., key_may_be_json: _Optional[bool] = ...) -> None: ...

class ReadRecordsResponse(_message.Message):
    __slots__ = ("records", "next_page_token", "remaining_offsets", "scanned_offsets", "scanned_bytes", "unread", "reverse_page_token")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REMAINING_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    SCANNED_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    SCANNED_BYTES_FIELD_NUMBER: _ClassVar[int]
    UNREAD_FIELD_NUMBER: _ClassVar[int]
    REVERSE_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[FoundRecord]
    next_page_token: str
    remaining_offsets: int
    scanned_offsets: int
    scanned_bytes: int
    unread: _containers.RepeatedCompositeFieldContainer[UnreadPartition]
    reverse_page_token: str
    def __init__(self, records: _Optional[_Iterable[_Union[FoundRecord, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., remaining_offsets: _Optional[int] = ..., scanned_offsets: _Optional[int] = ..., scanned_bytes: _Optional[int] = ..., unread: _Optional[_Iterable[_Union[UnreadPartition, _Mapping]]] = ..., reverse_page_token: _Optional[str] = ...) -> None: ...

class UnreadPartition(_message.Message):
    __slots__ = ("partition", "error")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    partition: int
    error: _error_pb2.Error
    def __init__(self, partition: _Optional[int] = ..., error: _Optional[_Union[_error_pb2.Error, _Mapping]] = ...) -> None: ...

class FoundRecord(_message.Message):
    __slots__ = ("partition", "record", "kind", "key_bytes", "value_bytes", "is_cut", "producer_id", "transaction")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    KEY_BYTES_FIELD_NUMBER: _ClassVar[int]
    VALUE_BYTES_FIELD_NUMBER: _ClassVar[int]
    IS_CUT_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    TRANSACTION_FIELD_NUMBER: _ClassVar[int]
    partition: int
    record: _record_pb2.ConsumedRecord
    kind: RecordKind
    key_bytes: int
    value_bytes: int
    is_cut: bool
    producer_id: int
    transaction: RecordOutcome
    def __init__(self, partition: _Optional[int] = ..., record: _Optional[_Union[_record_pb2.ConsumedRecord, _Mapping]] = ..., kind: _Optional[_Union[RecordKind, str]] = ..., key_bytes: _Optional[int] = ..., value_bytes: _Optional[int] = ..., is_cut: _Optional[bool] = ..., producer_id: _Optional[int] = ..., transaction: _Optional[_Union[RecordOutcome, str]] = ...) -> None: ...
