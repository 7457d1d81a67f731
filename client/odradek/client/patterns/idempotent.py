"""Deduplicates records for a handler, so that it processes each once although delivery is at least once.

When: handling a record twice would do harm (a payment, an email), and the handler cannot see that it was done already.
An upsert by key does not need this.

How: `IdempotentHandler(handler, store)` is a handler for `WorkQueue` and `Subscriber`, or for a loop over a `Consumer`.
The key of a record is its header `message_id`, else its topic, partition, offset and timestamp. The latter recognises
a record that is delivered twice, but not one that was published twice. The key is stored after the handler returns.

Guaranteed: a record is skipped if its key is in the store. Of two records with the same key at the same time, the
second is handled only if the first failed. A store that is not open raises before the handler runs. A plain function
that exceeds `attempt_timeout_ms` keeps its key until it ends: retries in this process wait for it, or time out too.

Not guaranteed: a record is handled again if the process dies between the handler's return and storing the key, or if
its key has expired from the store. So keep keys for longer than records may be repeated.

Stores: `MemorySeenStore` keeps keys in the process. `TopicSeenStore` keeps them in a topic. It reads the topic when it
is opened, and then follows the keys of other processes with a delay of a few milliseconds. Call `catch_up` when
partitions move (`on_assigned`) to get all keys of their former owner. A database is better still, if it stores the key
in the transaction that does the work: any object with `contains` and `add` is a store.

    async with TopicSeenStore("localhost:50051", "payments.seen", max_age_ms=3_600_000) as seen:
        pay_once = IdempotentHandler(pay, seen)
        await WorkQueue("localhost:50051", "payments", "payers", pay_once).run()

    # the sender:  await producer.publish("payments", value, headers=[("message_id", b"invoice-4711")])
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from typing import Any, Final, Protocol, Self, TypeAlias

from odradek.client.errors import ClosedError
from odradek.client.patterns.argument_checks import (
    check_function,
    check_like,
    check_plain_function,
    check_topic,
)
from odradek.client.patterns.clock import Clock, clock_of
from odradek.client.patterns.dedup_window import DedupWindow
from odradek.client.patterns.kept_topics import KEEP_ALL, open_kept_topic
from odradek.client.patterns.log_access import Log, Writer, log_of, wait_for_first_node
from odradek.client.patterns.topic_follower import TopicFollower
from odradek.client.patterns.worker.handlers import (
    HandlerRunner,
    ThreadTimeoutError,
    is_async,
    outcome_of,
    raise_if_cancelled,
    result_of,
)
from odradek.client.records import ConsumerRecord, Position
from odradek.client.runtime.timeouts import TimeLimit

MESSAGE_ID: Final = "message_id"
Handler: TypeAlias = Callable[[Any], Awaitable[None] | None]
"""Takes the `ConsumerRecord` of a `Subscriber`, or the `WorkMessage` of a `WorkQueue`."""


class StoreNotOpenError(ClosedError):
    """A `TopicSeenStore` is used outside of its `async with` block. This ends a `WorkQueue`, and the record stays."""


class SeenStore(Protocol):
    """The interface for your own store of the keys that an `IdempotentHandler` has processed."""

    async def contains(self, key: bytes) -> bool:
        """Return whether the key has been added."""

    async def add(self, key: bytes) -> None:
        """Remember the key of a record that was processed successfully."""


def message_key(record: ConsumerRecord) -> bytes:
    """Return the deduplication key of a record: its header `message_id`, else its place and timestamp.

    The timestamp tells it from the record that had its offset before the topic or the cluster was created again."""
    for name, value in record.headers:
        if name == MESSAGE_ID and value is not None:
            return value
    return b"%s@%d" % (_place(record), record.timestamp_ms)


def _place(record: ConsumerRecord) -> bytes:
    return f"{record.topic}/{record.partition}/{record.offset}".encode()


class IdempotentHandler:
    """Wraps a handler so that it skips duplicated records. Pass the wrapper to a `WorkQueue` or `Subscriber`.

    * `handler`: the function to call for each new record.
    * `store`: remembers the processed records. Use a `TopicSeenStore`, a `MemorySeenStore` or your own `SeenStore`.
    * `key`: a function that returns the bytes that identify a record. The default uses the header `message_id`, or
      without that header the record's topic, partition, offset and timestamp.

    The key is stored after the handler returns, so a crash between the two steps makes the handler process the record
    again. Two processes that receive duplicates at the same time can both run the handler. The attribute
    `skipped_count` counts the skipped records.
    """

    def __init__(
        self,
        handler: Handler,
        store: SeenStore,
        *,
        key: Callable[[ConsumerRecord[Any, Any]], bytes] = message_key,
    ) -> None:
        check_function("the handler", handler, "the record")
        check_plain_function("key", key, "the record")
        self._handler = handler
        self._runner = HandlerRunner()
        self._store = check_like("store", store, "MemorySeenStore()", "contains", "add")
        self._key = key
        self._under_way: dict[bytes, asyncio.Future[None]] = {}
        self._late: dict[bytes, asyncio.Task[None]] = {}
        self.skipped_count = 0

    async def __call__(self, record: ConsumerRecord) -> None:
        await self.attempt(record, None)

    async def attempt(self, record: ConsumerRecord, timeout_ms: int | None) -> None:
        """Handle a record for a `WorkQueue`, unless it is a duplicate. Raises TimeoutError after `timeout_ms`."""
        await self._attempt(record, timeout_ms, self._runner)

    async def _attempt(self, record: ConsumerRecord, timeout_ms: int | None, runner: HandlerRunner) -> None:
        """Handle a record inside the middleware of `runner`. The key is stored only if that succeeds too."""
        if is_async(self._handler):
            async with TimeLimit(None if timeout_ms is None else timeout_ms / 1000):
                await self._once(record, partial(runner.call_inline, self._handler))
            return
        call = partial(runner.call, self._handler, timeout_ms=timeout_ms)
        work = asyncio.create_task(outcome_of(self._once(record, call, timeout_ms)))
        try:
            (await asyncio.shield(work)).result()
        except asyncio.CancelledError:
            # A thread cannot be stopped. Its key is still stored, and the next attempt waits for that.
            if work not in runner.in_thread:
                work.cancel()
            raise

    async def _once(
        self, record: ConsumerRecord, handler: Callable[[ConsumerRecord], Any], timeout_ms: int | None = None
    ) -> None:
        key = self._key(record)
        while (other := self._under_way.get(key)) is not None:
            await asyncio.wait([other])
        ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._under_way[key] = ended
        try:
            if (late := self._late.get(key)) is not None:
                await asyncio.wait([late], timeout=None if timeout_ms is None else timeout_ms / 1000)
                if not late.done():
                    raise TimeoutError("an earlier attempt exceeded attempt_timeout_ms, and still runs")
            if await self._is_seen(record, key):
                self.skipped_count += 1
                return
            await result_of(handler(record))
            raise_if_cancelled()
            await result_of(self._store.add(key))
        except ThreadTimeoutError as error:
            self._late[key] = asyncio.create_task(self._store_late(key, error))
            raise
        finally:
            del self._under_way[key]
            ended.set_result(None)

    async def _is_seen(self, record: ConsumerRecord, key: bytes) -> bool:
        if await result_of(self._store.contains(key)):
            return True
        # A store may still have keys of releases up to 0.4.0, which lack the timestamp.
        place = _place(record)
        return key.startswith(place + b"@") and bool(await result_of(self._store.contains(place)))

    async def _store_late(self, key: bytes, late: ThreadTimeoutError) -> None:
        """Store the key of a function that has timed out, if it still succeeds."""
        try:
            returned, error = await asyncio.wrap_future(late.call)
            if error is None and not inspect.isawaitable(returned):
                await result_of(self._store.add(key))
        finally:
            del self._late[key]


class MemorySeenStore:
    """Remembers the keys of processed records in memory, until the process exits.

    The store keeps at most `max_count` keys, each for at most `max_age_ms`. Tests can pass their own `clock`."""

    def __init__(
        self,
        *,
        max_count: int = 100_000,
        max_age_ms: int = 24 * 3_600_000,
        clock: Clock | None = None,
    ) -> None:
        self._window = DedupWindow(max_count, max_age_ms)
        self._clock = clock_of(clock)

    async def contains(self, key: bytes) -> bool:
        """Return whether the key is stored and has not expired."""
        return self._window.contains(key, self._clock.now_ms())

    async def add(self, key: bytes) -> None:
        """Remember the key of a processed record."""
        self._window.add(key, self._clock.now_ms())


class TopicSeenStore:
    """Remembers the keys of processed records in `topic`, so that they survive restarts and reach other workers.

    `servers` is gRPC addresses or a `Cluster`. The store keeps at most `max_count` keys, each for at most `max_age_ms`.
    Tests can pass their own `clock`.

    Open the store with `async with`. Using a store that is not open raises ClosedError. A `WorkQueue` stops at this
    error instead of retrying the message.
    """

    def __init__(
        self,
        servers: str | Log,
        topic: str,
        *,
        max_count: int = 100_000,
        max_age_ms: int = 24 * 3_600_000,
        clock: Clock | None = None,
    ) -> None:
        self._log = log_of(servers)
        self._topic = check_topic("topic", topic)
        self._window = DedupWindow(max_count, max_age_ms)
        self._clock = clock_of(clock)
        self._follower: TopicFollower | None = None
        self._writer: Writer | None = None
        self._open = AsyncExitStack()

    async def __aenter__(self) -> Self:
        await wait_for_first_node(self._log)
        max_age_ms = self._window.max_age_ms
        self._window = DedupWindow(self._window.max_count, max_age_ms)  # the cluster may be another one now
        await open_kept_topic(self._log, self._topic, KEEP_ALL | {"retention.ms": str(max_age_ms)})
        start = Position.at_time(max(0, self._clock.now_ms() - max_age_ms))
        async with AsyncExitStack() as stack:
            self._follower = TopicFollower(self._log, self._topic, self._on_record, start=start)
            await stack.enter_async_context(self._follower)
            self._writer = await stack.enter_async_context(self._log.writer())
            self._open = stack.pop_all()
        return self

    async def __aexit__(self, *exc: object) -> None:
        self._writer = None
        await self._open.aclose()

    async def contains(self, key: bytes) -> bool:
        """Return whether the key is stored. Raises TypeError unless the key is bytes."""
        if not isinstance(key, bytes):
            raise TypeError(f"the key of a record must be bytes, not {type(key).__name__}")
        if self._window.contains(key, self._clock.now_ms()):
            return True
        self._open_writer()
        return False

    async def add(self, key: bytes) -> None:
        """Store a key, and wait until it is in the topic. If the write fails, this process still remembers the key."""
        now_ms = self._clock.now_ms()
        self._window.add(key, now_ms)
        await self._open_writer().publish(self._topic, None, key, timestamp_ms=now_ms)

    def _open_writer(self) -> Writer:
        if self._writer is None:
            raise StoreNotOpenError(
                f"the store of topic {self._topic} is not open: use `async with TopicSeenStore(...)`"
            )
        return self._writer

    async def catch_up(self) -> None:
        """Read all keys that any process had stored when this was called."""
        self._open_writer()
        assert self._follower is not None
        await self._follower.catch_up()

    def _on_record(self, record: ConsumerRecord) -> None:
        if record.key is not None:
            self._window.add(record.key, record.timestamp_ms, self._clock.now_ms())
