from odradek.v1 import error_pb2 as _error_pb2
from odradek.v1 import record_pb2 as _record_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Outcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    OUTCOME_UNSPECIFIED: _ClassVar[Outcome]
    OUTCOME_ACCEPT: _ClassVar[Outcome]
    OUTCOME_RELEASE: _ClassVar[Outcome]
    OUTCOME_REJECT: _ClassVar[Outcome]
    OUTCOME_RENEW: _ClassVar[Outcome]

class StopCause(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    STOP_CAUSE_UNSPECIFIED: _ClassVar[StopCause]
    STOP_CAUSE_RETRIES: _ClassVar[StopCause]
    STOP_CAUSE_IN_PROGRESS: _ClassVar[StopCause]
    STOP_CAUSE_DEAD_LETTERS: _ClassVar[StopCause]

class MessageState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MESSAGE_STATE_UNSPECIFIED: _ClassVar[MessageState]
    MESSAGE_STATE_READY: _ClassVar[MessageState]
    MESSAGE_STATE_DELAYED: _ClassVar[MessageState]
    MESSAGE_STATE_BACKING_OFF: _ClassVar[MessageState]
    MESSAGE_STATE_IN_PROGRESS: _ClassVar[MessageState]
    MESSAGE_STATE_DEAD: _ClassVar[MessageState]
OUTCOME_UNSPECIFIED: Outcome
OUTCOME_ACCEPT: Outcome
OUTCOME_RELEASE: Outcome
OUTCOME_REJECT: Outcome
OUTCOME_RENEW: Outcome
STOP_CAUSE_UNSPECIFIED: StopCause
STOP_CAUSE_RETRIES: StopCause
STOP_CAUSE_IN_PROGRESS: StopCause
STOP_CAUSE_DEAD_LETTERS: StopCause
MESSAGE_STATE_UNSPECIFIED: MessageState
MESSAGE_STATE_READY: MessageState
MESSAGE_STATE_DELAYED: MessageState
MESSAGE_STATE_BACKING_OFF: MessageState
MESSAGE_STATE_IN_PROGRESS: MessageState
MESSAGE_STATE_DEAD: MessageState

class ReceiveRequest(_message.Message):
    def _response(self) -> ReceiveResponse: ...
    __slots__ = ("join", "credit", "settlements", "last_seen_id")
    JOIN_FIELD_NUMBER: _ClassVar[int]
    CREDIT_FIELD_NUMBER: _ClassVar[int]
    SETTLEMENTS_FIELD_NUMBER: _ClassVar[int]
    LAST_SEEN_ID_FIELD_NUMBER: _ClassVar[int]
    join: Join
    credit: int
    settlements: _containers.RepeatedCompositeFieldContainer[Settlement]
    last_seen_id: int
    def __init__(self, join: _Optional[_Union[Join, _Mapping]] = ..., credit: _Optional[int] = ..., settlements: _Optional[_Iterable[_Union[Settlement, _Mapping]]] = ..., last_seen_id: _Optional[int] = ...) -> None: ...

class Join(_message.Message):
    __slots__ = ("queue", "topics", "auto_renew_ms", "credit_bytes", "resume", "max_pending_accepts", "accept_linger_ms")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    AUTO_RENEW_MS_FIELD_NUMBER: _ClassVar[int]
    CREDIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    RESUME_FIELD_NUMBER: _ClassVar[int]
    MAX_PENDING_ACCEPTS_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_LINGER_MS_FIELD_NUMBER: _ClassVar[int]
    queue: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    auto_renew_ms: int
    credit_bytes: int
    resume: Resumption
    max_pending_accepts: int
    accept_linger_ms: int
    def __init__(self, queue: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., auto_renew_ms: _Optional[int] = ..., credit_bytes: _Optional[int] = ..., resume: _Optional[_Union[Resumption, _Mapping]] = ..., max_pending_accepts: _Optional[int] = ..., accept_linger_ms: _Optional[int] = ...) -> None: ...

class Resumption(_message.Message):
    __slots__ = ("worker_key", "stream_number", "held")
    WORKER_KEY_FIELD_NUMBER: _ClassVar[int]
    STREAM_NUMBER_FIELD_NUMBER: _ClassVar[int]
    HELD_FIELD_NUMBER: _ClassVar[int]
    worker_key: bytes
    stream_number: int
    held: _containers.RepeatedCompositeFieldContainer[HeldMessage]
    def __init__(self, worker_key: _Optional[bytes] = ..., stream_number: _Optional[int] = ..., held: _Optional[_Iterable[_Union[HeldMessage, _Mapping]]] = ...) -> None: ...

class HeldMessage(_message.Message):
    __slots__ = ("receipt", "offset", "held_ms", "size", "accepted")
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    HELD_MS_FIELD_NUMBER: _ClassVar[int]
    SIZE_FIELD_NUMBER: _ClassVar[int]
    ACCEPTED_FIELD_NUMBER: _ClassVar[int]
    receipt: bytes
    offset: int
    held_ms: int
    size: int
    accepted: bool
    def __init__(self, receipt: _Optional[bytes] = ..., offset: _Optional[int] = ..., held_ms: _Optional[int] = ..., size: _Optional[int] = ..., accepted: _Optional[bool] = ...) -> None: ...

class Settlement(_message.Message):
    __slots__ = ("ids", "outcome", "delay_ms", "reason")
    IDS_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[int]
    outcome: Outcome
    delay_ms: int
    reason: str
    def __init__(self, ids: _Optional[_Iterable[int]] = ..., outcome: _Optional[_Union[Outcome, str]] = ..., delay_ms: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class ReceiveResponse(_message.Message):
    __slots__ = ("joined", "settled", "deliveries", "credit", "resumed")
    JOINED_FIELD_NUMBER: _ClassVar[int]
    SETTLED_FIELD_NUMBER: _ClassVar[int]
    DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    CREDIT_FIELD_NUMBER: _ClassVar[int]
    RESUMED_FIELD_NUMBER: _ClassVar[int]
    joined: Joined
    settled: _containers.RepeatedCompositeFieldContainer[Settled]
    deliveries: _containers.RepeatedCompositeFieldContainer[Delivery]
    credit: int
    resumed: Resumed
    def __init__(self, joined: _Optional[_Union[Joined, _Mapping]] = ..., settled: _Optional[_Iterable[_Union[Settled, _Mapping]]] = ..., deliveries: _Optional[_Iterable[_Union[Delivery, _Mapping]]] = ..., credit: _Optional[int] = ..., resumed: _Optional[_Union[Resumed, _Mapping]] = ...) -> None: ...

class Resumed(_message.Message):
    __slots__ = ("lost_ids",)
    LOST_IDS_FIELD_NUMBER: _ClassVar[int]
    lost_ids: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, lost_ids: _Optional[_Iterable[int]] = ...) -> None: ...

class Joined(_message.Message):
    __slots__ = ("member_id", "topics", "max_deliveries", "backoff_ms", "lock_duration_ms", "backoff_max_ms")
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    MAX_DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_MS_FIELD_NUMBER: _ClassVar[int]
    LOCK_DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_MAX_MS_FIELD_NUMBER: _ClassVar[int]
    member_id: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    max_deliveries: int
    backoff_ms: int
    lock_duration_ms: int
    backoff_max_ms: int
    def __init__(self, member_id: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., max_deliveries: _Optional[int] = ..., backoff_ms: _Optional[int] = ..., lock_duration_ms: _Optional[int] = ..., backoff_max_ms: _Optional[int] = ...) -> None: ...

class Delivery(_message.Message):
    __slots__ = ("topic", "partition", "first_id", "records", "delivery_count", "lock_duration_ms", "receipt")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_ID_FIELD_NUMBER: _ClassVar[int]
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    DELIVERY_COUNT_FIELD_NUMBER: _ClassVar[int]
    LOCK_DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    first_id: int
    records: _containers.RepeatedCompositeFieldContainer[_record_pb2.ConsumedRecord]
    delivery_count: int
    lock_duration_ms: int
    receipt: bytes
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., first_id: _Optional[int] = ..., records: _Optional[_Iterable[_Union[_record_pb2.ConsumedRecord, _Mapping]]] = ..., delivery_count: _Optional[int] = ..., lock_duration_ms: _Optional[int] = ..., receipt: _Optional[bytes] = ...) -> None: ...

