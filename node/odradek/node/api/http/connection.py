"""One HTTP/1.1 connection: bytes to requests and answers to bytes, with limits on everything. h11 knows the protocol.

Decides when a peer is cut off: a request that is not whole within `REQUEST_S` of its first byte, a connection without
a request for `IDLE_S`, an answer that the peer does not take within `ANSWER_S`, a head or a body that is too large.
Bytes of a next request are not read while one is answered. What is answered is decided by `respond`, which runs as a
task per request: this listener is for a scrape every few seconds, not for clients.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator, Sequence
from http import HTTPStatus
from typing import Final, NamedTuple, cast

import h11

from odradek.common.slices import Steps, run
from odradek.node.runtime.memory_limit import Claim

HEAD_BYTES_MAX: Final = 16 * 1024
BODY_BYTES_MAX: Final = 4 * 1024
REQUEST_S: Final = 5.0
IDLE_S: Final = 120.0
ANSWER_S: Final = 30.0

log = logging.getLogger(__name__)


class Request(NamedTuple):
    """`method` is GET or HEAD; `path` is without the query. `certificate` is the client's, in DER."""

    method: str
    path: str
    accept: str
    authorization: str | None
    peer_host: str
    certificate: bytes | None

    def __repr__(self) -> str:
        return f"{self.method} {self.path}"


class Response(NamedTuple):
    """`chunks` are the body; its length is known before the first byte leaves. `claim` is told the progress."""

    status: HTTPStatus
    content_type: str
    chunks: list[bytes]
    claim: Claim | None = None
    headers: Sequence[tuple[str, str]] = ()


def plain(status: HTTPStatus, text: str) -> Response:
    return Response(status, "text/plain; charset=utf-8", [text.encode()])


