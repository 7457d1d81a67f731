"""The exceptions of the client: one class for each case that callers handle differently.

The functions here convert a gRPC status or an `Error` of the API to an exception. The caller decides what to retry.

Every error has a `reason`: its name in Apache Kafka's protocol ("TOPIC_ALREADY_EXISTS"), or the name of the gRPC status
("UNAVAILABLE") if the call failed without one. Reasons stay the same between releases. This module imports gRPC and
generated code only when an error occurs, so that importing it is fast.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from grpc.aio import AioRpcError

    from odradek.client.records import ConsumerRecord, RecordMetadata, TopicPartition
    from odradek.v1.error_pb2 import Error

_DETAILS_KEY: Final = "grpc-status-details-bin"
_NO_CONNECTION: Final = r"failed to connect to all addresses; last error: \w+: (?:ipv[46]:)?(\S+): (.+)"
_HOW_TO_CONNECT: Final = "Is a node running, and is this its gRPC port (50051 by default), not Kafka's?"
UNKNOWN_CODE: Final = -1
"""The `code` of an error that has no error code in Kafka's protocol. UNKNOWN_SERVER_ERROR has the same number."""


class OdradekError(Exception):
    """The base class of the errors that the client raises for a failed request. It has these attributes:

    * `reason`: the error's name in Kafka's protocol, such as "TOPIC_ALREADY_EXISTS", or the name of a gRPC status.
    * `message`: a readable explanation of the error.
    * `code`: the error's number in Kafka's protocol, or -1 if the error has no specific number.
    * `is_retriable`: whether the same request may succeed later.
    * `status`: the gRPC status code with which the call failed, such as "NOT_FOUND". It is empty if the error concerns
      only one item of the call, such as one partition.
    * `metadata`: a dict with further details from the node.
    * `retry_after_ms`: how long the node asks you to wait before a retry, or None.
    """

    def __init__(
        self,
        reason: str,
        message: str = "",
        code: int = UNKNOWN_CODE,
        is_retriable: bool = False,
        *,
        status: str = "",
        metadata: Mapping[str, str] | None = None,
        retry_after_ms: int | None = None,
    ) -> None:
        super().__init__(reason, message)
        self.reason = reason
        self.message = message
        self.code = code
        self.is_retriable = is_retriable
        self.status = status
        self.metadata: Mapping[str, str] = metadata or {}
        self.retry_after_ms = retry_after_ms

    def __str__(self) -> str:
        return f"{self.reason}: {self.message}" if self.message else self.reason


class UnknownTopicError(OdradekError):
    """The topic or the partition does not exist."""


class TopicExistsError(OdradekError):
    """A topic with this name exists already."""


class NodeUnavailableError(OdradekError):
    """No node responded, the node is shutting down, or the cluster is electing a leader. Retry the call."""


class CallTimeoutError(OdradekError):
    """The call timed out. The cluster may still have carried it out."""


class DeliveryTimeoutError(OdradekError):
    """The cluster did not confirm a record within `delivery_timeout_ms`.

    If the attribute `is_unknown` is True, the record may have been written. Otherwise the record was not written."""

    def __init__(self, message: str, *, is_unknown: bool) -> None:
        super().__init__("REQUEST_TIMED_OUT", message, 7, True)
        self.is_unknown = is_unknown


class FencedError(OdradekError):
    """A newer consumer with the same `instance_id`, or producer with the same `transactional_id`, replaced this client.

    A producer also gets this error if an administrator terminated its transaction, or if the cluster forgot its
    `transactional_id` because the id was unused for too long (`transactional.id.expiration.ms`). Close the client."""


class TransactionAbortedError(OdradekError):
    """A timeout, a rebalance or an outage aborted the transaction. You can start a new transaction."""


class CommitUnknownError(OdradekError):
    """The producer could not find out whether its transaction was committed.

    Close the producer, and create a new one with the same `transactional_id`. If the transaction included a consumer,
    check the group's committed offsets: if they have advanced, the transaction was committed. Otherwise the transaction
    was aborted or has not finished yet."""


