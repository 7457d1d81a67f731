"""Waits until what the AMQP clients of this host have sent so far has taken effect, whichever process serves them.

AMQP has no reply to a publish without confirms, to a requeue, or to a dropped socket. Yet programs count on such a step
when they go on with another connection to the same address. So a count, a purge or a `basic.get` first waits for the
queue's messages, and the declaration of a temporary queue for the connections that have ended.
"""

from __future__ import annotations

import asyncio
from typing import Final

from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.queues.service import QueueService
from odradek.proto.kafka.messages.amqp_clients import AwaitClientsRequest

_CLOSING_S: Final = 1.0
_OTHER_PROCESS_S: Final = 2.0
"""A client goes on without a process that takes longer, because that may hang."""


class HostClients:
    """Waits for the clients of this process, and asks the other processes to wait for theirs."""

    def __init__(self, queues: QueueService) -> None:
        self._queues = queues
        self._router = queues.ports.router
        self.closing: set[asyncio.Task[None]] = set()
        """The clean-ups of this process's connections that have ended."""

    async def caught_up(self, queue: DeclaredQueueRecord) -> None:
        """Wait until a queue has what the clients have published and requeued so far."""
        await self.others_caught_up(queue)
        await self._queues.caught_up(queue)

    async def others_caught_up(self, queue: DeclaredQueueRecord) -> None:
        """The same, but only for the clients of the other processes."""
        if self._router.siblings:
            await self._router.ask_siblings(AwaitClientsRequest(queue_key=queue.key), _OTHER_PROCESS_S)

    async def cleaned_up(self) -> None:
        """Wait until the connections that have ended have no exclusive queues and no consumers any more."""
        await self._router.ask_siblings(AwaitClientsRequest(awaits_closing=True), _OTHER_PROCESS_S)
        await self._own_cleaned_up()

    async def _own_cleaned_up(self) -> None:
        if self.closing:
            await asyncio.wait(self.closing, timeout=_CLOSING_S)

    async def on_request(self, request: AwaitClientsRequest) -> None:
        await asyncio.sleep(
            0
        )  # the event loop may have found a client's socket ready together with this request
        if request.awaits_closing:
            await self._own_cleaned_up()
        queue = self._queues.ports.image().declared_queues.get(request.queue_key)
        if queue is not None:
            await self._queues.caught_up(queue)
