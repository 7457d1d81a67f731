"""A work queue: many workers, one worker for each record, retries, and dead letters.

When: independent tasks (emails, thumbnails, webhooks) that may fail now and succeed later. If the records of a key must
be handled in order, pass `queue=` and `ordered=True`.

How, with `queue=`: the cluster keeps the state of each record in a share group, which the first worker creates. Any
number of workers each take up to `concurrency` records, whose locks are renewed while their handlers run. If the
handler raises, the worker releases the record with a delay. After the last attempt, or at once if the handler raises
`Reject`, the record is a dead letter of the queue. `odradek queue redrive` makes such records ready again.

How, with `topic` and `group_id`: the workers are a consumer group, so more workers than partitions do not help. A
record that failed goes to the retry topic `<topic>.<group>.retry`, with the number of attempts and the time of the next
one, and every worker reads that topic too. Records that are not due wait in memory, up to `waiting` and 50 MB per
worker; with more of them, delays get longer. At a rebalance the worker writes them to the retry topic again. Dead
letters go to `<topic>.dlq` with the reason in their headers (`dead_letters`), and `redrive` sends them back.

With all three, the queue takes over from the consumer group: it is created at the group's committed offsets when the
group has no members, and the worker also finishes the records in the retry topic and logs when none is left. It refuses
a queue that began at the end of the topic.

Guaranteed: every record is handled at least once, or is a dead letter. It is acknowledged only after it was handled, or
after its retry or dead letter was written. `stop` waits for the handlers that run.

Not guaranteed: exactly once (a record is handled again if its worker dies or is cut off, and with a consumer group also
if a node dies or a rebalance exceeds `rebalance_timeout_ms`; see `IdempotentHandler`). Order, unless the queue is
ordered. Dead letters are deleted after the retention of their topic (a week by default). A queue counts an attempt that
ends with the death of the worker, and a consumer group does not. With a consumer group, delays compare the clocks of
different machines, and `run` raises for a record that is too large with the headers of a failure. The handler always
sees the original topic, partition, offset and timestamp.

    async def send_email(record: ConsumerRecord) -> None:
        if not record.value:
            raise Reject("nothing to send")
        await smtp.send(record.value)

    worker = WorkQueue("localhost:50051", queue="emails", handler=send_email,
                       retry=RetryPolicy(max_attempts=4, first_delay_ms=500), concurrency=20)
    await worker.run()      # or, with signals handled:  odradek worker module:worker
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any, Final, TypeAlias, TypedDict, Unpack

from odradek.client.errors import DeserializationError, UnknownTopicError
from odradek.client.forking import disable_grpc_fork_handlers
from odradek.client.patterns.argument_checks import (
    check_function,
    check_like,
    check_name,
    check_number,
    check_topic,
)
from odradek.client.patterns.clock import Clock, clock_of, sleep_unless
from odradek.client.patterns.header_fields import number_of
from odradek.client.patterns.idempotent import IdempotentHandler, StoreNotOpenError
from odradek.client.patterns.log_access import Cluster, Log, Writer, log_of
from odradek.client.patterns.retry_policy import RetryPolicy, policy_of
from odradek.client.patterns.service import Service, running
from odradek.client.patterns.worker import dead_letters
from odradek.client.patterns.worker.handlers import (
    HandlerRunner,
    ThreadTimeoutError,
    abandoned,
    from_any_handler,
)
from odradek.client.patterns.worker.queue_lane import Failure, QueueLane, QueuePlan, WorkCounts
from odradek.client.patterns.worker.worker_lane import WorkerLane
from odradek.client.queue_rules import checked_rules
from odradek.client.records import ConsumerRecord, TopicPartition, check_settings
from odradek.client.serializers import decoder_of

if TYPE_CHECKING:
    from odradek.client.consumer import ConsumerSettings

log = logging.getLogger("odradek.client.patterns.work_queue")

Handler: TypeAlias = Callable[[ConsumerRecord[Any, Any]], Awaitable[None] | None]
Handle: TypeAlias = Callable[[ConsumerRecord], Awaitable[Exception | None]]
"""Decodes and handles a record. It returns the error of a deserializer, and raises that of the handler."""
_DEFAULT_CONCURRENCY: Final = 10
_DEFAULT_WAITING: Final = 1_000
_WAITING_BYTES: Final = 50_000_000
_ABANDONED_MAX: Final = 100
"""How many threads beyond `concurrency` may hang. Only the end of the process frees them."""


class WorkQueueSettings(TypedDict, total=False):
    """The types of the keyword arguments of `WorkQueue`, which explains each option."""

    retry: RetryPolicy
    concurrency: int
    ordered: bool
    max_length: int | None
    max_bytes: int | None
    waiting: int
    attempt_timeout_ms: int | None
    key_deserializer: Callable[[bytes], Any] | None
    value_deserializer: Callable[[bytes], Any] | None
    clock: Clock
    random: Random


class WorkQueue:
    """A worker that calls a handler for each message of a queue, with retries and a dead-letter queue.

    Each message is handled at least once, or becomes a dead letter. The arguments are:

    * `servers`: gRPC addresses or a `Cluster`. If `odradek worker` runs your code, the default is the cluster that this
      command connects to.
    * `queue`: the name of the queue. The worker creates the queue if it is missing.
    * `handler`: a function that takes a `ConsumerRecord`. If the handler raises `Reject`, the message becomes a dead
      letter at once. Any other exception causes a retry. On a retry, the header `__odradek.errors.attempts` has the
      number of earlier attempts.
    * `topic` (the queue's name): the topic that the messages come from.
    * `retry`: a `RetryPolicy`. By default the worker uses the number of attempts and the retry delays that are set for
      the queue. A queue that the worker creates allows 5 attempts, with delays that start at 1 second.
    * `concurrency` (10): how many handlers run at the same time.
    * `ordered` (False): handle the messages with one key one after the other, across all workers. The worker creates an
      ordered queue, and `run` raises ValueError if the queue exists and is not ordered.
    * `max_length`, `max_bytes` (None): the limits of a queue that the worker creates, as in `Admin.create_queue`.
    * `attempt_timeout_ms` (None): the time after which an attempt counts as failed. An `async` handler is cancelled.
    * `key_deserializer`, `value_deserializer`: functions that convert bytes to an object, such as `json_as(Mail)`. A
      message that cannot be decoded becomes a dead letter without a retry.
    * `group_id`: a consumer group to use instead of a queue. The attributes `retry_topic` and `dead_letter_topic` then
      name the topics in which the worker stores records that await a retry, and records that it has given up on.
    * `waiting` (1000): with `group_id`, how many records may wait in memory for their retry.
    * `clock`, `random`: replacements for the system clock and the random number generator, for tests.

    `counts.done`, `counts.retried` and `counts.dead` count this worker's successes, retries and dead letters.

    A message never gets more attempts than the queue's `max_deliveries`, even if `retry.max_attempts` is higher. If you
    pass `retry` and the worker creates the queue, it sets `max_deliveries` to `retry.max_attempts` + 5. Normally, the
    worker itself gives up on a message after `max_attempts`. The queue's higher limit is a fallback for a message that
    crashes each worker before the worker can give up.

    A plain (not `async`) handler runs in a thread, which Python cannot stop. If such a handler exceeds
    `attempt_timeout_ms` by 3 seconds, the worker counts the attempt as failed. The thread keeps running, possibly
    alongside the retry. When the number of such stuck threads reaches `concurrency` + 100, `run` raises RuntimeError.

    If your handler uses asyncio, define it with `async def`. A plain function that uses asyncio fails because its
    thread has no event loop, and the worker then runs it again from the start on the event loop.

    A handler may start child processes, but a forked child cannot use gRPC. If the child needs gRPC, use the `spawn`
    start method of `multiprocessing`. The worker sets the environment variable `GRPC_ENABLE_FORK_SUPPORT=0`, which
    keeps gRPC from crashing forked children. gRPC reads this variable only at its first connection. So set the variable
    yourself if you do not use `odradek worker`, and another library connects with gRPC before the worker starts.
    """

    def __init__(
        self,
        servers: str | Log | None = None,
        topic: str | None = None,
        group_id: str | None = None,
        handler: Handler | None = None,
        *,
        queue: str | None = None,
        **settings: Unpack[WorkQueueSettings],
    ) -> None:
        if (
            not callable(handler)
            or (topic is None and group_id is not None)
            or (queue is None and group_id is None)
        ):
            raise TypeError(
                'a WorkQueue needs a queue and a function: WorkQueue(servers, queue="mails", handler=send)'
            )
        if queue is not None and queue == group_id:
            raise ValueError(
                f"a queue and a consumer group cannot share the name {queue}: choose another for the queue"
            )
        try:
            check_settings("WorkQueue", settings, WorkQueueSettings.__annotations__)
        except TypeError as error:  # only warn: earlier releases ignored unknown settings
            if queue is not None:
                raise
            log.warning("%s", error)
        _check(topic, group_id, settings)
        _check_rules(queue, group_id, settings)
        check_function("the handler", handler, "the record")
        self._log = Cluster() if servers is None else log_of(servers)
        self._topic = topic or ""
        self._group_id = group_id or ""
        self._handler: Handler = handler
        self._decode = decoder_of(settings)
        self._retry = policy_of("retry", settings.get("retry"))
        self._attempt_timeout_ms = settings.get("attempt_timeout_ms")
        # An IdempotentHandler is taken apart: the time limit and child processes are for the handler that it wraps.
        self._once = handler if type(handler) is IdempotentHandler else None
        self._handle: Handle = self._handle_here
        self._clock = clock_of(settings.get("clock"))
        self._random = settings.get("random") or Random()
        concurrency = settings.get("concurrency", _DEFAULT_CONCURRENCY)
        self.retry_topic = dead_letters.retry_topic(self._topic, self._group_id) if group_id else ""
        self.dead_letter_topic = dead_letters.dead_letter_topic(self._topic) if group_id else ""
        """The topics of a consumer group's failures. Both are empty without a `group_id`."""
        self.counts = WorkCounts()
        self._runner = HandlerRunner(concurrency)
        self._slots = asyncio.Semaphore(concurrency)
        self._ready = asyncio.Event()
        self._stopping = asyncio.Event()
        self._leaving = asyncio.Event()
        """Set at a rebalance or at `stop`, to wake the retries that wait in memory for their due time."""
        self._newest_retried: dict[TopicPartition, int] = {}
        self._abandoned_max = concurrency + _ABANDONED_MAX
        self._fatal: BaseException | None = None
        """What `run` raises when the handlers that run have finished."""
        self._writer: Writer | None = None
        self._plan = None if queue is None else _plan_of(queue, topic, group_id, settings)
        self._lanes = [self._main_lane(concurrency)]
        if group_id is not None:
            self._lanes.append(self._retry_lane(settings.get("waiting", _DEFAULT_WAITING)))

    def _main_lane(self, concurrency: int) -> Service:
        if self._plan is None:
            reading: ConsumerSettings = {"topics": (self._topic,), "group_id": self._group_id}
            return WorkerLane(self._log, self._on_fresh, concurrency, reading)
        if not isinstance(self._log, Cluster):
            raise TypeError(f"queue= needs addresses or a Cluster, not {type(self._log).__name__}")
        return QueueLane(
            self._log, replace(self._plan, concurrency=concurrency), self._on_message, self.counts
        )

    def _retry_lane(self, waiting: int) -> WorkerLane:
        # Retries have their own group, so that those that wait do not delay a rebalance of the main topic.
        reading: ConsumerSettings = {
            "topics": (self.retry_topic,),
            "group_id": f"{self._group_id}.retry",
            "on_revoked": self._on_revoked,
        }
        return WorkerLane(self._log, self._on_retry, waiting, reading, window_bytes=_WAITING_BYTES)

    async def run(self) -> None:
        """Handle messages until you call `stop`. Raises OdradekError if reading fails, or a retry or dead letter cannot
        be written."""
        disable_grpc_fork_handlers()
        try:
            if self.retry_topic:
                await self._create_topics()
            async with self._log.writer() as self._writer, running(*self._lanes):
                self._ready.set()
                await self._stopping.wait()
        finally:
            self._ready.set()
        if self._fatal is not None:
            raise self._fatal

    async def ready(self) -> None:
        """Wait until the worker is receiving messages, or has stopped."""
        await self._ready.wait()

    @from_any_handler
    def stop(self) -> None:
        """Take no new messages. `run` returns when the running handlers have finished."""
        self._ready.set()
        self._stopping.set()
        self._leaving.set()
        for lane in self._lanes:
            lane.stop()

    def _stop_with(self, error: BaseException) -> None:
        self._fatal = self._fatal or error
        self.stop()

    async def _create_topics(self) -> None:
        try:
            partition_count = len(await self._log.bounds(self._topic))
        except UnknownTopicError:
            partition_count = None
        create = self._log.create_topic
        if isinstance(self._log, Cluster):  # another log has no replicas
            create = partial(self._log.create_topic, as_safe_as=self._topic)
        await create(self.retry_topic, partition_count=partition_count)
        await create(self.dead_letter_topic)

    def _on_revoked(self, _: object) -> None:
        if not self._stopping.is_set():
            self._leaving.set()
            self._leaving = asyncio.Event()

    async def _on_message(self, record: ConsumerRecord, attempts: int, retry: RetryPolicy) -> Failure | None:
        async with self._slots:
            return await self._attempt(record, attempts, retry)

    async def _on_fresh(self, record: ConsumerRecord) -> bool:
        async with self._slots:
            await self._attempt_or_put_aside(record, 0)
        return True

    async def _on_retry(self, record: ConsumerRecord) -> bool:
        assert self._writer is not None
        leaving, tp = self._leaving, record.topic_partition
        due_ms = number_of(record.headers, dead_letters.DUE) or 0
        if await sleep_unless(leaving, self._clock, due_ms):
            async with self._slots:
                if not leaving.is_set():
                    self._newest_retried[tp] = max(record.offset, self._newest_retried.get(tp, -1))
                    await self._attempt_or_put_aside(
                        dead_letters.as_first_read(record), dead_letters.attempts_of(record)
                    )
                    return True
        if self._stopping.is_set() and record.offset > self._newest_retried.get(tp, -1):
            return False
        # Publish the retry again: left unacknowledged, it would make the next worker repeat the finished records after
        # it.
        await self._writer.publish(record.topic, record.value, record.key, headers=record.headers)
        return True

    async def _attempt(self, record: ConsumerRecord, attempts: int, retry: RetryPolicy) -> Failure | None:
        """Run the handler for a record that has failed `attempts` times. Returns None if it succeeds."""
        try:
            unreadable = await self._handle(record)
        except StoreNotOpenError:  # stop the worker, or every record would become a dead letter
            raise
        except SystemExit as error:
            self._stop_with(error)
            return RuntimeError(f"the handler called sys.exit({error.code!r})"), 0
        except Exception as error:  # whatever a handler raises is a failed attempt
            if isinstance(error, ThreadTimeoutError) and len(abandoned) >= self._abandoned_max:
                text = "handlers hang in their threads: start the worker again, best with --processes"
                self._stop_with(RuntimeError(f"{len(abandoned)} {text}"))
            work = f"message {record.message_id}"
            return error, retry.on_failure(work, attempts + 1, error, self._random)
        if isinstance(unreadable, DeserializationError):
            why = unreadable.message.partition(": ")[2]
            log.error("message %s: %s, so it is a dead letter", record.message_id, why)
            return unreadable, None
        self.counts.done += 1
        return None

    async def _handle_here(self, record: ConsumerRecord) -> Exception | None:
        if self._once is None:
            return await self._decode_and_call(self._handler, record, self._attempt_timeout_ms)
        return await self._decode_and_call(
            partial(self._once.attempt, timeout_ms=self._attempt_timeout_ms), record
        )

    async def _decode_and_call(
        self, handler: Handler, record: ConsumerRecord, timeout_ms: int | None = None
    ) -> Exception | None:
        try:
            decoded = self._decode(record)
        except DeserializationError as error:
            return error
        await self._runner.call(handler, decoded, timeout_ms)
        return None

    async def _attempt_or_put_aside(self, record: ConsumerRecord, attempts: int) -> None:
        assert self._writer is not None
        if (failure := await self._attempt(record, attempts, self._retry)) is None:
            return
        error, delay_ms = failure
        due_ms = None if delay_ms is None else self._clock.now_ms() + delay_ms
        headers = dead_letters.failed_headers(record, self._group_id, attempts + 1, error, due_ms)
        topic = self.dead_letter_topic if due_ms is None else self.retry_topic
        await self._writer.publish(topic, record.value, record.key, headers=headers)
        if due_ms is None:
            self.counts.dead += 1
        else:
            self.counts.retried += 1


class SplitWorkQueue:
    """A `WorkQueue` under `odradek worker --processes`: the parent calls `delegate`, and its children `handle`."""

    def __init__(self, service: WorkQueue) -> None:
        self.service = service
        self.name = service._plan.queue if service._plan else service._topic
        self.runner = service._runner
        self.timeout_ms = service._attempt_timeout_ms

    @property
    def is_stopping(self) -> bool:
        return self.service._stopping.is_set()

    def delegate(self, handle: Handle, concurrency: int) -> None:
        """Pass the records to `handle`. The store of an `IdempotentHandler` stays here, for all children."""
        service, once = self.service, self.service._once

        async def handle_once(record: ConsumerRecord) -> Exception | None:
            async def handle_raw(_: ConsumerRecord) -> None:
                if (unreadable := await handle(record)) is not None:
                    raise unreadable

            assert once is not None
            return await service._decode_and_call(partial(once._once, handler=handle_raw), record)

        service._handle = handle if once is None else handle_once
        service._slots = asyncio.Semaphore(concurrency)
        service._lanes[0] = service._main_lane(concurrency)

    def set_credit(self, credit: int) -> None:
        if isinstance(lane := self.service._lanes[0], QueueLane):
            lane.set_credit(credit)

    async def handle(self, record: ConsumerRecord, counts: WorkCounts) -> Exception | None:
        """Decode and handle a record, as `Handle` says. The parent applies the time limit."""
        self.service.counts = counts
        return await self.service._decode_and_call((self.service._once or self.service)._handler, record)


def _plan_of(queue: str, topic: str | None, group_id: str | None, settings: WorkQueueSettings) -> QueuePlan:
    return QueuePlan(
        queue=queue,
        topic=topic,
        old_group=group_id,
        retry=settings.get("retry"),
        concurrency=settings.get("concurrency", _DEFAULT_CONCURRENCY),
        ordered=settings.get("ordered", False),
        max_length=settings.get("max_length"),
        max_bytes=settings.get("max_bytes"),
    )


def _check_rules(queue: str | None, group_id: str | None, settings: WorkQueueSettings) -> None:
    rules = checked_rules(
        ordered=settings.get("ordered"),
        max_length=settings.get("max_length"),
        max_bytes=settings.get("max_bytes"),
    )
    if rules.turned_on and queue is None:
        raise ValueError("ordered, max_length and max_bytes are rules of a queue: pass queue=")
    if settings.get("ordered") and group_id is not None:
        raise ValueError(
            f"the retries of group {group_id} have no order: drain them before you pass ordered=True"
        )


def _check(topic: str | None, group_id: str | None, settings: WorkQueueSettings) -> None:
    if topic or group_id is not None:
        check_topic("topic", topic)
    if group_id is not None:
        check_name("group_id", group_id)
    if topic and group_id:
        check_topic("the retry topic of this group_id,", dead_letters.retry_topic(topic, group_id))
    check_number("concurrency", settings.get("concurrency", 1), 1)
    check_number("waiting", settings.get("waiting", 1), 1)
    if (timeout_ms := settings.get("attempt_timeout_ms")) is not None:
        check_number("attempt_timeout_ms", timeout_ms, 1)
    check_like("random", settings.get("random") or Random(), "random.Random()", "random")