class OffsetOutOfRangeError(OdradekError):
    """The requested offset is before the partition's oldest record, or beyond its end. A consumer raises this error if
    its `offset_reset` is "none". With "earliest" or "latest", the consumer jumps to the start or end of the partition
    instead."""


class RecordTooLargeError(OdradekError):
    """A record is larger than `max.message.bytes` of its topic, or than `max_buffered_bytes` of the producer."""


class InvalidRecordError(OdradekError):
    """The topic rejected the record, for example for a missing key in a compacted topic or an invalid timestamp."""


class NotEnoughReplicasError(OdradekError):
    """Fewer replicas are in sync than `min.insync.replicas` requires."""


class SequenceError(OdradekError):
    """A producer numbers its records so that the partition's leader can detect duplicates. This error means that the
    leader did not get the number that it expected, and cannot tell whether a retried record is a duplicate.

    The failed record may or may not be stored. Records that this producer sent earlier may be missing from the
    partition."""


class GroupNotEmptyError(OdradekError):
    """The operation, such as deleting a group, needs a group without members. Stop the group's consumers first."""


class UnknownGroupError(OdradekError):
    """The group, queue or group member does not exist."""


class NotControllerError(NodeUnavailableError):
    """The cluster has no active controller at the moment. Retry."""


class AccessDeniedError(OdradekError):
    """The user has no permission for the operation, or is not authenticated."""


class AuthenticationError(AccessDeniedError):
    """The node rejected the credentials, or the TLS handshake failed (reason TLS_FAILED). A retry does not help."""


class InvalidRequestError(OdradekError):
    """An argument is invalid. The error message says which values are allowed."""


class QueueFullError(OdradekError):
    """A queue of the topic has reached its length limit, so the record was not stored. Publish it again later."""


class CommitFailedError(OdradekError):
    """Some offsets were not committed. `failed` holds the reason for each such partition."""

    def __init__(self, failed: Mapping[TopicPartition, str]) -> None:
        first = next(iter(failed.values()), "UNKNOWN_SERVER_ERROR")
        listed = ", ".join(f"{tp.topic}-{tp.partition} ({reason})" for tp, reason in failed.items())
        super().__init__(
            first, f"offsets were not committed for {listed}", code_of(first), first in _REBALANCING
        )
        self.failed = dict(failed)


class SendFailedError(OdradekError):
    """Some or all records of a `send_many` call failed. `reason` and `__cause__` describe the first failure.

    The dict `failed` maps the list index of each failed record to its error. The dict `written` maps the index of each
    other record to its `RecordMetadata`."""

    def __init__(self, failed: Mapping[int, BaseException], written: Mapping[int, RecordMetadata]) -> None:
        self.failed = dict(sorted(failed.items()))
        self.written = dict(written)
        index, first = next(iter(self.failed.items()))
        like = first if isinstance(first, OdradekError) else OdradekError("CLIENT_ERROR", repr(first))
        counts = f"{len(failed)} of {len(failed) + len(written)} records failed"
        super().__init__(like.reason, f"{counts}, first record {index}: {like.message}", like.code)
        self.__cause__ = first


class DeserializationError(OdradekError):
    """A deserializer failed. `record` has the raw bytes and `__cause__` the error. The consumer skips that record."""

    def __init__(self, record: ConsumerRecord, why: str) -> None:
        where = f"record {record.offset} of {record.topic}-{record.partition}"
        super().__init__("DESERIALIZATION_FAILED", f"{where}: {why}")
        self.record = record


class ClosedError(OdradekError):
    """The producer, consumer or admin client is closed."""

    def __init__(self, message: str) -> None:
        super().__init__("CLOSED", message)


_REBALANCING: Final = frozenset({"REBALANCE_IN_PROGRESS", "ILLEGAL_GENERATION", "UNKNOWN_MEMBER_ID"})