class HttpConnection(asyncio.Protocol):
    """`on_open` returns False where there is no room for one more connection."""

    def __init__(
        self,
        respond: Callable[[Request], Awaitable[Response]],
        on_open: Callable[[HttpConnection], bool],
        on_close: Callable[[HttpConnection], None],
    ) -> None:
        self._respond = respond
        self._on_open = on_open
        self._on_close = on_close
        self._http = h11.Connection(h11.SERVER, max_incomplete_event_size=HEAD_BYTES_MAX)
        self._transport: asyncio.Transport | None = None
        self._request: h11.Request | None = None
        self._body_bytes = 0
        self._in_request = False  # bytes of one have come, it is not whole
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._writable = asyncio.Event()
        self._writable.set()
        self.peer_host = ""
        self.certificate: bytes | None = None

    # -- asyncio's side

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self.peer_host = (transport.get_extra_info("peername") or ("",))[0]
        if not self._on_open(self):
            self._transport.abort()
            return
        self._cut_off_in(IDLE_S)

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._on_close(self)
        if self._timer is not None:
            self._timer.cancel()
        if self._task is not None:
            self._task.cancel()
            self._task = None  # its traceback will refer to this connection

    def data_received(self, data: bytes) -> None:
        self._http.receive_data(data)
        if self._task is None:
            if not self._in_request:
                # From the first byte of a request on; more bytes do not win more time.
                self._in_request = True
                self._cut_off_in(REQUEST_S)
            self._advance()

    def eof_received(self) -> None:
        # A half-closed peer still gets its answer: nothing is read, and so no end is seen, while one is made.
        assert self._task is None, "the end of a connection that is not read"
        self._http.receive_data(b"")
        self._advance()

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    # -- requests

    def _advance(self) -> None:
        """Take what has come in, up to the end of one request."""
        try:
            while self._take(self._http.next_event()):
                pass
        except h11.RemoteProtocolError as error:
            error.__traceback__ = None  # a frame of h11 in it refers to the error
            self._refuse(HTTPStatus(error.error_status_hint), str(error))

    def _take(self, event: object) -> bool:
        """One event; True when there may be another one."""
        if isinstance(event, h11.Request):
            self._request = event
            self._body_bytes = 0
        elif isinstance(event, h11.Data):
            self._body_bytes += len(event.data)
            if self._body_bytes > BODY_BYTES_MAX:
                self._refuse(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, "a request must not have a body")
                return False
        elif isinstance(event, h11.EndOfMessage):
            self._answer()
            return False
        elif isinstance(event, h11.ConnectionClosed) or event is h11.PAUSED:
            self._close()
            return False
        return event is not h11.NEED_DATA

    def _answer(self) -> None:
        assert self._transport is not None and self._request is not None
        self._in_request = False
        self._transport.pause_reading()
        self._cut_off_in(ANSWER_S)
        self._task = asyncio.get_running_loop().create_task(self._run(self._request))

    async def _run(self, request: h11.Request) -> None:
        """The task boundary of a request: a bug in what answers it costs a 500 and a line in the log."""
        method = request.method.decode("latin-1")
        if method in ("GET", "HEAD"):
            headers = _header(request, b"accept"), _header(request, b"authorization") or None
            asked = Request(method, _path(request), *headers, self.peer_host, self.certificate)
            try:
                response = await self._respond(asked)
            except Exception:
                log.exception("bug: HTTP request %s %s failed", method, _path(request))
                response = plain(
                    HTTPStatus.INTERNAL_SERVER_ERROR, "internal error: the log of the node has the details\n"
                )
        else:
            response = plain(HTTPStatus.METHOD_NOT_ALLOWED, "use GET or HEAD\n")._replace(
                headers=[("allow", "GET, HEAD")]
            )
        try:
            await self._send(response, with_body=method != "HEAD")
        except asyncio.CancelledError:
            self.abort()
            raise
        self._finish()

    async def _send(self, response: Response, *, with_body: bool) -> None:
        http = self._http
        self._write(http.send(_head(response)))
        chunks = iter(response.chunks if with_body else ())
        while not await run(self._send_while_writable(chunks, response.claim)):
            await self._writable.wait()
        self._write(http.send(h11.EndOfMessage()))

    def _send_while_writable(self, chunks: Iterator[bytes], claim: Claim | None) -> Steps[bool]:
        """True if no chunk is left."""
        for chunk in chunks:
            self._write(self._http.send(h11.Data(data=chunk)))
            if claim is not None:
                claim.moved_bytes += len(chunk)
            if not self._writable.is_set():
                return False
            yield
        return True

    def _finish(self) -> None:
        """The answer has left: the connection is for the next request, or over."""
        self._task = None
        if self._http.our_state is h11.MUST_CLOSE or self._http.their_state is not h11.DONE:
            self._close()
            return
        if self._transport is None:
            return
        self._http.start_next_cycle()
        self._cut_off_in(IDLE_S)
        self._transport.resume_reading()
        if self._http.trailing_data[0]:
            self._in_request = True
            self._cut_off_in(REQUEST_S)
        self._advance()

    # -- ends

    def _refuse(self, status: HTTPStatus, text: str) -> None:
        """Send an error to a peer that broke the protocol, if a response can still be sent, and close."""
        if self._http.our_state in (h11.IDLE, h11.SEND_RESPONSE):
            response = plain(status, f"{text}\n")
            self._write(self._http.send(_head(response, close=True)))
            self._write(self._http.send(h11.Data(data=response.chunks[0])))
            self._write(self._http.send(h11.EndOfMessage()))
        self._close()

    def _write(self, data: bytes | None) -> None:
        if data and self._transport is not None and not self._transport.is_closing():
            self._transport.write(data)

    def _close(self) -> None:
        """Flush, then close; a peer that does not read is cut off by the timer."""
        if self._transport is not None:
            self._cut_off_in(ANSWER_S)
            self._transport.close()

    def _cut_off_in(self, seconds: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(seconds, self.abort)


def _head(response: Response, *, close: bool = False) -> h11.Response:
    headers = [
        ("content-type", response.content_type),
        ("content-length", str(sum(map(len, response.chunks)))),
        ("cache-control", "no-store"),
        *response.headers,
    ]
    if close:
        headers.append(("connection", "close"))
    return h11.Response(status_code=int(response.status), headers=headers, reason=response.status.phrase)


def _path(request: h11.Request) -> str:
    return request.target.decode("latin-1").partition("?")[0]


def _header(request: h11.Request, name: bytes) -> str:
    """The values of a header, as one list."""
    return ",".join(value.decode("latin-1") for key, value in request.headers if key == name)
