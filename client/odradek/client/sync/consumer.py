"""The consumer for code without asyncio.

`on_assigned` and `on_revoked` run in the thread that asks for records, as in Kafka's clients. So they never
overlap with that thread's work on a record, and can call the consumer.
"""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, Generic, Self, Unpack

from odradek.client.consumer import consumer
from odradek.client.errors import ClosedError
from odradek.client.records import ConsumerRecord, K, OutputRecord, TopicPartition, V
from odradek.client.runtime.event_loop import steady_ms
from odradek.client.sync.background import BlockingClient, blocking

_ITERATION_POLL_MS: Final = 60_000


@dataclass(slots=True)
class _Taken:
    """Holds the records or the rebalance callback from one poll, to put back if the calling thread is interrupted."""

    records: list[ConsumerRecord[Any, Any]] = field(default_factory=list)
    callback: Callable[[], object] | None = None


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
        self._holder: threading.Thread | None = None
        """The thread whose records the next read acknowledges."""

    async def _hand_over(self, callback: consumer.Callback, partitions: Sequence[TopicPartition]) -> None:
        self._due = partial(callback, partitions)
        self.called_back.clear()
        self._wake_waiting()
        await self.called_back.wait()

    async def read(self, taken: _Taken, max_records: int, deadline_ms: int, thread: threading.Thread) -> None:
        """Poll into `taken` until there are records, a callback is due, or the deadline has passed."""
        if self._config.auto_commit and self._config.can_commit:
            self._check_thread(thread)
        taken.records = await self.poll(max_records, 0)
        while not taken.records and self._due is None and (left_ms := deadline_ms - steady_ms()) > 0:
            if self._is_stopped:
                break
            await self._wait(left_ms)
            self._check_open()
            taken.records = self._take_many(max_records)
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
        self._state.put_back(taken.records)
        self._due = self._due or taken.callback
        self._on_change()


class Consumer(BlockingClient[_PolledConsumer], Generic[V, K]):
    """The blocking form of `odradek.client.Consumer`. Use it in a `with` block and a `for` loop.

    Give each thread its own consumer. With a group and `auto_commit`, reading raises RuntimeError while another thread
    has records, because it would mark those as processed. Call `stop` from a signal handler or another thread to end
    the loop.

    `on_assigned` and `on_revoked` must be plain functions, and run in the thread that reads. Deserializers run in a
    background thread, and must not block.
    """

    def __init__(
        self, bootstrap: str | None = None, **settings: Unpack[consumer.ConsumerSettings[V, K]]
    ) -> None:
        super().__init__(lambda: _PolledConsumer(bootstrap, settings))

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> ConsumerRecord[V, K]:
        """Wait for the next record. The iteration ends when the consumer is stopped or closed."""
        try:
            while not self._client._is_stopped:
                if records := self.poll(1, _ITERATION_POLL_MS):
                    return records[0]
            self._run(_PolledConsumer._begin_read)  # acknowledges the last record
        except ClosedError:
            if not self._is_closed and not self._client._is_closed:
                raise
        raise StopIteration

    def poll(self, max_records: int = 500, timeout_ms: int = 1000) -> list[ConsumerRecord[V, K]]:
        """Return the available records, at most `max_records`. Waits for the first one for at most `timeout_ms`."""
        background = self._started()
        client, deadline_ms = self._client, steady_ms() + timeout_ms
        while True:
            taken = _Taken()
            try:
                background.run(
                    partial(client.read, taken, max_records, deadline_ms, threading.current_thread())
                )
            except BaseException:
                background.loop.call_soon_threadsafe(client.put_back, taken)
                raise
            if taken.callback is None:
                return taken.records
            try:
                taken.callback()
            finally:
                background.loop.call_soon_threadsafe(client.called_back.set)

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
    acknowledge = blocking(consumer.Consumer.acknowledge)
    release = blocking(consumer.Consumer.release)
    commit = blocking(consumer.Consumer.commit)
    seek = blocking(consumer.Consumer.seek)
    pause = blocking(consumer.Consumer.pause)
    resume = blocking(consumer.Consumer.resume)
    position = blocking(consumer.Consumer.position)
    high_watermark = blocking(consumer.Consumer.high_watermark)
