"""The HTTP listener of a node: `/metrics`, and `/healthz/live` and `/healthz/ready` for what starts and stops nodes.

Decides which path answers what. A node that is not ready says why, one reason a line; it listens from before it
joins, so that joining can be watched. The health checks need no login.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Sequence
from http import HTTPStatus
from typing import Any, Final
from weakref import WeakValueDictionary

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Steps, release, run, spawn
from odradek.node.api.http.connection import HttpConnection, Request, Response, plain
from odradek.node.api.http.families import write_all
from odradek.node.api.http.security import HttpSecurity
from odradek.node.api.http.sources import Sources
from odradek.node.api.http.text import Page
from odradek.node.config.listeners import cannot_listen, format_address
from odradek.node.runtime.memory_limit import Claim, MemoryLimit

CONNECTIONS_MAX: Final = 64
BACKLOG: Final = 1024

log = logging.getLogger(__name__)


class _Scrape:
    """A page and its memory, for as long as a task that has asked for it runs."""

    def __init__(self, memory: MemoryLimit, claim: Claim, filling: asyncio.Task[Response]) -> None:
        self.filling = filling
        self.readers: set[asyncio.Task[Any]] = set()
        self._memory = memory
        self._claim = claim
        self._chunks: list[bytes] = []

    async def read(self) -> Response:
        reader = asyncio.current_task()
        assert reader is not None
        self.readers.add(reader)
        reader.add_done_callback(self._on_reader_done)
        # Why shielded: one scraper that goes away must not end it for the others.
        response = await asyncio.shield(self.filling)
        self._chunks = response.chunks
        self._claim.watch(self._cancel_readers)
        return response

    def _cancel_readers(self) -> None:
        self._memory.stalls += len(self.readers)
        for reader in self.readers:
            reader.cancel()

    def _on_reader_done(self, reader: asyncio.Task[Any]) -> None:
        self.readers.discard(reader)
        if not self.readers:
            self.filling.cancel()
            self._claim.release()
            spawn(release(self._chunks))


class HttpServer:
    def __init__(self, sources: Sources) -> None:
        """Raises ConfigError."""
        self._sources = sources
        self._security = HttpSecurity(sources.node)
        self._scrapes: WeakValueDictionary[str, _Scrape] = WeakValueDictionary()
        self._page_bytes = 0
        self._scraping = asyncio.Lock()
        self._connections: set[HttpConnection] = set()
        self._refusals = RateLimitedLog(log)
        self._server: asyncio.Server | None = None
        self.address = ""

    async def start(self, host: str, port: int) -> None:
        """Answer at `host:port` from now on; an empty host is every address. Raises ConfigError."""
        try:
            self._server = await asyncio.get_running_loop().create_server(
                lambda: self._security.wrap(
                    HttpConnection(self._respond, self._admit, self._connections.discard)
                ),
                host or None,
                port,
                reuse_address=True,
                backlog=BACKLOG,
            )
        except OSError as error:
            raise cannot_listen(format_address(host, port), "odradek.http.listener", error) from None
        bound = [one for one in self._server.sockets if one.family in (socket.AF_INET, socket.AF_INET6)]
        self.address = format_address(host, bound[0].getsockname()[1])
        self._sources.loop_lag.start()
        self._sources.gc_pauses.start()

    def stop(self) -> None:
        """Accept no more connections, and close the open ones."""
        self._sources.loop_lag.stop()
        self._sources.gc_pauses.stop()
        if self._server is not None:
            self._server.close()
            self._server = None
        for connection in list(self._connections):
            connection.abort()

    def _admit(self, connection: HttpConnection) -> bool:
        if len(self._connections) >= CONNECTIONS_MAX:
            self._refusals.warn(
                "", "HTTP connection rejected: the limit of %d open connections is reached", CONNECTIONS_MAX
            )
            return False
        self._connections.add(connection)
        return True

    async def _respond(self, request: Request) -> Response:
        match request.path:
            case "/metrics":
                return await self._security.refusal(request) or await self.scrape(request.accept)
            case "/healthz/live":
                return self._health(self._sources.why_not_alive())
            case "/healthz/ready":
                return self._health(self._sources.why_not_ready())
            case _:
                return plain(
                    HTTPStatus.NOT_FOUND,
                    "not found: this node serves /metrics, /healthz/live and /healthz/ready\n",
                )

    async def scrape(self, accept: str) -> Response:
        """Scrapers that ask while a scrape in their format is under way share it. Scrapes never run side by side."""
        page = Page(accept)
        scrape = self._scrapes.get(page.content_type)
        if scrape is None or scrape.filling.done() or not scrape.readers:
            claim = Claim(self._sources.node.memory)
            scrape = self._scrapes[page.content_type] = _Scrape(
                self._sources.node.memory, claim, asyncio.create_task(self._fill(page, claim))
            )
        return await scrape.read()

    async def _fill(self, page: Page, claim: Claim) -> Response:
        def write() -> Steps[list[bytes]]:
            yield from write_all(page, self._sources)
            return (yield from page.chunks())

        async with self._scraping:
            await claim.reserved(self._page_bytes, "metrics")  # a page is about as large as the one before
            claim.hold(0)  # or the page would report itself as used memory
            chunks = await run(write())
        self._page_bytes = sum(map(len, chunks))
        claim.hold(self._page_bytes)
        return Response(HTTPStatus.OK, page.content_type, chunks, claim)

    def _health(self, problems: Sequence[str]) -> Response:
        if self._security.authenticates_clients:  # the details may name paths and other nodes
            problems = [problem.partition(": ")[0] for problem in problems]
        if problems:
            return plain(HTTPStatus.SERVICE_UNAVAILABLE, "".join(f"{problem}\n" for problem in problems))
        return plain(HTTPStatus.OK, "ok\n")