class Settled(_message.Message):
    __slots__ = ("ids", "outcome", "error")
    IDS_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[int]
    outcome: Outcome
    error: _error_pb2.Error
    def __init__(self, ids: _Optional[_Iterable[int]] = ..., outcome: _Optional[_Union[Outcome, str]] = ..., error: _Optional[_Union[_error_pb2.Error, _Mapping]] = ...) -> None: ...

class CreateQueueRequest(_message.Message):
    def _response(self) -> CreateQueueResponse: ...
    __slots__ = ("queue", "topic", "partition_count", "replication_factor", "bindings", "max_deliveries", "backoff_ms", "backoff_max_ms", "lock_duration_ms", "dead_letter_topic", "start", "configs", "topic_configs", "start_offsets", "ordered", "max_length", "max_bytes")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class TopicConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class StartOffsetsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: int
        value: int
        def __init__(self, key: _Optional[int] = ..., value: _Optional[int] = ...) -> None: ...
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_COUNT_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    BINDINGS_FIELD_NUMBER: _ClassVar[int]
    MAX_DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_MS_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_MAX_MS_FIELD_NUMBER: _ClassVar[int]
    LOCK_DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_TOPIC_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_CONFIGS_FIELD_NUMBER: _ClassVar[int]
    START_OFFSETS_FIELD_NUMBER: _ClassVar[int]
    ORDERED_FIELD_NUMBER: _ClassVar[int]
    MAX_LENGTH_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    queue: str
    topic: str
    partition_count: int
    replication_factor: int
    bindings: _containers.RepeatedScalarFieldContainer[str]
    max_deliveries: int
    backoff_ms: int
    backoff_max_ms: int
    lock_duration_ms: int
    dead_letter_topic: str
    start: _record_pb2.Edge
    configs: _containers.ScalarMap[str, str]
    topic_configs: _containers.ScalarMap[str, str]
    start_offsets: _containers.ScalarMap[int, int]
    ordered: bool
    max_length: int
    max_bytes: int
    def __init__(self, queue: _Optional[str] = ..., topic: _Optional[str] = ..., partition_count: _Optional[int] = ..., replication_factor: _Optional[int] = ..., bindings: _Optional[_Iterable[str]] = ..., max_deliveries: _Optional[int] = ..., backoff_ms: _Optional[int] = ..., backoff_max_ms: _Optional[int] = ..., lock_duration_ms: _Optional[int] = ..., dead_letter_topic: _Optional[str] = ..., start: _Optional[_Union[_record_pb2.Edge, str]] = ..., configs: _Optional[_Mapping[str, str]] = ..., topic_configs: _Optional[_Mapping[str, str]] = ..., start_offsets: _Optional[_Mapping[int, int]] = ..., ordered: _Optional[bool] = ..., max_length: _Optional[int] = ..., max_bytes: _Optional[int] = ...) -> None: ...

