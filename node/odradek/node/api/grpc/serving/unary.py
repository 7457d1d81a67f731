"""Runs a call with one request and one response within its client's quotas, for gRPC and for the JSON API alike."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from odradek.common.slices import run
from odradek.node.api.grpc.methods import GrpcCall, GrpcMethod
from odradek.node.api.grpc.serving.large_messages import encode, long_lists
from odradek.node.api.grpc.serving.throttle import CallThrottle


async def serve_unary(call: GrpcCall, method: GrpcMethod, receive: Callable[[], Awaitable[Any]]) -> bytes:
    """Run `method` and return its encoded response. Raises StatusError.

    `receive` reads the request and parses it with `message_memory.parse_request`. It is called only when the client's
    quotas allow a request, so that a throttled client takes no memory."""
    throttle = CallThrottle(call, method.name)

    async def respond() -> bytes:
        await throttle.before_request()
        request = await receive()
        await throttle.on_request(request, call.request_bytes)
        data = await encoded(await method.call(call, request))
        throttle.on_response(len(data))
        return data

    await throttle.begin()
    return await throttle.timed(respond())


async def encoded(response: Any) -> bytes:
    """Return the bytes of what a method has returned, which is a message or its bytes."""
    if type(response) is bytes:
        return response
    return await run(encode(response)) if long_lists(response) else bytes(response.SerializeToString())
