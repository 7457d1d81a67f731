"""Which errors Kafka's broker sends, by API, as far as this node answers them too.

`NAME:4`: clients know it from version 4 on. `NAME@13`: only requests from version 13 on ask for what it answers.
Source: the comments in Kafka's message definitions, KafkaApis, ReplicaManager, GroupCoordinatorService of Kafka 4.4.
"""

from __future__ import annotations

import re
from typing import NamedTuple, TypeVar

from odradek.node.kafka_api.error_codes import for_client
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.codec import decode_exactly, encode_to_bytes
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.schema import Message, Struct
from odradek.proto.slices import finish

M = TypeVar("M", bound=Message)

_COORDINATOR = "NOT_COORDINATOR COORDINATOR_NOT_AVAILABLE COORDINATOR_LOAD_IN_PROGRESS"
_GROUP = f"{_COORDINATOR} INVALID_GROUP_ID UNKNOWN_SERVER_ERROR"
_MEMBER = f"{_GROUP} UNKNOWN_MEMBER_ID ILLEGAL_GENERATION REBALANCE_IN_PROGRESS"
_CONTROLLER = "NOT_CONTROLLER REQUEST_TIMED_OUT UNKNOWN_SERVER_ERROR INVALID_REQUEST POLICY_VIOLATION"
_PLACED = "INVALID_PARTITIONS INVALID_REPLICATION_FACTOR INVALID_REPLICA_ASSIGNMENT"
_LED = "UNKNOWN_TOPIC_OR_PARTITION NOT_LEADER_OR_FOLLOWER"
_VOTERS = f"{_CONTROLLER} INCONSISTENT_CLUSTER_ID UNSUPPORTED_VERSION"

