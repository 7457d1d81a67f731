"""The loop of a `WorkQueue` on a queue of the cluster: joins or creates it, and settles each message.

The credit is the number of handlers, so no message waits in a busy worker while another worker is idle. The next
message comes while the accept of the last one is being stored.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final

from odradek.client.admin.queue_replicas import warning_of_one_replica
from odradek.client.errors import (
    AccessDeniedError,
    DeserializationError,
    InvalidRequestError,
    UnknownGroupError,
)
from odradek.client.patterns.header_fields import field, without
from odradek.client.patterns.log_access import Cluster
from odradek.client.patterns.retry_policy import RetryPolicy
from odradek.client.patterns.service import first_of
from odradek.client.patterns.worker.attempts import Attempts
from odradek.client.patterns.worker.dead_letters import ATTEMPTS
from odradek.client.patterns.worker.delivery_limit import limit_for, raise_default_limit
from odradek.client.patterns.worker.handlers import error_text
from odradek.client.patterns.worker.refusal import WrongQueueError
from odradek.client.patterns.worker.takeover import GroupTakeover
from odradek.client.queue_descriptions import skipped_text
from odradek.client.records import ConsumerRecord, QueueMessage, check_int

if TYPE_CHECKING:
    from odradek.client.consumer.queue_consumer import JoinedQueue, QueueConsumer

_RENEW_MS: Final = 365 * 24 * 3_600_000
_CONCURRENCY_MAX: Final = 10_000
_PENDING_ACCEPTS_MAX: Final = 100
_ACCEPT_LINGER_MS: Final = 5

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class QueuePlan:
    """The queue of a worker. `old_group` is the consumer group whose work a new queue takes over."""

    queue: str
    topic: str | None
    old_group: str | None
    retry: RetryPolicy | None
    concurrency: int
    ordered: bool = False
    max_length: int | None = None
    max_bytes: int | None = None


class QueueLane:
    """Makes an attempt at each message of a queue, and accepts, releases or rejects the message."""

    def __init__(self, cluster: Cluster, plan: QueuePlan, attempts: Attempts) -> None:
        check_int("concurrency", plan.concurrency, 1, _CONCURRENCY_MAX)
        self._cluster = cluster
        self._plan = plan
        self._attempts = attempts
        self._takeover: GroupTakeover | None = None
        if plan.old_group is not None:
            assert plan.topic is not None, plan
            self._takeover = GroupTakeover(cluster, plan.queue, plan.topic, plan.old_group)
        self._credit = plan.concurrency
        self._consumer = self._new_consumer()  # raises for wrong settings
        self._retry = RetryPolicy()
        self._has_own_backoff = True
        self._ready = asyncio.Event()
        self._stopping = asyncio.Event()

    async def run(self) -> None:
        has_created = False
        while True:
            try:
                return await self._consume()
            except UnknownGroupError:
                has_existed = has_created or (self._ready.is_set() and not self._stopping.is_set())
                if has_existed and not self._consumer._is_cluster_new:
                    raise  # it was deleted: do not repeat the whole topic
            # Not before: a user who may only read can work on a queue that exists.
            has_created = await self._create()
            if not has_created:
                return None
            self._consumer = self._new_consumer()

    async def ready(self) -> None:
        await self._ready.wait()

    def stop(self) -> None:
        self._stopping.set()
        self._ready.set()
        self._consumer.stop()

    def set_credit(self, credit: int) -> None:
        self._credit = credit
        self._consumer._set_credit(credit)

    def _new_consumer(self) -> QueueConsumer:
        consumer = self._cluster.queue_consumer(self._plan.queue, self._plan.concurrency, _RENEW_MS)
        consumer._set_credit(self._credit)
        consumer._pipeline(_PENDING_ACCEPTS_MAX, _ACCEPT_LINGER_MS)
        return consumer

    async def _consume(self) -> None:
        if self._stopping.is_set():
            return
        try:
            async with self._consumer as consumer:
                if (joined := await consumer.joined()) is None:
                    return
                await self._check_start(joined)
                await self._check_order()
                self._adopt(await self._with_enough_deliveries(joined))
                self._ready.set()
                async with asyncio.TaskGroup() as group:
                    telling = group.create_task(self._tell_when_drained())
                    async for message in consumer:
                        if (now := consumer.joined_nowait() or joined) is not joined:
                            self._adopt(joined := now)
                        group.create_task(self._work(consumer, message))
                    telling.cancel()
        except BaseExceptionGroup as failed:
            raise first_of(failed) from None

    async def _with_enough_deliveries(self, joined: JoinedQueue) -> JoinedQueue:
        """Raise the queue's default limit of deliveries if the program's policy needs more. Returns its settings."""
        retry = self._plan.retry
        if retry is None or retry.max_attempts <= joined.max_deliveries:
            return joined
        if not await raise_default_limit(self._cluster, self._plan.queue, retry):
            return joined
        return joined._replace(max_deliveries=limit_for(retry))

    def _adopt(self, joined: JoinedQueue) -> None:
        """Choose the retry policy: the program's within the queue's limit, else the queue's."""
        plan = self._plan
        self._retry = plan.retry or RetryPolicy(joined.max_deliveries)
        self._has_own_backoff = plan.retry is not None or not joined.backoff_ms
        if not self._has_own_backoff:
            # Only for the log: the node computes the back-off.
            first_ms = min(joined.backoff_ms, joined.backoff_max_ms)
            self._retry = RetryPolicy(joined.max_deliveries, first_ms, 2, joined.backoff_max_ms, 0)
        if self._retry.max_attempts > joined.max_deliveries:
            log.warning(
                "queue %s delivers a message at most %d times, so max_attempts=%d is not reached: raise the limit with "
                "`odradek queue create %s --max-deliveries %d`",
                plan.queue,
                joined.max_deliveries,
                self._retry.max_attempts,
                plan.queue,
                limit_for(self._retry),
            )
            self._retry = replace(self._retry, max_attempts=joined.max_deliveries)

    async def _check_start(self, joined: JoinedQueue) -> None:
        """Refuse a queue on another topic, or one that cannot take over from the old group."""
        plan = self._plan
        if plan.topic is not None and plan.topic not in joined.topics:
            raise WrongQueueError(
                f"queue {plan.queue} reads {', '.join(joined.topics)}, and not topic {plan.topic}"
            )
        if self._takeover is not None:
            await self._takeover.check_start()

    async def _check_order(self) -> None:
        """Refuse a queue without the order that the handler relies on."""
        if not self._plan.ordered:
            return
        name = self._plan.queue
        async with self._cluster.admin() as admin:
            queue = await admin.describe_queue(name)
        if not queue.ordered:
            raise WrongQueueError(f"queue {name} is not ordered: run `odradek queue create {name} --ordered`")

    async def _tell_when_drained(self) -> None:
        if self._takeover is not None:
            await self._takeover.tell_when_drained()

    async def _work(self, consumer: QueueConsumer, message: QueueMessage) -> None:
        failed = message.delivery_count - 1
        headers = without(message.headers, (ATTEMPTS,))
        record = ConsumerRecord(*message[:6], (*headers, field(ATTEMPTS, failed)) if failed else headers)
        async with self._attempts.slots:
            failure = await self._attempts.make(record, failed, self._retry)
        if failure is None:
            consumer.accept_nowait(message)
            return
        error, delay_ms = failure
        if delay_ms is None:
            cause = error.__cause__ if isinstance(error, DeserializationError) else None
            reason = f"unreadable: {error_text(cause)}" if cause else error_text(error)
            if await consumer.reject(message, reason):
                self._attempts.counts.dead += 1
            return
        delay = delay_ms / 1000 if self._has_own_backoff else None
        with suppress(InvalidRequestError):  # the delay is too long, which is logged; the message comes again
            if await consumer.release(message, delay=delay, reason=error_text(error)):
                self._attempts.counts.retried += 1

    async def _create(self) -> bool:
        """Create the queue. Returns False if the worker was stopped first."""
        plan = self._plan
        topic, retry = plan.topic or plan.queue, plan.retry or RetryPolicy()
        settings: dict[str, Any] = {
            "backoff_ms": min(retry.first_delay_ms, retry.max_delay_ms),
            "backoff_max_ms": retry.max_delay_ms,
            # Unlike `start`, this gives way to the end of a deleted queue.
            "configs": {"share.auto.offset.reset": "earliest"},
            # Never False, which would undo the order that a concurrent call has set.
            "ordered": plan.ordered or None,
            "max_length": plan.max_length,
            "max_bytes": plan.max_bytes,
        }
        if plan.retry is not None:
            settings["max_deliveries"] = limit_for(retry)
        async with self._cluster.admin() as admin:
            if self._takeover is not None:
                await self._takeover.wait_until_empty(admin, self._stopping)
                if self._stopping.is_set():
                    return False
                settings["start"] = "earliest"
                settings["start_offsets"] = await self._takeover.start_offsets(admin)
            try:
                created = await admin.create_queue(plan.queue, topic=topic, **settings)
            except AccessDeniedError as error:
                error.message = (
                    f"there is no queue {plan.queue}, and this user may not create it: {error.message}"
                )
                raise
            if warning := await warning_of_one_replica(admin, topic):
                log.warning("%s", warning)
        log.info("queue %s was created on topic %s", plan.queue, topic)
        if created.skipped and plan.old_group is None:
            log.warning("%s", skipped_text(plan.queue, created))
        return True
