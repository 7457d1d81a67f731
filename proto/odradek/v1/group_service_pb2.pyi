from odradek.v1 import error_pb2 as _error_pb2
from odradek.v1 import record_pb2 as _record_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GroupState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    GROUP_STATE_UNSPECIFIED: _ClassVar[GroupState]
    GROUP_STATE_EMPTY: _ClassVar[GroupState]
    GROUP_STATE_PREPARING_REBALANCE: _ClassVar[GroupState]
    GROUP_STATE_COMPLETING_REBALANCE: _ClassVar[GroupState]
    GROUP_STATE_STABLE: _ClassVar[GroupState]
    GROUP_STATE_DEAD: _ClassVar[GroupState]
    GROUP_STATE_ASSIGNING: _ClassVar[GroupState]
    GROUP_STATE_RECONCILING: _ClassVar[GroupState]
    GROUP_STATE_NOT_READY: _ClassVar[GroupState]

class GroupType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    GROUP_TYPE_UNSPECIFIED: _ClassVar[GroupType]
    GROUP_TYPE_CLASSIC: _ClassVar[GroupType]
    GROUP_TYPE_CONSUMER: _ClassVar[GroupType]
    GROUP_TYPE_STREAMS: _ClassVar[GroupType]
    GROUP_TYPE_SHARE: _ClassVar[GroupType]

class TaskRole(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TASK_ROLE_UNSPECIFIED: _ClassVar[TaskRole]
    TASK_ROLE_ACTIVE: _ClassVar[TaskRole]
    TASK_ROLE_STANDBY: _ClassVar[TaskRole]
    TASK_ROLE_WARMUP: _ClassVar[TaskRole]
GROUP_STATE_UNSPECIFIED: GroupState
GROUP_STATE_EMPTY: GroupState
GROUP_STATE_PREPARING_REBALANCE: GroupState
GROUP_STATE_COMPLETING_REBALANCE: GroupState
GROUP_STATE_STABLE: GroupState
GROUP_STATE_DEAD: GroupState
GROUP_STATE_ASSIGNING: GroupState
GROUP_STATE_RECONCILING: GroupState
GROUP_STATE_NOT_READY: GroupState
GROUP_TYPE_UNSPECIFIED: GroupType
GROUP_TYPE_CLASSIC: GroupType
GROUP_TYPE_CONSUMER: GroupType
GROUP_TYPE_STREAMS: GroupType
GROUP_TYPE_SHARE: GroupType
TASK_ROLE_UNSPECIFIED: TaskRole
TASK_ROLE_ACTIVE: TaskRole
TASK_ROLE_STANDBY: TaskRole
TASK_ROLE_WARMUP: TaskRole

class Group(_message.Message):
    __slots__ = ("group_id", "state", "protocol_type", "assignor", "members", "coordinator_id", "generation", "type", "assignment_epoch", "rebalances", "topology_epoch", "subtopologies")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    PROTOCOL_TYPE_FIELD_NUMBER: _ClassVar[int]
    ASSIGNOR_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    COORDINATOR_ID_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    ASSIGNMENT_EPOCH_FIELD_NUMBER: _ClassVar[int]
    REBALANCES_FIELD_NUMBER: _ClassVar[int]
    TOPOLOGY_EPOCH_FIELD_NUMBER: _ClassVar[int]
    SUBTOPOLOGIES_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    state: GroupState
    protocol_type: str
    assignor: str
    members: _containers.RepeatedCompositeFieldContainer[GroupMember]
    coordinator_id: int
    generation: int
    type: GroupType
    assignment_epoch: int
    rebalances: _containers.RepeatedCompositeFieldContainer[Rebalance]
    topology_epoch: int
    subtopologies: _containers.RepeatedCompositeFieldContainer[Subtopology]
    def __init__(self, group_id: _Optional[str] = ..., state: _Optional[_Union[GroupState, str]] = ..., protocol_type: _Optional[str] = ..., assignor: _Optional[str] = ..., members: _Optional[_Iterable[_Union[GroupMember, _Mapping]]] = ..., coordinator_id: _Optional[int] = ..., generation: _Optional[int] = ..., type: _Optional[_Union[GroupType, str]] = ..., assignment_epoch: _Optional[int] = ..., rebalances: _Optional[_Iterable[_Union[Rebalance, _Mapping]]] = ..., topology_epoch: _Optional[int] = ..., subtopologies: _Optional[_Iterable[_Union[Subtopology, _Mapping]]] = ...) -> None: ...

class Subtopology(_message.Message):
    __slots__ = ("subtopology_id", "source_topics")
    SUBTOPOLOGY_ID_FIELD_NUMBER: _ClassVar[int]
    SOURCE_TOPICS_FIELD_NUMBER: _ClassVar[int]
    subtopology_id: str
    source_topics: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, subtopology_id: _Optional[str] = ..., source_topics: _Optional[_Iterable[str]] = ...) -> None: ...

