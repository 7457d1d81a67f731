"""Runs the methods of the gRPC API for an HTTP client, on the path of a gRPC call: permissions, quotas and limits."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from google.protobuf import descriptor_pool
from google.protobuf.message_factory import GetMessageClass

from odradek.common.slices import run
from odradek.node.api.grpc import large_messages
from odradek.node.api.grpc.message_memory import parse_request
from odradek.node.api.grpc.methods import RESPONSE_COPIES, GrpcCall, GrpcMethod
from odradek.node.api.grpc.refusal import refused
from odradek.node.api.grpc.services import servicers
from odradek.node.api.grpc.unary import serve_unary
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode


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
        """Run a unary method for the client of `context`, and return its response. Raises RefusalError."""
        rpc, call = self.rpcs[name], GrpcCall(self._node, context, after(timeout_s))

        async def receive() -> Any:
            return await parse_request(call, rpc.method, request.SerializeToString())

        try:
            return await respond(call, rpc, receive)
        finally:
            call.claim.release()


async def respond(call: GrpcCall, rpc: ApiMethod, receive: Callable[[], Awaitable[Any]]) -> Any:
    """Run a unary method until the call's deadline, and return its response, which `call.claim` then counts.

    `receive` gives the request once the client's quotas allow it. Raises RefusalError."""
    try:
        async with asyncio.timeout_at(call.deadline_s) as limit:
            data = await serve_unary(call, rpc.method, receive)
    except TimeoutError:
        if not limit.expired():
            raise
        raise refused(ErrorCode.REQUEST_TIMED_OUT) from None
    call.claim.hold(max(RESPONSE_COPIES * len(data), call.claim.size))
    return await run(large_messages.parse(GetMessageClass(rpc.descriptor.output_type), data))