_SENT = {
    ApiKey.PRODUCE: f"{_LED} KAFKA_STORAGE_ERROR:4 CORRUPT_MESSAGE INVALID_RECORD INVALID_TIMESTAMP MESSAGE_TOO_LARGE "
    "RECORD_LIST_TOO_LARGE UNSUPPORTED_COMPRESSION_TYPE NOT_ENOUGH_REPLICAS NOT_ENOUGH_REPLICAS_AFTER_APPEND "
    "REQUEST_TIMED_OUT INVALID_REQUIRED_ACKS INVALID_REQUEST INVALID_TXN_STATE INVALID_PRODUCER_EPOCH "
    "OUT_OF_ORDER_SEQUENCE_NUMBER UNKNOWN_TOPIC_ID@13",
    ApiKey.FETCH: f"{_LED} OFFSET_OUT_OF_RANGE CORRUPT_MESSAGE UNKNOWN_SERVER_ERROR KAFKA_STORAGE_ERROR:6 "
    "FETCH_SESSION_ID_NOT_FOUND@7 INVALID_FETCH_SESSION_EPOCH@7 FETCH_SESSION_TOPIC_ID_ERROR@7 FENCED_LEADER_EPOCH@9 "
    "UNKNOWN_LEADER_EPOCH@9 UNKNOWN_TOPIC_ID@13",
    ApiKey.LIST_OFFSETS: f"{_LED} KAFKA_STORAGE_ERROR INVALID_REQUEST UNSUPPORTED_VERSION LEADER_NOT_AVAILABLE "
    "FENCED_LEADER_EPOCH@4 UNKNOWN_LEADER_EPOCH@4 OFFSET_NOT_AVAILABLE:5",
    ApiKey.METADATA: "UNKNOWN_TOPIC_OR_PARTITION LEADER_NOT_AVAILABLE INVALID_TOPIC_EXCEPTION REPLICA_NOT_AVAILABLE "
    "INVALID_REQUEST LISTENER_NOT_FOUND:6 UNKNOWN_TOPIC_ID@12",
    ApiKey.OFFSET_COMMIT: f"{_MEMBER} OFFSET_METADATA_TOO_LARGE INVALID_COMMIT_OFFSET_SIZE UNKNOWN_TOPIC_OR_PARTITION "
    "FENCED_INSTANCE_ID@7 GROUP_ID_NOT_FOUND:9 UNKNOWN_TOPIC_ID@10",
    ApiKey.OFFSET_FETCH: f"{_GROUP} UNKNOWN_TOPIC_ID@10",
    ApiKey.FIND_COORDINATOR: f"{_GROUP} INVALID_REQUEST",
    ApiKey.JOIN_GROUP: f"{_MEMBER} INCONSISTENT_GROUP_PROTOCOL INVALID_SESSION_TIMEOUT GROUP_MAX_SIZE_REACHED "
    "MEMBER_ID_REQUIRED@4 FENCED_INSTANCE_ID@5",
    ApiKey.HEARTBEAT: f"{_MEMBER} FENCED_INSTANCE_ID@3",
    ApiKey.LEAVE_GROUP: f"{_MEMBER} FENCED_INSTANCE_ID@3",
    ApiKey.SYNC_GROUP: f"{_MEMBER} INCONSISTENT_GROUP_PROTOCOL FENCED_INSTANCE_ID@3",
    ApiKey.CONSUMER_GROUP_HEARTBEAT: "UNSUPPORTED_VERSION",
    ApiKey.SHARE_GROUP_HEARTBEAT: "UNSUPPORTED_VERSION",
    ApiKey.DESCRIBE_GROUPS: f"{_GROUP} GROUP_ID_NOT_FOUND:6",
    ApiKey.LIST_GROUPS: _COORDINATOR,
    ApiKey.API_VERSIONS: "INVALID_REQUEST UNSUPPORTED_VERSION",
    ApiKey.CREATE_TOPICS: f"{_CONTROLLER} {_PLACED} INVALID_TOPIC_EXCEPTION TOPIC_ALREADY_EXISTS INVALID_CONFIG",
    ApiKey.DELETE_TOPICS: f"{_CONTROLLER} UNKNOWN_TOPIC_OR_PARTITION TOPIC_DELETION_DISABLED:3 UNKNOWN_TOPIC_ID@6",
    ApiKey.DELETE_RECORDS: f"{_LED} OFFSET_OUT_OF_RANGE POLICY_VIOLATION REQUEST_TIMED_OUT KAFKA_STORAGE_ERROR",
    ApiKey.INIT_PRODUCER_ID: "COORDINATOR_LOAD_IN_PROGRESS INVALID_REQUEST",
    ApiKey.OFFSET_FOR_LEADER_EPOCH: f"{_LED} FENCED_LEADER_EPOCH UNKNOWN_LEADER_EPOCH KAFKA_STORAGE_ERROR",
    ApiKey.DESCRIBE_CONFIGS: "INVALID_REQUEST INVALID_TOPIC_EXCEPTION UNKNOWN_TOPIC_OR_PARTITION",
    ApiKey.ALTER_CONFIGS: f"{_CONTROLLER} INVALID_CONFIG UNKNOWN_TOPIC_OR_PARTITION",
    ApiKey.ALTER_REPLICA_LOG_DIRS: "INVALID_TOPIC_EXCEPTION LOG_DIR_NOT_FOUND KAFKA_STORAGE_ERROR "
    "REPLICA_NOT_AVAILABLE UNKNOWN_TOPIC_OR_PARTITION",
    ApiKey.DESCRIBE_LOG_DIRS: "KAFKA_STORAGE_ERROR",
    ApiKey.CREATE_PARTITIONS: f"{_CONTROLLER} {_PLACED} UNKNOWN_TOPIC_OR_PARTITION",
    ApiKey.DELETE_GROUPS: f"{_GROUP} NON_EMPTY_GROUP GROUP_ID_NOT_FOUND",
    ApiKey.ELECT_LEADERS: f"{_CONTROLLER} UNKNOWN_TOPIC_OR_PARTITION PREFERRED_LEADER_NOT_AVAILABLE "
    "ELIGIBLE_LEADERS_NOT_AVAILABLE ELECTION_NOT_NEEDED",
    ApiKey.INCREMENTAL_ALTER_CONFIGS: f"{_CONTROLLER} INVALID_CONFIG UNKNOWN_TOPIC_OR_PARTITION",
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: f"{_CONTROLLER} {_PLACED} UNKNOWN_TOPIC_OR_PARTITION "
    "NO_REASSIGNMENT_IN_PROGRESS",
    ApiKey.LIST_PARTITION_REASSIGNMENTS: _CONTROLLER,
    ApiKey.OFFSET_DELETE: f"{_GROUP} GROUP_ID_NOT_FOUND NON_EMPTY_GROUP GROUP_SUBSCRIBED_TO_TOPIC "
    "UNKNOWN_TOPIC_OR_PARTITION",
    ApiKey.DESCRIBE_QUORUM: f"{_CONTROLLER} UNKNOWN_TOPIC_OR_PARTITION",
    ApiKey.UPDATE_FEATURES: f"{_CONTROLLER} INVALID_UPDATE_VERSION",
    ApiKey.DESCRIBE_CLUSTER: "MISMATCHED_ENDPOINT_TYPE UNSUPPORTED_ENDPOINT_TYPE",
    ApiKey.DESCRIBE_PRODUCERS: f"{_LED} KAFKA_STORAGE_ERROR",
    ApiKey.UNREGISTER_BROKER: f"{_CONTROLLER} BROKER_ID_NOT_REGISTERED",
    ApiKey.LIST_CONFIG_RESOURCES: "UNSUPPORTED_VERSION",
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: "INVALID_REQUEST INVALID_TOPIC_EXCEPTION UNKNOWN_TOPIC_OR_PARTITION",
    ApiKey.ADD_RAFT_VOTER: f"{_VOTERS} DUPLICATE_VOTER",
    ApiKey.REMOVE_RAFT_VOTER: f"{_VOTERS} VOTER_NOT_FOUND",
}


class Sent(NamedTuple):
    """An error that Kafka sends to clients from version `first` on. `is_replaced`: older ones are told another one."""

    error: ErrorCode
    first: int
    is_replaced: bool


def errors_of(key):
    found = []
    for text in _SENT.get(key, "").split():
        name, *first = re.split("[:@]", text)
        found.append(Sent(ErrorCode[name], int(first[0]) if first else 0, ":" in text))
    return found


def known(key, version):
    """What a client of this version may be told."""
    return {ErrorCode.NONE, *(sent.error for sent in errors_of(key) if sent.first <= version)}


def over_the_wire(message, version):
    """A request or an answer as the other side reads it. Each error of an answer is one that Kafka sends."""
    key = message.INFO.key
    assert key is not None
    answer = finish(for_client(message, key, version))
    if key in _SENT:
        unknown = {ErrorCode(code) for code in errors_in(answer)} - known(key, version)
        assert not unknown, f"{ApiKey(key).name} {version} answers {unknown}, which Kafka does not"
    return decode_exactly(type(answer), version, encode_to_bytes(answer, version))


def errors_in(structure):
    """Every `error_code` of a structure and of what is in it."""
    for field in structure.FIELDS:
        value = getattr(structure, field.name)
        if field.name == "error_code":
            yield value
        for inner in value if isinstance(value, list) else (value,):
            if isinstance(inner, Struct):
                yield from errors_in(inner)