def _table(*rows: tuple[type[OdradekError], str]) -> dict[str, type[OdradekError]]:
    return {reason: cls for cls, reasons in rows for reason in reasons.split()}


_BY_REASON: Final = _table(
    (UnknownTopicError, "UNKNOWN_TOPIC_OR_PARTITION UNKNOWN_TOPIC_ID"),
    (TopicExistsError, "TOPIC_ALREADY_EXISTS"),
    (
        NodeUnavailableError,
        "UNAVAILABLE LEADER_NOT_AVAILABLE NOT_LEADER_OR_FOLLOWER BROKER_NOT_AVAILABLE REPLICA_NOT_AVAILABLE "
        "NETWORK_EXCEPTION COORDINATOR_NOT_AVAILABLE COORDINATOR_LOAD_IN_PROGRESS NOT_COORDINATOR",
    ),
    (NotControllerError, "NOT_CONTROLLER"),
    (CallTimeoutError, "REQUEST_TIMED_OUT DEADLINE_EXCEEDED"),
    (
        FencedError,
        "FENCED_INSTANCE_ID PRODUCER_FENCED INVALID_PRODUCER_EPOCH FENCED_MEMBER_EPOCH INVALID_PRODUCER_ID_MAPPING",
    ),
    (OffsetOutOfRangeError, "OFFSET_OUT_OF_RANGE"),
    (RecordTooLargeError, "MESSAGE_TOO_LARGE RECORD_LIST_TOO_LARGE"),
    (
        InvalidRecordError,
        "INVALID_RECORD INVALID_TIMESTAMP CORRUPT_MESSAGE UNSUPPORTED_COMPRESSION_TYPE "
        "UNSUPPORTED_FOR_MESSAGE_FORMAT",
    ),
    (NotEnoughReplicasError, "NOT_ENOUGH_REPLICAS NOT_ENOUGH_REPLICAS_AFTER_APPEND"),
    (SequenceError, "OUT_OF_ORDER_SEQUENCE_NUMBER UNKNOWN_PRODUCER_ID"),
    (GroupNotEmptyError, "NON_EMPTY_GROUP"),
    (UnknownGroupError, "GROUP_ID_NOT_FOUND UNKNOWN_MEMBER_ID"),
    (
        AccessDeniedError,
        "TOPIC_AUTHORIZATION_FAILED GROUP_AUTHORIZATION_FAILED CLUSTER_AUTHORIZATION_FAILED "
        "TRANSACTIONAL_ID_AUTHORIZATION_FAILED PERMISSION_DENIED",
    ),
    (AuthenticationError, "SASL_AUTHENTICATION_FAILED UNAUTHENTICATED"),
    (
        InvalidRequestError,
        "INVALID_ARGUMENT INVALID_REQUEST INVALID_CONFIG INVALID_PARTITIONS INVALID_REPLICATION_FACTOR "
        "INVALID_REPLICA_ASSIGNMENT INVALID_TOPIC_EXCEPTION INVALID_GROUP_ID POLICY_VIOLATION "
        "INVALID_SESSION_TIMEOUT INVALID_REGULAR_EXPRESSION INVALID_COMMIT_OFFSET_SIZE "
        "OFFSET_METADATA_TOO_LARGE",
    ),
)

_BY_STATUS: Final = _table(
    (NodeUnavailableError, "UNAVAILABLE"),
    (CallTimeoutError, "DEADLINE_EXCEEDED"),
    (InvalidRequestError, "INVALID_ARGUMENT"),
    (AccessDeniedError, "PERMISSION_DENIED"),
    (AuthenticationError, "UNAUTHENTICATED"),
)


def _class_of(reason: str, message: str) -> type[OdradekError] | None:
    """Return the class for an error name. Kafka's protocol has no name for a full queue, so the message tells."""
    from odradek.proto.queue_configs import QUEUE_FULL

    if reason == "POLICY_VIOLATION" and re.search(QUEUE_FULL.format(".*"), message):
        return QueueFullError
    return _BY_REASON.get(reason)


