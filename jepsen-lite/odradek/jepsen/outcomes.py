"""Maps client errors to outcomes: fail (the operation did not happen) or info (the outcome is unknown).

An error that is not in the table is info. A wrong fail makes a healthy cluster look broken (G1a: a
read of a record whose send failed). An info in place of a fail only proves less.

Names of the Kafka API are those of librdkafka (`KafkaError.name()`; its own begin with "_"), and for admin those of
the protocol. Names of the gRPC API are the reason of the status (ErrorInfo), else the name of the status itself.
Sources: KAFKA-13574 (an answer NOT_LEADER_OR_FOLLOWER may follow a write), record_service.proto, the client's own
`producer.outcomes`.
"""

from __future__ import annotations

from typing import Final, Literal, NamedTuple

from odradek.jepsen.history import Type

Api = Literal["kafka", "grpc"]
Kind = Literal["send", "publish", "commit", "admin"]
"""A kind of request. publish and admin are tried once; a send or commit is retried, and reports its last error."""


class Outcome(NamedTuple):
    """The outcome of one error for one API and kind of request, with the reason."""

    api: Api
    kind: Kind
    error: str
    type: Type
    why: str


_REFUSED: Final = "rejected as invalid, before anything is written"
_LOCAL: Final = "the client sent nothing"
_EARLIER: Final = "answer to the last attempt; an earlier one may have been written"
_DISK: Final = "the failed disk may hold the record or not"
_LEADER: Final = "the leader also answers this after an append (KAFKA-13574)"
_PARTLY: Final = "the leader has appended it, and some replicas have not confirmed it"
_UNSURE: Final = "the server does not know the outcome"

