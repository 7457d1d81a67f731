"""The routes of the console: the page, its login, and each unary method of the gRPC API at its gRPC path.

A request passes `sites`, then the login and `policy`, and only then is its body read.

`/` and the page's files need no login. The page's own routes are POST with JSON:

  /console/session    who the client is, how it can log in, and what access it has; always status 200
  /console/login      turns the credentials in `Authorization` into a session for `Authorization: Session VALUE`
  /console/logout     ends that session
  /console/findings   the findings of `odradek doctor` for this principal
  /console/decode     the JSON of up to 100 keys or values that have a schema, given in base64
  /console/encode     the bytes of a key or value, given as JSON, for a client that may publish it
  /console/settings   previews an UpdateConfigs request: its values without units, and the command's warnings
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from functools import partial
from http import HTTPStatus
from typing import Any, Final

from grpc import StatusCode
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from odradek.common.slices import Limiter, run
from odradek.node.api.console import files, management, openapi, policy, protocol, registry
from odradek.node.api.console.calls import ELEMENTS_MAX, ApiCalls, ApiMethod, reserve_for_lists, respond
from odradek.node.api.console.decoding import decode
from odradek.node.api.console.encoding import encode
from odradek.node.api.console.findings import Findings
from odradek.node.api.console.from_json import to_protobuf
from odradek.node.api.console.logins import HttpLogins
from odradek.node.api.console.overview import verdict_of
from odradek.node.api.console.protocol import HttpRefusalError
from odradek.node.api.console.sites import OwnSite
from odradek.node.api.console.to_json import fragments
from odradek.node.api.console.typed_settings import preview_settings
from odradek.node.api.grpc.methods import LATE_REQUEST_S, GrpcCall, MethodType
from odradek.node.api.grpc.refusal import FAULT, StatusError, refused
from odradek.node.api.grpc.serving.message_memory import parse_request
from odradek.node.api.http.connection import is_for_management, is_for_registry
from odradek.node.api.http.security import challenges
from odradek.node.node import Node
from odradek.proto.kafka.errors import ErrorCode
from odradek.v1.cluster_service_pb2 import GetClusterRequest

BODY_BYTES_MAX: Final = 32 * 1024 * 1024
"""JSON may be twice as large as the largest message of its method, up to this size."""
_CLUSTER_TIMEOUT_S: Final = 10.0
_INSTEAD_OF_STREAM: Final = {
    "PublishStream": "RecordService/Publish",
    "Consume": "RecordService/ReadRecords",
    "Receive": "QueueService/PeekQueue to look at messages without taking them",
}

log = logging.getLogger(__name__)


class ConsoleApp:
    """The ASGI application for the paths of `api/http/connection.is_for_console` and `is_for_registry`."""

    def __init__(self, node: Node, is_joined: Callable[[], bool]) -> None:
        self._node = node
        self._limiter = Limiter(1)
        """Fifty pages that ask for a large record together would otherwise each copy it in the same turn."""
        self._site = OwnSite(node)
        self._calls = ApiCalls(node)
        self._logins = HttpLogins(node, is_joined)
        self._findings = Findings(node, self._calls.invoke)
        self._openapi = b""
        self._describing = asyncio.Lock()
        self._schema_turns = asyncio.Semaphore(2)
        """It leaves one of the schema worker's processes to the registry."""
        self._actions: dict[str, Callable[[Request], Awaitable[Any]]] = {
            "/console/session": self._logins.describe,
            "/console/login": self._logins.log_in,
            "/console/logout": self._logins.log_out,
            "/console/findings": self._find,
            "/console/settings": self._preview_settings,
            "/console/decode": partial(self._convert, decode),
            "/console/encode": partial(self._convert, encode),
        }

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._limiter.pace(self._serve(scope, receive, send))

    async def _serve(self, scope: Scope, receive: Receive, send: Send) -> None:
        await asyncio.sleep(0)  # the first step must wait for its turn too
        request = Request(scope, receive)
        with ExitStack() as until_sent:
            try:
                self._site.check(request)
                response = await self._route(request, until_sent)
            except StatusError as refusal:
                response = self._refusal(request, refusal)
            except ClientDisconnect:
                return
            except Exception:
                log.exception("bug: HTTP request %s %s failed", request.method, scope["raw_path"].decode())
                response = self._refusal(request, refused(ErrorCode.UNKNOWN_SERVER_ERROR, FAULT))
            for name, value in files.SECURITY_HEADERS.items():
                response.headers.setdefault(name, value)
            if (
                self._node.service_state.why_out
            ):  # a load balancer may give the next connection to another node
                response.headers["connection"] = "close"
            await response(scope, receive, send)

    async def _route(self, request: Request, until_sent: ExitStack) -> Response:
        path = request.scope["path"]
        if is_for_registry(request.scope):
            return await registry.serve(self._node, self._logins, request, until_sent)
        if is_for_management(request.scope):
            return await management.serve(self._node, self._logins, request, until_sent)
        if action := self._actions.get(path):
            protocol.check_form(request)
            return protocol.json_response(await action(request))
        if path.startswith("/odradek."):
            return await self._call(request, path[1:], until_sent)
        if request.method not in ("GET", "HEAD"):
            raise HttpRefusalError(HTTPStatus.METHOD_NOT_ALLOWED, "use GET or HEAD", allow="GET, HEAD")
        if path == "/":
            return await files.page(request)
        if path == "/openapi.json":
            async with self._describing:
                self._openapi = self._openapi or await run(openapi.describe(self._calls.rpcs))
            return files.cacheable(request, self._openapi, protocol.JSON)
        return await files.static_file(request, path.removeprefix("/console/"))

    async def _call(self, request: Request, name: str, until_sent: ExitStack) -> Response:
        node, rpc, wanted = self._node, self._unary(name), protocol.format_of(request)
        protocol.check_form(request)
        call = GrpcCall(node, await self._logins.admit(request), protocol.deadline_of(request))
        until_sent.callback(call.claim.release)
        policy.check_method(node, name)
        admitted_s, only_reads = call.now_s(), name in policy.READING

        async def admit_again() -> None:
            if call.now_s() - admitted_s > LATE_REQUEST_S:
                await self._logins.admit(request)

        async def receive() -> Any:
            bytes_max = min(BODY_BYTES_MAX, 2 * (rpc.method.bytes_max or BODY_BYTES_MAX))
            body = await protocol.read_body(
                request, call, min(bytes_max, node.config.socket_request_max_bytes)
            )
            data = await run(
                to_protobuf(rpc.descriptor.input_type, body, ELEMENTS_MAX if only_reads else None)
            )
            del body
            await admit_again()
            message = await parse_request(call, rpc.method, data)
            policy.check_method(node, name, message)
            if only_reads:
                await reserve_for_lists(call, message)
            return message

        answer = await respond(call, rpc, receive)
        if only_reads:  # it may have waited for records that were written after its login had ended
            await admit_again()
        return protocol.MessageResponse(call, fragments(answer, wanted))

    async def _find(self, request: Request) -> dict[str, Any]:
        context = await self._logins.admit(request)
        found = await self._findings.of(context)
        cluster = await self._calls.invoke(
            context, "odradek.v1.ClusterService/GetCluster", GetClusterRequest(), _CLUSTER_TIMEOUT_S
        )
        return found | {"verdict": verdict_of(cluster, found["findings"])}

    async def _preview_settings(self, request: Request) -> dict[str, Any]:
        call = GrpcCall(self._node, await self._logins.admit(request), None)
        try:
            return await preview_settings(self._calls, call, request)
        finally:
            call.claim.release()

    async def _convert(self, convert: Callable[..., Awaitable[Any]], request: Request) -> Any:
        call = GrpcCall(self._node, await self._logins.admit(request), None)
        try:
            return await convert(call, request, self._schema_turns)
        finally:
            call.claim.release()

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

    def _challenges(self, request: Request) -> list[str]:
        if "origin" in request.headers or request.headers.get("sec-fetch-site") == "same-origin":
            # For Basic, a browser would open a dialog of its own over the page.
            return ['Session realm="odradek"']
        if is_for_management(request.scope):
            return challenges(self._node, management.REALM)
        return challenges(self._node)

    def _refusal(self, request: Request, refusal: StatusError) -> Response:
        is_for_person = request.method == "GET" and "text/html" in request.headers.get("accept", "")
        if is_for_management(request.scope):
            response = management.error_response(refusal)
        elif is_for_person and refusal.status is StatusCode.PERMISSION_DENIED:
            return files.refusal_page(refusal.message)
        elif is_for_registry(request.scope):
            response = registry.error_response(self._node, request, refusal)
        else:
            response = protocol.error_response(refusal)
        if refusal.status is StatusCode.UNAUTHENTICATED:
            for challenge in self._challenges(request):
                response.headers.append("www-authenticate", challenge)
        return response
