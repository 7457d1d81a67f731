"""A work queue: many workers, one worker for each record, retries, and dead letters.

When: independent tasks (emails, thumbnails, webhooks) that may fail now and succeed later. If the records of a key must
be handled in order, pass `queue=` and `ordered=True`.

How, with `queue=`: the cluster keeps the state of each record in a share group, which the first worker creates. Any
number of workers each take up to `concurrency` records, whose locks are renewed while their handlers run. If the
handler raises, the worker releases the record with a delay. After the last attempt, or at once if the handler raises
`Reject`, the record is a dead letter of the queue. `odradek queue redrive` makes such records ready again.

How, with `topic` and `group_id`: the workers are a consumer group, so more workers than partitions do not help. A
record that failed goes to a retry topic, and in the end to `<topic>.dlq` (`retry_lane`). With all three arguments, the
queue takes over from the consumer group (`takeover`).

Guaranteed: every record is handled at least once, or is a dead letter. It is acknowledged only after it was handled, or
after its retry or dead letter was written. `stop` waits for the handlers that run.

Not guaranteed: exactly once (a record is handled again if its worker dies or is cut off, and with a consumer group also
if a node dies or a rebalance exceeds `rebalance_timeout_ms`; see `IdempotentHandler`). Order, unless the queue is
ordered. Dead letters stay until they are redriven, unless their topic has a retention. A queue counts an attempt that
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
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any, Final, TypeAlias, TypedDict, Unpack

from odradek.client.admin.queue_rules import check_rules
from odradek.client.patterns.argument_checks import (
    check_function,
    check_like,
    check_name,
    check_number,
    check_topic,
)
from odradek.client.patterns.clock import Clock, clock_of
from odradek.client.patterns.log_access import Cluster, Log, log_of
from odradek.client.patterns.retry_policy import RetryPolicy, policy_of
from odradek.client.patterns.runs import ServiceRuns
from odradek.client.patterns.service import Service, running
from odradek.client.patterns.worker import dead_letters
from odradek.client.patterns.worker.attempts import Attempts, Handle, RecordHandler, WorkCounts, inner_handler
from odradek.client.patterns.worker.handlers import (
    HandlerRunner,
    from_any_handler,
    is_async,
)
from odradek.client.patterns.worker.middleware import Middleware, WorkMessage, checked_middleware
from odradek.client.patterns.worker.queue_lane import QueueLane, QueuePlan
from odradek.client.patterns.worker.retry_lane import GroupPlan, RetryLane
from odradek.client.records import ConsumerRecord, check_settings
from odradek.client.runtime.forking import disable_grpc_fork_handlers
from odradek.client.serializers import decoder_of

log = logging.getLogger(__name__)

Handler: TypeAlias = Callable[[WorkMessage], Awaitable[None] | None]
_DEFAULT_CONCURRENCY: Final = 10
_DEFAULT_WAITING: Final = 1_000


class WorkQueueSettings(TypedDict, total=False):
    """The types of the keyword arguments of `WorkQueue`, which explains each option."""

    retry: RetryPolicy
    concurrency: int
    ordered: bool
    max_length: int | None
    max_bytes: int | None
    waiting: int
    attempt_timeout_ms: int | None
    middleware: Sequence[Middleware]
    key_deserializer: Callable[[bytes], Any] | None
    value_deserializer: Callable[[bytes], Any] | None
    clock: Clock
    random: Random


class WorkQueue:
    """A worker that calls a handler for each message of a queue, with retries and a dead-letter queue.

    Each message is handled at least once, or becomes a dead letter. The arguments are:

    * `servers`: gRPC addresses or a `Cluster`. The default is the cluster of the `odradek` command, with the options of
      `odradek worker` if that runs your code.
    * `queue`: the name of the queue. The worker creates the queue if it is missing.
    * `handler`: a function that takes a `WorkMessage`, which is a `ConsumerRecord` with its `attempt`. If the handler
      raises `Reject`, the message becomes a dead letter at once. Any other exception causes a retry. On a retry, the
      header `__odradek.errors.attempts` has the number of earlier attempts.
    * `topic` (the queue's name): the topic that the messages come from.
    * `retry`: a `RetryPolicy`. By default the worker uses the number of attempts and the retry delays that are set for
      the queue. A queue that the worker creates allows 5 attempts, with delays that start at 1 second.
    * `concurrency` (10): how many handlers run at the same time.
    * `ordered` (False): handle the messages with one key one after the other, across all workers. The worker creates an
      ordered queue, and `run` raises ValueError if the queue exists and is not ordered.
    * `max_length`, `max_bytes` (None): the limits of a queue that the worker creates, as in `Admin.create_queue`.
    * `attempt_timeout_ms` (None): the time after which an attempt counts as failed. An `async` handler is cancelled.
    * `middleware`: a list of functions that take a `WorkMessage` and return a context manager. The worker enters them
      around each call of the handler, the first outermost, in the handler's thread, task or process.
    * `key_deserializer`, `value_deserializer`: functions that convert bytes to an object, such as `json_as(Mail)`. A
      message that cannot be decoded becomes a dead letter without a retry.
    * `group_id`: a consumer group to use instead of a queue. The attributes `retry_topic` and `dead_letter_topic` then
      name the topics in which the worker stores records that await a retry, and records that it has given up on.
    * `waiting` (1000): with `group_id`, how many records may wait in memory for their retry.
    * `clock`, `random`: replacements for the system clock and the random number generator, for tests.

    `counts.done`, `counts.retried` and `counts.dead` count the successes, retries and dead letters of the latest run.

    A message never gets more attempts than the queue's `max_deliveries`. If you pass `retry`, the worker sets that to
    `retry.max_attempts` + 5 in a queue that it creates, and in a queue whose limit is too low and still the default.
    A limit that has been set stays, and the worker warns if it is too low. Normally, the worker itself gives up on a
    message after `max_attempts`. The queue's higher limit is a fallback for a message that crashes each worker first.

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

    counts: WorkCounts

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
        check_settings("WorkQueue", settings, WorkQueueSettings.__annotations__)
        _check(topic, group_id, settings)
        _check_rules(queue, group_id, settings)
        check_function("the handler", handler, "the record")
        self._log = Cluster() if servers is None else log_of(servers)
        self._name = queue or topic or ""
        self._random = settings.get("random") or Random()
        self._queue_plan = None if queue is None else _plan_of(queue, topic, group_id, settings)
        self._group_plan = _group_plan_of(topic, group_id, settings)
        self._concurrency = settings.get("concurrency", _DEFAULT_CONCURRENCY)
        self._new_handler = partial(
            RecordHandler,
            handler,
            decoder_of(settings),
            timeout_ms=settings.get("attempt_timeout_ms"),
            queue=queue or str(group_id),
        )
        self._middleware = _middleware_of(handler, settings)
        self.retry_topic = dead_letters.retry_topic(topic, group_id) if topic and group_id else ""
        self.dead_letter_topic = dead_letters.dead_letter_topic(topic) if topic and group_id else ""
        """The topics of a consumer group's failures. Both are empty without a `group_id`."""
        self._runs = ServiceRuns(self._log, self._prepare)
        self._prepare()

    def _prepare(self) -> None:
        self._handler = self._new_handler(HandlerRunner(self._concurrency, middleware=self._middleware))
        self.counts = WorkCounts()
        self._ready = asyncio.Event()
        self._stopping = asyncio.Event()
        self._fatal: BaseException | None = None
        """What `run` raises when the handlers that run have finished."""
        self._build_lanes(self._handler.here, self._concurrency)

    def _build_lanes(self, handle: Handle, concurrency: int) -> None:
        """Make the lanes, which pass up to `concurrency` records at a time to `handle`."""
        attempts = Attempts(handle, concurrency, self.counts, self._random, self._stop_with)
        self._retries = None if self._group_plan is None else RetryLane(self._log, self._group_plan, attempts)
        self._lanes = [self._main_lane(attempts, concurrency)]
        if self._retries is not None:
            self._lanes.append(self._retries)

    def _main_lane(self, attempts: Attempts, concurrency: int) -> Service:
        if self._queue_plan is None:
            assert self._retries is not None
            return self._retries.fresh_lane(concurrency)
        if not isinstance(self._log, Cluster):
            raise TypeError(f"queue= needs addresses or a Cluster, not {type(self._log).__name__}")
        return QueueLane(self._log, replace(self._queue_plan, concurrency=concurrency), attempts)

    async def run(self) -> None:
        """Handle messages until you call `stop`. Raises OdradekError if reading fails, or a retry or dead letter cannot
        be written."""
        disable_grpc_fork_handlers()
        try:
            await self._runs.run(self._work)
        finally:
            self._ready.set()
        if self._fatal is not None:
            raise self._fatal

    async def _work(self) -> None:
        writing = nullcontext() if self._retries is None else self._retries.writing()
        async with writing, running(*self._lanes):
            self._ready.set()
            await self._stopping.wait()

    async def ready(self) -> None:
        """Wait until the worker is receiving messages, or has stopped."""
        await self._runs.before_ready()
        await self._ready.wait()

    @from_any_handler
    def stop(self) -> None:
        """Take no new messages. `run` returns when the running handlers have finished."""
        self._runs.before_stop()
        self._ready.set()
        self._stopping.set()
        for lane in self._lanes:
            lane.stop()

    def _stop_with(self, error: BaseException) -> None:
        self._fatal = self._fatal or error
        self.stop()


class SplitWorkQueue:
    """A `WorkQueue` under `odradek worker --processes`: the parent calls `delegate`, and its children `handle`."""

    def __init__(self, service: WorkQueue) -> None:
        self.service = service
        self.name = service._name
        self.runner = service._handler.runner
        self.queue_or_group = service._handler.queue
        self.timeout_ms = service._handler.timeout_ms
        self._child_part = service._handler.for_child()

    @property
    def is_stopping(self) -> bool:
        return self.service._stopping.is_set()

    def delegate(self, in_child: Handle, concurrency: int) -> None:
        """Have the worker, which does not run yet, pass its records to `in_child`."""
        self.service._build_lanes(partial(self.service._handler.through, in_child), concurrency)

    def set_credit(self, credit: int) -> None:
        if isinstance(lane := self.service._lanes[0], QueueLane):
            lane.set_credit(credit)

    async def handle(self, record: ConsumerRecord, attempt: int, counts: WorkCounts) -> Exception | None:
        """Decode and handle a record, as `Handle` says. The handler sees the parent's `counts`."""
        self.service.counts = counts
        return await self._child_part.here(record, attempt)


def _middleware_of(handler: Handler, settings: WorkQueueSettings) -> tuple[Middleware, ...]:
    middleware = checked_middleware(settings.get("middleware", ()), is_async(inner_handler(handler)))
    for one in middleware:
        check_function("a middleware", one, "the message")
    return middleware


def _group_plan_of(topic: str | None, group_id: str | None, settings: WorkQueueSettings) -> GroupPlan | None:
    # A worker on a queue also gets an error for a wrong policy or clock.
    retry = policy_of("retry", settings.get("retry"))
    clock = clock_of(settings.get("clock"))
    if topic is None or group_id is None:
        return None
    return GroupPlan(topic, group_id, retry, settings.get("waiting", _DEFAULT_WAITING), clock)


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
    ordered = settings.get("ordered")
    max_length, max_bytes = settings.get("max_length"), settings.get("max_bytes")
    check_rules(ordered=ordered, max_length=max_length, max_bytes=max_bytes)
    if (ordered or max_length or max_bytes) and queue is None:
        raise ValueError("ordered, max_length and max_bytes are rules of a queue: pass queue=")
    if ordered and group_id is not None:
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
