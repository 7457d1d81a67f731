"""The consumer for code without asyncio.

`on_assigned` and `on_revoked` run in the thread that asks for records, as in Kafka's clients. So they never
overlap with that thread's work on a record, and can call the consumer.

A switch of threads costs as much as a hundred records, so a loop takes its records from a loan (`consumer/loan`).
"""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial, wraps
from typing import Any, Final, Generic, Self, TypeAlias, Unpack

from odradek.client.consumer import consumer
from odradek.client.errors import ClosedError, DeserializationError
from odradek.client.records import ConsumerRecord, K, OutputRecord, TopicPartition, V
from odradek.client.runtime.event_loop import steady_ms
from odradek.client.sync.background import BlockingClient, blocking
from odradek.client.sync.deserializing import ThreadDeserializer

_ITERATION_POLL_MS: Final = 60_000
_NOTHING: Final[Iterator[ConsumerRecord[Any, Any]]] = iter(())

_Take: TypeAlias = Callable[["_PolledConsumer"], list[ConsumerRecord[Any, Any]]]


@dataclass(slots=True)
class _Taken:
    """Holds the records or the rebalance callback from one poll, to put back if the calling thread is interrupted."""

    records: list[ConsumerRecord[Any, Any]] = field(default_factory=list)
    raw: Sequence[ConsumerRecord[Any, Any]] = ()
    """The records before deserializing, if they are known. These need not be fetched again."""
    callback: Callable[[], object] | None = None
    lent: Iterator[ConsumerRecord] = _NOTHING


class _Borrower(threading.local):
    """The records that are lent to the current thread. Another thread has to ask the consumer, which may refuse it."""

    lent = _NOTHING


class _PolledConsumer(consumer.Consumer[Any, Any]):
    """The asyncio consumer behind `sync.Consumer`. It passes rebalance callbacks to the polling thread."""

    def __init__(self, bootstrap: str | None, settings: consumer.ConsumerSettings[Any, Any]) -> None:
        super().__init__(bootstrap, **settings)
        for kind, callback in self._callbacks.items():
            if inspect.iscoroutinefunction(callback):
                raise TypeError(f"on_{kind} of a synchronous consumer must be a plain function")
            self._callbacks[kind] = callback and partial(self._hand_over, callback)
        self._due: Callable[[], object] | None = None
        self.called_back = asyncio.Event()
        self.borrower = _Borrower()
        self.deserializer = None if self._deserialize is None else ThreadDeserializer(self._deserialize)
        self._holder: threading.Thread | None = None
        """The thread whose records the next read acknowledges."""

    async def _hand_over(self, callback: consumer.Callback, partitions: Sequence[TopicPartition]) -> None:
        self._due = partial(callback, partitions)
        self.called_back.clear()
        self._wake_waiting()
        await self.called_back.wait()

    async def read(self, taken: _Taken, take: _Take, deadline_ms: int, thread: threading.Thread) -> None:
        """Call `take` until there are records for `taken`, a callback is due, or the deadline has passed."""
        if self._config.auto_commit and self._config.can_commit:
            self._check_thread(thread)
        self._begin_read()
        while True:
            self._check_open()
            taken.records = take(self)
            left_ms = deadline_ms - steady_ms()
            if taken.records or self._due is not None or self._is_stopped or left_ms <= 0:
                break
            await self._wait(left_ms)
        taken.lent = self._state.loan.items
        taken.callback, self._due = self._due, None
        if not taken.records:
            self._holder = None

    def _check_thread(self, thread: threading.Thread) -> None:
        if self._holder is not None and self._holder is not thread and self._holder.is_alive():
            raise RuntimeError(
                f"thread {self._holder.name} reads from this consumer, and a second thread would commit its "
                "unfinished records: give each thread its own Consumer, or pass auto_commit=False"
            )
        self._holder = thread

    def put_back(self, taken: _Taken) -> None:
        self._state.put_back(taken.records, taken.raw)
        self._due = self._due or taken.callback
        self._on_change()


