"""The consumer of a queue for code without asyncio."""

from __future__ import annotations

from typing import Any, Generic, Self, Unpack

from odradek.client.consumer import queue_consumer
from odradek.client.errors import ClosedError
from odradek.client.records import K, QueueMessage, V
from odradek.client.sync.background import BlockingClient, blocking


class QueueConsumer(BlockingClient[queue_consumer.QueueConsumer[Any, Any]], Generic[V, K]):
    """The blocking form of `odradek.client.QueueConsumer`. Use it in a `with` block and a `for` loop.

    Threads that share the consumer get different messages, so set `credit` (how many messages the consumer may hold at
    once) to the number of threads. Call `stop` from a signal handler or another thread to end the loop."""

    def __init__(
        self,
        bootstrap: str | None = None,
        queue: str = "",
        **settings: Unpack[queue_consumer.QueueConsumerSettings[V, K]],
    ) -> None:
        super().__init__(lambda: queue_consumer.QueueConsumer(bootstrap, queue, **settings))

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
        message: QueueMessage[V, K] | None = self._run(lambda client: client.receive(timeout_ms))
        return message

    stop = blocking(queue_consumer.QueueConsumer.stop)
    joined = blocking(queue_consumer.QueueConsumer.joined)
    joined_nowait = blocking(queue_consumer.QueueConsumer.joined_nowait)
    accept = blocking(queue_consumer.QueueConsumer.accept)
    release = blocking(queue_consumer.QueueConsumer.release)
    reject = blocking(queue_consumer.QueueConsumer.reject)
