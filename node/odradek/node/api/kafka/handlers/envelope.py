"""Handles requests that other nodes forward: in an Envelope, over a Raft connection, or in a broker's metadata poll.

A request in an Envelope runs as if its client had connected here, with its principal, address and listener.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from odradek.common import slices
from odradek.common.clock import perf_counter_ns
from odradek.common.durations import SUM
from odradek.common.slices import Steps
from odradek.node.api.kafka.error_codes import for_client
from odradek.node.controller.operations import ControllerError
from odradek.node.node import Node
from odradek.node.requests.api import Owner, settled
from odradek.node.requests.context import RequestContext
from odradek.node.requests.envelope import IdentityError, unwrap, wrap_response
from odradek.node.requests.request_order import MAY_BE_LATE, subjects_of
from odradek.proto.kafka.api import ApiKey, request_class
from odradek.proto.kafka.codec import DecodeError, decode_steps
from odradek.proto.kafka.error_responses import with_errors
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.headers import RequestHeader, decode_request_header, response_frame_steps
from odradek.proto.kafka.messages.controller import EnvelopeRequest, EnvelopeResponse
from odradek.proto.kafka.schema import Message, Request

_NOT_CARRIED_OUT: Final = (
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_CONTROLLER,
)
"""The errors that a handler also returns when it drops a delayed request as outdated (`requests/request_order`)."""


async def envelope(
    node: Node, context: RequestContext, request: EnvelopeRequest, version: int
) -> EnvelopeResponse:
    response = await _carry_out(node, context, request)
    response.clock_us = node.router.order.now_us()
    return response


async def _carry_out(node: Node, context: RequestContext, request: EnvelopeRequest) -> EnvelopeResponse:
    try:
        client = unwrap(request, context, node.monotonic_ms())
        header, inner = await slices.run_if_long(_decode(node, request.request_data))
    except IdentityError:
        return EnvelopeResponse(error_code=ErrorCode.PRINCIPAL_DESERIALIZATION_FAILURE)
    except ControllerError as error:
        return EnvelopeResponse(error_code=error.error)
    except DecodeError:
        return EnvelopeResponse(error_code=ErrorCode.INVALID_REQUEST)
    api = node.router.apis[header.api_key]
    if api.is_inter_broker:
        return EnvelopeResponse(error_code=ErrorCode.INVALID_REQUEST)
    if api.owner is not Owner.CONTROLLER and not node.controller.is_open:
        return EnvelopeResponse(error_code=ErrorCode.BROKER_NOT_AVAILABLE)
    client = replace(client, client_id=header.client_id)
    order = node.router.order
    stamp = client.stamp
    subjects = subjects_of(api, client, inner, header.api_version)
    if stamp and order.may_be_late(stamp, subjects):
        return EnvelopeResponse(error_code=MAY_BE_LATE)
    response = None
    if api.precheck and client.received_by == node.node_id:
        response = await api.precheck(node, client, inner)
    response = response or await settled(node.router.handle_locally(client, inner, header.api_version))
    if not isinstance(response, Message):  # a Produce with acks=0
        return EnvelopeResponse(error_code=ErrorCode.INVALID_REQUEST)
    if (
        stamp
        and order.may_be_late(stamp, subjects)
        and bool(await slices.run(with_errors(response, _NOT_CARRIED_OUT)))
    ):
        return EnvelopeResponse(error_code=MAY_BE_LATE)
    # NOT_CONTROLLER on the Envelope itself makes the forwarding broker look for the next controller.
    if api.owner is Owner.CONTROLLER and bool(
        await slices.run(with_errors(response, (ErrorCode.NOT_CONTROLLER,)))
    ):
        return EnvelopeResponse(error_code=ErrorCode.NOT_CONTROLLER)
    data = await slices.run_if_long(_encode(header, response))
    return await slices.run_if_long(wrap_response(request, data))


async def answer_node(node: Node, frame: bytes) -> bytes:
    """Serve another node's request frame on the controller listener. Raises ValueError if its API is not served."""
    started_ns = perf_counter_ns()
    try:
        header, request = await slices.run(_decode(node, frame))
    except ControllerError as error:
        raise ValueError(str(error)) from None
    response = await settled(node.router.handle_locally(node.router.own, request, header.api_version))
    elapsed_ns = perf_counter_ns() - started_ns
    node.router.durations[header.api_key][elapsed_ns.bit_length()] += 1
    node.router.durations[header.api_key][SUM] += elapsed_ns
    return bytes(await slices.run(_encode(header, response)))


def _decode(node: Node, frame: bytes) -> Steps[tuple[RequestHeader, Request[Message]]]:
    header, position = decode_request_header(frame)
    key, version = header.api_key, header.api_version
    api = node.router.apis.get(key)
    if api is None:
        raise ControllerError(ErrorCode.INVALID_REQUEST, f"API key {key} is not supported")
    if not api.min_version <= version <= api.max_version:
        message = f"version {version} of {api.key.name} is not supported, only {api.min_version} to {api.max_version}"
        raise ControllerError(ErrorCode.UNSUPPORTED_VERSION, message)
    body = bytearray(frame) if key == ApiKey.PRODUCE else frame  # the log sets the offsets in place
    return header, (yield from decode_steps(request_class(key), version, memoryview(body), position))


def _encode(header: RequestHeader, response: Message) -> Steps[memoryview]:
    """Encode a response with its header, but without the size prefix."""
    key, version, correlation_id, _ = header
    response = yield from for_client(response, key, version)
    frame = yield from response_frame_steps(correlation_id, key, version, response)
    return memoryview(b"".join(frame))[4:]
