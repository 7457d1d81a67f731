"""The asyncio consumer of a queue: an iterator over messages, each of which the program accepts, releases or rejects.

This module has the public methods. `queue_state` builds the requests, and `stream` sends them.
"""

from __future__ import annotations

import asyncio
import logging
import warnings
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import timedelta
from functools import partial
from typing import Any, Final, Generic, NamedTuple, Self, TypedDict, Unpack

from odradek.client.connection.cluster import DEFAULT_CLIENT_ID, ClusterConnection
from odradek.client.connection.rpc import rpc_of
from odradek.client.consumer.queue_state import Disposition, MessageLock, QueueConsumerState, SettlementResult
from odradek.client.consumer.stream import ReconnectingStream
from odradek.client.descriptions import value_of
from odradek.client.errors import (
    ClosedError,
    DeserializationError,
    InvalidRequestError,
    OdradekError,
    UnknownGroupError,
)
from odradek.client.queue_options import duration_ms
from odradek.client.records import INT64_MAX, ConsumerRecord, K, QueueMessage, V, check_int, check_settings
from odradek.client.runtime.event_loop import check_loop, check_process
from odradek.client.runtime.forking import disable_grpc_fork_handlers
from odradek.client.runtime.timeouts import TimeLimit
from odradek.client.security import Security
from odradek.client.serializers import Decode, deserializer_of
from odradek.v1 import queue_service_pb2 as pb

RECEIVE: Final = rpc_of(pb.ReceiveRequest)
CREDIT_MAX: Final = 10_000
OUTAGE_S: Final = 20.0
"""Settlements wait for a node until the consumer has had none for so long."""
_LAST_CONTACT_S: Final = 2.0
"""How long `close` waits for a node, if the consumer has messages to give back."""
_LOOP_CHECK_S: Final = 1.0
_REASON_CHARACTERS_MAX: Final = 1_000
ACCEPT: Final = Disposition(pb.OUTCOME_ACCEPT)

log = logging.getLogger(__name__)


class QueueConsumerSettings(TypedDict, Generic[V, K], total=False):
    """The types of the keyword arguments of `QueueConsumer`, which explains each option."""

    credit: int
    auto_renew_ms: int
    key_deserializer: Callable[[bytes], K] | None
    value_deserializer: Callable[[bytes], V] | None
    client_id: str
    security: Security | None


class JoinedQueue(NamedTuple):
    """The topics and retry settings of a consumer's queue. `Admin.create_queue` explains the settings."""

    topics: tuple[str, ...]
    max_deliveries: int
    backoff_ms: int
    #: The longest delay between retries.
    backoff_max_ms: int = 0


class _ReceiveStream(ReconnectingStream[pb.ReceiveResponse]):
    """The Receive stream of a `QueueConsumer`."""

    waits_for_topics = False  # a queue is created with its topic
    _state: QueueConsumerState

    @property
    def reader_name(self) -> str:
        return f"the consumer of queue {self._state.join.queue}"

    @property
    def topics(self) -> Sequence[str]:
        return self._state.joined.topics if self._state.joined else ()

    def reopen_if_cancelled(self) -> None:
        if self._task.cancelling():  # the end of `asyncio.run` cancels all tasks
            self.reopen()

    def _is_final(self, error: OdradekError) -> bool:
        return error.reason in ("GROUP_ID_NOT_FOUND", "SHARE_SESSION_LIMIT_REACHED") or super()._is_final(
            error
        )

    def _on_cluster_replaced(self) -> None:
        super()._on_cluster_replaced()
        self._state.is_cluster_new = True

    async def _learn_addresses(self, first: pb.ReceiveResponse) -> None:
        await self._find(first.joined.topics)


