"""Serves each unary method of the gRPC API at its gRPC path, and their description at /openapi.json."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from contextlib import ExitStack, nullcontext
from http import HTTPStatus
from typing import Any, Final

from starlette.requests import Request
from starlette.responses import Response

from odradek.common.slices import run
from odradek.node.api.grpc.methods import MethodType
from odradek.node.api.grpc.serving.message_memory import parse_request
from odradek.node.api.http.admission import admit
from odradek.node.api.http.logins import HttpLogins
from odradek.node.api.http.responses import JSON, MessageResponse, cacheable
from odradek.node.api.json_api import openapi, protocol, read_only
from odradek.node.api.json_api.calls import ApiCalls, ApiMethod, reserve_for_lists, respond
from odradek.node.api.json_api.from_json import to_protobuf
from odradek.node.api.json_api.protocol import HttpRefusalError
from odradek.node.api.json_api.to_json import fragments
from odradek.node.node import Node

BODY_BYTES_MAX: Final = 22 * 1024 * 1024
"""JSON may be twice as large as the largest message of its method, up to this size. A body is parsed in one go, so
this limits the event loop's pause. The largest Publish of gRPC just fits in base64."""
_SHORT_BODY_BYTES: Final = 16 * 1024
_PARSED_AT_ONCE: Final = 2
"""So many longer bodies of similar size are converted at a time. Their lists can take many times the memory that their
calls claim. As in `MemoryLimit`, each power of four has its own queue, so large bodies do not block smaller ones."""
_INSTEAD_OF_STREAM: Final = {
    "PublishStream": "RecordService/Publish",
    "Consume": "RecordService/ReadRecords",
    "Receive": "QueueService/PeekQueue to look at messages without taking them",
}


class JsonApi:
    """Answers the requests of the JSON API."""

    def __init__(self, node: Node, logins: HttpLogins, calls: ApiCalls) -> None:
        self._node = node
        self._logins = logins
        self._calls = calls
        self._openapi = b""
        self._describing = asyncio.Lock()
        self._parsing = defaultdict[int, asyncio.Semaphore](lambda: asyncio.Semaphore(_PARSED_AT_ONCE))

    async def serve(self, request: Request, until_sent: ExitStack) -> Response:
        """Run the method that the request's path names. Raises StatusError and ClientDisconnect."""
        node = self._node
        name = request.scope["path"].removeprefix("/")
        rpc = self._unary(name)
        wanted = protocol.format_of(request)
        protocol.check_form(request)
        admitted = await admit(
            node, self._logins, request, until_sent, access=node.http_access, deadline_of=protocol.deadline_of
        )
        call = admitted.call
        read_only.check_method(node, name)
        only_reads = name in read_only.READING

        async def parse(body: bytearray) -> bytes:
            means_base64 = protocol.means_base64(request)
            size_class = len(body).bit_length() // 2
            async with self._parsing[size_class] if len(body) > _SHORT_BODY_BYTES else nullcontext():
                return await run(to_protobuf(rpc.descriptor.input_type, body, means_base64=means_base64))

        async def receive() -> Any:
            bytes_max = min(BODY_BYTES_MAX, 2 * (rpc.method.bytes_max or BODY_BYTES_MAX))
            data = await admitted.read_body(min(bytes_max, node.config.socket_request_max_bytes), parse)
            message = await parse_request(call, rpc.method, data)
            read_only.check_method(node, name, message)
            if only_reads:
                await reserve_for_lists(call, message)
            return message

        answer = await respond(call, rpc, receive)
        if only_reads:  # it may have waited for records that were written after its login had ended
            await admitted.log_in_again_if_late()
        return MessageResponse(call, fragments(answer, wanted))

    async def describe(self, request: Request) -> Response:
        """Return the OpenAPI document, which needs no login."""
        async with self._describing:
            self._openapi = self._openapi or await run(openapi.describe(self._calls.rpcs))
        return cacheable(request, self._openapi, JSON)

    def _unary(self, name: str) -> ApiMethod:
        if (rpc := self._calls.rpcs.get(name)) is None:
            raise HttpRefusalError(
                HTTPStatus.NOT_FOUND, f"there is no method {name}: /openapi.json lists them"
            )
        if rpc.method.type is not MethodType.UNARY:
            instead = _INSTEAD_OF_STREAM.get(rpc.method.name, "another method")
            message = f"{rpc.method.name} is a stream, which needs gRPC: over HTTP, use {instead}"
            raise HttpRefusalError(HTTPStatus.NOT_IMPLEMENTED, message)
        return rpc
