"""Parses the few fields of Kafka's requests and responses that the proxy needs. Frames include their length prefix."""

from __future__ import annotations

from struct import Struct, error
from typing import NamedTuple

from odradek.proto.kafka.api import APIS, ApiKey
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.headers import decode_request_header
from odradek.proto.kafka.messages.produce import ProduceRequest
from odradek.proto.kafka.primitives import DecodeError, read_uvarint
from odradek.proto.kafka.record_batch import InvalidBatchError, iter_headers

_REQUEST = Struct(">ihhi")
_ANSWER = Struct(">ii")
_SHORT = Struct(">h")
PRODUCE = ApiKey.PRODUCE.value
_PRODUCE_FLEXIBLE_FROM = APIS[PRODUCE].flexible_from
#: Requests that change nothing, or whose epoch shows a broker that they are stale. OffsetCommit is not one: in any
#: Kafka, a late commit of the same generation moves the group's offset back.
_NUMBERED = {ApiKey.FETCH.value, ApiKey.END_TXN.value, ApiKey.ALTER_PARTITION.value}


class Request(NamedTuple):
    """The first fields of a request header."""

    api_key: int
    api_version: int
    correlation_id: int


def read_request(frame: bytes) -> Request | None:
    """Parse the start of a request header, or return None if the frame is too short."""
    try:
        return Request(*_REQUEST.unpack_from(frame)[1:])
    except error:
        return None


def read_answer(frame: bytes) -> int | None:
    """Return the correlation id of a response, or None if the frame is too short."""
    try:
        return int(_ANSWER.unpack_from(frame)[1])
    except error:
        return None


def _produce(frame: bytes) -> ProduceRequest | None:
    try:
        header, position = decode_request_header(memoryview(frame)[4:])
        return decode(ProduceRequest, header.api_version, memoryview(frame)[4:], position)
    except DecodeError:
        return None


def is_answered(frame: bytes, request: Request) -> bool:
    """Return whether the broker will respond. It does, except to a Produce that has acks=0 or is malformed.

    Parsed by hand, because some links ask this for every Produce. Only the transactional id precedes acks.
    """
    if request.api_key != PRODUCE:
        return True
    try:
        _, position = decode_request_header(memoryview(frame)[4:])
        position += 4
        if request.api_version >= _PRODUCE_FLEXIBLE_FROM:
            length, position = read_uvarint(frame, position)
            length -= 1
        else:
            (length,) = _SHORT.unpack_from(frame, position)
            position += 2
        return int(_SHORT.unpack_from(frame, position + max(0, length))[0]) in (1, -1)
    except (DecodeError, IndexError, error):
        return False


def may_come_late(frame: bytes, request: Request) -> bool:
    """Return whether the request is safe to deliver after the client's retry of it."""
    return request.api_key in _NUMBERED or may_come_twice(frame, request)


def may_come_twice(frame: bytes, request: Request) -> bool:
    """Return whether the broker can deduplicate the request: a Produce whose batches all have sequence numbers.

    A correct broker stores any other Produce twice if it arrives twice.
    """
    if request.api_key != PRODUCE:
        return False
    produce = _produce(frame)
    if produce is None or produce.acks == 0:
        return False
    named = 0
    for topic in produce.topic_data:
        for partition in topic.partition_data:
            if partition.records is None:
                continue
            try:
                headers = [header for _, header in iter_headers(partition.records)]
            except InvalidBatchError:
                return False
            if not all(header.has_producer_id and header.base_sequence >= 0 for header in headers):
                return False
            named += len(headers)
    return named > 0
