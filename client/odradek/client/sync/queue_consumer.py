"""The consumer of a queue for code without asyncio."""

from __future__ import annotations

import logging
from functools import partial, wraps
from typing import Any, Generic, Self, Unpack

from odradek.client.consumer import queue_consumer
from odradek.client.consumer.queue_state import Disposition, MessageLock
from odradek.client.errors import ClosedError, DeserializationError
from odradek.client.records import K, QueueMessage, V
from odradek.client.runtime.event_loop import steady_ms
from odradek.client.sync.background import BackgroundLoop, BlockingClient, blocking
from odradek.client.sync.deserializing import ThreadDeserializer

log = logging.getLogger(__name__)


class _LendingQueueConsumer(queue_consumer.QueueConsumer[Any, Any]):
    """The asyncio consumer behind `sync.QueueConsumer`. Other threads take most of its messages from a loan."""

    def __init__(
        self, bootstrap: str | None, queue: str, settings: queue_consumer.QueueConsumerSettings[Any, Any]
    ) -> None:
        super().__init__(bootstrap, queue, **settings)
        self.deserializer: ThreadDeserializer[QueueMessage[Any, Any]] | None = None
        if self._deserialize is not None:
            self.deserializer = ThreadDeserializer(self._deserialize)
        self._deserialize = None  # the threads do that
        self.interrupted: list[QueueMessage] = []
        """Messages that were taken, and did not reach the program because a signal handler raised."""

    async def receive_and_lend(self, taken: list[QueueMessage], deadline_ms: int | None) -> None:
        """Add the next message to `taken`, where a thread that is interrupted finds it to put it back."""
        self._open_stream()
        if self.interrupted:
            taken.append(self.interrupted.pop())
        elif message := await self.receive(None if deadline_ms is None else deadline_ms - steady_ms()):
            taken.append(message)
            self._state.lend()

    def put_back(self, taken: list[QueueMessage]) -> None:
        self._state.end_loan()
        self.interrupted += taken

    def post_verdict(
        self, background: BackgroundLoop, message: QueueMessage[Any, Any], verdict: Disposition
    ) -> None:
        """Settle a message from another thread, without waiting."""
        background.post(partial(self._send_unless_closed, self._state.lock_to_settle(message), verdict))

    def _send_unless_closed(self, lock: MessageLock, verdict: Disposition) -> None:
        if self._is_closed:
            log.warning("a message may be delivered again: another thread has closed the consumer")
        else:
            self._send_verdict(lock, verdict)


class QueueConsumer(BlockingClient[_LendingQueueConsumer], Generic[V, K]):
    """The blocking form of `odradek.client.QueueConsumer`. Use it in a `with` block and a `for` loop.

    Threads that share the consumer get different messages, so set `credit` (how many messages the consumer may hold at
    once) to the number of threads. Call `stop` from a signal handler or another thread to end the loop.

    Deserializers run in the thread that receives the message, as in a loop over `sync.Consumer`."""

    def __init__(
        self,
        bootstrap: str | None = None,
        queue: str = "",
        **settings: Unpack[queue_consumer.QueueConsumerSettings[V, K]],
    ) -> None:
        super().__init__(lambda: _LendingQueueConsumer(bootstrap, queue, settings))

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
            # Unlike a call of `next`, a loop gives Ctrl-C no chance between taking a message and keeping it.
            for lent in client._state.loan.items:
                message: QueueMessage[Any, Any] | None = lent
                break
            else:
                message = self._receive_and_borrow(background, deadline_ms)
            if message is None or client.deserializer is None:
                return message
            try:
                return client.deserializer.apply(message, background)
            except DeserializationError as error:
                client.post_verdict(background, message, queue_consumer.rejection_of(error))
            except BaseException:  # of a signal handler
                background.run(partial(client.put_back, [message]))
                raise

    def _receive_and_borrow(self, background: BackgroundLoop, deadline_ms: int | None) -> QueueMessage | None:
        taken: list[QueueMessage] = []
        try:
            background.run(partial(self._client.receive_and_lend, taken, deadline_ms))
        except BaseException:
            background.run(partial(self._client.put_back, taken))
            raise
        return taken[0] if taken else None

    @wraps(queue_consumer.QueueConsumer.accept_nowait)
    def accept_nowait(self, message: QueueMessage[Any, Any]) -> None:
        background = self._started()
        if self._is_closed:
            raise ClosedError("the consumer is closed")
        self._client.post_verdict(background, message, queue_consumer.ACCEPT)

    stop = blocking(queue_consumer.QueueConsumer.stop)
    joined = blocking(queue_consumer.QueueConsumer.joined)
    joined_nowait = blocking(queue_consumer.QueueConsumer.joined_nowait)
    accept = blocking(queue_consumer.QueueConsumer.accept)
    flush = blocking(queue_consumer.QueueConsumer.flush)
    release = blocking(queue_consumer.QueueConsumer.release)
    reject = blocking(queue_consumer.QueueConsumer.reject)
