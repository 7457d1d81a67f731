"""Serves one HTTP/1.1 connection with uvicorn, and adds the limits that uvicorn lacks.

A connection is closed if a request is not complete `REQUEST_S` after its first byte, if the client has not read the
response after `RESPONSE_S`, if no request begins for `IDLE_S`, or if a head or a body is too large. Nothing is read
while a request is answered, so a client that has closed only its own side still gets the response.

The APIs of `api/http_apis` read their bodies themselves, after they have checked the client, and these may be large. So
their transfers get more time with each byte. Their calls may wait for long, and are cancelled soon after the client has
closed its side.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from http import HTTPStatus
from typing import Any, Final

import h11
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send
from uvicorn import Config
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.server import ServerState

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.config.listeners import HTTP_LISTENER
from odradek.node.net.liveness import is_established
from odradek.node.node import Node
from odradek.node.security.http_access import HttpAccess
from odradek.node.security.tls.transport import TlsTransport

CONNECTIONS_MAX: Final = 512
API_REQUESTS_MAX: Final = CONNECTIONS_MAX - 64
"""The most calls that have passed the login. The other connections of the APIs give way to new ones."""
HEAD_BYTES_MAX: Final = 16 * 1024
BODY_BYTES_MAX: Final = 4 * 1024
REQUEST_S: Final = 5.0
RESPONSE_S: Final = 30.0
IDLE_S: Final = 120.0
BYTES_PER_S_MIN: Final = 16 * 1024
WATCH_S: Final = 1.0
"""How often the kernel is asked whether the client of a waiting call is still there."""

_REGISTRY_ROOTS: Final = (
    "associations",
    "compatibility",
    "config",
    "contexts",
    "mode",
    "schemas",
    "subjects",
    "v1",
)
"""Serializers ask for associations first, and go on after a 404 in the registry's JSON."""
_UNAVAILABLE: Final = '{"code":"unavailable","message":"%s","reason":"BROKER_NOT_AVAILABLE"}'
_MANAGEMENT_UNAVAILABLE: Final = '{"error":"service_unavailable","reason":"%s"}'
_BUSY: Final = _UNAVAILABLE % "this node has too many HTTP requests"

log = logging.getLogger(__name__)
_SILENT: Final = logging.Logger("uvicorn", logging.CRITICAL)
"""Replaces uvicorn's logger, with which any client could fill the log: it writes a line for each invalid request."""


def response_headers(content_type: str, length: int) -> dict[str, str]:
    return {"content-type": content_type, "content-length": str(length), "cache-control": "no-store"}


def plain(status: int, text: str, *headers: tuple[str, str]) -> Response:
    """Build a plain-text response. A name may occur several times in `headers`."""
    response = Response(text, status, response_headers("text/plain; charset=utf-8", len(text.encode())))
    for header in headers:
        response.headers.append(*header)
    return response


def _not_joined(scope: Scope) -> Response:
    status = HTTPStatus.SERVICE_UNAVAILABLE
    if scope["path"] == "/":
        text = "This node has not joined its cluster yet. Its log says what it waits for. This page tries again.\n"
        return plain(status, text, ("refresh", "3"))
    form = _MANAGEMENT_UNAVAILABLE if is_for_management(scope) else _UNAVAILABLE
    text = form % "this node has not joined its cluster yet"
    return Response(text, status, response_headers("application/json", len(text)))


def is_for_registry(scope: Mapping[str, Any]) -> bool:
    if scope["path"] == "/":
        return b"schemaregistry" in dict(scope["headers"]).get(b"accept", b"")
    return scope["path"].lstrip("/").partition("/")[0] in _REGISTRY_ROOTS


def is_for_management(scope: Mapping[str, Any]) -> bool:
    """Whether a request is for RabbitMQ's management API."""
    path: str = scope["path"]
    return path.lstrip("/").partition("/")[0] == "api"


def is_for_http_api(scope: Mapping[str, Any]) -> bool:
    """Whether a request is for what `odradek.http.api` offers: the console, the JSON API or the management API."""
    path: str = scope["path"]
    if path in ("/", "/openapi.json"):
        return scope["method"] in ("GET", "HEAD")
    return path.startswith(("/console/", "/odradek.")) or is_for_management(scope)


