"""The request with which a node has the leader of a queue store messages that may be duplicates."""

from __future__ import annotations

from odradek.proto.kafka.schema import (
    Message,
    Request,
    Struct,
    array,
    boolean,
    int8,
    int16,
    int32,
    int64,
    octets,
    string,
)


class UniqueOutcome(Struct):
    """What has become of one record. The fields are those of `queues/publishing/outcomes`."""

    status: int = int8("0+")
    offset: int = int64("0+")
    original_id: bytes = octets("0+")


class AppendUniqueResponse(Message, key=10035, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)
    outcomes: list[UniqueOutcome] = array(UniqueOutcome, "0+")


class AppendUniqueRequest(Request[AppendUniqueResponse], key=10035, versions="0", flexible="0+"):
    """Appends those records to a declared queue whose deduplication ids are new."""

    topic: str = string("0+")
    is_dead: bool = boolean("0+")
    """Whether they are dead letters."""
    timeout_ms: int = int32("0+")
    records: bytes = octets("0+")
    """One record batch. Each record has an id."""