class CreateQueueResponse(_message.Message):
    __slots__ = ("created", "topic", "dead_letter_topic", "skipped", "included", "added", "topic_added")
    CREATED_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_TOPIC_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    INCLUDED_FIELD_NUMBER: _ClassVar[int]
    ADDED_FIELD_NUMBER: _ClassVar[int]
    TOPIC_ADDED_FIELD_NUMBER: _ClassVar[int]
    created: bool
    topic: str
    dead_letter_topic: str
    skipped: int
    included: int
    added: int
    topic_added: bool
    def __init__(self, created: _Optional[bool] = ..., topic: _Optional[str] = ..., dead_letter_topic: _Optional[str] = ..., skipped: _Optional[int] = ..., included: _Optional[int] = ..., added: _Optional[int] = ..., topic_added: _Optional[bool] = ...) -> None: ...

class DeleteQueueRequest(_message.Message):
    def _response(self) -> DeleteQueueResponse: ...
    __slots__ = ("queue",)
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    queue: str
    def __init__(self, queue: _Optional[str] = ...) -> None: ...

class DeleteQueueResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class BindQueueRequest(_message.Message):
    def _response(self) -> BindQueueResponse: ...
    __slots__ = ("queue", "topic", "add", "remove", "replace", "validate_only")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    ADD_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    REPLACE_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    queue: str
    topic: str
    add: _containers.RepeatedScalarFieldContainer[str]
    remove: _containers.RepeatedScalarFieldContainer[str]
    replace: bool
    validate_only: bool
    def __init__(self, queue: _Optional[str] = ..., topic: _Optional[str] = ..., add: _Optional[_Iterable[str]] = ..., remove: _Optional[_Iterable[str]] = ..., replace: _Optional[bool] = ..., validate_only: _Optional[bool] = ...) -> None: ...

class BindQueueResponse(_message.Message):
    __slots__ = ("topic", "bindings", "added", "missing")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    BINDINGS_FIELD_NUMBER: _ClassVar[int]
    ADDED_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    topic: str
    bindings: _containers.RepeatedScalarFieldContainer[str]
    added: int
    missing: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, topic: _Optional[str] = ..., bindings: _Optional[_Iterable[str]] = ..., added: _Optional[int] = ..., missing: _Optional[_Iterable[str]] = ...) -> None: ...

