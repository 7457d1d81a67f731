"""Encodes and decodes the headers of Kafka requests and responses, and builds whole frames with their size.

Flexible versions have headers with tagged fields. An ApiVersions response never has them, so that a client which
guessed too high a version can still read it. The client id keeps its int16 length in every version. Source: KIP-482,
KIP-511; `RequestHeader.json`, `ResponseHeader.json`.
"""

from __future__ import annotations

from struct import Struct, error
from typing import NamedTuple

from odradek.common.slices import Steps, finish
from odradek.proto.kafka.api import APIS, ApiKey
from odradek.proto.kafka.codec import encode_steps
from odradek.proto.kafka.primitives import DecodeError, EncodeError, decode_failure, skip_tags
from odradek.proto.kafka.schema import NO_VERSION, Buffer, Message

_REQUEST = Struct(">hhih")
_SIZE_AND_CORRELATION = Struct(">ii")
_SIZE = Struct(">i")
_FLEXIBLE_FROM = {key: api.flexible_from for key, api in APIS.items()}
_TAGGED_RESPONSE_FROM = {**_FLEXIBLE_FROM, ApiKey.API_VERSIONS.value: NO_VERSION}


class RequestHeader(NamedTuple):
    """The header of a Kafka request, without its tagged fields."""

    api_key: int
    api_version: int
    correlation_id: int
    client_id: str | None


def decode_request_header(frame: Buffer) -> tuple[RequestHeader, int]:
    """Decode the header of a request frame, and return it with the position of the body. Raises DecodeError.

    The caller must check the API key and version before it reads the body: for an unknown key the position may be
    wrong.
    """
    end = len(frame)
    try:
        key, version, correlation_id, length = _REQUEST.unpack_from(frame, 0)
        position = _REQUEST.size
        client_id = None
        if length >= 0:
            if length > end - position:
                raise DecodeError(f"a client id of {length} bytes where {end - position} remain")
            client_id = str(frame[position : position + length], "utf-8", "replace")
            position += length
        if version >= _FLEXIBLE_FROM.get(key, NO_VERSION):
            if frame[position]:
                position = skip_tags(frame, position, end)
            else:
                position += 1
    except (error, IndexError, UnicodeDecodeError, DecodeError) as problem:
        raise decode_failure("request header", problem) from None
    return RequestHeader(key, version, correlation_id, client_id), position


def encode_request_frame(header: RequestHeader, message: Message) -> list[Buffer]:
    return finish(request_frame_steps(header, message))


def request_frame_steps(header: RequestHeader, message: Message) -> Steps[list[Buffer]]:
    """Encode a request with its size and header as buffers, yielding to the event loop. Raises EncodeError."""
    client_id = b"" if header.client_id is None else header.client_id.encode()
    length = -1 if header.client_id is None else len(client_id)
    try:
        fixed = _REQUEST.pack(header.api_key, header.api_version, header.correlation_id, length)
    except error as problem:
        raise EncodeError(f"{header}: {problem}") from None
    prefix = bytearray(4)
    prefix += fixed
    prefix += client_id
    if header.api_version >= _FLEXIBLE_FROM[header.api_key]:
        prefix += b"\0"
    buffers = yield from encode_steps(message, header.api_version, prefix)
    _SIZE.pack_into(prefix, 0, sum(map(len, buffers)) - 4)
    return buffers


def response_frame_steps(
    correlation_id: int, key: int, version: int, message: Message
) -> Steps[list[Buffer]]:
    """Encode a response with its size and header as buffers, yielding to the event loop. Raises EncodeError."""
    prefix = bytearray(9 if version >= _TAGGED_RESPONSE_FROM[key] else 8)
    buffers = yield from encode_steps(message, version, prefix)
    size = len(prefix) if len(buffers) == 1 else sum(map(len, buffers))
    _SIZE_AND_CORRELATION.pack_into(prefix, 0, size - 4, correlation_id)
    return buffers


def decode_response_header(frame: Buffer, key: int, version: int) -> tuple[int, int]:
    """Reads the header of a response frame. Returns the correlation id and the position of the body.

    Raises DecodeError, KeyError for an unknown key.
    """
    tagged = version >= _TAGGED_RESPONSE_FROM[key]
    try:
        (correlation_id,) = _SIZE.unpack_from(frame, 0)
        position = skip_tags(frame, 4, len(frame)) if tagged and frame[4] else 4 + tagged
    except (error, IndexError, DecodeError) as problem:
        raise decode_failure("response header", problem) from None
    return correlation_id, position