class Consumer(BlockingClient[_PolledConsumer], Generic[V, K]):
    """The blocking form of `odradek.client.Consumer`. Use it in a `with` block and a `for` loop.

    Give each thread its own consumer. With a group and `auto_commit`, reading raises RuntimeError while another thread
    has records, because it would mark those as processed. Call `stop` from a signal handler or another thread to end
    the loop.

    `on_assigned` and `on_revoked` must be plain functions, and run in the thread that reads. So do deserializers in a
    loop over the consumer. `poll` runs them in a background thread, where they must not block. If one fails in the main
    thread and then succeeds for the same record, the loop raises its own exception, and the record is read again.
    """

    def __init__(
        self, bootstrap: str | None = None, **settings: Unpack[consumer.ConsumerSettings[V, K]]
    ) -> None:
        super().__init__(lambda: _PolledConsumer(bootstrap, settings))

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> ConsumerRecord[V, K]:
        """Wait for the next record. The iteration ends when the consumer is stopped or closed."""
        record: ConsumerRecord[Any, Any]
        try:
            background = self._started()
            client = self._client
            # Unlike a call of `next`, a loop gives Ctrl-C no chance between taking a record and keeping it.
            for record in _NOTHING if client._is_stopped else client.borrower.lent:  # noqa: B007
                break
            else:
                record = self._next_and_borrow()
        except ClosedError:
            if self._is_closed or self._client._is_closed:
                raise StopIteration from None
            raise
        try:
            return record if client.deserializer is None else client.deserializer.apply(record, background)
        except DeserializationError:
            raise
        except BaseException:  # of a signal handler
            client.borrower.lent = _NOTHING  # this record comes first
            background.loop.call_soon_threadsafe(client.put_back, _Taken([record], raw=[record]))
            raise

    def _next_and_borrow(self) -> ConsumerRecord[V, K]:
        while not self._client._is_stopped:
            taken = self._read(_PolledConsumer._take_and_lend, _ITERATION_POLL_MS)
            if taken.records:
                self._client.borrower.lent = taken.lent
                return taken.records[0]
        self._run(_PolledConsumer._begin_read)  # acknowledges the last record
        raise StopIteration

    def poll(self, max_records: int = 500, timeout_ms: int = 1000) -> list[ConsumerRecord[V, K]]:
        """Return the available records, at most `max_records`. Waits for the first one for at most `timeout_ms`."""
        consumer.check_max_records(max_records)
        return self._read(lambda client: client._take_many(max_records), timeout_ms).records

    def _read(self, take: _Take, timeout_ms: int) -> _Taken:
        """Wait for records, and run the rebalance callbacks that become due meanwhile."""
        background = self._started()
        client, deadline_ms = self._client, steady_ms() + timeout_ms
        while True:
            taken = _Taken()
            try:
                background.run(partial(client.read, taken, take, deadline_ms, threading.current_thread()))
            except BaseException:
                background.loop.call_soon_threadsafe(client.put_back, taken)
                raise
            if taken.callback is None:
                return taken
            try:
                taken.callback()
            finally:
                background.loop.call_soon_threadsafe(client.called_back.set)

    @wraps(consumer.Consumer.acknowledge)
    def acknowledge(self, record: ConsumerRecord[Any, Any]) -> None:
        background = self._started()
        self._client._check_group()
        place = ConsumerRecord(record.topic, record.partition, record.offset, 0, None, None)  # or raise here
        background.post(partial(self._client.acknowledge, place))

    def transact(self, records: Iterable[OutputRecord]) -> bool:
        """Write `records` and commit the consumed offsets in one transaction, as `odradek.client.Consumer.transact`
        does. If `records` is a generator, it runs in the calling thread."""
        try:
            listed = list(records)
        except BaseException:
            self._run(lambda client: client._settle(is_committed=False))
            raise
        return bool(self._run(lambda client: client.transact(listed)))

    @property
    def assignment(self) -> frozenset[TopicPartition]:
        return frozenset(self._run(lambda client: client.assignment))

    stop = blocking(consumer.Consumer.stop)
    release = blocking(consumer.Consumer.release)
    commit = blocking(consumer.Consumer.commit)
    seek = blocking(consumer.Consumer.seek)
    pause = blocking(consumer.Consumer.pause)
    resume = blocking(consumer.Consumer.resume)
    position = blocking(consumer.Consumer.position)
    high_watermark = blocking(consumer.Consumer.high_watermark)