class QueueConsumer(Generic[V, K]):
    """Receives the messages of a queue. Settle each message (report its outcome) with `accept`, `release` or `reject`.

        async with QueueConsumer("localhost:50051", "mails") as consumer:
            async for message in consumer:
                print(message.value)
                await consumer.accept(message)

    `bootstrap` has the gRPC addresses of one or more nodes, and `queue` names an existing queue. Without `bootstrap`,
    the consumer finds addresses and credentials when it starts, as the `odradek` command does. A delivered message is
    locked, which hides it from the queue's other consumers. The options are:

    * `credit` (1): how many unsettled messages this consumer may hold. Raise it to process messages concurrently,
      or to work through short tasks quickly with `accept_nowait`.
    * `auto_renew_ms` (300000): how long after delivery the node keeps extending a message's lock for you. If you take
      longer to settle the message, the lock expires, and another consumer may get the message.
    * `key_deserializer`, `value_deserializer`: functions that convert bytes to an object. The consumer logs and rejects
      a message that cannot be decoded.
    * `client_id`: the name by which the cluster identifies your program.
    * `security`: a `Security` with TLS settings and credentials.

    If a node fails, the consumer reconnects, and you can still settle the messages that it holds. Closing the consumer
    returns unsettled messages to the queue. For a message that your code has already received, this counts as one
    attempt toward the queue's `max_deliveries`. For a message that was only fetched in advance, no attempt is counted.
    """

    _stream: _ReceiveStream | None = None

    def __init__(
        self, bootstrap: str | None = None, queue: str = "", **settings: Unpack[QueueConsumerSettings[V, K]]
    ) -> None:
        check_settings("QueueConsumer", settings, QueueConsumerSettings.__annotations__)
        if not isinstance(queue, str) or not queue:
            raise ValueError(f'queue must be a name, not {queue!r}: without an address, write queue="NAME"')
        renew_ms = check_int("auto_renew_ms", settings.get("auto_renew_ms", 300_000), 0, INT64_MAX)
        credit = check_int("credit", settings.get("credit", 1), 1, CREDIT_MAX)
        self._queue = queue
        self._described: tuple[object, JoinedQueue] | None = None
        self._state = QueueConsumerState(pb.Join(queue=queue, auto_renew_ms=renew_ms), credit)
        decode = deserializer_of(settings)
        self._deserialize = None if decode is None else partial(_deserialized, decode)
        self._connection = ClusterConnection(
            bootstrap,
            client_id=settings.get("client_id", DEFAULT_CLIENT_ID),
            security=settings.get("security"),
        )
        self._loop: asyncio.AbstractEventLoop | None = None
        self._changed = asyncio.Event()
        self._outage_ends_s: float | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._loop_check: asyncio.TimerHandle | None = None
        self._is_closed = False

    async def __aenter__(self) -> Self:
        self.start()
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            if kind is None:
                await self.flush()
        finally:
            await self.close()

    def __del__(self) -> None:
        if self._stream is not None and not self._is_closed:
            text = "unclosed QueueConsumer: use `async with QueueConsumer(...)`, or call close()"
            warnings.warn(text, ResourceWarning, stacklevel=1, source=self)

    def start(self) -> None:
        """Join the queue, if you do not use `async with`. Delivery begins when you first ask for a message."""
        if self._is_closed:
            raise ClosedError("the consumer is closed")
        if self._stream is None:
            check_process()
            self._connection.access()
            disable_grpc_fork_handlers()
            self._loop = asyncio.get_running_loop()
            self._stream = _ReceiveStream(self._connection, RECEIVE, self._state, self._on_change)

    def _on_change(self) -> None:
        self._changed.set()
        if self._state.joined is not None:
            self._outage_ends_s = None
            if self._loop_check is None:
                self._watch_loop(self._state.joined.lock_duration_ms / 1000)
        elif self._stream is not None and self._loop is not None:
            if self._outage_ends_s is None:
                self._outage_ends_s = self._loop.time() + OUTAGE_S
                self._cancel_timer()
                self._timer = self._loop.call_later(OUTAGE_S + 0.1, self._on_change)
            if self._stream.failure is not None or self._loop.time() >= self._outage_ends_s:
                self._state.end_waits(self._stream.failure or f"no node has answered for {OUTAGE_S:.0f} s")

    def _watch_loop(self, lock_s: float) -> None:
        """Warn once if the event loop stands still for half a lock's duration while the consumer has messages."""
        assert self._loop is not None
        late_s = self._loop.time() - self._loop_check.when() if self._loop_check else 0
        if 0 < lock_s / 2 < late_s:
            log.warning(
                "the event loop was blocked for %.0f s: the consumer cannot reconnect meanwhile, so a task can run "
                "twice if a node restarts. Move blocking calls out of `async` functions, use `odradek worker "
                "--processes` for code that holds the GIL, or raise `odradek queue create %s --lock` (now %.0fs)",
                *(late_s, self._queue, lock_s),
            )
        elif self._state.has_locks:
            self._loop_check = self._loop.call_later(_LOOP_CHECK_S, self._watch_loop, lock_s)
        else:
            self._loop_check = None

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def stop(self) -> None:
        """Stop fetching messages. The loop over the consumer ends after the messages that the node has already sent."""
        self._state.is_stopped = True
        self._changed.set()
        if self._stream is not None:
            self._stream.wake()

    @property
    def _is_cluster_new(self) -> bool:
        """Whether the cluster was replaced, and the consumer has not joined its queue in the new one."""
        return self._state.is_cluster_new

    def _set_credit(self, credit: int) -> None:
        """Change the credit, for a worker whose handler processes come and go."""
        self._state.set_credit(credit)
        if self._stream is not None:
            self._stream.wake()

    def _pipeline(self, pending_max: int, linger_ms: int) -> None:
        """Ask for messages while accepts are pending, for a worker that uses `accept_nowait`. Call before `start`."""
        self._state.join.max_pending_accepts, self._state.join.accept_linger_ms = pending_max, linger_ms

    async def flush(self) -> None:
        """Wait until each earlier `accept_nowait` is stored or has failed. Unlike `close`, this waits for a node that
        restarts. Leaving the consumer's block without an exception calls it."""
        if self._stream is not None and (results := self._state.results):
            self._stream.reopen_if_cancelled()
            await asyncio.wait(results)

    async def close(self) -> None:
        """Send the outcomes that you have reported, return all other messages to the queue, and close. If no node
        responds, this gives up after a few seconds."""
        if self._is_closed:
            return
        check_loop(self._loop)
        self.stop()
        self._is_closed = True
        self._state.end_loan()
        try:
            if self._stream is not None:
                try:
                    await self._await_node(self._stream)
                finally:
                    await self._stream.close()
        finally:
            self._stream = None  # its cancelled tasks refer to the channels, which would keep gRPC running
            self._state.on_disconnected()
            self._state.end_waits("the consumer is closed")
            self._cancel_timer()
            if self._loop_check is not None:
                self._loop_check.cancel()
            await self._connection.close()

    async def _await_node(self, stream: _ReceiveStream) -> None:
        if self._state.has_locks:
            stream.reopen_if_cancelled()
        with suppress(TimeoutError):
            async with TimeLimit(_LAST_CONTACT_S):
                while self._state.has_locks and self._state.joined is None and stream.failure is None:
                    await self._change()

    async def joined(self) -> JoinedQueue | None:
        """Wait until the consumer has joined, and return the queue's settings. Returns None if you call `stop` before
        the consumer has joined the queue."""
        while self._checked_stream() and self._state.joined is None:
            if self._state.is_stopped:
                return None
            await self._change()
        return self.joined_nowait()

    def joined_nowait(self) -> JoinedQueue | None:
        """Return the queue's current topics and settings, or None while the consumer is not connected."""
        if (joined := self._state.joined) is None:
            return None
        if self._described is None or self._described[0] is not joined:  # a worker asks for each message
            self._described = joined, value_of(JoinedQueue, joined)
        return self._described[1]

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> QueueMessage[V, K]:
        if self._is_closed or (message := await self._next()) is None:
            raise StopAsyncIteration
        return message

    async def receive(self, timeout_ms: int | None = None) -> QueueMessage[V, K] | None:
        """Wait for the next message. Returns None after `timeout_ms`, or when the consumer has stopped.

        Raises UnknownGroupError if there is no such queue, and another OdradekError if the consumer cannot continue.
        """
        with suppress(TimeoutError):
            async with TimeLimit(None if timeout_ms is None else timeout_ms / 1000):
                return await self._next()
        return None

    async def _next(self) -> QueueMessage[V, K] | None:
        stream = self._checked_stream()
        if not self._state.is_wanted:
            self._state.is_wanted = True
            stream.wake()
        while not self._is_closed:
            message: QueueMessage[Any, Any] | None = self._state.take()
            if message is not None:
                try:
                    return message if self._deserialize is None else self._deserialize(message)
                except DeserializationError as error:
                    self._settle(message, rejection_of(error))
            elif self._state.is_drained:
                break
            elif stream.failure is not None:
                self._checked_stream()  # raises it
            else:
                await self._change()
        return None

    async def accept(self, message: QueueMessage[Any, Any]) -> bool:
        """Mark a message as processed, and return True when the cluster has stored this outcome.

        `accept`, `release` and `reject` log a reason and return False if the cluster does not confirm the outcome. This
        happens, for example, if you held the message so long that the queue took it back, or if no node has responded
        for 20 seconds. The message may then be redelivered. Settling a message twice raises ValueError.
        """
        return await self._settle(message, ACCEPT) is None

    def accept_nowait(self, message: QueueMessage[Any, Any]) -> None:
        """Mark a message as processed, without waiting until the cluster has stored this outcome.

        With a `credit` of 100, this is many times as fast as `accept`, because many outcomes share one write. A message
        counts toward `credit` until its outcome is stored, so a crash repeats at most that many messages. An outcome
        that the cluster does not confirm is logged.
        """
        self._settle(message, ACCEPT)

    async def release(
        self, message: QueueMessage[Any, Any], *, delay: float | timedelta | None = None, reason: str = ""
    ) -> bool:
        """Return a message to the queue for a retry after `delay` (seconds or a timedelta).

        Without `delay`, the queue's own retry delay (`backoff_ms`) applies. A message that has used all its attempts
        (`max_deliveries`) becomes a dead letter, with `reason` in its headers. A delay above the topic's maximum
        (`odradek.queue.max.delay.ms`) raises InvalidRequestError. The queue then redelivers the message when this
        consumer's lock (its time-limited reservation of the message) expires.
        """
        delay_ms = None if delay is None else duration_ms("delay", delay)
        cause = await self._settle(message, Disposition(pb.OUTCOME_RELEASE, delay_ms, _short(reason)))
        if delay_ms and isinstance(cause, InvalidRequestError):
            raise cause
        return cause is None

    async def reject(self, message: QueueMessage[Any, Any], reason: str = "") -> bool:
        """Give up on a message without a retry. The queue copies the message to its dead-letter topic, with `reason` in
        a header. A queue without a dead-letter topic discards the message."""
        return await self._settle(message, Disposition(pb.OUTCOME_REJECT, None, _short(reason))) is None

    def _settle(self, message: QueueMessage[Any, Any], verdict: Disposition) -> SettlementResult:
        self._open_stream()
        return self._send_verdict(self._state.lock_to_settle(message), verdict)

    def _send_verdict(self, lock: MessageLock, verdict: Disposition) -> SettlementResult:
        assert self._stream is not None and self._loop is not None
        result: SettlementResult = self._loop.create_future()
        self._state.settle(lock, verdict, result)
        self._stream.reopen_if_cancelled()
        if self._state.joined is None:
            self._on_change()
        self._stream.wake()
        return result

    async def _change(self) -> None:
        self._changed.clear()
        await self._changed.wait()

    def _open_stream(self) -> _ReceiveStream:
        if self._is_closed:
            raise ClosedError("the consumer is closed")
        if self._stream is None:
            raise ClosedError(
                "the consumer is not started: use `async with QueueConsumer(...)`, or call start()"
            )
        check_loop(self._loop)
        return self._stream

    def _checked_stream(self) -> _ReceiveStream:
        stream = self._open_stream()
        if isinstance(failure := stream.failure, UnknownGroupError):
            text = f"there is no queue {self._queue}: create it first (`odradek queue create {self._queue}`)"
            raise UnknownGroupError(failure.reason, text, failure.code, status=failure.status)
        if failure is not None:
            raise failure
        return stream


def _deserialized(decode: Decode, message: QueueMessage) -> QueueMessage[Any, Any]:
    return QueueMessage._make(decode(ConsumerRecord._make(message[:7])) + message[7:])


def rejection_of(error: DeserializationError) -> Disposition:
    """Log that a message cannot be decoded, and return its outcome."""
    log.error("%s, so it is a dead letter", error.message)
    return Disposition(pb.OUTCOME_REJECT, None, _short(error.message))


def _short(reason: str) -> str:
    """Cut a reason to what the node keeps, and escape what UTF-8 cannot hold."""
    return str(reason)[:_REASON_CHARACTERS_MAX].encode(errors="backslashreplace").decode()
