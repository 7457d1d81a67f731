"""Serves the schema registry's routes with the logins and limits of `api/http`, and writes errors as Confluent does.

Unlike the other HTTP APIs, it neither charges a quota nor waits for one. So a serializer that logs in as the user of
its producer is not held up while that producer is throttled.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from functools import partial
from http import HTTPStatus
from itertools import chain
from typing import Final, TypeVar

from starlette.requests import Request
from starlette.responses import Response

from odradek.node.api.grpc.refusal import StatusError
from odradek.node.api.http.admission import admit
from odradek.node.api.http.bodies import media_type_of
from odradek.node.api.http.logins import HttpLogins
from odradek.node.api.http.responses import JSON, MessageResponse, http_status_of
from odradek.node.api.registry.call import RegistryCall
from odradek.node.api.registry.routes import RegistryRoute, find_route
from odradek.node.api.registry.subjects import SMALL_BODY_BYTES
from odradek.node.node import Node
from odradek.node.requests.api import Operation
from odradek.node.schemas.counts import REFUSALS, Answered
from odradek.node.schemas.errors import RegistryCode as Code
from odradek.node.schemas.errors import RegistryError
from odradek.proto.call_metadata import CLUSTER_ID_KEY
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.schemas.schema import MAX_SIZE, SchemaError, WorkerUnavailableError

_MEDIA_TYPE: Final = "application/vnd.schemaregistry.v1+json"
_MISDIRECTED: Final = HTTPStatus.MISDIRECTED_REQUEST * 100 + 1
_BODY_BYTES_MAX: Final = 4 * MAX_SIZE
_PATIENCE_S: Final = 3.0
"""Longer than a request waits for the leader before it is answered from memory (`schemas/topic`)."""
_LOOK_AGAIN_S: Final = 1.0
_encode: Final = json.JSONEncoder(separators=(",", ":")).encode

T = TypeVar("T")


async def serve(node: Node, logins: HttpLogins, request: Request, until_sent: ExitStack) -> Response:
    """Answer a request for one of the registry's paths. Raises StatusError and ClientDisconnect."""
    if request.headers.get(CLUSTER_ID_KEY, node.image.cluster_id) != node.image.cluster_id:
        return _error(node, request, _MISDIRECTED, "This node belongs to another cluster")
    admitted = await admit(node, logins, request, until_sent, access=node.registry_access)
    transfer = admitted.call
    try:
        route, named = find_route(request.method, request.scope["raw_path"].decode())
        if not route.only_reads and node.registry_access.is_read_only:
            message = "The schema registry of this node is read-only: set odradek.schema.registry=read-write"
            raise RegistryError(Code.DENIED, message)
        call = RegistryCall(node, transfer.context, request, named)
        bytes_max = _BODY_BYTES_MAX if request.method == "POST" else SMALL_BODY_BYTES
        call.body = await admitted.read_body(bytes_max, partial(_checked_body, request))
        result = await _unless_out_of_service(node, call.answer(route.serve))
    except RegistryError as error:
        return _error(node, request, error.code, str(error))
    except SchemaError as error:
        return _error(node, request, Code.INVALID_SCHEMA, f"Invalid schema: {error}")
    except WorkerUnavailableError as error:
        return _error(node, request, Code.TIMED_OUT, str(error))
    _count(node, route, HTTPStatus.OK)
    if isinstance(result, list):  # it may have all schemas
        items = ("," * bool(at) + _encode(one) for at, one in enumerate(result))
        streamed = MessageResponse(transfer, chain("[", items, "]"))
        streamed.headers["content-type"] = _media_type(request)
        return streamed
    response = _response(request, result if isinstance(result, str) else _encode(result), HTTPStatus.OK)
    transfer.claim.hold(len(response.body))
    return response


async def _unless_out_of_service(node: Node, answer: Awaitable[T]) -> T:
    """Return the answer. If it takes long and the node is out of service, raise RegistryError, after which a client
    tries its next URL."""
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle
    why_out = ""

    def look(again: Callable[..., None]) -> None:  # a closure that names itself is a reference cycle
        nonlocal timer, why_out
        if why_out := node.service_state.why_out:
            limit.reschedule(0)
        else:
            timer = loop.call_later(_LOOK_AGAIN_S, again, again)

    timer = loop.call_later(_PATIENCE_S, look, look)
    try:
        async with asyncio.timeout(None) as limit:
            return await answer
    except TimeoutError:
        if not why_out:
            raise
        raise RegistryError(Code.TIMED_OUT, f"The registry is not available: {why_out}") from None
    finally:
        timer.cancel()


def error_response(node: Node, request: Request, refusal: StatusError) -> Response:
    if refusal.reason == ErrorCode.MESSAGE_TOO_LARGE.name:  # clients would retry after a 429
        return _error(
            node, request, Code.INVALID_SCHEMA, f"{refusal.message}, and a schema at most {MAX_SIZE}"
        )
    return _error(node, request, http_status_of(refusal) * 100 + 1, refusal.message)


async def _checked_body(request: Request, body: bytearray) -> bytes:
    # A page of another site can send no such type without this node's consent.
    if body and not media_type_of(request).endswith(("json", "/octet-stream")):
        raise RegistryError(Code.WRONG_MEDIA_TYPE, f"Send the header Content-Type: {_MEDIA_TYPE}")
    return bytes(body)


def _error(node: Node, request: Request, code: int, message: str) -> Response:
    try:
        route, _ = find_route(request.method, request.scope["raw_path"].decode(errors="replace"))
    except RegistryError:
        route = None
    if route is not None and route.operation is Operation.WRITE and code in REFUSALS:
        node.schemas.counts.refused_registrations[REFUSALS[code]] += 1
    status = int(str(code)[:3])
    _count(node, route, status)
    return _response(request, _encode({"error_code": code, "message": message}), status)


def _count(node: Node, route: RegistryRoute | None, status: int) -> None:
    name = "unknown" if route is None else f"{route.method} /{route.path.rstrip('?')}"
    node.schemas.counts.requests[Answered(name, int(status))] += 1


def _response(request: Request, text: str, status: int) -> Response:
    headers = {"content-type": _media_type(request), "cache-control": "no-store"}
    return Response(text.encode(errors="replace"), status, headers)


def _media_type(request: Request) -> str:
    accepted = request.headers.get("accept", "")
    return JSON if JSON in accepted and _MEDIA_TYPE not in accepted else _MEDIA_TYPE