class GroupMember(_message.Message):
    __slots__ = ("member_id", "instance_id", "client_id", "client_host", "partitions", "epoch", "is_classic", "target_partitions", "rack", "topics", "topic_pattern", "tasks", "target_tasks", "process_id", "endpoint")
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_ID_FIELD_NUMBER: _ClassVar[int]
    CLIENT_HOST_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    IS_CLASSIC_FIELD_NUMBER: _ClassVar[int]
    TARGET_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    RACK_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_PATTERN_FIELD_NUMBER: _ClassVar[int]
    TASKS_FIELD_NUMBER: _ClassVar[int]
    TARGET_TASKS_FIELD_NUMBER: _ClassVar[int]
    PROCESS_ID_FIELD_NUMBER: _ClassVar[int]
    ENDPOINT_FIELD_NUMBER: _ClassVar[int]
    member_id: str
    instance_id: str
    client_id: str
    client_host: str
    partitions: _containers.RepeatedCompositeFieldContainer[_record_pb2.TopicPartition]
    epoch: int
    is_classic: bool
    target_partitions: _containers.RepeatedCompositeFieldContainer[_record_pb2.TopicPartition]
    rack: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    topic_pattern: str
    tasks: _containers.RepeatedCompositeFieldContainer[GroupTask]
    target_tasks: _containers.RepeatedCompositeFieldContainer[GroupTask]
    process_id: str
    endpoint: str
    def __init__(self, member_id: _Optional[str] = ..., instance_id: _Optional[str] = ..., client_id: _Optional[str] = ..., client_host: _Optional[str] = ..., partitions: _Optional[_Iterable[_Union[_record_pb2.TopicPartition, _Mapping]]] = ..., epoch: _Optional[int] = ..., is_classic: _Optional[bool] = ..., target_partitions: _Optional[_Iterable[_Union[_record_pb2.TopicPartition, _Mapping]]] = ..., rack: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., topic_pattern: _Optional[str] = ..., tasks: _Optional[_Iterable[_Union[GroupTask, _Mapping]]] = ..., target_tasks: _Optional[_Iterable[_Union[GroupTask, _Mapping]]] = ..., process_id: _Optional[str] = ..., endpoint: _Optional[str] = ...) -> None: ...

class GroupTask(_message.Message):
    __slots__ = ("subtopology_id", "partition", "role")
    SUBTOPOLOGY_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    subtopology_id: str
    partition: int
    role: TaskRole
    def __init__(self, subtopology_id: _Optional[str] = ..., partition: _Optional[int] = ..., role: _Optional[_Union[TaskRole, str]] = ...) -> None: ...

class Rebalance(_message.Message):
    __slots__ = ("type", "epoch", "start_time_ms", "duration_ms", "is_in_progress", "cause", "reason", "further_causes", "waited_for", "waited_client", "waited_ms", "moved", "moves")
    TYPE_FIELD_NUMBER: _ClassVar[int]
    EPOCH_FIELD_NUMBER: _ClassVar[int]
    START_TIME_MS_FIELD_NUMBER: _ClassVar[int]
    DURATION_MS_FIELD_NUMBER: _ClassVar[int]
    IS_IN_PROGRESS_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    FURTHER_CAUSES_FIELD_NUMBER: _ClassVar[int]
    WAITED_FOR_FIELD_NUMBER: _ClassVar[int]
    WAITED_CLIENT_FIELD_NUMBER: _ClassVar[int]
    WAITED_MS_FIELD_NUMBER: _ClassVar[int]
    MOVED_FIELD_NUMBER: _ClassVar[int]
    MOVES_FIELD_NUMBER: _ClassVar[int]
    type: GroupType
    epoch: int
    start_time_ms: int
    duration_ms: int
    is_in_progress: bool
    cause: str
    reason: str
    further_causes: int
    waited_for: str
    waited_client: str
    waited_ms: int
    moved: int
    moves: _containers.RepeatedCompositeFieldContainer[RebalanceMove]
    def __init__(self, type: _Optional[_Union[GroupType, str]] = ..., epoch: _Optional[int] = ..., start_time_ms: _Optional[int] = ..., duration_ms: _Optional[int] = ..., is_in_progress: _Optional[bool] = ..., cause: _Optional[str] = ..., reason: _Optional[str] = ..., further_causes: _Optional[int] = ..., waited_for: _Optional[str] = ..., waited_client: _Optional[str] = ..., waited_ms: _Optional[int] = ..., moved: _Optional[int] = ..., moves: _Optional[_Iterable[_Union[RebalanceMove, _Mapping]]] = ...) -> None: ...

