"""The consumer of a queue for code without asyncio."""

from __future__ import annotations

from contextlib import suppress
from functools import partial, wraps
from typing import Any, Generic, Self, Unpack

from odradek.client.consumer import queue_consumer
from odradek.client.consumer.queue_state import Disposition, MessageLock
from odradek.client.errors import ClosedError
from odradek.client.records import K, QueueMessage, V
from odradek.client.runtime.event_loop import steady_ms
from odradek.client.runtime.timeouts import TimeLimit
from odradek.client.sync.background import BlockingClient, blocking, current_background


class _LendingQueueConsumer(queue_consumer.QueueConsumer[Any, Any]):
    """The asyncio consumer behind `sync.QueueConsumer`. Other threads take its messages from a loan, deserialize them,
    and settle them without waiting."""

    async def take_and_lend(self, deadline_ms: int | None) -> QueueMessage | None:
        with suppress(TimeoutError):
            async with TimeLimit(None if deadline_ms is None else (deadline_ms - steady_ms()) / 1000):
                if (message := await self._take()) is not None:
                    self._state.lend()
                return message
        return None

    def _settle_nowait(self, message: QueueMessage[Any, Any], verdict: Disposition) -> None:
        if self._is_closed:
            raise ClosedError("the consumer is closed")
        current_background().post(partial(self._send_unless_closed, self._claim(message), verdict))

    def _send_unless_closed(self, lock: MessageLock, verdict: Disposition) -> None:
        if not self._is_closed:  # by another thread, which has returned the message to the queue
            self._send_verdict(lock, verdict)


class QueueConsumer(BlockingClient[_LendingQueueConsumer], Generic[V, K]):
    """The blocking form of `odradek.client.QueueConsumer`. Use it in a `with` block and a `for` loop.

    Threads that share the consumer get different messages, so set `credit` (how many messages the consumer may hold at
    once) to the number of threads. Call `stop` from a signal handler or another thread to end the loop.
    Deserializers run in the thread that receives the message."""

    def __init__(
        self,
        bootstrap: str | None = None,
        queue: str = "",
        **settings: Unpack[queue_consumer.QueueConsumerSettings[V, K]],
    ) -> None:
        super().__init__(lambda: _LendingQueueConsumer(bootstrap, queue, **settings))

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> QueueMessage[V, K]:
        try:
            if (message := self.receive()) is not None:
                return message
        except ClosedError:
            if not self._is_closed:
                raise
        raise StopIteration

    def receive(self, timeout_ms: int | None = None) -> QueueMessage[V, K] | None:
        """Wait for the next message. Returns None after `timeout_ms`, or when the consumer has stopped."""
        background = self._started()
        client = self._client
        deadline_ms = None if timeout_ms is None else steady_ms() + timeout_ms
        while True:
            message = next(client._state.loan.items, None)
            if message is None:
                message = background.run(partial(client.take_and_lend, deadline_ms))
            if message is None:
                return None
            if (decoded := client._decoded(message)) is not None:
                return decoded

    @wraps(queue_consumer.QueueConsumer.accept_nowait)
    def accept_nowait(self, message: QueueMessage[Any, Any]) -> None:
        self._started()
        self._client.accept_nowait(message)

    stop = blocking(queue_consumer.QueueConsumer.stop)
    joined = blocking(queue_consumer.QueueConsumer.joined)
    joined_nowait = blocking(queue_consumer.QueueConsumer.joined_nowait)
    accept = blocking(queue_consumer.QueueConsumer.accept)
    flush = blocking(queue_consumer.QueueConsumer.flush)
    release = blocking(queue_consumer.QueueConsumer.release)
    reject = blocking(queue_consumer.QueueConsumer.reject)