class Queue(_message.Message):
    __slots__ = ("name", "topics", "counts", "partitions", "workers", "max_deliveries", "backoff_ms", "backoff_max_ms", "lock_duration_ms", "dead_letter_topic", "configs", "amqp", "ordered", "max_length", "max_bytes", "overflow", "sqs")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    MAX_DELIVERIES_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_MS_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_MAX_MS_FIELD_NUMBER: _ClassVar[int]
    LOCK_DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_TOPIC_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    AMQP_FIELD_NUMBER: _ClassVar[int]
    ORDERED_FIELD_NUMBER: _ClassVar[int]
    MAX_LENGTH_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    OVERFLOW_FIELD_NUMBER: _ClassVar[int]
    SQS_FIELD_NUMBER: _ClassVar[int]
    name: str
    topics: _containers.RepeatedCompositeFieldContainer[QueueTopic]
    counts: QueueCounts
    partitions: _containers.RepeatedCompositeFieldContainer[QueuePartition]
    workers: _containers.RepeatedCompositeFieldContainer[QueueWorker]
    max_deliveries: int
    backoff_ms: int
    backoff_max_ms: int
    lock_duration_ms: int
    dead_letter_topic: str
    configs: _containers.ScalarMap[str, str]
    amqp: AmqpQueue
    ordered: bool
    max_length: int
    max_bytes: int
    overflow: str
    sqs: SqsQueue
    def __init__(self, name: _Optional[str] = ..., topics: _Optional[_Iterable[_Union[QueueTopic, _Mapping]]] = ..., counts: _Optional[_Union[QueueCounts, _Mapping]] = ..., partitions: _Optional[_Iterable[_Union[QueuePartition, _Mapping]]] = ..., workers: _Optional[_Iterable[_Union[QueueWorker, _Mapping]]] = ..., max_deliveries: _Optional[int] = ..., backoff_ms: _Optional[int] = ..., backoff_max_ms: _Optional[int] = ..., lock_duration_ms: _Optional[int] = ..., dead_letter_topic: _Optional[str] = ..., configs: _Optional[_Mapping[str, str]] = ..., amqp: _Optional[_Union[AmqpQueue, _Mapping]] = ..., ordered: _Optional[bool] = ..., max_length: _Optional[int] = ..., max_bytes: _Optional[int] = ..., overflow: _Optional[str] = ..., sqs: _Optional[_Union[SqsQueue, _Mapping]] = ...) -> None: ...

class SqsQueue(_message.Message):
    __slots__ = ("name", "fifo", "visibility_timeout_ms", "retention_ms", "delay_ms", "dead_letter_queue", "max_receive_count", "dead_letter_sources", "subscriptions", "move_task")
    NAME_FIELD_NUMBER: _ClassVar[int]
    FIFO_FIELD_NUMBER: _ClassVar[int]
    VISIBILITY_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_QUEUE_FIELD_NUMBER: _ClassVar[int]
    MAX_RECEIVE_COUNT_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_SOURCES_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTIONS_FIELD_NUMBER: _ClassVar[int]
    MOVE_TASK_FIELD_NUMBER: _ClassVar[int]
    name: str
    fifo: bool
    visibility_timeout_ms: int
    retention_ms: int
    delay_ms: int
    dead_letter_queue: str
    max_receive_count: int
    dead_letter_sources: _containers.RepeatedScalarFieldContainer[str]
    subscriptions: _containers.RepeatedCompositeFieldContainer[SnsSubscription]
    move_task: SqsMoveTask
    def __init__(self, name: _Optional[str] = ..., fifo: _Optional[bool] = ..., visibility_timeout_ms: _Optional[int] = ..., retention_ms: _Optional[int] = ..., delay_ms: _Optional[int] = ..., dead_letter_queue: _Optional[str] = ..., max_receive_count: _Optional[int] = ..., dead_letter_sources: _Optional[_Iterable[str]] = ..., subscriptions: _Optional[_Iterable[_Union[SnsSubscription, _Mapping]]] = ..., move_task: _Optional[_Union[SqsMoveTask, _Mapping]] = ...) -> None: ...

class SqsMoveTask(_message.Message):
    __slots__ = ("destination", "moved", "to_move", "started_ms", "cancelling")
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    MOVED_FIELD_NUMBER: _ClassVar[int]
    TO_MOVE_FIELD_NUMBER: _ClassVar[int]
    STARTED_MS_FIELD_NUMBER: _ClassVar[int]
    CANCELLING_FIELD_NUMBER: _ClassVar[int]
    destination: str
    moved: int
    to_move: int
    started_ms: int
    cancelling: bool
    def __init__(self, destination: _Optional[str] = ..., moved: _Optional[int] = ..., to_move: _Optional[int] = ..., started_ms: _Optional[int] = ..., cancelling: _Optional[bool] = ...) -> None: ...

class PeekedSqsMessage(_message.Message):
    __slots__ = ("message_id", "group_id", "deduplication_id", "receive_count", "source_queue", "attributes")
    MESSAGE_ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    DEDUPLICATION_ID_FIELD_NUMBER: _ClassVar[int]
    RECEIVE_COUNT_FIELD_NUMBER: _ClassVar[int]
    SOURCE_QUEUE_FIELD_NUMBER: _ClassVar[int]
    ATTRIBUTES_FIELD_NUMBER: _ClassVar[int]
    message_id: str
    group_id: str
    deduplication_id: str
    receive_count: int
    source_queue: str
    attributes: _containers.RepeatedCompositeFieldContainer[SqsAttribute]
    def __init__(self, message_id: _Optional[str] = ..., group_id: _Optional[str] = ..., deduplication_id: _Optional[str] = ..., receive_count: _Optional[int] = ..., source_queue: _Optional[str] = ..., attributes: _Optional[_Iterable[_Union[SqsAttribute, _Mapping]]] = ...) -> None: ...

