"""Maps Kafka's error codes to gRPC statuses and default messages. Pure.

`grpc-status-details-bin` holds a `google.rpc.Status` with an `ErrorInfo` (reason: Kafka's name, domain "odradek.dev")
and, if the same call may succeed later, a `RetryInfo`. Source: google.aip.dev/193, and grpc.io's meaning of the codes.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from functools import wraps
from types import MappingProxyType
from typing import Any, Final

from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from google.rpc.status_pb2 import Status
from grpc import StatusCode

from odradek.node.calls.call import CallError
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.request_error import RequestError
from odradek.v1.error_pb2 import Error

DOMAIN: Final = "odradek.dev"
RETRY_DELAY_MS: Final = 100
MESSAGE_BYTES_MAX: Final = 1024
METADATA_BYTES_MAX: Final = 256
DETAILS_KEY: Final = "grpc-status-details-bin"
FAULT: Final = "a fault in the node ended this call; the log of the node has the details"
_NOTHING: Final[Mapping[str, str]] = MappingProxyType({})

_E = ErrorCode
_STATUS: Final[Mapping[ErrorCode, StatusCode]] = {
    _E.UNKNOWN_TOPIC_OR_PARTITION: StatusCode.NOT_FOUND,
    _E.UNKNOWN_TOPIC_ID: StatusCode.NOT_FOUND,
    _E.GROUP_ID_NOT_FOUND: StatusCode.NOT_FOUND,
    _E.UNKNOWN_MEMBER_ID: StatusCode.NOT_FOUND,
    _E.LOG_DIR_NOT_FOUND: StatusCode.NOT_FOUND,
    _E.NO_REASSIGNMENT_IN_PROGRESS: StatusCode.NOT_FOUND,
    _E.RESOURCE_NOT_FOUND: StatusCode.NOT_FOUND,
    _E.BROKER_ID_NOT_REGISTERED: StatusCode.NOT_FOUND,
    _E.TRANSACTIONAL_ID_NOT_FOUND: StatusCode.NOT_FOUND,
    _E.DELEGATION_TOKEN_NOT_FOUND: StatusCode.NOT_FOUND,
    _E.VOTER_NOT_FOUND: StatusCode.NOT_FOUND,
    _E.CONTROLLER_ID_NOT_REGISTERED: StatusCode.NOT_FOUND,
    _E.TOPIC_ALREADY_EXISTS: StatusCode.ALREADY_EXISTS,
    _E.DUPLICATE_VOTER: StatusCode.ALREADY_EXISTS,
    _E.OFFSET_OUT_OF_RANGE: StatusCode.OUT_OF_RANGE,
    _E.INVALID_TOPIC_EXCEPTION: StatusCode.INVALID_ARGUMENT,
    _E.INVALID_PARTITIONS: StatusCode.INVALID_ARGUMENT,
    _E.INVALID_REPLICATION_FACTOR: StatusCode.INVALID_ARGUMENT,
    _E.INVALID_REPLICA_ASSIGNMENT: StatusCode.INVALID_ARGUMENT,
    _E.INVALID_CONFIG: StatusCode.INVALID_ARGUMENT,
    _E.INVALID_REQUEST: StatusCode.INVALID_ARGUMENT,
    _E.INVALID_REQUIRED_ACKS: StatusCode.INVALID_ARGUMENT,
    _E.INVALID_TIMESTAMP: StatusCode.INVALID_ARGUMENT,
    _E.INVALID_RECORD: StatusCode.INVALID_ARGUMENT,
    _E.INVALID_SESSION_TIMEOUT: StatusCode.INVALID_ARGUMENT,
    _E.INVALID_TRANSACTION_TIMEOUT: StatusCode.INVALID_ARGUMENT,
    _E.CORRUPT_MESSAGE: StatusCode.INVALID_ARGUMENT,
    _E.MESSAGE_TOO_LARGE: StatusCode.INVALID_ARGUMENT,
    _E.RECORD_LIST_TOO_LARGE: StatusCode.INVALID_ARGUMENT,
    _E.OFFSET_METADATA_TOO_LARGE: StatusCode.INVALID_ARGUMENT,
    _E.INVALID_COMMIT_OFFSET_SIZE: StatusCode.INVALID_ARGUMENT,
    _E.UNSUPPORTED_COMPRESSION_TYPE: StatusCode.INVALID_ARGUMENT,
    _E.INVALID_GROUP_ID: StatusCode.FAILED_PRECONDITION,
    _E.NON_EMPTY_GROUP: StatusCode.FAILED_PRECONDITION,
    _E.GROUP_SUBSCRIBED_TO_TOPIC: StatusCode.FAILED_PRECONDITION,
    _E.INCONSISTENT_GROUP_PROTOCOL: StatusCode.FAILED_PRECONDITION,
    _E.TOPIC_DELETION_DISABLED: StatusCode.FAILED_PRECONDITION,
    _E.POLICY_VIOLATION: StatusCode.FAILED_PRECONDITION,
    _E.INVALID_UPDATE_VERSION: StatusCode.FAILED_PRECONDITION,
    _E.INVALID_RECORD_STATE: StatusCode.FAILED_PRECONDITION,
    _E.INVALID_TXN_STATE: StatusCode.FAILED_PRECONDITION,
    _E.PREFERRED_LEADER_NOT_AVAILABLE: StatusCode.FAILED_PRECONDITION,
    _E.ELIGIBLE_LEADERS_NOT_AVAILABLE: StatusCode.FAILED_PRECONDITION,
    _E.ELECTION_NOT_NEEDED: StatusCode.FAILED_PRECONDITION,
    _E.OUT_OF_ORDER_SEQUENCE_NUMBER: StatusCode.ABORTED,
    _E.DUPLICATE_SEQUENCE_NUMBER: StatusCode.ABORTED,
    _E.INVALID_PRODUCER_EPOCH: StatusCode.ABORTED,
    _E.PRODUCER_FENCED: StatusCode.ABORTED,
    _E.INVALID_PRODUCER_ID_MAPPING: StatusCode.ABORTED,
    _E.TRANSACTION_ABORTABLE: StatusCode.ABORTED,
    _E.FENCED_INSTANCE_ID: StatusCode.ABORTED,
    _E.ILLEGAL_GENERATION: StatusCode.ABORTED,
    _E.REBALANCE_IN_PROGRESS: StatusCode.ABORTED,
    _E.REASSIGNMENT_IN_PROGRESS: StatusCode.ABORTED,
    _E.GROUP_MAX_SIZE_REACHED: StatusCode.RESOURCE_EXHAUSTED,
    _E.SHARE_SESSION_LIMIT_REACHED: StatusCode.RESOURCE_EXHAUSTED,
    _E.THROTTLING_QUOTA_EXCEEDED: StatusCode.RESOURCE_EXHAUSTED,
    _E.CLUSTER_AUTHORIZATION_FAILED: StatusCode.PERMISSION_DENIED,
    _E.TOPIC_AUTHORIZATION_FAILED: StatusCode.PERMISSION_DENIED,
    _E.GROUP_AUTHORIZATION_FAILED: StatusCode.PERMISSION_DENIED,
    _E.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: StatusCode.PERMISSION_DENIED,
    _E.DELEGATION_TOKEN_AUTHORIZATION_FAILED: StatusCode.PERMISSION_DENIED,
    _E.DELEGATION_TOKEN_OWNER_MISMATCH: StatusCode.PERMISSION_DENIED,
    _E.DELEGATION_TOKEN_AUTH_DISABLED: StatusCode.FAILED_PRECONDITION,
    _E.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED: StatusCode.FAILED_PRECONDITION,
    _E.DELEGATION_TOKEN_EXPIRED: StatusCode.FAILED_PRECONDITION,
    _E.SASL_AUTHENTICATION_FAILED: StatusCode.UNAUTHENTICATED,
    _E.SECURITY_DISABLED: StatusCode.FAILED_PRECONDITION,
    _E.UNACCEPTABLE_CREDENTIAL: StatusCode.INVALID_ARGUMENT,
    _E.BROKER_NOT_AVAILABLE: StatusCode.UNAVAILABLE,
    _E.UNSUPPORTED_VERSION: StatusCode.UNIMPLEMENTED,
    _E.REQUEST_TIMED_OUT: StatusCode.DEADLINE_EXCEEDED,
    _E.UNKNOWN_SERVER_ERROR: StatusCode.INTERNAL,
}

_MESSAGES: Final[Mapping[ErrorCode, str]] = {
    _E.UNKNOWN_TOPIC_OR_PARTITION: "the topic or partition does not exist",
    _E.INVALID_TOPIC_EXCEPTION: 'a topic name has 1 to 249 of a-z, A-Z, 0-9, ".", "_" and "-"',
    _E.NOT_LEADER_OR_FOLLOWER: "this node does not lead the partition",
    _E.LEADER_NOT_AVAILABLE: "the partition has no leader at the moment",
    _E.NOT_ENOUGH_REPLICAS: "fewer replicas are in sync than min.insync.replicas asks for",
    _E.NOT_ENOUGH_REPLICAS_AFTER_APPEND: "fewer replicas are in sync than min.insync.replicas asks for",
    _E.REQUEST_TIMED_OUT: "not confirmed in time: the request may have been carried out, or not",
    _E.OFFSET_OUT_OF_RANGE: "the partition does not hold this offset",
    _E.MESSAGE_TOO_LARGE: "the batch is larger than max.message.bytes of its topic",
    _E.CORRUPT_MESSAGE: "the bytes are not a whole record batch, or their checksum is wrong",
    _E.OUT_OF_ORDER_SEQUENCE_NUMBER: "the sequence does not follow the last one of this producer",
    _E.INVALID_PRODUCER_EPOCH: "a newer producer has replaced this one, or its transaction has ended or timed out",
    _E.PRODUCER_FENCED: "another producer with this transactional id, or an administrator, has fenced this one",
    _E.INVALID_PRODUCER_ID_MAPPING: "the transactional id has expired, or has another producer id",
    _E.INVALID_TXN_STATE: "the transaction is empty, has timed out, or has ended in the other way",
    _E.INVALID_TRANSACTION_TIMEOUT: "the timeout of a transaction must be 1 to transaction.max.timeout.ms",
    _E.TRANSACTIONAL_ID_NOT_FOUND: "the transactional id does not exist",
    _E.CONCURRENT_TRANSACTIONS: "the markers of the previous transaction are not written yet",
    _E.ILLEGAL_GENERATION: "the group has rebalanced, or has replaced this member",
    _E.FENCED_INSTANCE_ID: "another member with the same instance_id has replaced this one",
    _E.NON_EMPTY_GROUP: (
        "the group has members: stop them first. A consumer that exits without closing stays a member"
        " until its session times out, 45 seconds by default"
    ),
    _E.GROUP_ID_NOT_FOUND: "the group does not exist",
    _E.INVALID_GROUP_ID: "this request needs a group_id",
    _E.UNKNOWN_MEMBER_ID: "the group has no such member",
    _E.GROUP_SUBSCRIBED_TO_TOPIC: "members of the group read this topic",
    _E.OFFSET_METADATA_TOO_LARGE: "the metadata is longer than offset.metadata.max.bytes",
    _E.INVALID_COMMIT_OFFSET_SIZE: "the commit is too large: commit fewer partitions at a time",
    _E.INVALID_SESSION_TIMEOUT: "the session timeout is outside of group.{min,max}.session.timeout.ms",
    _E.NOT_CONTROLLER: "the cluster has no active controller at the moment",
    _E.COORDINATOR_NOT_AVAILABLE: "the coordinator is being elected",
    _E.COORDINATOR_LOAD_IN_PROGRESS: "the coordinator is loading",
    _E.NOT_COORDINATOR: "the coordinator has moved",
    _E.FENCED_LEADER_EPOCH: "the leader epoch is older than the partition's",
    _E.UNKNOWN_LEADER_EPOCH: "the leader epoch is newer than what this node knows",
    _E.KAFKA_STORAGE_ERROR: "the log directory of the partition is offline, or its tiered storage does not answer",
    _E.CLUSTER_AUTHORIZATION_FAILED: "the ACLs of the cluster do not allow this",
    _E.TOPIC_AUTHORIZATION_FAILED: "the ACLs of the topic do not allow this",
    _E.GROUP_AUTHORIZATION_FAILED: "the ACLs of the group do not allow this",
    _E.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: "the ACLs of the transactional id do not allow this",
    _E.DELEGATION_TOKEN_AUTH_DISABLED: "delegation tokens need delegation.token.secret.key on all nodes",
    _E.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED: "delegation tokens need a login, and not one with a delegation token",
    _E.DELEGATION_TOKEN_OWNER_MISMATCH: "only the owner and the renewers of a token may change it",
    _E.DELEGATION_TOKEN_AUTHORIZATION_FAILED: "a token of another user needs CreateTokens on that user",
    _E.INVALID_REQUIRED_ACKS: "acks must be ACKS_ALL or ACKS_LEADER",
}


def _clipped(text: str, limit: int) -> str:
    data = text.encode("utf-8", "replace")
    return text if len(data) <= limit else data[: limit - 3].decode("utf-8", "ignore") + "..."


class StatusError(Exception):
    """Ends a gRPC call with an error status. `reason` is a Kafka error name; `metadata` goes into the ErrorInfo."""

    def __init__(
        self,
        status: StatusCode,
        reason: str,
        message: str,
        *,
        retry_delay_ms: int = 0,
        metadata: Mapping[str, str] = _NOTHING,
    ) -> None:
        super().__init__(f"{reason}: {message}")
        self.status = status
        self.reason = reason
        # Messages quote the client's input, and gRPC drops all headers if they exceed 8 KiB.
        self.message = _clipped(message, MESSAGE_BYTES_MAX)
        self.retry_delay_ms = retry_delay_ms
        self.metadata = {key: _clipped(value, METADATA_BYTES_MAX) for key, value in metadata.items()}


def refused(error: ErrorCode, message: str | None = None, **metadata: str) -> StatusError:
    return StatusError(
        status_of(error),
        error.name,
        message or default_message(error),
        retry_delay_ms=RETRY_DELAY_MS if is_retriable(error) else 0,
        metadata=metadata,
    )


def check(error_code: int, message: str | None = None, **metadata: str) -> None:
    """Refuses the call if a Kafka response has an error."""
    if error_code == ErrorCode.NOT_CONTROLLER:
        message = None  # the response's "this node" may not be the node that the client asked
    if error_code:
        raise refused(ErrorCode(error_code), message, **metadata)


def with_statuses(method: Callable[[Any, Any], Awaitable[Any]]) -> Callable[[Any, Any], Awaitable[Any]]:
    """Wrap a gRPC method, so that the errors of `gateway` leave it as StatusError."""

    @wraps(method)
    async def translating(call: Any, request: Any) -> Any:
        try:
            return await method(call, request)
        except RequestError as failure:
            metadata = failure.metadata if isinstance(failure, CallError) else {}
            check(failure.error, failure.message, **metadata)
            raise

    return translating


def invalid(message: str, **metadata: str) -> StatusError:
    return refused(ErrorCode.INVALID_REQUEST, message, **metadata)


def status_of(error: ErrorCode) -> StatusCode:
    return _STATUS.get(error) or (StatusCode.UNAVAILABLE if error.retriable else StatusCode.INTERNAL)


def is_retriable(error: ErrorCode) -> bool:
    """Whether the same call may succeed later. Unlike in Kafka, NOT_FOUND and ELECTION_NOT_NEEDED are final."""
    never = status_of(error) is StatusCode.NOT_FOUND or error is _E.ELECTION_NOT_NEEDED
    return error.retriable and not never


def default_message(error: ErrorCode) -> str:
    return _MESSAGES.get(error) or error.name.lower().replace("_", " ")


def error_message(error: ErrorCode, message: str | None = None) -> Error:
    """Return the Error message for one item of a response, such as a partition."""
    return Error(
        reason=error.name,
        message=message or default_message(error),
        retriable=is_retriable(error),
        code=int(error),
    )


def error_of(error_code: int, message: str | None = None) -> Error | None:
    """Return the Error message for an error code, or None for no error, which leaves a protobuf field unset."""
    return error_message(ErrorCode(error_code), message) if error_code else None


def details(refusal: StatusError) -> bytes:
    """Encode an error as the `google.rpc.Status` that goes into the `grpc-status-details-bin` trailer."""
    found = Status(code=refusal.status.value[0], message=refusal.message)
    found.details.add().Pack(ErrorInfo(reason=refusal.reason, domain=DOMAIN, metadata=refusal.metadata))
    if refusal.retry_delay_ms:
        retry = RetryInfo()
        retry.retry_delay.FromMilliseconds(refusal.retry_delay_ms)
        found.details.add().Pack(retry)
    serialized: bytes = found.SerializeToString()
    return serialized
