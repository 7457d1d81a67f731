"""Sends the requests of `handover`, a few at a time.

A node with many queues has a long line of them. So a request waits for as long as others succeed, within a limit.
"""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.node.requests.router import Router, after
from odradek.proto.kafka.schema import Message

_PERIOD_S: Final = 2.0
"""A request is given up after a period in which none has succeeded."""
_PERIODS_MAX: Final = 5
_IN_FLIGHT_MAX: Final = 32
"""Each needs a connection."""


class RequestLine:
    """The requests of one kind. Their outcomes are not reported."""

    def __init__(self, router: Router) -> None:
        self._router = router
        self._turns = asyncio.Semaphore(_IN_FLIGHT_MAX)
        self._successes = 0

    async def send(self, request: Message, to: int | None = None) -> None:
        """Return when the request has an answer, or is given up."""
        sending = asyncio.create_task(self._send_in_turn(request, to))
        try:
            for _ in range(_PERIODS_MAX):
                successes = self._successes
                await asyncio.wait([sending], timeout=_PERIOD_S)
                if sending.done() or self._successes == successes:
                    break
        finally:
            sending.cancel()

    async def _send_in_turn(self, request: Message, to: int | None) -> None:
        router = self._router
        async with self._turns:
            response = await router.send(router.own, request, after(_PERIODS_MAX * _PERIOD_S), to=to)
        if not response.error_code:
            self._successes += 1
