"""The asyncio producer: takes records, and returns a future for the delivery of each record or list.

This module has the settings, the limit of the buffer and the `transaction` block. `accumulator` batches the records,
and `sender` sends them.
"""

from __future__ import annotations

import asyncio
import logging
import sys
import warnings
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from random import Random
from types import TracebackType
from typing import TYPE_CHECKING, Any, Final, Generic, Literal, Self, TypedDict, Unpack

from odradek.client import tracing
from odradek.client.connection.cluster import DEFAULT_CLIENT_ID, ClusterConnection
from odradek.client.errors import (
    ClosedError,
    InvalidRequestError,
    OdradekError,
    SendFailedError,
    TransactionAbortedError,
)
from odradek.client.outgoing.encoding import codec_number
from odradek.client.outgoing.promises import ListPart, Promise
from odradek.client.outgoing.record_checks import Checked, CheckedList, HeadersOfList, RecordChecker
from odradek.client.producer.accumulator import BatchLimits, RecordAccumulator
from odradek.client.producer.deliveries import DeliveryFuture, UnretrievedFailures
from odradek.client.producer.metadata import ProducerMetadata
from odradek.client.producer.queue_topics import QueueTopics
from odradek.client.producer.sender import Sender
from odradek.client.producer.transactions import ProducerTransactions
from odradek.client.queue_options import CheckedOptions, QueueOptions, checked_options
from odradek.client.records import HeadersLike, K, RecordMetadata, V, check_int, check_settings
from odradek.client.runtime.event_loop import TURN_MS, check_loop, check_process, let_others_run
from odradek.client.runtime.timeouts import TimeLimit
from odradek.client.security import Security
from odradek.common.clock import monotonic_ns
from odradek.proto.kafka.partitioner import Partitioner, partition_for
from odradek.v1 import record_pb2

if TYPE_CHECKING:
    from odradek.client.consumer.consumer import Consumer
    from odradek.client.tracing.sending import R, SendSpan

_CLOSE_AFTER_ERROR_MS: Final = 5_000

log = logging.getLogger(__name__)


class ProducerSettings(TypedDict, Generic[V, K], total=False):
    """The types of the keyword arguments of `Producer`, which explains each option."""

    client_id: str
    security: Security | None
    acks: Literal["all", "leader"]
    linger_ms: int
    batch_bytes: int
    compression: str
    idempotent: bool
    delivery_timeout_ms: int
    max_buffered_bytes: int
    partitioner: Partitioner
    transactional_id: str | None
    transaction_timeout_ms: int
    key_serializer: Callable[[K], bytes | str | None] | None
    value_serializer: Callable[[V], bytes | str | None] | None


@dataclass(frozen=True, slots=True)
class _ProducerConfig:
    """The producer's settings with their defaults. Raises ValueError for an invalid one."""

    client_id: str = DEFAULT_CLIENT_ID
    security: Security | None = None
    acks: str = "all"
    linger_ms: int = 5
    batch_bytes: int = 512 * 1024
    compression: str = "none"
    idempotent: bool = True
    delivery_timeout_ms: int = 120_000
    max_buffered_bytes: int = 32 * 1024 * 1024
    partitioner: Partitioner = partition_for
    transactional_id: str | None = None
    transaction_timeout_ms: int = 60_000

    def __post_init__(self) -> None:
        if self.acks not in ("all", "leader"):
            raise ValueError(f"acks {self.acks!r}: allowed are 'all' and 'leader'")
        for name in ("batch_bytes", "delivery_timeout_ms", "max_buffered_bytes"):
            if getattr(self, name) <= 0:
                raise ValueError(f"{name} must be greater than 0")
        if self.linger_ms < 0:
            raise ValueError("linger_ms must not be negative")
        check_int("transaction_timeout_ms", self.transaction_timeout_ms, 1)
        if self.transactional_id is not None:
            if not self.transactional_id or not isinstance(self.transactional_id, str):
                raise ValueError(f"transactional_id must be a name, not {self.transactional_id!r}")
            if self.acks != "all" or not self.idempotent:
                raise ValueError("a producer with a transactional_id needs acks='all' and idempotent=True")