_ROWS: Final[dict[tuple[Api, Kind], dict[str, tuple[Type, str]]]] = {
    ("kafka", "send"): {
        "REFUSED_BY_CLIENT": ("fail", "`produce` raised an error: " + _LOCAL),
        "MSG_SIZE_TOO_LARGE": ("fail", _REFUSED),
        "INVALID_RECORD": ("fail", _REFUSED),
        "TOPIC_AUTHORIZATION_FAILED": ("fail", _REFUSED),
        "CLUSTER_AUTHORIZATION_FAILED": ("fail", _REFUSED),
        "TOPIC_EXCEPTION": ("fail", _REFUSED),
        "UNSUPPORTED_VERSION": ("fail", _REFUSED),
        "NOT_LEADER_FOR_PARTITION": ("info", _LEADER),
        "NOT_ENOUGH_REPLICAS": ("info", _EARLIER),
        "NOT_ENOUGH_REPLICAS_AFTER_APPEND": ("info", _PARTLY),
        "REQUEST_TIMED_OUT": ("info", _PARTLY),
        "OUT_OF_ORDER_SEQUENCE_NUMBER": ("info", _EARLIER),
        "INVALID_PRODUCER_EPOCH": ("info", _EARLIER),
        "UNKNOWN_TOPIC_OR_PART": ("info", _EARLIER),
        "INVALID_MSG": ("info", _EARLIER),
        "KAFKA_STORAGE_ERROR": ("info", _DISK),
        "UNKNOWN": ("info", _UNSURE),
        "_MSG_TIMED_OUT": ("info", "no acknowledgement within the delivery timeout"),
        "_TRANSPORT": ("info", "the connection broke"),
        "_TIMED_OUT": ("info", "no answer"),
        "_FATAL": ("info", "the producer failed; an earlier attempt may have been written"),
    },
    ("grpc", "send"): {
        "REFUSED_BY_CLIENT": ("fail", "`send` raised an error: " + _LOCAL),
        "DELIVERY_TIMEOUT_NOT_WRITTEN": ("fail", "the client knows that no attempt was written"),
        "MESSAGE_TOO_LARGE": ("fail", _REFUSED),
        "INVALID_RECORD": ("fail", _REFUSED),
        "INVALID_TIMESTAMP": ("fail", _REFUSED),
        "DELIVERY_TIMEOUT": ("info", "no acknowledgement within the delivery timeout"),
        "UNKNOWN_TOPIC_OR_PARTITION": ("info", _EARLIER),
        "OUT_OF_ORDER_SEQUENCE_NUMBER": ("info", _EARLIER),
        "UNKNOWN_SERVER_ERROR": ("info", _UNSURE),
        "CLOSED": ("info", "the client was closed before an answer"),
    },
    ("grpc", "publish"): {
        "NOT_ENOUGH_REPLICAS": ("fail", "the API promises that nothing of the request is written"),
        "LEADER_NOT_AVAILABLE": ("fail", "the API promises that nothing of the request is written"),
        "UNKNOWN_TOPIC_OR_PARTITION": ("fail", _REFUSED),
        "INVALID_ARGUMENT": ("fail", _REFUSED),
        "MESSAGE_TOO_LARGE": ("fail", _REFUSED),
        "INVALID_RECORD": ("fail", _REFUSED),
        "INVALID_TIMESTAMP": ("fail", _REFUSED),
        "TOPIC_AUTHORIZATION_FAILED": ("fail", _REFUSED),
        "UNIMPLEMENTED": ("fail", _REFUSED),
        "OUT_OF_ORDER_SEQUENCE_NUMBER": (
            "info",
            "a later record was written already, perhaps by this request",
        ),
        "NOT_LEADER_OR_FOLLOWER": ("info", _LEADER),
        "REQUEST_TIMED_OUT": ("info", _PARTLY),
        "KAFKA_STORAGE_ERROR": ("info", _DISK),
        "UNKNOWN_SERVER_ERROR": ("info", _UNSURE),
        "UNAVAILABLE": ("info", "the connection broke, perhaps after the write"),
        "DEADLINE_EXCEEDED": ("info", "no answer"),
        "CANCELLED": ("info", "no answer"),
    },
    ("kafka", "commit"): {
        "_NO_OFFSET": ("fail", _LOCAL),
        "_STATE": ("fail", _LOCAL),
        "_ASSIGNMENT_LOST": ("fail", _LOCAL),
        "ILLEGAL_GENERATION": ("info", _EARLIER),
        "UNKNOWN_MEMBER_ID": ("info", _EARLIER),
        "REBALANCE_IN_PROGRESS": ("info", _EARLIER),
        "_WAIT_COORD": ("info", _EARLIER),
    },
    ("grpc", "commit"): {
        "INVALID_GROUP_ID": ("fail", _LOCAL),
        "ILLEGAL_GENERATION": ("info", _EARLIER),
        "UNKNOWN_MEMBER_ID": ("info", _EARLIER),
        "REBALANCE_IN_PROGRESS": ("info", _EARLIER),
    },
    ("kafka", "admin"): {
        "NOT_SENT": ("fail", "no connection: " + _LOCAL),
        "TOPIC_ALREADY_EXISTS": ("fail", _REFUSED),
        "UNKNOWN_TOPIC_OR_PARTITION": ("fail", _REFUSED),
        "UNKNOWN_TOPIC_ID": ("fail", _REFUSED),
        "INVALID_REQUEST": ("fail", _REFUSED),
        "INVALID_CONFIG": ("fail", _REFUSED),
        "INVALID_REPLICATION_FACTOR": ("fail", _REFUSED),
        "POLICY_VIOLATION": ("fail", _REFUSED),
        "NOT_CONTROLLER": ("info", "a controller that lost its leadership may have written it"),
        "REQUEST_TIMED_OUT": ("info", "accepted, and not completed in time"),
        "UNKNOWN_SERVER_ERROR": ("info", _UNSURE),
        "NO_ANSWER": ("info", "the connection broke, or no answer came in time"),
    },
}

TABLE: Final = tuple(
    Outcome(api, kind, error, type_, why)
    for (api, kind), rows in _ROWS.items()
    for error, (type_, why) in rows.items()
)
_NOT_THERE: Final[tuple[Type, str]] = ("info", "")


def outcome(api: Api, kind: Kind, error: str, *, unknown_before: bool = False) -> Type:
    """Return fail or info for an error. `unknown_before` says that an earlier attempt had an unknown outcome."""
    return "info" if unknown_before else _ROWS.get((api, kind), {}).get(error, _NOT_THERE)[0]


def markdown() -> str:
    """Return the table that `python -m odradek.jepsen outcomes` prints."""
    lines = ["| API | request | error | outcome | reason |", "|---|---|---|---|---|"]
    lines += [f"| {o.api} | {o.kind} | `{o.error}` | {o.type} | {o.why} |" for o in TABLE]
    lines.append("| any | any | anything else | info | unknown |")
    return "\n".join(lines) + "\n"