class HttpConnections(ServerState):
    """The open connections of the listener, and uvicorn's settings for them."""

    def __init__(self, app: ASGIApp, node: Node, load_apis: Callable[[], ASGIApp]) -> None:
        super().__init__()
        self.api_requests = 0
        self.yielding: dict[HttpConnection, None] = {}
        """The connections that give way to a new one, oldest first: those without a request so far, and those of the
        APIs without a call that has passed the login."""
        self._load_apis = load_apis
        self._apis: ASGIApp | None = None
        self._loading = asyncio.Lock()
        self._node = node
        self.refusals = RateLimitedLog(log)
        self.config = Config(
            app,
            http=HttpConnection,
            ws="none",
            lifespan="off",
            workers=1,  # or it parses WEB_CONCURRENCY
            log_config=None,
            proxy_headers=False,  # ACLs match the address of the socket, never X-Forwarded-For
            timeout_keep_alive=int(2 * IDLE_S),  # the connection's own timer decides
            h11_max_incomplete_event_size=HEAD_BYTES_MAX,
        )
        self.config.load()

    def new_protocol(self) -> asyncio.BaseProtocol:
        """Return the protocol for an accepted socket: a connection, behind TLS if the listener has it."""
        self._node.connections.close_spare_files()
        connection, certificates = HttpConnection(self), self._node.certificates
        if not self._node.config.security_of(HTTP_LISTENER).uses_tls:
            return connection
        tls, state = certificates.of(HTTP_LISTENER), connection.app_state
        # Health probes have no certificate. So the handshake only asks for one, and `security` requires it.
        if tls.server_context.verify_mode == ssl.CERT_REQUIRED:
            tls.server_context.verify_mode = ssl.CERT_OPTIONAL

        def on_failure(reason: str) -> None:
            certificates.on_failed_handshake(HTTP_LISTENER, state["peer_host"], reason)

        return TlsTransport(tls, None, connection, lambda der: state.update(certificate=der), on_failure)

    def access_to(self, scope: Mapping[str, Any]) -> HttpAccess | None:
        """Return the access to the HTTP API or the schema registry, if a request is for one that is not off."""
        is_registry = is_for_registry(scope)
        access = self._node.registry_access if is_registry else self._node.http_access
        return access if (is_registry or is_for_http_api(scope)) and not access.why_off else None

    async def apis(self) -> ASGIApp:
        async with self._loading:
            self._apis = self._apis or await asyncio.to_thread(self._load_apis)
        return self._apis

    def abort(self) -> None:
        for connection in list(self.connections):
            connection.transport.abort()


