"""Waits until what the AMQP clients of this host have sent so far has taken effect, whichever process serves them.

AMQP has no reply to a publish without confirms, to a requeue, or to a dropped socket. Yet programs count on such a step
when they go on with another connection to the same address. So a count, a purge or a `basic.get` first waits for the
queue's messages, and the declaration of a temporary queue for the connections that have ended.

That takes a request to each other process, which is too much for a client that polls or declares before each publish.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.queues.service import QueueService
from odradek.node.requests.router import after
from odradek.proto.kafka.messages.amqp_clients import AwaitClientsRequest

REPEATS_MAX: Final = 10
"""After so many empty gets in a row, or redeclarations, of one queue, a client no longer waits for other processes."""

_COUNTED_QUEUES_MAX: Final = 1000
_CLOSING_S: Final = 1.0
_ANSWER_S: Final = 1.5
"""A process answers after this time even if a queue still lacks messages, so that it does not count as hanging."""
_OTHER_PROCESS_S: Final = 2.0
"""A client goes on without a process that takes longer."""
_SKIPPED_S: Final = 5.0
"""How long this process leaves out one that hangs, which would else hold up every client until it is fenced."""


def count_repeat(repeats: dict[str, int], queue_key: str) -> int:
    """Count a client's request for a queue, and return the new count. With too many queues, all counts begin anew."""
    if len(repeats) > _COUNTED_QUEUES_MAX:
        repeats.clear()
    repeats[queue_key] = repeats.get(queue_key, 0) + 1
    return repeats[queue_key]


class HostClients:
    """Waits for the clients of this process, and asks the other processes to wait for theirs."""

    def __init__(self, queues: QueueService) -> None:
        self._queues = queues
        self._router = queues.ports.router
        self.closing: set[asyncio.Task[None]] = set()
        """The clean-ups of this process's connections that have ended."""
        self._skipped_until: dict[int, float] = {}
        """By node id, when a process that has hung is asked again."""

    async def caught_up(self, queue: DeclaredQueueRecord) -> None:
        """Wait until a queue has what the clients have published and requeued so far."""
        await self.others_caught_up(queue)
        await self._queues.caught_up(queue)

    async def others_caught_up(self, queue: DeclaredQueueRecord) -> None:
        """Wait until a queue has what the clients of the other processes have published and requeued so far."""
        if self._router.siblings:
            await self._ask_others(AwaitClientsRequest(queue_key=queue.key))

    async def cleaned_up(self) -> None:
        """Wait until the connections that have ended have no exclusive queues and no consumers any more."""
        if self._router.siblings:
            others = self._ask_others(AwaitClientsRequest(awaits_closing=True))
            await asyncio.gather(others, self.own_cleaned_up())
        else:
            await self.own_cleaned_up()

    async def own_cleaned_up(self) -> None:
        """Wait until this process's connections that have ended have no exclusive queues and no consumers."""
        if self.closing:
            await asyncio.wait(self.closing, timeout=_CLOSING_S)

    async def _ask_others(self, request: AwaitClientsRequest) -> None:
        began_s = after(0)
        skipped = {node_id for node_id, until_s in self._skipped_until.items() if began_s < until_s}
        responses = await self._router.ask_siblings(request, _OTHER_PROCESS_S, skipped)
        if after(0) - began_s < _ANSWER_S:
            return  # a process that is gone fails at once, and may be back soon
        for node_id, response in responses.items():
            if response is None:
                self._skipped_until[node_id] = after(_SKIPPED_S)

    async def on_request(self, request: AwaitClientsRequest) -> None:
        # The event loop may have found a client's socket ready together with this request.
        await asyncio.sleep(0)
        if request.awaits_closing:
            await self.own_cleaned_up()
        queue = self._queues.ports.image().declared_queues.get(request.queue_key)
        if queue is not None:
            with suppress(TimeoutError):
                async with asyncio.timeout(_ANSWER_S):
                    await self._queues.caught_up(queue)