class RebalanceMove(_message.Message):
    __slots__ = ("name", "partitions", "from_member", "to_member")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    FROM_MEMBER_FIELD_NUMBER: _ClassVar[int]
    TO_MEMBER_FIELD_NUMBER: _ClassVar[int]
    name: str
    partitions: _containers.RepeatedScalarFieldContainer[int]
    from_member: str
    to_member: str
    def __init__(self, name: _Optional[str] = ..., partitions: _Optional[_Iterable[int]] = ..., from_member: _Optional[str] = ..., to_member: _Optional[str] = ...) -> None: ...

class ListGroupsRequest(_message.Message):
    def _response(self) -> ListGroupsResponse: ...
    __slots__ = ("page_size", "page_token", "states", "types")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    TYPES_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    states: _containers.RepeatedScalarFieldContainer[GroupState]
    types: _containers.RepeatedScalarFieldContainer[GroupType]
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., states: _Optional[_Iterable[_Union[GroupState, str]]] = ..., types: _Optional[_Iterable[_Union[GroupType, str]]] = ...) -> None: ...

class ListGroupsResponse(_message.Message):
    __slots__ = ("groups", "next_page_token", "errors", "coordinators")
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    COORDINATORS_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[Group]
    next_page_token: str
    errors: _containers.RepeatedCompositeFieldContainer[_error_pb2.Error]
    coordinators: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, groups: _Optional[_Iterable[_Union[Group, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., errors: _Optional[_Iterable[_Union[_error_pb2.Error, _Mapping]]] = ..., coordinators: _Optional[_Iterable[int]] = ...) -> None: ...

class GetGroupRequest(_message.Message):
    def _response(self) -> GetGroupResponse: ...
    __slots__ = ("group_id",)
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    def __init__(self, group_id: _Optional[str] = ...) -> None: ...

class GetGroupResponse(_message.Message):
    __slots__ = ("group",)
    GROUP_FIELD_NUMBER: _ClassVar[int]
    group: Group
    def __init__(self, group: _Optional[_Union[Group, _Mapping]] = ...) -> None: ...

class DeleteGroupRequest(_message.Message):
    def _response(self) -> DeleteGroupResponse: ...
    __slots__ = ("group_id",)
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    def __init__(self, group_id: _Optional[str] = ...) -> None: ...

class DeleteGroupResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GroupOffset(_message.Message):
    __slots__ = ("topic", "partition", "offset", "leader_epoch", "metadata", "high_watermark", "lag_ms", "lag_records")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    LEADER_EPOCH_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    LAG_MS_FIELD_NUMBER: _ClassVar[int]
    LAG_RECORDS_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    offset: int
    leader_epoch: int
    metadata: str
    high_watermark: int
    lag_ms: int
    lag_records: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., offset: _Optional[int] = ..., leader_epoch: _Optional[int] = ..., metadata: _Optional[str] = ..., high_watermark: _Optional[int] = ..., lag_ms: _Optional[int] = ..., lag_records: _Optional[int] = ...) -> None: ...

class ListGroupOffsetsRequest(_message.Message):
    def _response(self) -> ListGroupOffsetsResponse: ...
    __slots__ = ("group_id", "page_size", "page_token", "include_lag_ms")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_LAG_MS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    page_size: int
    page_token: str
    include_lag_ms: bool
    def __init__(self, group_id: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., include_lag_ms: _Optional[bool] = ...) -> None: ...

class ListGroupOffsetsResponse(_message.Message):
    __slots__ = ("offsets", "next_page_token")
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    offsets: _containers.RepeatedCompositeFieldContainer[GroupOffset]
    next_page_token: str
    def __init__(self, offsets: _Optional[_Iterable[_Union[GroupOffset, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class Lag(_message.Message):
    __slots__ = ("records", "uncertain_records", "unknown_partitions", "age_ms", "certain_age_ms")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    UNCERTAIN_RECORDS_FIELD_NUMBER: _ClassVar[int]
    UNKNOWN_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    AGE_MS_FIELD_NUMBER: _ClassVar[int]
    CERTAIN_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    records: int
    uncertain_records: int
    unknown_partitions: int
    age_ms: int
    certain_age_ms: int
    def __init__(self, records: _Optional[int] = ..., uncertain_records: _Optional[int] = ..., unknown_partitions: _Optional[int] = ..., age_ms: _Optional[int] = ..., certain_age_ms: _Optional[int] = ...) -> None: ...

class PartitionLag(_message.Message):
    __slots__ = ("partition", "lag", "committed_offset", "high_watermark", "first_unread_offset")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_OFFSET_FIELD_NUMBER: _ClassVar[int]
    HIGH_WATERMARK_FIELD_NUMBER: _ClassVar[int]
    FIRST_UNREAD_OFFSET_FIELD_NUMBER: _ClassVar[int]
    partition: int
    lag: Lag
    committed_offset: int
    high_watermark: int
    first_unread_offset: int
    def __init__(self, partition: _Optional[int] = ..., lag: _Optional[_Union[Lag, _Mapping]] = ..., committed_offset: _Optional[int] = ..., high_watermark: _Optional[int] = ..., first_unread_offset: _Optional[int] = ...) -> None: ...

class TopicLag(_message.Message):
    __slots__ = ("topic", "lag", "partitions", "is_abandoned")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    IS_ABANDONED_FIELD_NUMBER: _ClassVar[int]
    topic: str
    lag: Lag
    partitions: _containers.RepeatedCompositeFieldContainer[PartitionLag]
    is_abandoned: bool
    def __init__(self, topic: _Optional[str] = ..., lag: _Optional[_Union[Lag, _Mapping]] = ..., partitions: _Optional[_Iterable[_Union[PartitionLag, _Mapping]]] = ..., is_abandoned: _Optional[bool] = ...) -> None: ...

class GroupLag(_message.Message):
    __slots__ = ("group_id", "lag", "topics", "member_count")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    MEMBER_COUNT_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    lag: Lag
    topics: _containers.RepeatedCompositeFieldContainer[TopicLag]
    member_count: int
    def __init__(self, group_id: _Optional[str] = ..., lag: _Optional[_Union[Lag, _Mapping]] = ..., topics: _Optional[_Iterable[_Union[TopicLag, _Mapping]]] = ..., member_count: _Optional[int] = ...) -> None: ...

class ListGroupLagsRequest(_message.Message):
    def _response(self) -> ListGroupLagsResponse: ...
    __slots__ = ("page_size", "page_token", "group_ids", "topic", "include_partitions", "include_ages")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    GROUP_IDS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_AGES_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    page_token: str
    group_ids: _containers.RepeatedScalarFieldContainer[str]
    topic: str
    include_partitions: bool
    include_ages: bool
    def __init__(self, page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., group_ids: _Optional[_Iterable[str]] = ..., topic: _Optional[str] = ..., include_partitions: _Optional[bool] = ..., include_ages: _Optional[bool] = ...) -> None: ...

class ListGroupLagsResponse(_message.Message):
    __slots__ = ("groups", "next_page_token", "errors")
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ERRORS_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[GroupLag]
    next_page_token: str
    errors: _containers.RepeatedCompositeFieldContainer[_error_pb2.Error]
    def __init__(self, groups: _Optional[_Iterable[_Union[GroupLag, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., errors: _Optional[_Iterable[_Union[_error_pb2.Error, _Mapping]]] = ...) -> None: ...

class SetGroupOffsetsRequest(_message.Message):
    def _response(self) -> SetGroupOffsetsResponse: ...
    __slots__ = ("group_id", "positions")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    POSITIONS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    positions: _containers.RepeatedCompositeFieldContainer[GroupPosition]
    def __init__(self, group_id: _Optional[str] = ..., positions: _Optional[_Iterable[_Union[GroupPosition, _Mapping]]] = ...) -> None: ...

class GroupPosition(_message.Message):
    __slots__ = ("topic", "partition", "position", "metadata")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    position: _record_pb2.Position
    metadata: str
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., position: _Optional[_Union[_record_pb2.Position, _Mapping]] = ..., metadata: _Optional[str] = ...) -> None: ...

class SetGroupOffsetsResponse(_message.Message):
    __slots__ = ("offsets",)
    OFFSETS_FIELD_NUMBER: _ClassVar[int]
    offsets: _containers.RepeatedCompositeFieldContainer[_record_pb2.TopicPartitionOffset]
    def __init__(self, offsets: _Optional[_Iterable[_Union[_record_pb2.TopicPartitionOffset, _Mapping]]] = ...) -> None: ...

class DeleteGroupOffsetsRequest(_message.Message):
    def _response(self) -> DeleteGroupOffsetsResponse: ...
    __slots__ = ("group_id", "partitions")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    partitions: _containers.RepeatedCompositeFieldContainer[_record_pb2.TopicPartition]
    def __init__(self, group_id: _Optional[str] = ..., partitions: _Optional[_Iterable[_Union[_record_pb2.TopicPartition, _Mapping]]] = ...) -> None: ...

class DeleteGroupOffsetsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RemoveGroupMemberRequest(_message.Message):
    def _response(self) -> RemoveGroupMemberResponse: ...
    __slots__ = ("group_id", "member_id", "instance_id")
    GROUP_ID_FIELD_NUMBER: _ClassVar[int]
    MEMBER_ID_FIELD_NUMBER: _ClassVar[int]
    INSTANCE_ID_FIELD_NUMBER: _ClassVar[int]
    group_id: str
    member_id: str
    instance_id: str
    def __init__(self, group_id: _Optional[str] = ..., member_id: _Optional[str] = ..., instance_id: _Optional[str] = ...) -> None: ...

class RemoveGroupMemberResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
