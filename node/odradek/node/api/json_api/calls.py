"""Runs the methods of the gRPC API for an HTTP client, on the path of a gRPC call: permissions, quotas and limits."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final, NamedTuple

from google.protobuf import descriptor_pool
from google.protobuf.message_factory import GetMessageClass

from odradek.common.slices import run
from odradek.node.api.grpc.methods import RESPONSE_COPIES, GrpcCall, GrpcMethod
from odradek.node.api.grpc.refusal import refused
from odradek.node.api.grpc.services import servicers
from odradek.node.api.grpc.serving import large_messages
from odradek.node.api.grpc.serving.message_memory import parse_request
from odradek.node.api.grpc.serving.unary import encoded, serve_unary
from odradek.node.api.json_api.fields import fields_of
from odradek.node.api.json_api.read_only import READING
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import after
from odradek.node.runtime.memory_limit import SMALL_BYTES
from odradek.proto.kafka.errors import ErrorCode

_ELEMENT_BYTES: Final = 512
"""About what a method allocates for an element of a list, of which the JSON may have only three bytes."""
_FEW_ELEMENTS: Final = 1000


class ApiMethod(NamedTuple):
    """One method of the gRPC API, with its descriptor."""

    method: GrpcMethod
    descriptor: Any


def all_rpcs() -> dict[str, ApiMethod]:
    """Return every method of the gRPC API by its name, such as "odradek.v1.TopicService/ListTopics"."""
    find = descriptor_pool.Default().FindServiceByName  # type: ignore[no-untyped-call,unused-ignore]
    return {
        f"{service}/{method.name}": ApiMethod(method, find(service).methods_by_name[method.name])
        for service, methods in servicers()
        for method in methods
    }


class ApiCalls:
    """The methods of the gRPC API on one node, which needs no gRPC listener for them."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.rpcs = all_rpcs()

    async def invoke(self, context: RequestContext, name: str, request: Any, timeout_s: float) -> Any:
        """Run a unary method for the client of `context`, and return its response. Raises StatusError."""
        rpc, call = self.rpcs[name], GrpcCall(self._node, context, after(timeout_s))

        async def receive() -> Any:
            return await parse_request(call, rpc.method, request.SerializeToString())

        try:
            return await respond(call, rpc, receive)
        finally:
            call.claim.release()


async def reserve_for_lists(call: GrpcCall, request: Any) -> None:
    """Wait until `call.claim` has the memory that a method needs for the long lists of a request."""
    count = sum(len(getattr(request, one.name)) for one in fields_of(request.DESCRIPTOR) if one.is_repeated)
    if count > _FEW_ELEMENTS:
        claim, size = call.claim, call.claim.size
        claim.release()  # a claim has only one reservation
        claim.hold(size)
        await claim.reserved(size + count * _ELEMENT_BYTES, "HTTP lists")


async def respond(call: GrpcCall, rpc: ApiMethod, receive: Callable[[], Awaitable[Any]]) -> Any:
    """Run a unary method until the call's deadline, and return its response, which `call.claim` then counts.

    `receive` gives the request once the client's quotas allow it. Raises StatusError."""
    method = rpc.method._replace(call=partial(_within_limit, rpc))
    try:
        async with asyncio.timeout_at(call.deadline_s) as limit:
            data = await serve_unary(call, method, receive)
    except TimeoutError:
        if not limit.expired():
            raise
        raise refused(ErrorCode.REQUEST_TIMED_OUT) from None
    call.claim.hold(max(RESPONSE_COPIES * len(data), call.claim.size))
    await asyncio.sleep(0)
    message = await run(large_messages.parse(GetMessageClass(rpc.descriptor.output_type), data))
    await asyncio.sleep(0)
    return message


async def _within_limit(rpc: ApiMethod, call: GrpcCall, request: Any) -> bytes:
    """Run a method and encode its response. If it only reads and has no memory for that, run it again later.

    Writing JSON is slower than reading records, so responses that are only counted would pile up. The pauses here
    and in `respond` keep the copies of a large record apart."""

    async def answer() -> bytes:
        response = await rpc.method.call(call, request)
        await asyncio.sleep(0)
        return await encoded(response)

    data, has_room = await answer(), asyncio.Event()
    size, name = (
        RESPONSE_COPIES * len(data),
        f"{rpc.descriptor.containing_service.full_name}/{rpc.method.name}",
    )
    if size <= SMALL_BYTES or name not in READING or call.claim.is_reserved:
        return data
    call.claim.release()
    if call.claim.reserve(size, "HTTP response", has_room.set):
        return data
    del data
    await has_room.wait()
    return await answer()
