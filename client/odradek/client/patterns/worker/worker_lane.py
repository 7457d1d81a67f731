"""The consume loop of `WorkQueue`, `Subscriber`, `Responder` and `Participant`.

A record is acknowledged when it and all before it in its partition are finished. An error of the handler ends the loop,
and the next reader of the partition gets the unfinished records again.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, TypeAlias, cast

from odradek.client.patterns.log_access import Log, Reader
from odradek.client.patterns.service import first_of
from odradek.client.patterns.worker.in_flight import InFlight, Ticket
from odradek.client.records import ConsumerRecord, TopicPartition
from odradek.client.runtime.forking import disable_grpc_fork_handlers

if TYPE_CHECKING:
    from odradek.client.consumer.consumer import ConsumerSettings

Handle: TypeAlias = Callable[[ConsumerRecord], Awaitable[bool]]
"""Processes a record. It returns False to leave the record unacknowledged, so that it is read again later."""


class WorkerLane:
    """Runs a consume loop that handles up to `window` records or `window_bytes` at once; in order if `window` is 1."""

    def __init__(
        self,
        log: Log,
        handle: Handle,
        window: int,
        settings: ConsumerSettings,
        *,
        window_bytes: float = math.inf,
    ) -> None:
        if window < 1:
            raise ValueError("concurrency and waiting must be at least 1")
        self._log = log
        self._handle = handle
        self._settings = settings
        self._window = window
        self._acknowledges = bool(settings.get("group_id"))
        self._room, self._room_bytes = window, window_bytes
        self._finished = asyncio.Event()
        self._in_flight = InFlight()
        self._ready = asyncio.Event()
        self._reading: asyncio.Task[None] | None = None
        self._is_stopping = False
        self._is_reader_handling = False
        """The reading task is inside the handler, which `stop` must not cancel."""

    async def run(self) -> None:
        disable_grpc_fork_handlers()
        ours: ConsumerSettings = {
            "min_credit": 2 * self._window,  # a slow handler must not keep other partitions waiting for long
            "auto_commit": False,
            "on_assigned": self._on_assigned,
        }
        settings = cast("ConsumerSettings", {**self._settings, **ours})
        try:
            async with self._log.reader(**settings) as reader, asyncio.TaskGroup() as group:
                if not self._is_stopping:
                    self._reading = group.create_task(self._read(reader, group))
        except BaseExceptionGroup as failed:
            raise first_of(failed) from None

    async def ready(self) -> None:
        await self._ready.wait()

    def stop(self) -> None:
        self._is_stopping = True
        self._ready.set()
        if self._reading is not None and not self._is_reader_handling:
            self._reading.cancel()

    async def _read(self, reader: Reader, group: asyncio.TaskGroup) -> None:
        async for record in reader:
            ticket = self._in_flight.begin(record)
            self._room -= 1
            self._room_bytes -= len(record.value or b"")
            if self._window > 1:
                group.create_task(self._work(reader, ticket))
            else:  # nothing runs beside this record, and a task would cost as much as all the rest
                self._is_reader_handling = True
                await self._work(reader, ticket)
                self._is_reader_handling = False
                if self._is_stopping:
                    return
            # A rebalance waits for every record that was read, so read only as many as can start now.
            while self._room <= 0 or self._room_bytes <= 0:
                self._finished.clear()
                await self._finished.wait()

    async def _work(self, reader: Reader, ticket: Ticket) -> None:
        is_finished = await self._handle(ticket.record)
        self._room += 1
        self._room_bytes += len(ticket.record.value or b"")
        self._finished.set()
        if is_finished:
            last = self._in_flight.finish(ticket)
            if last is not None and self._acknowledges:
                reader.acknowledge(last)

    def _on_assigned(self, partitions: Sequence[TopicPartition]) -> None:
        self._in_flight.keep_only(frozenset(partitions))
        self._ready.set()
