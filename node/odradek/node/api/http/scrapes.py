"""Builds and sends the pages of `/metrics`, which can have many megabytes, without blocking the event loop.

A page counts against the node's memory limit until its last reader has it.
"""

from __future__ import annotations

import asyncio
from enum import Flag, auto
from typing import Any, Final
from weakref import WeakValueDictionary

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from odradek.common.slices import Steps, release, run, spawn
from odradek.node.api.http.connection import response_headers
from odradek.node.api.metrics.cluster import UnreadFinder, collect_offsets, write_cluster
from odradek.node.api.metrics.families import write_node
from odradek.node.api.metrics.host import HostMetrics
from odradek.node.api.metrics.partitions import ReplicaMetrics
from odradek.node.api.metrics.queues import QueueMetrics
from odradek.node.api.metrics.sources import Sources
from odradek.node.api.metrics.text import Page
from odradek.node.runtime.memory_limit import MemoryClaim, MemoryLimit

_BYTES_PER_TURN: Final = 512 * 1024


class PageResponse(Response):
    """Sends a finished `/metrics` page in chunks. Across all scrapers, one chunk is sent per event loop iteration."""

    def __init__(
        self, content_type: str, chunks: list[bytes], claim: MemoryClaim, turn: asyncio.Lock
    ) -> None:
        super().__init__(headers=response_headers(content_type, claim.size))
        self.chunks, self._claim, self._turn = chunks, claim, turn

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await send({"type": "http.response.start", "status": 200, "headers": self.raw_headers})
        sent = _BYTES_PER_TURN
        for chunk in () if scope["method"] == "HEAD" else self.chunks:
            if sent >= _BYTES_PER_TURN:
                sent = 0
                async with self._turn:
                    await asyncio.sleep(0)
            await send({"type": "http.response.body", "body": chunk, "more_body": True})
            self._claim.moved_bytes += len(chunk)
            sent += len(chunk)
        await send({"type": "http.response.body"})


class _Scrape:
    """One `/metrics` page that concurrent requests share. Its memory stays reserved until all of them have ended."""

    def __init__(self, memory: MemoryLimit, claim: MemoryClaim, filling: asyncio.Task[PageResponse]) -> None:
        self.filling = filling
        self.readers: set[asyncio.Task[Any]] = set()
        self._memory = memory
        self._claim = claim
        self._chunks: list[bytes] = []

    async def read(self) -> PageResponse:
        reader = asyncio.current_task()
        assert reader is not None
        self.readers.add(reader)
        reader.add_done_callback(self._on_reader_done)
        # Shielded, so that a scraper that disconnects does not cancel the page of the others.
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


class Content(Flag):
    """What a page has: the series of this node, those of the whole cluster, or both."""

    NODE = auto()
    CLUSTER = auto()


class Scrapes:
    """Builds pages, one at a time. A request shares the page being built if content and format are the same."""

    def __init__(self, sources: Sources) -> None:
        self._sources = sources
        self._scrapes: WeakValueDictionary[tuple[Content, str], _Scrape] = WeakValueDictionary()
        self._queues = QueueMetrics(sources.node)
        self._host = HostMetrics(sources.node)
        self._replicas = ReplicaMetrics(sources.node)
        self._unread = UnreadFinder(sources.node)
        self._page_bytes: dict[Content, int] = {}
        self._scraping, self._sending = asyncio.Lock(), asyncio.Lock()

    async def scrape(self, accept: str, content: Content) -> PageResponse:
        """Return the page in the format of the Accept header. It is valid until the calling task ends."""
        page = Page(accept)
        scrape = self._scrapes.get((content, page.content_type))
        if scrape is None or scrape.filling.done() or not scrape.readers:
            claim = MemoryClaim(self._sources.node.memory)
            scrape = self._scrapes[content, page.content_type] = _Scrape(
                self._sources.node.memory, claim, asyncio.create_task(self._fill(page, content, claim))
            )
        return await scrape.read()

    async def _fill(self, page: Page, content: Content, claim: MemoryClaim) -> PageResponse:
        def write() -> Steps[list[bytes]]:
            if Content.NODE in content:
                yield from write_node(page, self._sources, self._host.sums())
                yield from self._replicas.write(page)
                yield from self._queues.write(page)
            if offsets is not None:
                yield from write_cluster(page, node, offsets)
            return (yield from page.chunks())

        node = self._sources.node
        if Content.NODE in content:
            await asyncio.gather(self._queues.refresh(), self._host.refresh())
        offsets = await collect_offsets(node, self._unread) if Content.CLUSTER in content else None
        async with self._scraping:
            # A page is about as large as the one before.
            await claim.reserved(self._page_bytes.get(content, 0), "metrics")
            claim.hold(0)  # or the page would report itself as used memory
            chunks = await run(write())
        self._page_bytes[content] = sum(map(len, chunks))
        claim.hold(self._page_bytes[content])
        return PageResponse(page.content_type, chunks, claim, self._sending)