class HttpConnection(H11Protocol):
    """One HTTP connection: uvicorn's protocol class, extended by timeouts and size limits."""

    def __init__(self, shared: HttpConnections) -> None:
        super().__init__(shared.config, shared, {"certificate": None})
        self.app, self.logger, self.access_log = self._serve, _SILENT, False
        self._shared = shared
        self._is_idle = True
        self._task: asyncio.Task[Any] | None = None
        self._timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self.app_state["peer_host"] = (transport.get_extra_info("peername") or ("",))[0]
        self._abort_in(IDLE_S)
        self._shared.yielding[self] = None
        if len(self.connections) > CONNECTIONS_MAX:
            surplus = next(iter(self._shared.yielding))
            if surplus is self:
                text = "HTTP connection rejected: the limit of %d open connections is reached"
                self._shared.refusals.warn("", text, CONNECTIONS_MAX)
            del self._shared.yielding[surplus]
            self.connections.discard(surplus)
            surplus.transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(None)  # after an error, uvicorn's timer would keep the connection in memory
        self._shared.yielding.pop(self, None)
        for pending in self._timer, self._task:
            if pending is not None:
                pending.cancel()
        self.app = self._task = None  # reference cycles

    def eof_received(self) -> None:
        if not self._is_idle:
            self._refuse(HTTPStatus.BAD_REQUEST, "peer unexpectedly closed connection")

    def handle_events(self) -> None:
        """Parse what has arrived. uvicorn calls this after each read and after each response."""
        if self._is_idle and self.conn.trailing_data[0]:
            self._is_idle = False
            self._abort_in(REQUEST_S)
        super().handle_events()
        if self.conn.their_state in (h11.DONE, h11.MUST_CLOSE):
            self.flow.pause_reading()

    def on_response_complete(self) -> None:
        self._is_idle = True
        self._shared.yielding.pop(self, None)
        if self._shared.access_to(self.scope) and self in self.connections:
            self._shared.yielding[self] = None
        self._abort_in(RESPONSE_S if self.transport.is_closing() else IDLE_S)
        super().on_response_complete()

    def send_400_response(self, msg: str) -> None:
        """Refuse an invalid request. uvicorn calls this while it handles h11's error, which has the exact status."""
        error = sys.exception()
        assert isinstance(error, h11.RemoteProtocolError), error
        error.__traceback__ = None  # a frame of h11 in it refers to the error
        self._refuse(error.error_status_hint, str(error))

    def _refuse(self, status: int, text: str, content_type: str | None = None) -> None:
        if self.conn.our_state in (h11.IDLE, h11.SEND_RESPONSE) and not self.transport.is_closing():
            response = plain(status, f"{text}\n", ("connection", "close"))
            if content_type:
                response.headers["content-type"] = content_type
            head = h11.Response(
                status_code=status, headers=response.raw_headers, reason=HTTPStatus(status).phrase
            )
            is_head = self.conn.our_state is h11.SEND_RESPONSE and self.scope["method"] == "HEAD"
            self.transport.write(self.conn.send(head) + (b"" if is_head else response.body))
        self.transport.close()

    async def _serve(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Run the application of a request. A bug in it costs a 500 and a line in the log."""
        self._task, cycle = asyncio.current_task(), self.cycle

        async def send_if_open(message: Message) -> None:
            cycle.disconnected |= self.transport.is_closing()  # `connection_lost` comes a turn later
            try:
                await send(message)
            except RuntimeError:  # uvloop's error for a write to a socket that has just failed
                if not self.transport.is_closing():
                    raise

        try:
            if access := self._shared.access_to(scope):
                await self._serve_api(access, scope, receive, send_if_open)
            else:
                await self._serve_small(scope, receive, send_if_open)
        except asyncio.CancelledError:
            self.transport.abort()
        except Exception:
            log.exception("bug: HTTP request %s %s failed", scope["method"], scope["raw_path"].decode())
        finally:
            cycle.disconnected |= self.transport.is_closing()  # or uvicorn would send a 500

    async def _serve_small(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Read the whole request, then run the routes of the metrics and the health checks."""

        async def receive_again() -> Message:
            return unread.pop() if unread else await receive()

        if is_for_management(scope):  # it is off, and the client should learn that whatever its body
            self._abort_in(RESPONSE_S)
            await self._skip_body(receive)
            await self.config.loaded_app(scope, receive, send)
            return
        message = await receive()
        body = message.get("body", b"")
        while message.get("more_body") and len(body) <= BODY_BYTES_MAX:
            message = await receive()
            body += message.get("body", b"")
        if len(body) > BODY_BYTES_MAX:
            self._refuse(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "a request must not have a body")
        elif not self.transport.is_closing():
            self._shared.yielding.pop(self, None)
            self.flow.pause_reading()  # `receive` has resumed it
            self._abort_in(RESPONSE_S)
            unread = [{**message, "body": body}]
            await self.config.loaded_app(scope, receive_again, send)

    async def _serve_api(self, access: HttpAccess, scope: Scope, receive: Receive, send: Send) -> None:
        """Run one of the APIs. The client's time runs only while the node waits for it.

        An API asks for a body only after the login. That is when a request takes one of the places for calls."""
        cycle, shared, request_s, response_s = self.cycle, self._shared, REQUEST_S, RESPONSE_S
        has_place = False

        async def receive_in_time() -> Message:
            nonlocal request_s, has_place
            if not has_place:
                if shared.api_requests >= API_REQUESTS_MAX:
                    self._refuse(HTTPStatus.SERVICE_UNAVAILABLE, _BUSY, "application/json")
                    return {"type": "http.disconnect"}
                has_place = True
                shared.api_requests += 1
                shared.yielding.pop(self, None)
            self._abort_in(request_s)
            began_s, message = self.loop.time(), await receive()
            request_s += len(message.get("body", b"")) / BYTES_PER_S_MIN - (self.loop.time() - began_s)
            request_s = min(request_s, RESPONSE_S)
            self._watch_client()
            return message

        async def send_in_time(message: Message) -> None:
            nonlocal response_s
            if cycle.more_body and not cycle.response_started:
                await self._skip_body(receive)
            self._abort_in(response_s)
            began_s = self.loop.time()
            await send(message)
            response_s += len(message.get("body", b"")) / BYTES_PER_S_MIN - (self.loop.time() - began_s)
            response_s = min(response_s, RESPONSE_S)

        try:
            if self in self.connections:
                shared.yielding[self] = None
            self._watch_client()
            app = await shared.apis() if access.is_known else _not_joined(scope)
            await app(scope, receive_in_time, send_in_time)
        finally:
            shared.api_requests -= has_place

    async def _skip_body(self, receive: Receive) -> None:
        """Drop the body of a refused request: many clients read the response only when they have sent all of it."""
        with suppress(TimeoutError):
            async with asyncio.timeout(REQUEST_S):
                while not self.cycle.waiting_for_100_continue and (await receive()).get("more_body"):
                    pass
        self.flow.pause_reading()
        self.cycle.keep_alive &= not self.cycle.more_body

    def _watch_client(self) -> None:
        """Stop reading, and end the connection and its call soon after the client has closed it."""
        self.flow.pause_reading()
        self._set_timer(WATCH_S, self._check_client)

    def _check_client(self) -> None:
        if is_established(self.transport):
            self._set_timer(WATCH_S, self._check_client)
        else:
            self.transport.abort()

    def _abort_in(self, seconds: float) -> None:
        self._set_timer(seconds, self.transport.abort)

    def _set_timer(self, seconds: float, on_due: Callable[[], None]) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = self.loop.call_later(seconds, on_due)