def code_of(reason: str) -> int:
    """Return Kafka's error code for an error name, or -1 if there is none."""
    from odradek.proto.kafka.errors import ErrorCode

    found = ErrorCode.__members__.get(reason)
    return UNKNOWN_CODE if found is None else int(found)


def from_reason(
    reason: str, message: str = "", code: int | None = None, is_retriable: bool | None = None
) -> OdradekError:
    """Build the exception for a Kafka error name. The code and retriability default to those in Kafka's protocol."""
    if code is None:
        code = code_of(reason)
    if is_retriable is None:
        from odradek.proto.kafka.errors import ErrorCode

        known = ErrorCode.__members__.get(reason)
        is_retriable = known is not None and known.retriable
    if reason == "REQUEST_TIMED_OUT":
        return CallTimeoutError(reason, message, code, is_retriable)
    return (_class_of(reason, message) or OdradekError)(reason, message, code, is_retriable)


def unavailable(message: str, reason: str = "UNAVAILABLE") -> NodeUnavailableError:
    """Build the retriable error for a request that could not be sent to any node."""
    return NodeUnavailableError(reason, message, code_of(reason), is_retriable=True, status="UNAVAILABLE")


def from_proto(error: Error) -> OdradekError:
    """Convert the `Error` of one item in a response, such as a partition, to an exception."""
    return from_reason(error.reason, error.message, error.code, error.retriable)


def from_status(status: str, reason: str, message: str) -> OdradekError:
    """Build the exception for a call that was refused with this gRPC status, without a connection in between."""
    cls = _class_of(reason, message) or _BY_STATUS.get(status, OdradekError)
    return cls(reason, message, code_of(reason), status=status)


def from_rpc(failed: AioRpcError) -> OdradekError:
    """Convert a failed gRPC call to an exception. Its class depends on Kafka's error name, or else on the status."""
    from odradek.proto.kafka.errors import ErrorCode

    status: str = failed.code().name
    message = failed.details() or ""
    reason, metadata, retry_after_ms = _read_details(failed.trailing_metadata())
    if not reason and (unreached := re.fullmatch(_NO_CONNECTION, message)):
        from urllib.parse import unquote

        address, cause = unquote(unreached[1]), unreached[2].rpartition(": ")[2]
        message = f"no gRPC connection to {address} ({cause}). {_HOW_TO_CONNECT}"
    elif not reason and status == "UNIMPLEMENTED":
        message = f"the node does not know this call, so it is older than this client: upgrade it ({message})"
    cls = _class_of(reason, message) or _BY_STATUS.get(status, OdradekError)
    known = ErrorCode.__members__.get(reason)
    is_retriable = status == "UNAVAILABLE" or retry_after_ms is not None
    is_retriable = is_retriable or (known is not None and known.retriable) or status == "DEADLINE_EXCEEDED"
    return cls(
        reason or status,
        message,
        UNKNOWN_CODE if known is None else int(known),
        is_retriable,
        status=status,
        metadata=metadata,
        retry_after_ms=retry_after_ms,
    )


def _read_details(
    trailing: Iterable[tuple[str, str | bytes]] | None,
) -> tuple[str, dict[str, str], int | None]:
    """Extract the error name, metadata and retry delay in ms from a gRPC status. Malformed details are ignored."""
    from google.protobuf.message import DecodeError
    from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
    from google.rpc.status_pb2 import Status

    reason = ""
    metadata: dict[str, str] = {}
    retry_after_ms: int | None = None
    for key, value in trailing or ():
        if key != _DETAILS_KEY or not isinstance(value, bytes):
            continue
        try:
            for detail in Status.FromString(value).details:
                info, retry = ErrorInfo(), RetryInfo()
                if detail.Unpack(info):
                    reason, metadata = info.reason, dict(info.metadata)
                elif detail.Unpack(retry):
                    retry_after_ms = retry.retry_delay.ToMilliseconds()
        except DecodeError:
            continue
    return reason, metadata, retry_after_ms
