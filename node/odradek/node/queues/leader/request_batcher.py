"""Sends the requests of `handover`. What is added for one destination in the same moment shares a request.

A node with many queues has many such requests. So a request's timeout is extended while others succeed, up to a limit.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final, Generic, TypeVar

from odradek.node.requests.router import after
from odradek.proto.kafka.messages.between_nodes import ManageSharePartitionResponse, UpdateShareStatesResponse

D = TypeVar("D")
T = TypeVar("T")

_PERIOD_S: Final = 2.0
"""A request is given up after a period in which none has succeeded."""
_PERIODS_MAX: Final = 5
_IN_FLIGHT_MAX: Final = 32

_Response = ManageSharePartitionResponse | UpdateShareStatesResponse


@dataclass(slots=True)
class _OpenRequest(Generic[T]):
    """A request that still takes items, and the task that will send it."""

    items: list[T]
    room: int
    sending: asyncio.Task[None]


class RequestBatcher(Generic[D, T]):
    """The requests of one kind. Their outcomes are not reported.

    `send(destination, items, deadline)` sends one request, and returns its response."""

    def __init__(self, send: Callable[[D, list[T], float], Awaitable[_Response]]) -> None:
        self._send = send
        self._open: dict[D, _OpenRequest[T]] = {}
        self._tasks: dict[asyncio.Task[None], None] = {}
        self._turns = asyncio.Semaphore(_IN_FLIGHT_MAX)
        self._successes = 0

    def add(self, destination: D, item: T, size: int, size_max: int) -> asyncio.Future[None]:
        """Have an item sent. The future is done when its request has a response, or is given up. Do not cancel it."""
        request = self._open.get(destination)
        if request is None or request.room < size:
            items: list[T] = []
            sending = asyncio.create_task(self._send_while_others_succeed(destination, items))
            self._tasks[sending] = None
            sending.add_done_callback(self._tasks.pop)
            request = _OpenRequest(items, size_max, sending)
            self._open[destination] = request
        request.items.append(item)
        request.room -= size
        return request.sending

    def stop(self) -> None:
        self._open.clear()
        for task in self._tasks:
            task.cancel()

    async def _send_while_others_succeed(self, destination: D, items: list[T]) -> None:
        sending = asyncio.create_task(self._send_in_turn(destination, items))
        try:
            for _ in range(_PERIODS_MAX):
                successes = self._successes
                await asyncio.wait([sending], timeout=_PERIOD_S)
                if sending.done() or self._successes == successes:
                    break
        finally:
            self._close(destination, items)
            sending.cancel()

    async def _send_in_turn(self, destination: D, items: list[T]) -> None:
        async with self._turns:
            self._close(destination, items)
            response = await self._send(destination, items, after(_PERIODS_MAX * _PERIOD_S))
        if not response.error_code:
            self._successes += 1

    def _close(self, destination: D, items: list[T]) -> None:
        """Let later items begin another request."""
        request = self._open.get(destination)
        if request is not None and request.items is items:
            del self._open[destination]
