"""The producer for code without asyncio.

The thread of the caller checks and serializes a record, and puts it into a queue. The event loop drains the queue in
bulk, because a thread switch for each record would cost more than all other work on it.
"""

from __future__ import annotations

import asyncio
import sys
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from functools import partial
from itertools import groupby
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final, Generic, TypeAlias, Unpack

from odradek.client import tracing
from odradek.client.errors import ClosedError
from odradek.client.outgoing.encoding import Entry, EntryList
from odradek.client.outgoing.promises import ListPart, Promise
from odradek.client.outgoing.record_checks import Checked, CheckedList, HeadersOfList
from odradek.client.producer import producer
from odradek.client.queue_options import CheckedOptions, QueueOptions, checked_options
from odradek.client.records import HeadersLike, K, RecordMetadata, V
from odradek.client.sync.background import BackgroundLoop, BlockingClient
from odradek.client.sync.delivery import AwaitedDelivery, Delivery, FailureLog
from odradek.proto.kafka.partitioner import partition_for

if TYPE_CHECKING:
    from odradek.client.sync.consumer import Consumer

QUEUE_BYTES: Final = 128 * 1024
"""After so many bytes, `send` waits until the queue has moved into the buffer of the producer."""

_Queued: TypeAlias = tuple[str, int | None, Entry | EntryList, int, Promise]
"""A checked record or list, with its promise."""


class _QueueProducer(producer.Producer[Any, Any]):
    """The asyncio producer behind `sync.Producer`, with a queue that other threads fill through `put`."""

    def __init__(self, bootstrap: str | None, settings: producer.ProducerSettings[Any, Any]) -> None:
        super().__init__(bootstrap, **settings)
        self._queue: deque[_Queued] = deque()
        self._draining = asyncio.Lock()
        self._drains: set[asyncio.Task[None]] = set()
        self._is_drain_due = False
        self.failures = FailureLog(self._unretrieved)
        self.queued_bytes = 0
        """The size of the queued records. It is an estimate, because threads add to it without a lock."""

    def put(
        self,
        background: BackgroundLoop,
        future: Delivery[RecordMetadata],
        options: QueueOptions,
        topic: str,
        value: Any,
        key: Any,
        headers: HeadersLike,
        partition: int | None,
        timestamp_ms: int | None,
    ) -> None:
        self._check_may_send()
        chosen = checked_options(options) if options else None
        record = self._check(topic, value, key, headers, partition, timestamp_ms, options=chosen)
        if tracing.API in sys.modules and tracing.is_on():
            with self._span_of(record, future) as span:
                self._enqueue(background, span.record, chosen, span)
        else:
            self._enqueue(background, record, chosen, future)

    def put_many(
        self, background: BackgroundLoop, options: QueueOptions, *arguments: Any
    ) -> Future[Sequence[RecordMetadata]]:
        self._check_may_send()
        future: Future[Sequence[RecordMetadata]] = Delivery(self.failures)
        chosen = checked_options(options) if options else None
        listed = self._check_many(*arguments, options=chosen)
        if tracing.is_on():
            with self._span_of(listed, future) as span:
                self._enqueue(background, span.record, chosen, ListPart.whole(span, listed[2]))
        else:
            self._enqueue(background, listed, chosen, ListPart.whole(future, listed[2]))
        return future

    def _check_may_send(self) -> None:
        if self._is_ended:
            raise ClosedError("the producer is closed")
        if self._open is None:
            raise self._outside()

    def _enqueue(
        self,
        background: BackgroundLoop,
        record: Checked | CheckedList,
        options: CheckedOptions | None,
        promise: Promise,
    ) -> None:
        topic, partition, content, size = record
        if options is not None and not self._queues.allow(topic, options):
            background.run(partial(self._check_queue, topic, options))
            self._check_may_send()
        self._queue.append((topic, partition, content, size, promise))
        self.queued_bytes += size
        if not self._is_drain_due:
            try:
                self._is_drain_due = True
                background.loop.call_soon_threadsafe(self.start_drain)
            except BaseException:  # Ctrl-C
                self._is_drain_due = False
                raise

    def drain(self) -> asyncio.Future[None]:
        """Move the queued records into the producer's buffer. This survives cancellation, so no record is dropped."""
        return asyncio.shield(self.start_drain())

    def start_drain(self, *, is_awaited: bool = False) -> asyncio.Task[None]:
        task = asyncio.create_task(self._drain(is_awaited))
        self._drains.add(task)
        task.add_done_callback(self._drains.discard)
        return task

    async def _drain(self, is_awaited: bool) -> None:
        async with self._draining:
            self._is_drain_due, self.queued_bytes = False, 0
            queued = [self._queue.popleft() for _ in range(len(self._queue))]
            for record, future in self._in_lists(queued):
                try:
                    await self._buffer(record, future)
                except Exception as error:  # fail this record or list, and continue with the others
                    future.set_exception(error)
            if is_awaited:
                self._stop_lingering()

    def _in_lists(self, queued: list[_Queued]) -> Iterator[tuple[Checked | CheckedList, Promise]]:
        """Combine neighbouring records that name the same topic and partition. A list costs far less to batch."""
        for _, neighbours in groupby(queued, itemgetter(0, 1)):
            run = list(neighbours)
            if len(run) > 1 and self._may_combine(run):
                yield _as_list(run)
            else:
                for topic, partition, content, size, promise in run:
                    yield (topic, partition, content, size), promise  # type: ignore[misc]

    def _may_combine(self, run: list[_Queued]) -> bool:
        if (
            self._settings.partitioner is not partition_for
        ):  # it may raise for one record, which has to fail alone
            return False
        # A list would wait for room as a whole, and so behind records that cannot be delivered.
        fits = self.buffered_bytes + sum(map(itemgetter(3), run)) <= self._max_buffered_bytes
        return fits and EntryList not in map(type, map(itemgetter(2), run))

    async def _flush(self) -> None:
        await self.drain()
        await super()._flush()

    async def _end(self, consumer: Any, error: BaseException | None) -> None:
        """End the transaction, after moving the queued records into it."""
        if error is None:
            try:
                await self.drain()
            except BaseException as interrupt:
                await self._end(consumer, interrupt)
                raise
        try:
            await super()._end(consumer, error)
        finally:
            await self.drain()  # after an abort this fails them, before the next transaction begins

    async def _close(self, timeout_ms: int | None) -> None:
        try:
            await super()._close(timeout_ms)
        finally:
            await self.drain()  # fails the records that are left


