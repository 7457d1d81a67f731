"""Wraps a request and its client's identity in an Envelope, to forward it to the node that must handle it.

The identity is Kafka's `DefaultPrincipalData`, with the rest of the `RequestContext` in tagged fields.

Large responses are compressed with zlib: CreateTopics returns 12 MB for 10,000 topics. Otherwise the transport's copies
of them would block the event loop, and delay the Raft heartbeats that share the connection.

Source: KIP-590; Kafka's `EnvelopeRequest.json`, `DefaultPrincipalData.json`.
"""

from __future__ import annotations

import zlib
from contextlib import suppress
from ipaddress import ip_address
from struct import Struct
from typing import Final

from odradek.common.slices import Steps
from odradek.node.requests.context import RequestContext, Stamp
from odradek.proto.kafka.codec import decode_exactly, encode_to_bytes
from odradek.proto.kafka.headers import RequestHeader, request_frame_steps
from odradek.proto.kafka.messages.controller import EnvelopeRequest, EnvelopeResponse
from odradek.proto.kafka.primitives import DecodeError
from odradek.proto.kafka.schema import Buffer, Message, boolean, int32, int64, string

_VERSION: Final = Struct(">h")
_IDENTITY_VERSION: Final = 0
_NOBODY: Final = -1
_PLAIN_BYTES_MAX: Final = 256 * 1024
_STEP_BYTES: Final = 64 * 1024


class ForwardedIdentity(Message, versions="0", flexible="0+"):
    """The principal and connection of a forwarded request. `node_id` is the broker whose connection the client has."""

    type: str = string("0+")
    name: str = string("0+")
    token_authenticated: bool = boolean("0+")
    node_id: int = int32("0+", default=_NOBODY, tag=1000)
    listener: str = string("0+", tag=1001)
    local_host: str = string("0+", tag=1002)
    local_port: int = int32("0+", tag=1003)
    connection_id: str = string("0+", tag=1004)
    is_node: bool = boolean("0+", tag=1005)
    connection_age_ms: int = int64("0+", default=-1, tag=1006)
    stamp_node_id: int = int32("0+", default=_NOBODY, tag=1007)
    stamp_node_us: int = int64("0+", tag=1008)
    stamp_owner_us: int = int64("0+", tag=1009)


class IdentityError(Exception):
    """The identity in an envelope cannot be read."""


def wrap(
    context: RequestContext,
    request: Message,
    version: int,
    node_id: int,
    now_ms: int,
    stamp: Stamp | None = None,
) -> Steps[EnvelopeRequest]:
    """Wrap a request that the node `node_id` received in an Envelope request. `now_ms` is the event loop's time."""
    kind, _, name = context.principal.partition(":")
    identity = ForwardedIdentity(
        type=kind,
        name=name,
        token_authenticated=context.is_token_login,
        is_node=context.is_node,
        connection_age_ms=-1 if context.connected_ms is None else now_ms - context.connected_ms,
        node_id=node_id if context.received_by is None else context.received_by,
        listener=context.listener,
        local_host=context.local_host,
        local_port=context.local_port,
        connection_id=context.connection_id,
    )
    if stamp is not None:
        identity.stamp_node_id, identity.stamp_node_us, identity.stamp_owner_us = stamp
    assert request.INFO.key is not None, request
    frame = yield from request_frame_steps(
        RequestHeader(request.INFO.key, version, 0, context.client_id), request
    )
    return EnvelopeRequest(
        request_data=b"".join(frame)[4:],
        request_principal=_VERSION.pack(_IDENTITY_VERSION) + encode_to_bytes(identity, _IDENTITY_VERSION),
        client_host_address=_packed(context.client_host),
        accepts_deflated=True,
    )


def unwrap(envelope: EnvelopeRequest, carrier: RequestContext, now_ms: int) -> RequestContext:
    """Return the context of a forwarded request, without its client id. Missing fields come from `carrier`, the context
    of the Envelope itself. Raises IdentityError or DecodeError for a malformed identity or client address."""
    identity = _identity(envelope.request_principal)
    stamp = Stamp(identity.stamp_node_id, identity.stamp_node_us, identity.stamp_owner_us)
    return RequestContext(
        client_id=None,
        principal=f"{identity.type}:{identity.name}",
        listener=identity.listener or carrier.listener,
        local_host=identity.local_host or carrier.local_host,
        local_port=identity.local_port or carrier.local_port,
        connection_id=identity.connection_id or carrier.connection_id,
        client_host=_host(envelope.client_host_address),
        received_by=None if identity.node_id == _NOBODY else identity.node_id,
        connected_ms=None if identity.connection_age_ms < 0 else now_ms - identity.connection_age_ms,
        is_token_login=identity.token_authenticated,
        is_node=identity.is_node,
        stamp=None if stamp.node_id == _NOBODY else stamp,
    )


def wrap_response(envelope: EnvelopeRequest, data: Buffer) -> Steps[EnvelopeResponse]:
    if len(data) <= _PLAIN_BYTES_MAX or not envelope.accepts_deflated:
        return EnvelopeResponse(response_data=bytes(data))
    deflater, pieces = zlib.compressobj(1), []
    for start in range(0, len(data), _STEP_BYTES):
        pieces.append(deflater.compress(data[start : start + _STEP_BYTES]))
        yield
    return EnvelopeResponse(response_data=b"".join((*pieces, deflater.flush())), inflated_bytes=len(data))


def unwrap_response(response: EnvelopeResponse) -> Steps[Buffer]:
    """Return the bytes of the response inside an Envelope response, decompressed. Raises ConnectionError if corrupt."""
    packed = response.response_data or b""
    if not response.inflated_bytes:
        return packed
    inflater, data = zlib.decompressobj(), bytearray()
    with suppress(zlib.error):
        # The input goes in pieces too, because each step copies what it has not consumed.
        for start in range(0, len(packed), _STEP_BYTES):
            rest = packed[start : start + _STEP_BYTES]
            while len(data) <= response.inflated_bytes and (piece := inflater.decompress(rest, _STEP_BYTES)):
                data += piece
                rest = inflater.unconsumed_tail
                yield
    if not inflater.eof or len(data) != response.inflated_bytes:
        raise ConnectionError("the response of the active controller cannot be inflated")
    return data


def _identity(data: bytes | None) -> ForwardedIdentity:
    if data is None or len(data) < _VERSION.size:
        raise IdentityError("the envelope says nothing of who asks")
    (version,) = _VERSION.unpack_from(data)
    if version != _IDENTITY_VERSION:
        raise IdentityError(f"an identity of version {version}")
    try:
        return decode_exactly(ForwardedIdentity, _IDENTITY_VERSION, data[_VERSION.size :])
    except DecodeError as error:
        raise IdentityError(str(error)) from None


def _packed(host: str) -> bytes:
    """Encode a client's IP address in 4 or 16 bytes, or as empty bytes if `host` is not an IP address."""
    try:
        return ip_address(host).packed
    except ValueError:
        return b""


def _host(packed: bytes) -> str:
    if not packed:
        return ""
    try:
        return str(ip_address(packed))
    except ValueError as error:
        raise DecodeError(f"a client's address of {len(packed)} bytes: {error}") from None