class Producer(Generic[V, K]):
    """Writes records to topics. Leaving the `async with` block waits until each record is stored, or raises.

        async with Producer("localhost:50051") as producer:
            metadata = await producer.publish("greetings", b"hello", key=b"world")

    `bootstrap` has the gRPC addresses of one or more nodes, such as "a:50051,b:50051". Without it, the producer finds
    addresses and credentials when it starts, as the `odradek` command does. The options are:

    * `acks` ("all"): a write succeeds when every in-sync replica has the record on disk. With "leader", only the
      partition's leader must have the record, so a failure of that node can lose it.
    * `linger_ms` (5): how long the producer waits for more records before it sends a batch. `publish` and `flush`
      end this wait.
    * `batch_bytes` (512 KiB): the uncompressed size at which the producer sends a batch without waiting.
    * `compression` ("none"): how batches are compressed: "gzip", "snappy", "lz4" or "zstd".
    * `idempotent` (True): the producer's retries neither duplicate records nor reorder them within a partition.
    * `delivery_timeout_ms` (120000): how long the producer retries a record before it reports DeliveryTimeoutError.
    * `max_buffered_bytes` (32 MiB): the size of the buffer for undelivered records. `send` waits while the buffer is
      full.
    * `partitioner`: a function that takes a key and the partition count, and returns a partition. The default function
      chooses by a hash of the key (murmur2), and picks the same partition as Kafka's Java client.
    * `key_serializer`, `value_serializer`: functions that convert an object to bytes or str, such as `json_serializer`.
      A key or value that is None stays None.
    * `transactional_id`: a name that enables transactions. The producer can then send only inside `transaction`. If an
      older producer with the same name is still running, its writes fail with FencedError.
    * `transaction_timeout_ms` (60000): how long a transaction may stay open after its first batch before the cluster
      aborts it.
    * `client_id`: a name for your program. An administrator can set a quota (a rate limit) for all clients with this
      name.
    * `security`: a `Security` with TLS settings and credentials.

    If the `async with` block raises an exception, the producer waits at most 5 seconds for its buffered records to be
    stored, and only logs their errors. A producer works only on the event loop that started it, and raises RuntimeError
    on any other loop.
    """

    _sender: Sender | None = None

    def __init__(self, bootstrap: str | None = None, **settings: Unpack[ProducerSettings[V, K]]) -> None:
        check_settings("Producer", settings, ProducerSettings.__annotations__)
        own: dict[str, Any] = {
            name: one for name, one in settings.items() if not name.endswith("_serializer")
        }
        chosen = _ProducerConfig(**own)
        checker = RecordChecker(settings, chosen.max_buffered_bytes)
        self._check, self._check_many = checker.check, checker.check_many
        random = Random()
        self._max_buffered_bytes = chosen.max_buffered_bytes
        self._acks = record_pb2.ACKS_ALL if chosen.acks == "all" else record_pb2.ACKS_LEADER
        self._codec = codec_number(chosen.compression)
        self._connection = ClusterConnection(
            bootstrap, client_id=chosen.client_id, security=chosen.security, random=random
        )
        self._queues = QueueTopics(self._connection, chosen.delivery_timeout_ms)
        self._cluster = ProducerMetadata(random)
        limits = BatchLimits(
            batch_bytes=min(chosen.batch_bytes, chosen.max_buffered_bytes),
            linger_ms=chosen.linger_ms,
            delivery_timeout_ms=chosen.delivery_timeout_ms,
            codec=self._codec,
            is_idempotent=chosen.idempotent,
            is_transactional=chosen.transactional_id is not None,
        )
        self._accumulator = RecordAccumulator(limits, self._cluster, chosen.partitioner, random)
        self._settings = chosen
        self._transactions: ProducerTransactions | None = None
        self._unretrieved = None if chosen.transactional_id else UnretrievedFailures()
        self._is_in_transaction = False
        self._open: object = None if chosen.transactional_id else True
        """A token that identifies the open transaction (True without transactions); None while no record may be
        sent."""
        self._loop: asyncio.AbstractEventLoop | None = None
        self._is_closed = False
        self._is_ended = False
        self._failure: OdradekError | None = None
        self._taken_bytes = 0
        self._turn_ends_ms = 0
        self._room: deque[tuple[int, asyncio.Future[None]]] = deque()
        self._progress: list[asyncio.Future[None]] = []

    async def __aenter__(self) -> Self:
        self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if kind is None:
            await self.close()
            return
        await self._close(_CLOSE_AFTER_ERROR_MS)
        if (failure := await self._take_failure()) is not None:
            log.warning("records were not delivered: %s", failure)

    def __del__(self) -> None:
        if self._sender is None or self._is_closed:
            return
        advice = "use `async with Producer(...)`, or call close()"
        if self.buffered_bytes:  # Python hides a ResourceWarning by default
            log.warning("a producer was not closed, and may have lost records: %s", advice)
        warnings.warn(f"unclosed Producer: {advice}", ResourceWarning, stacklevel=1, source=self)

    def start(self) -> None:
        """Start the producer, if you do not use `async with`. The producer connects when you send the first record."""
        if self._is_closed:
            raise ClosedError("the producer is closed")
        if self._sender is None:
            check_process()
            self._connection.access()
            self._loop = asyncio.get_running_loop()
            self._sender = Sender(
                self._connection,
                self._accumulator,
                self._cluster,
                acks=self._acks,
                codec=self._codec,
                on_progress=self._on_progress,
                transactional_id=self._settings.transactional_id or "",
                queues=self._queues,
            )
            if name := self._settings.transactional_id:
                timeouts = self._settings.transaction_timeout_ms, self._settings.delivery_timeout_ms
                self._transactions = ProducerTransactions(self._connection, name, *timeouts)

    @property
    def buffered_bytes(self) -> int:
        """The total size of the records whose delivery is still in progress."""
        return self._taken_bytes - self._accumulator.freed_bytes

    async def send(
        self,
        topic: str,
        value: V | None,
        key: K | None = None,
        *,
        headers: HeadersLike = (),
        partition: int | None = None,
        timestamp_ms: int | None = None,
        **options: Unpack[QueueOptions],
    ) -> asyncio.Future[RecordMetadata]:
        """Add a record to the buffer, and return a future for its delivery. Waits only while the buffer is full.

        * `value`: the content of the record. None makes a tombstone, which deletes the key from a compacted topic.
        * `key`: records with the same key go to the same partition. For records without a key, the producer chooses a
          partition anew for each batch.
        * `headers`: a mapping, or a list of (name, value) pairs. A name is a str, and a value is a str (stored as
          UTF-8), bytes or None.
        * `partition`: the partition to write to, regardless of the key.
        * `timestamp_ms`: the record's timestamp. The default is the current time.
        * `options`: `delay`, `priority` and the other `QueueOptions`.

        If the call itself raises an exception, the record is not sent. An invalid argument raises TypeError or
        ValueError, and a record larger than the buffer raises RecordTooLargeError.

        The future can fail with DeliveryTimeoutError, UnknownTopicError, RecordTooLargeError, InvalidRecordError,
        SequenceError or another OdradekError. If you do not retrieve that error, `flush` or `close` raises it.
        Cancelling the future does not stop the delivery.
        """
        # One lookup of the running loop serves the future and the check. It is paid for every record.
        promise: DeliveryFuture[RecordMetadata] = DeliveryFuture()
        promise.failures = self._unretrieved
        if promise.get_loop() is not self._loop and not self._is_closed:
            check_loop(self._loop)
        chosen = checked_options(options) if options else None
        record = self._check(topic, value, key, headers, partition, timestamp_ms, options=chosen)
        if tracing.API in sys.modules and tracing.is_on():
            with self._span_of(record, promise) as span:
                await self._admit(span.record, chosen, span)
        else:  # as `_admit`, without the cost of its call
            if chosen is not None:
                await self._check_queue(topic, chosen)
            await self._buffer(record, promise)
        return promise

    async def send_many(
        self,
        topic: str,
        values: Iterable[V | None],
        keys: Iterable[K | None] | None = None,
        *,
        headers: HeadersOfList | None = None,
        partition: int | None = None,
        timestamps_ms: Iterable[int | None] | None = None,
        **options: Unpack[QueueOptions],
    ) -> asyncio.Future[Sequence[RecordMetadata]]:
        """Add a record for each of `values` to the buffer, and return one future for the whole list.

        This is much faster than calling `send` for each record, and has the same guarantees and errors. `keys`,
        `headers` and `timestamps_ms` need one item for each value. `partition`, `options` and a single mapping as
        `headers` apply to all records. The call waits until the buffer has room for the whole list. A list that is
        larger than the buffer is added once the buffer is empty.

        The future's result has a `RecordMetadata` for each value, in order. If any record fails, the future raises
        SendFailedError, which lists the failed and the written records.
        """
        if not self._is_closed:
            check_loop(self._loop)
        future: DeliveryFuture[Sequence[RecordMetadata]] = DeliveryFuture()
        future.failures = self._unretrieved
        chosen = checked_options(options) if options else None
        listed = self._check_many(topic, values, keys, headers, partition, timestamps_ms, options=chosen)
        if tracing.is_on():
            with self._span_of(listed, future) as span:
                await self._admit(span.record, chosen, ListPart.whole(span, listed[2]))
        else:
            await self._admit(listed, chosen, ListPart.whole(future, listed[2]))
        return future

    def _span_of(self, record: R, future: Promise) -> SendSpan[R]:
        from odradek.client.tracing.sending import SendSpan

        return SendSpan(record, future, self._settings.client_id, self._max_buffered_bytes)

    async def _admit(
        self, record: Checked | CheckedList, options: CheckedOptions | None, promise: Promise
    ) -> None:
        """Buffer a record or list, if its topic allows its options."""
        if options is not None:
            await self._check_queue(record[0], options)
        await self._buffer(record, promise)

    async def _check_queue(self, topic: str, options: CheckedOptions) -> None:
        if self._queues.allow(topic, options):
            return
        transaction = self._open
        if self._sender is None or self._is_closed or transaction is None:
            raise self._why_not()
        await self._queues.check(topic, options)
        if self._open is not transaction:
            raise _misuse("the transaction has ended while the topic of the record was looked up")

    async def _buffer(self, record: Checked | CheckedList, promise: Promise) -> None:
        """Wait for room in the buffer, and add a validated record or list. This part of sending needs the loop."""
        sender, accumulator = self._sender, self._accumulator
        if sender is None or self._is_closed or self._open is None:
            raise self._why_not()
        topic, partition, entry, size = record
        if not size:  # an empty list
            return
        if self._room or not self._has_room(size):
            await self._wait_for_room(size)
        else:
            self._taken_bytes += size
        now_ms = monotonic_ns() // 1_000_000
        try:
            has_work = accumulator.append(topic, partition, entry, size, promise, now_ms)
        except Exception as error:
            self._taken_bytes -= size
            accumulator.note_failure(error)
            self._on_progress()
            raise
        # A caller that sends in a tight loop never blocks, so yield here to let the event loop send the batches.
        if has_work:
            sender.wake()
            await asyncio.sleep(0)
        elif now_ms >= self._turn_ends_ms:
            self._turn_ends_ms = now_ms + TURN_MS  # the tasks that run meanwhile need not yield too
            self._turn_ends_ms = await let_others_run()

    def _stop_lingering(self) -> None:
        """Send the buffered records as soon as possible. Those that come meanwhile share the next batch."""
        self._accumulator.awaited_ms = monotonic_ns() // 1_000_000
        if self._sender is not None:
            self._sender.wake()

    def _has_room(self, size: int) -> bool:
        buffered = self._taken_bytes - self._accumulator.freed_bytes
        return buffered + size <= self._max_buffered_bytes or not buffered

    def _why_not(self) -> OdradekError:
        if self._failure is not None:
            return self._failure
        if self._is_closed:
            return ClosedError("the producer is closed")
        if self._transactions is not None:
            return self._transactions.fatal or self._outside()
        return ClosedError(
            "the producer is not started: use `async with Producer(...) as producer`, or call start()"
        )

    @staticmethod
    def _outside() -> OdradekError:
        return _misuse("a producer with a transactional_id sends only inside `with producer.transaction():`")

    async def publish(
        self,
        topic: str,
        value: V | None,
        key: K | None = None,
        *,
        headers: HeadersLike = (),
        partition: int | None = None,
        timestamp_ms: int | None = None,
        **options: Unpack[QueueOptions],
    ) -> RecordMetadata:
        """Send one record now, and wait until the cluster has stored it. See `send` for the arguments and errors."""
        delivery = await self.send(
            topic, value, key, headers=headers, partition=partition, timestamp_ms=timestamp_ms, **options
        )
        self._stop_lingering()
        return await delivery

    @asynccontextmanager
    async def transaction(self, consumer: Consumer[Any, Any] | None = None) -> AsyncIterator[None]:
        """Run an `async with` block as a transaction: all records that the block sends are committed, or none.

        An exception, a cancellation or a failed record aborts the transaction. A producer has only one transaction at a
        time, so records that other tasks or threads send through this producer join the same transaction.

        If you pass a `consumer` with `exactly_once=True`, the transaction also commits the offsets of the records
        consumed since the previous transaction. After an abort, the consumer redelivers those records.

        The producer can start another transaction after TransactionAbortedError, or after the cluster rejected a
        record, for example as too large. After FencedError or CommitUnknownError, close the producer. If you cancel the
        task during the commit itself, the transaction may still commit.
        """
        await self._begin(consumer)
        try:
            yield
        except BaseException as error:
            await self._end(consumer, error)
            raise
        await self._end(consumer, None)

    async def _begin(self, consumer: Consumer[Any, Any] | None) -> None:
        if consumer is not None:
            consumer._exactly_once()
            consumer._check_open()
        if self._sender is None or self._is_closed:
            raise self._why_not()
        check_loop(self._loop)
        if self._transactions is None:
            raise _misuse("a transaction needs a producer with a transactional_id")
        if self._is_in_transaction:
            raise _misuse(
                "this producer is in a transaction already: transactions cannot be nested or concurrent"
            )
        self._is_in_transaction = True
        try:
            identity = await self._transactions.begin()
            self._sender.notice_replacement()  # now, or it would fail the new transaction
            self._accumulator.begin_transaction(identity)
        except BaseException:
            self._leave(consumer, is_committed=False)
            raise
        self._open = object()

    async def _end(self, consumer: Consumer[Any, Any] | None, error: BaseException | None) -> None:
        """Commit the transaction, or abort it if its block raised `error`. The caller re-raises `error` itself."""
        assert self._transactions is not None
        self._open, cause, is_committed = None, error, False
        try:
            if error is None:
                try:
                    await self._commit(self._transactions, consumer)
                    is_committed = True
                    return
                except BaseException as failure:
                    cause = failure
            failed = self._accumulator.failure
            if error is not None and (
                error is failed or (failed and isinstance(error, TransactionAbortedError | SendFailedError))
            ):
                cause, error = failed, None  # the block awaited a failed record
            self._accumulator.fail_all(
                TransactionAbortedError("TRANSACTION_ABORTABLE", "the transaction was aborted")
            )
            self._on_progress()
            await self._transactions.abort()
        finally:
            self._leave(consumer, is_committed=is_committed)
        if error is None and cause is not None:
            told = self._transactions.explain(cause) if isinstance(cause, Exception) else cause
            raise told from (told.__cause__ if told is cause else cause)

    async def _commit(self, transactions: ProducerTransactions, consumer: Consumer[Any, Any] | None) -> None:
        await self._flush()
        if self._is_closed or self._is_ended:
            raise self._failure or ClosedError("the producer was closed before the commit")
        if self._accumulator.failure is not None:
            raise self._accumulator.failure
        claim = None if consumer is None else consumer._claim()
        if consumer is not None and claim is None:
            text = "the consumer has lost its partitions or its stream since it read the records"
            raise TransactionAbortedError("ILLEGAL_GENERATION", text, 22, True)
        if claim is not None and claim.offsets:
            await transactions.send_offsets(claim)
        if self._accumulator.has_written or (claim is not None and claim.offsets):
            await transactions.commit()

    def _leave(self, consumer: Consumer[Any, Any] | None, *, is_committed: bool) -> None:
        self._is_in_transaction = False
        if consumer is not None:
            consumer._settle(is_committed=is_committed)

    async def flush(self) -> None:
        """Send all buffered records now, and wait until each is stored or has failed.

        Raises the error of the first failed `send` or `send_many` whose error you have not retrieved from its future.
        A later `flush` or `close` raises only newer errors. In a transaction, the end of its block raises instead."""
        await self._flush()
        if (failure := await self._take_failure()) is not None:
            raise failure

    async def _take_failure(self) -> BaseException | None:
        return None if self._unretrieved is None else await self._unretrieved.take()

    async def _flush(self) -> None:
        if self._sender is None or self._is_closed:
            return
        check_loop(self._loop)
        began_ms = monotonic_ns() // 1_000_000
        while True:
            has_waiting = self._accumulator.has_waiting(began_ms)
            mark = self._accumulator.flush()
            self._sender.wake()
            while not self._accumulator.is_flushed(mark):
                await self._next_progress()
            if not has_waiting:
                return
            if self._accumulator.has_waiting(began_ms):
                await self._next_progress()

    async def close(self, *, timeout_ms: int | None = None) -> None:
        """Deliver the buffered records, for at most `timeout_ms` (None: without a limit), and close.

        Records that are not acknowledged by then fail with ClosedError, although they may have been written. Like
        `flush`, `close` raises the first error that you have not retrieved. The producer is closed all the same.
        """
        await self._close(timeout_ms)
        if (failure := await self._take_failure()) is not None:
            raise failure

    async def _close(self, timeout_ms: int | None) -> None:
        if self._is_ended:
            return
        check_loop(self._loop)
        self._is_ended = True
        try:
            async with TimeLimit(None if timeout_ms is None else timeout_ms / 1000):
                await self._flush()
        except TimeoutError:
            pass
        finally:
            self._is_closed = True
            if self._sender is not None:
                await self._sender.close()
            if self._transactions is not None:
                await self._transactions.close()
            error = ClosedError(
                f"the producer was closed before the record was acknowledged{self._connection.explain()}"
            )
            self._accumulator.fail_all(error)
            self._on_progress()
            await self._connection.close()

    async def _wait_for_room(self, size: int) -> None:
        """Wait until the buffer has room for `size` bytes, and reserve them."""
        assert self._loop is not None and self._sender is not None
        granted: asyncio.Future[None] = self._loop.create_future()
        self._room.append((size, granted))
        transaction = self._open
        self._accumulator.is_buffer_exhausted = True
        self._sender.wake()
        try:
            await granted
        except asyncio.CancelledError:
            if granted.done() and not granted.cancelled():
                self._taken_bytes -= size
            self._on_progress()
            raise
        if self._is_closed:
            raise self._why_not()
        if self._open is not transaction:
            self._taken_bytes -= size
            self._on_progress()
            raise _misuse("the transaction has ended while the record waited for room in the buffer")

    def _on_progress(self) -> None:
        """After records have finished: admit waiting senders in order while there is room, and wake `flush`."""
        if self._sender is not None and self._sender.failure is not None and self._failure is None:
            self._failure = self._sender.failure
            self._is_closed = True
        while self._room:
            size, granted = self._room[0]
            if not granted.done():
                if not self._is_closed and not self._has_room(size):
                    break
                self._taken_bytes += size
                granted.set_result(None)
            self._room.popleft()
        self._accumulator.is_buffer_exhausted = bool(self._room)
        waiting, self._progress = self._progress, []
        for future in waiting:
            if not future.done():
                future.set_result(None)

    async def _next_progress(self) -> None:
        assert self._loop is not None
        future: asyncio.Future[None] = self._loop.create_future()
        self._progress.append(future)
        await future


def _misuse(message: str) -> InvalidRequestError:
    return InvalidRequestError("INVALID_TXN_STATE", message, 48)
