"""The consumer of a queue for code without asyncio."""

from __future__ import annotations

import logging
from functools import partial, wraps
from typing import Any, Generic, Self, Unpack

from odradek.client.consumer import queue_consumer
from odradek.client.consumer.queue_state import MessageLock
from odradek.client.errors import ClosedError
from odradek.client.records import K, QueueMessage, V
from odradek.client.sync.background import BlockingClient, blocking

log = logging.getLogger(__name__)


class _LendingQueueConsumer(queue_consumer.QueueConsumer[Any, Any]):
    """The asyncio consumer behind `sync.QueueConsumer`. Other threads take most of its messages from a loan."""

    async def receive_and_lend(self, timeout_ms: int | None) -> QueueMessage[Any, Any] | None:
        if (message := await self.receive(timeout_ms)) is not None:
            self._state.lend(self._deserializer)
        return message

    def accept_posted(self, lock: MessageLock) -> None:
        if self._is_closed:
            log.warning("a message may be delivered again: another thread has closed the consumer")
        else:
            self._send_verdict(lock, queue_consumer.ACCEPT)


class QueueConsumer(BlockingClient[_LendingQueueConsumer], Generic[V, K]):
    """The blocking form of `odradek.client.QueueConsumer`. Use it in a `with` block and a `for` loop.

    Threads that share the consumer get different messages, so set `credit` (how many messages the consumer may hold at
    once) to the number of threads. Call `stop` from a signal handler or another thread to end the loop."""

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
        self._started()
        for lent in self._client._state.loan.items:  # unlike a call of `next`, this gives Ctrl-C no chance
            return lent  # type: ignore[return-value]
        message: QueueMessage[V, K] | None = self._run(lambda client: client.receive_and_lend(timeout_ms))
        return message

    @wraps(queue_consumer.QueueConsumer.accept_nowait)
    def accept_nowait(self, message: QueueMessage[Any, Any]) -> None:
        background = self._started()
        if self._is_closed:
            raise ClosedError("the consumer is closed")
        background.post(partial(self._client.accept_posted, self._client._lock_to_settle(message)))

    stop = blocking(queue_consumer.QueueConsumer.stop)
    joined = blocking(queue_consumer.QueueConsumer.joined)
    joined_nowait = blocking(queue_consumer.QueueConsumer.joined_nowait)
    accept = blocking(queue_consumer.QueueConsumer.accept)
    flush = blocking(queue_consumer.QueueConsumer.flush)
    release = blocking(queue_consumer.QueueConsumer.release)
    reject = blocking(queue_consumer.QueueConsumer.reject)