class SqsAttribute(_message.Message):
    __slots__ = ("name", "data_type", "value")
    NAME_FIELD_NUMBER: _ClassVar[int]
    DATA_TYPE_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    name: str
    data_type: str
    value: str
    def __init__(self, name: _Optional[str] = ..., data_type: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...

class SnsTopic(_message.Message):
    __slots__ = ("name", "resource", "fifo", "subscriptions")
    NAME_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    FIFO_FIELD_NUMBER: _ClassVar[int]
    SUBSCRIPTIONS_FIELD_NUMBER: _ClassVar[int]
    name: str
    resource: str
    fifo: bool
    subscriptions: _containers.RepeatedCompositeFieldContainer[SnsSubscription]
    def __init__(self, name: _Optional[str] = ..., resource: _Optional[str] = ..., fifo: _Optional[bool] = ..., subscriptions: _Optional[_Iterable[_Union[SnsSubscription, _Mapping]]] = ...) -> None: ...

class SnsSubscription(_message.Message):
    __slots__ = ("topic", "queue", "filter_policy", "filters_body", "raw_delivery", "dead_letter_queue", "queue_missing")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    FILTER_POLICY_FIELD_NUMBER: _ClassVar[int]
    FILTERS_BODY_FIELD_NUMBER: _ClassVar[int]
    RAW_DELIVERY_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_QUEUE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_MISSING_FIELD_NUMBER: _ClassVar[int]
    topic: str
    queue: str
    filter_policy: str
    filters_body: bool
    raw_delivery: bool
    dead_letter_queue: str
    queue_missing: bool
    def __init__(self, topic: _Optional[str] = ..., queue: _Optional[str] = ..., filter_policy: _Optional[str] = ..., filters_body: _Optional[bool] = ..., raw_delivery: _Optional[bool] = ..., dead_letter_queue: _Optional[str] = ..., queue_missing: _Optional[bool] = ...) -> None: ...

class ListSnsTopicsRequest(_message.Message):
    def _response(self) -> ListSnsTopicsResponse: ...
    __slots__ = ("page_size", "page_token")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListSnsTopicsResponse(_message.Message):
    __slots__ = ("topics", "next_page_token")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[SnsTopic]
    next_page_token: str
    def __init__(self, topics: _Optional[_Iterable[_Union[SnsTopic, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class AmqpQueue(_message.Message):
    __slots__ = ("virtual_host", "name", "durable", "auto_delete", "exclusive", "arguments", "bindings", "policy", "effective_arguments", "single_active_consumer", "consumer_timeout_ms")
    VIRTUAL_HOST_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    DURABLE_FIELD_NUMBER: _ClassVar[int]
    AUTO_DELETE_FIELD_NUMBER: _ClassVar[int]
    EXCLUSIVE_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    BINDINGS_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    EFFECTIVE_ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    SINGLE_ACTIVE_CONSUMER_FIELD_NUMBER: _ClassVar[int]
    CONSUMER_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    virtual_host: str
    name: str
    durable: bool
    auto_delete: bool
    exclusive: bool
    arguments: str
    bindings: _containers.RepeatedCompositeFieldContainer[AmqpBinding]
    policy: str
    effective_arguments: str
    single_active_consumer: bool
    consumer_timeout_ms: int
    def __init__(self, virtual_host: _Optional[str] = ..., name: _Optional[str] = ..., durable: _Optional[bool] = ..., auto_delete: _Optional[bool] = ..., exclusive: _Optional[bool] = ..., arguments: _Optional[str] = ..., bindings: _Optional[_Iterable[_Union[AmqpBinding, _Mapping]]] = ..., policy: _Optional[str] = ..., effective_arguments: _Optional[str] = ..., single_active_consumer: _Optional[bool] = ..., consumer_timeout_ms: _Optional[int] = ...) -> None: ...

class AmqpExchange(_message.Message):
    __slots__ = ("virtual_host", "name", "resource", "type", "durable", "auto_delete", "internal", "arguments", "bindings", "policy")
    VIRTUAL_HOST_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    DURABLE_FIELD_NUMBER: _ClassVar[int]
    AUTO_DELETE_FIELD_NUMBER: _ClassVar[int]
    INTERNAL_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    BINDINGS_FIELD_NUMBER: _ClassVar[int]
    POLICY_FIELD_NUMBER: _ClassVar[int]
    virtual_host: str
    name: str
    resource: str
    type: str
    durable: bool
    auto_delete: bool
    internal: bool
    arguments: str
    bindings: _containers.RepeatedCompositeFieldContainer[AmqpBinding]
    policy: str
    def __init__(self, virtual_host: _Optional[str] = ..., name: _Optional[str] = ..., resource: _Optional[str] = ..., type: _Optional[str] = ..., durable: _Optional[bool] = ..., auto_delete: _Optional[bool] = ..., internal: _Optional[bool] = ..., arguments: _Optional[str] = ..., bindings: _Optional[_Iterable[_Union[AmqpBinding, _Mapping]]] = ..., policy: _Optional[str] = ...) -> None: ...

class AmqpBinding(_message.Message):
    __slots__ = ("exchange", "destination", "routing_key", "arguments", "topic", "queue", "weight")
    EXCHANGE_FIELD_NUMBER: _ClassVar[int]
    DESTINATION_FIELD_NUMBER: _ClassVar[int]
    ROUTING_KEY_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    exchange: str
    destination: str
    routing_key: str
    arguments: str
    topic: str
    queue: str
    weight: float
    def __init__(self, exchange: _Optional[str] = ..., destination: _Optional[str] = ..., routing_key: _Optional[str] = ..., arguments: _Optional[str] = ..., topic: _Optional[str] = ..., queue: _Optional[str] = ..., weight: _Optional[float] = ...) -> None: ...

class ListExchangesRequest(_message.Message):
    def _response(self) -> ListExchangesResponse: ...
    __slots__ = ("page_size", "page_token")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListExchangesResponse(_message.Message):
    __slots__ = ("exchanges", "next_page_token")
    EXCHANGES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    exchanges: _containers.RepeatedCompositeFieldContainer[AmqpExchange]
    next_page_token: str
    def __init__(self, exchanges: _Optional[_Iterable[_Union[AmqpExchange, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class AmqpPolicy(_message.Message):
    __slots__ = ("virtual_host", "name", "pattern", "definition", "apply_to", "priority")
    VIRTUAL_HOST_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    DEFINITION_FIELD_NUMBER: _ClassVar[int]
    APPLY_TO_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    virtual_host: str
    name: str
    pattern: str
    definition: str
    apply_to: str
    priority: int
    def __init__(self, virtual_host: _Optional[str] = ..., name: _Optional[str] = ..., pattern: _Optional[str] = ..., definition: _Optional[str] = ..., apply_to: _Optional[str] = ..., priority: _Optional[int] = ...) -> None: ...

class ListPoliciesRequest(_message.Message):
    def _response(self) -> ListPoliciesResponse: ...
    __slots__ = ("virtual_host", "page_size", "page_token")
    VIRTUAL_HOST_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    virtual_host: str
    page_size: int
    page_token: str
    def __init__(self, virtual_host: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListPoliciesResponse(_message.Message):
    __slots__ = ("policies", "next_page_token")
    POLICIES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    policies: _containers.RepeatedCompositeFieldContainer[AmqpPolicy]
    next_page_token: str
    def __init__(self, policies: _Optional[_Iterable[_Union[AmqpPolicy, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class SetPolicyRequest(_message.Message):
    def _response(self) -> SetPolicyResponse: ...
    __slots__ = ("policy", "replace")
    POLICY_FIELD_NUMBER: _ClassVar[int]
    REPLACE_FIELD_NUMBER: _ClassVar[int]
    policy: AmqpPolicy
    replace: bool
    def __init__(self, policy: _Optional[_Union[AmqpPolicy, _Mapping]] = ..., replace: _Optional[bool] = ...) -> None: ...

class SetPolicyResponse(_message.Message):
    __slots__ = ("notes",)
    NOTES_FIELD_NUMBER: _ClassVar[int]
    notes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, notes: _Optional[_Iterable[str]] = ...) -> None: ...

class DeletePolicyRequest(_message.Message):
    def _response(self) -> DeletePolicyResponse: ...
    __slots__ = ("virtual_host", "name")
    VIRTUAL_HOST_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    virtual_host: str
    name: str
    def __init__(self, virtual_host: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeletePolicyResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class QueueTopic(_message.Message):
    __slots__ = ("topic", "bindings")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    BINDINGS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    bindings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, topic: _Optional[str] = ..., bindings: _Optional[_Iterable[str]] = ...) -> None: ...

class QueueCounts(_message.Message):
    __slots__ = ("ready", "in_progress", "backing_off", "delayed", "dead", "dead_pending", "oldest_ready_age_ms", "next_due_ms", "expired", "discarded", "lost", "held_bytes", "last_failure_ms", "last_expiry_ms", "last_loss_ms", "blocked", "refused", "dropped", "discards")
    class DiscardsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: int
        def __init__(self, key: _Optional[str] = ..., value: _Optional[int] = ...) -> None: ...
    READY_FIELD_NUMBER: _ClassVar[int]
    IN_PROGRESS_FIELD_NUMBER: _ClassVar[int]
    BACKING_OFF_FIELD_NUMBER: _ClassVar[int]
    DELAYED_FIELD_NUMBER: _ClassVar[int]
    DEAD_FIELD_NUMBER: _ClassVar[int]
    DEAD_PENDING_FIELD_NUMBER: _ClassVar[int]
    OLDEST_READY_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    NEXT_DUE_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    DISCARDED_FIELD_NUMBER: _ClassVar[int]
    LOST_FIELD_NUMBER: _ClassVar[int]
    HELD_BYTES_FIELD_NUMBER: _ClassVar[int]
    LAST_FAILURE_MS_FIELD_NUMBER: _ClassVar[int]
    LAST_EXPIRY_MS_FIELD_NUMBER: _ClassVar[int]
    LAST_LOSS_MS_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    DROPPED_FIELD_NUMBER: _ClassVar[int]
    DISCARDS_FIELD_NUMBER: _ClassVar[int]
    ready: int
    in_progress: int
    backing_off: int
    delayed: int
    dead: int
    dead_pending: int
    oldest_ready_age_ms: int
    next_due_ms: int
    expired: int
    discarded: int
    lost: int
    held_bytes: int
    last_failure_ms: int
    last_expiry_ms: int
    last_loss_ms: int
    blocked: int
    refused: int
    dropped: int
    discards: _containers.ScalarMap[str, int]
    def __init__(self, ready: _Optional[int] = ..., in_progress: _Optional[int] = ..., backing_off: _Optional[int] = ..., delayed: _Optional[int] = ..., dead: _Optional[int] = ..., dead_pending: _Optional[int] = ..., oldest_ready_age_ms: _Optional[int] = ..., next_due_ms: _Optional[int] = ..., expired: _Optional[int] = ..., discarded: _Optional[int] = ..., lost: _Optional[int] = ..., held_bytes: _Optional[int] = ..., last_failure_ms: _Optional[int] = ..., last_expiry_ms: _Optional[int] = ..., last_loss_ms: _Optional[int] = ..., blocked: _Optional[int] = ..., refused: _Optional[int] = ..., dropped: _Optional[int] = ..., discards: _Optional[_Mapping[str, int]] = ...) -> None: ...

class QueuePartition(_message.Message):
    __slots__ = ("topic", "partition", "start_offset", "counts", "dead_letter_error", "error", "full", "blocking_key", "stop")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    START_OFFSET_FIELD_NUMBER: _ClassVar[int]
    COUNTS_FIELD_NUMBER: _ClassVar[int]
    DEAD_LETTER_ERROR_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    FULL_FIELD_NUMBER: _ClassVar[int]
    BLOCKING_KEY_FIELD_NUMBER: _ClassVar[int]
    STOP_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    start_offset: int
    counts: QueueCounts
    dead_letter_error: str
    error: _error_pb2.Error
    full: bool
    blocking_key: bytes
    stop: QueueStop
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., start_offset: _Optional[int] = ..., counts: _Optional[_Union[QueueCounts, _Mapping]] = ..., dead_letter_error: _Optional[str] = ..., error: _Optional[_Union[_error_pb2.Error, _Mapping]] = ..., full: _Optional[bool] = ..., blocking_key: _Optional[bytes] = ..., stop: _Optional[_Union[QueueStop, _Mapping]] = ...) -> None: ...

class QueueStop(_message.Message):
    __slots__ = ("cause", "setting", "limit", "partial")
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    SETTING_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    PARTIAL_FIELD_NUMBER: _ClassVar[int]
    cause: StopCause
    setting: str
    limit: int
    partial: bool
    def __init__(self, cause: _Optional[_Union[StopCause, str]] = ..., setting: _Optional[str] = ..., limit: _Optional[int] = ..., partial: _Optional[bool] = ...) -> None: ...

class QueueWorker(_message.Message):
    __slots__ = ("member_id", "client_id", "client_host", "partitions", "active")
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_HOST_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    ACTIVE_FIELD_NUMBER: _ClassVar[int]
    member_id: str
    client_id: str
    client_host: str
    partitions: _containers.RepeatedCompositeFieldContainer[_record_pb2.TopicPartition]
    active: bool
    def __init__(self, member_id: _Optional[str] = ..., client_id: _Optional[str] = ..., client_host: _Optional[str] = ..., partitions: _Optional[_Iterable[_Union[_record_pb2.TopicPartition, _Mapping]]] = ..., active: _Optional[bool] = ...) -> None: ...

class DescribeQueueRequest(_message.Message):
    def _response(self) -> DescribeQueueResponse: ...
    __slots__ = ("queue",)
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    queue: str
    def __init__(self, queue: _Optional[str] = ...) -> None: ...

class DescribeQueueResponse(_message.Message):
    __slots__ = ("queue",)
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    queue: Queue
    def __init__(self, queue: _Optional[_Union[Queue, _Mapping]] = ...) -> None: ...

class ListQueuesRequest(_message.Message):
    def _response(self) -> ListQueuesResponse: ...
    __slots__ = ("page_size", "page_token", "include_details")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_DETAILS_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    include_details: bool
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., include_details: _Optional[bool] = ...) -> None: ...

class ListQueuesResponse(_message.Message):
    __slots__ = ("queues", "next_page_token", "errors", "details")
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    queues: _containers.RepeatedScalarFieldContainer[str]
    next_page_token: str
    errors: _containers.RepeatedCompositeFieldContainer[_error_pb2.Error]
    details: _containers.RepeatedCompositeFieldContainer[Queue]
    def __init__(self, queues: _Optional[_Iterable[str]] = ..., next_page_token: _Optional[str] = ..., errors: _Optional[_Iterable[_Union[_error_pb2.Error, _Mapping]]] = ..., details: _Optional[_Iterable[_Union[Queue, _Mapping]]] = ...) -> None: ...

class PeekQueueRequest(_message.Message):
    def _response(self) -> PeekQueueResponse: ...
    __slots__ = ("queue", "state", "limit")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    queue: str
    state: MessageState
    limit: int
    def __init__(self, queue: _Optional[str] = ..., state: _Optional[_Union[MessageState, str]] = ..., limit: _Optional[int] = ...) -> None: ...

class PeekQueueResponse(_message.Message):
    __slots__ = ("messages",)
    MESSAGES_FIELD_NUMBER: _ClassVar[int]
    messages: _containers.RepeatedCompositeFieldContainer[PeekedMessage]
    def __init__(self, messages: _Optional[_Iterable[_Union[PeekedMessage, _Mapping]]] = ...) -> None: ...

class PeekedMessage(_message.Message):
    __slots__ = ("topic", "partition", "record", "state", "delivery_count", "due_ms", "reason", "member_id", "amqp_properties", "sqs")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    DELIVERY_COUNT_FIELD_NUMBER: _ClassVar[int]
    DUE_MS_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    AMQP_PROPERTIES_FIELD_NUMBER: _ClassVar[int]
    SQS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    record: _record_pb2.ConsumedRecord
    state: MessageState
    delivery_count: int
    due_ms: int
    reason: str
    member_id: str
    amqp_properties: str
    sqs: PeekedSqsMessage
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., record: _Optional[_Union[_record_pb2.ConsumedRecord, _Mapping]] = ..., state: _Optional[_Union[MessageState, str]] = ..., delivery_count: _Optional[int] = ..., due_ms: _Optional[int] = ..., reason: _Optional[str] = ..., member_id: _Optional[str] = ..., amqp_properties: _Optional[str] = ..., sqs: _Optional[_Union[PeekedSqsMessage, _Mapping]] = ...) -> None: ...

class PurgeQueueRequest(_message.Message):
    def _response(self) -> PurgeQueueResponse: ...
    __slots__ = ("queue", "states")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    queue: str
    states: _containers.RepeatedScalarFieldContainer[MessageState]
    def __init__(self, queue: _Optional[str] = ..., states: _Optional[_Iterable[_Union[MessageState, str]]] = ...) -> None: ...

class PurgeQueueResponse(_message.Message):
    __slots__ = ("purged",)
    PURGED_FIELD_NUMBER: _ClassVar[int]
    purged: int
    def __init__(self, purged: _Optional[int] = ...) -> None: ...

class RedriveQueueRequest(_message.Message):
    def _response(self) -> RedriveQueueResponse: ...
    __slots__ = ("queue", "limit", "copy")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    COPY_FIELD_NUMBER: _ClassVar[int]
    queue: str
    limit: int
    copy: bool
    def __init__(self, queue: _Optional[str] = ..., limit: _Optional[int] = ..., copy: _Optional[bool] = ...) -> None: ...

class RedriveQueueResponse(_message.Message):
    __slots__ = ("redriven", "missing", "remaining")
    REDRIVEN_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    REMAINING_FIELD_NUMBER: _ClassVar[int]
    redriven: int
    missing: int
    remaining: int
    def __init__(self, redriven: _Optional[int] = ..., missing: _Optional[int] = ..., remaining: _Optional[int] = ...) -> None: ...

class CancelMessageRequest(_message.Message):
    def _response(self) -> CancelMessageResponse: ...
    __slots__ = ("queue", "message_id")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_ID_FIELD_NUMBER: _ClassVar[int]
    queue: str
    message_id: str
    def __init__(self, queue: _Optional[str] = ..., message_id: _Optional[str] = ...) -> None: ...

class CancelMessageResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RedriveMessageRequest(_message.Message):
    def _response(self) -> RedriveMessageResponse: ...
    __slots__ = ("queue", "message_id", "copy")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_ID_FIELD_NUMBER: _ClassVar[int]
    COPY_FIELD_NUMBER: _ClassVar[int]
    queue: str
    message_id: str
    copy: bool
    def __init__(self, queue: _Optional[str] = ..., message_id: _Optional[str] = ..., copy: _Optional[bool] = ...) -> None: ...

class RedriveMessageResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DropMessageRequest(_message.Message):
    def _response(self) -> DropMessageResponse: ...
    __slots__ = ("queue", "message_id")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_ID_FIELD_NUMBER: _ClassVar[int]
    queue: str
    message_id: str
    def __init__(self, queue: _Optional[str] = ..., message_id: _Optional[str] = ...) -> None: ...

class DropMessageResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