def _as_list(run: list[_Queued]) -> tuple[CheckedList, ListPart]:
    topic, partition, *_ = run[0]
    entries, sizes, promises = (list(map(itemgetter(column), run)) for column in (2, 3, 4))
    listed = EntryList(entries, sizes)
    return (topic, partition, listed, sum(sizes)), ListPart.of_each(promises, listed)


class Producer(BlockingClient[_QueueProducer], Generic[V, K]):
    """The blocking form of `odradek.client.Producer`. Threads can share it, and each thread's records keep their order.

    `send` and `send_many` return a `concurrent.futures.Future`, and log a warning if the delivery fails. Serializers
    run in the calling thread. The partitioner and the callbacks of futures run in a background thread, and must not
    block.

    The producer starts at its first use. At a normal exit, the process waits up to 10 seconds for buffered records.
    `os._exit` and an unhandled SIGTERM lose buffered records.
    """

    def __init__(
        self, bootstrap: str | None = None, **settings: Unpack[producer.ProducerSettings[V, K]]
    ) -> None:
        super().__init__(lambda: _QueueProducer(bootstrap, settings))

    def send(
        self,
        topic: str,
        value: V | None,
        key: K | None = None,
        *,
        headers: HeadersLike = (),
        partition: int | None = None,
        timestamp_ms: int | None = None,
        **options: Unpack[QueueOptions],
    ) -> Future[RecordMetadata]:
        """Buffer a record, and return a future for its delivery. Waits only while the buffer is full.

        A wrong argument raises here. A failed delivery is the error of the future, and a warning in the log. If you do
        not retrieve that error, `flush` or `close` raises it.
        """
        background = self._with_room()
        future: Delivery[RecordMetadata] = Delivery(self._client.failures)
        self._client.put(background, future, options, topic, value, key, headers, partition, timestamp_ms)
        return future

    def send_many(
        self,
        topic: str,
        values: Iterable[V | None],
        keys: Iterable[K | None] | None = None,
        *,
        headers: HeadersOfList | None = None,
        partition: int | None = None,
        timestamps_ms: Iterable[int | None] | None = None,
        **options: Unpack[QueueOptions],
    ) -> Future[Sequence[RecordMetadata]]:
        """Buffer a record for each of `values`, and return one future for all, as the asyncio producer does."""
        background = self._with_room()
        return self._client.put_many(
            background, options, topic, values, keys, headers, partition, timestamps_ms
        )

    def _with_room(self) -> BackgroundLoop:
        """Start the producer, and wait while its queue is full."""
        background = self._started()
        if self._client.queued_bytes > QUEUE_BYTES and not background.is_current_thread:
            background.run(self._client.drain)
        return background

    def publish(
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
        """Send a record now, and wait until it is acknowledged. Raises the errors of `send` and of its future."""
        background = self._started()
        background.check_may_wait()
        future: Delivery[RecordMetadata] = AwaitedDelivery(self._client.failures)
        self._client.put(background, future, options, topic, value, key, headers, partition, timestamp_ms)
        background.loop.call_soon_threadsafe(partial(self._client.start_drain, is_awaited=True))
        return future.result()

    @contextmanager
    def transaction(self, consumer: Consumer[Any, Any] | None = None) -> Iterator[None]:
        """Run the block as a transaction, as the asyncio producer does. It includes what any thread sends meanwhile."""
        if consumer is not None:
            consumer.start()
        inner = None if consumer is None else consumer._client
        self._run(lambda client: client._begin(inner))
        try:
            yield
        except BaseException as error:
            self._run(partial(_QueueProducer._end, consumer=inner, error=error))
            raise
        self._run(lambda client: client._end(inner, None))

    def flush(self) -> None:
        """Send all buffered records at once, and wait until each is acknowledged or has failed.

        Raises the first error of a `send` or `send_many` that you have not retrieved from its future."""
        self._run(_QueueProducer.flush)

    def close(self, *, timeout_ms: int | None = None) -> None:
        """Deliver the buffered records, for at most `timeout_ms` (None: without a limit), and close. Raises as
        `flush` does."""
        self._close(lambda client: client.close(timeout_ms=timeout_ms))

    @property
    def buffered_bytes(self) -> int:
        """About the size of the records that are neither acknowledged nor failed."""
        return self._client.buffered_bytes + self._client.queued_bytes
