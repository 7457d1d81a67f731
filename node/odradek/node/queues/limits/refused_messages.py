"""Writes the dead letters of the messages that a queue with `reject-publish-dlx` has refused.

The queue never had these messages, so the publisher's node writes their dead letters, and tries only once. The
publisher gets its nack after that. A dead letter that cannot be written is logged.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.queues.dead_letters.dead_messages import (
    DeadLetterRound,
    DeadLetterState,
    DeadMessage,
    IfFull,
)
from odradek.node.queues.leader.ports import SharePorts
from odradek.node.queues.options import options_of
from odradek.node.queues.state.queue import OVERFLOWED
from odradek.proto.kafka.record_batch import Entry, Record
from odradek.proto.queue_options import Overflow

_DEAD_LETTERS_AT_ONCE_MAX: Final = 200

_warnings: Final = RateLimitedLog(logging.getLogger(__name__))


class RefusedMessages:
    """Writes the dead letters of each queue in the order of their refusal."""

    def __init__(
        self, ports: SharePorts, spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]]
    ) -> None:
        self._ports = ports
        self._spawn = spawn
        self._last: dict[str, asyncio.Task[None]] = {}
        """By topic, the task that later dead letters wait for."""

    def write(self, topic: str, entries: Sequence[Entry]) -> asyncio.Task[None] | None:
        """Begin to write the dead letters of refused records, if their queue asks for that."""
        queue = self._ports.image().declared_queue_of(topic)
        if not entries or queue is None or not queue.has_dead_letters:
            return None
        if options_of(queue).overflow is not Overflow.REJECT_WITH_DEAD_LETTER:
            return None
        self._last[topic] = self._spawn(self._write(queue, entries, self._last.get(topic)))
        return self._last[topic]

    async def _write(
        self, queue: DeclaredQueueRecord, entries: Sequence[Entry], earlier: asyncio.Task[None] | None
    ) -> None:
        try:
            if earlier is not None:
                await asyncio.wait([earlier])
            this_round = DeadLetterRound(self._ports.image(), failed={}, writes={}, if_full=IfFull.REFUSE)
            for first in range(0, len(entries), _DEAD_LETTERS_AT_ONCE_MAX):
                some = entries[first : first + _DEAD_LETTERS_AT_ONCE_MAX]
                dead = [DeadMessage(Record(0, *entry), DeadLetterState(OVERFLOWED)) for entry in some]
                await self._ports.dead_letter_exchange(queue, dead, this_round)
                if problem := next((one.state.problem for one in dead if one.state.problem), ""):
                    text = "a message that the full queue %r has refused gets no dead letter: %s"
                    _warnings.warn(queue.key, text, queue.key, problem)
                await asyncio.sleep(0)
        finally:
            if self._last.get(queue.topic) is asyncio.current_task():
                del self._last[queue.topic]
