"""Answers a container's health checks over HTTP: 200 if the worker can receive, and otherwise 503 with the reason.

The listener runs on the worker's event loop. So a handler that blocks the loop fails the check by a timeout.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, closing, suppress
from enum import Enum
from http import HTTPStatus
from typing import Final

from odradek.client.cli import exits
from odradek.client.cli.processes.pool import HandlerPool
from odradek.client.cli.worker_health.probe import PATH, HealthAddress
from odradek.client.consumer.health import ConsumerWatch
from odradek.client.patterns.service import Service
from odradek.client.patterns.worker.handlers import is_in_async_handler

_REQUEST_S: Final = 10.0
"""How long the listener waits for the request of a connection."""

log = logging.getLogger(__name__)


class Stage(Enum):
    """How far the command has come."""

    STARTING = "starting"
    RUNNING = "running"
    STOPPING = "stopping"


class WorkerHealth:
    """Decides whether a worker can receive. The command keeps `stage` and `services` up to date."""

    def __init__(self) -> None:
        self.stage = Stage.STARTING
        self.services: Sequence[Service] = ()
        self._consumers = ConsumerWatch()

    @asynccontextmanager
    async def listening(self, address: HealthAddress) -> AsyncIterator[None]:
        """Answer checks during the block, which must open the consumers. Raises CommandError for a bad address."""
        try:
            server = await asyncio.start_server(self._answer, address.host or None, address.port)
        except OSError as error:
            why = error.strerror or error
            raise exits.CommandError(f"--health cannot listen on {address}: {why}") from None
        log.info("answering health checks at %s%s", address, PATH)
        # Not `async with server`, which would wait for connections that send nothing.
        with closing(server), self._consumers.watching(is_in_async_handler):
            yield

    async def problem(self) -> str | None:
        """Return why the worker cannot receive, or None if it can."""
        for service in self.services:
            if isinstance(service, HandlerPool) and (problem := service.problem()):
                return problem
        if problem := await self._consumers.problem():
            return problem
        return None if self.stage is Stage.RUNNING else f"the worker is {self.stage.value}"

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        # Python 3.11 logs a traceback for a connection whose task ends as cancelled, which happens at the exit.
        ignored = suppress(OSError, EOFError, asyncio.LimitOverrunError, asyncio.CancelledError)
        with closing(writer), ignored:
            head = await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), _REQUEST_S)
            method, _, rest = head.decode("latin-1").partition(" ")
            target = rest.partition(" ")[0]
            if method not in ("GET", "HEAD") or target.partition("?")[0] != PATH:
                response = _response(method, HTTPStatus.NOT_FOUND, f"this worker serves only GET {PATH}")
            elif problem := await self.problem():
                response = _response(method, HTTPStatus.SERVICE_UNAVAILABLE, problem)
            else:
                response = _response(method, HTTPStatus.OK, "ok")
            writer.write(response)
            await writer.drain()


def _response(method: str, status: HTTPStatus, text: str) -> bytes:
    body = f"{text}\n".encode(errors="backslashreplace")
    head = (
        f"HTTP/1.1 {status.value} {status.phrase}\r\n"
        "Content-Type: text/plain; charset=utf-8\r\n"
        f"Content-Length: {len(body)}\r\n"
        "Connection: close\r\n\r\n"
    ).encode()
    return head if method == "HEAD" else head + body
