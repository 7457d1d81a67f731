"""The retries and dead letters of a `WorkQueue` on a consumer group.

A record that failed goes to the retry topic `<topic>.<group>.retry`, with the number of attempts and the time of the
next one, and every worker reads that topic too. Records that are not due wait in memory, up to `waiting` and 50 MB per
worker; with more of them, delays get longer. At a rebalance the worker writes them to the retry topic again. Dead
letters go to `<topic>.dlq` with the reason in their headers (`dead_letters`), and `redrive` sends them back.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.client.errors import UnknownTopicError
from odradek.client.patterns.clock import Clock, sleep_unless
from odradek.client.patterns.header_fields import number_of
from odradek.client.patterns.log_access import Cluster, Log, Writer
from odradek.client.patterns.retry_policy import RetryPolicy
from odradek.client.patterns.worker import dead_letters
from odradek.client.patterns.worker.attempts import Attempts
from odradek.client.patterns.worker.worker_lane import WorkerLane
from odradek.client.records import ConsumerRecord, TopicPartition

if TYPE_CHECKING:
    from odradek.client.consumer.consumer import ConsumerSettings

_WAITING_BYTES: Final = 50_000_000


class GroupPlan(NamedTuple):
    """The consumer group of a worker. `waiting` is how many retries may wait in memory."""

    topic: str
    group_id: str
    retry: RetryPolicy
    waiting: int
    clock: Clock


class RetryLane:
    """Reads a group's retry topic, and writes the failures of the group's records. It runs inside `writing`."""

    def __init__(self, log: Log, plan: GroupPlan, attempts: Attempts) -> None:
        self._log = log
        self._plan = plan
        self._attempts = attempts
        self._retry_topic = dead_letters.retry_topic(plan.topic, plan.group_id)
        self._dead_letter_topic = dead_letters.dead_letter_topic(plan.topic)
        self._writer: Writer | None = None
        self._newest_retried: dict[TopicPartition, int] = {}
        self._is_stopping = False
        self._leaving = asyncio.Event()
        """Set at a rebalance or at `stop`, to wake the retries that wait in memory for their due time."""
        # Retries have their own group, so that those that wait do not delay a rebalance of the main topic.
        reading: ConsumerSettings = {
            "topics": (self._retry_topic,),
            "group_id": f"{plan.group_id}.retry",
            "on_revoked": self._on_revoked,
        }
        self._lane = WorkerLane(log, self._on_retry, plan.waiting, reading, window_bytes=_WAITING_BYTES)

    def fresh_lane(self, concurrency: int) -> WorkerLane:
        """Return a lane for the group's own topic, whose failures come here."""
        reading: ConsumerSettings = {"topics": (self._plan.topic,), "group_id": self._plan.group_id}
        return WorkerLane(self._log, self._on_fresh, concurrency, reading)

    @asynccontextmanager
    async def writing(self) -> AsyncIterator[None]:
        """Create the two topics, and keep a writer open for them."""
        await self._create_topics()
        async with self._log.writer() as self._writer:
            yield

    async def run(self) -> None:
        await self._lane.run()

    async def ready(self) -> None:
        await self._lane.ready()

    def stop(self) -> None:
        self._is_stopping = True
        self._leaving.set()
        self._lane.stop()

    async def _create_topics(self) -> None:
        try:
            partition_count = len(await self._log.bounds(self._plan.topic))
        except UnknownTopicError:
            partition_count = None
        create = self._log.create_topic
        if isinstance(self._log, Cluster):  # another log has no replicas
            create = partial(self._log.create_topic, as_safe_as=self._plan.topic)
        await create(self._retry_topic, partition_count=partition_count)
        await create(self._dead_letter_topic)

    def _on_revoked(self, _: object) -> None:
        if not self._is_stopping:
            self._leaving.set()
            self._leaving = asyncio.Event()

    async def _on_fresh(self, record: ConsumerRecord) -> bool:
        async with self._attempts.slots:
            await self._attempt_or_put_aside(record, 0)
        return True

    async def _on_retry(self, record: ConsumerRecord) -> bool:
        assert self._writer is not None
        leaving = self._leaving
        tp = record.topic_partition
        due_ms = number_of(record.headers, dead_letters.DUE) or 0
        if await sleep_unless(leaving, self._plan.clock, due_ms):
            async with self._attempts.slots:
                if not leaving.is_set():
                    self._newest_retried[tp] = max(record.offset, self._newest_retried.get(tp, -1))
                    original = dead_letters.as_first_read(record)
                    await self._attempt_or_put_aside(original, dead_letters.attempts_of(record))
                    return True
        if self._is_stopping and record.offset > self._newest_retried.get(tp, -1):
            return False
        # Publish the retry again: left unacknowledged, it would make the next worker repeat the finished records after
        # it.
        await self._writer.publish(record.topic, record.value, record.key, headers=record.headers)
        return True

    async def _attempt_or_put_aside(self, record: ConsumerRecord, failed: int) -> None:
        assert self._writer is not None
        failure = await self._attempts.make(record, failed, self._plan.retry)
        if failure is None:
            return
        due_ms = None if failure.delay_ms is None else self._plan.clock.now_ms() + failure.delay_ms
        headers = dead_letters.failed_headers(record, self._plan.group_id, failed + 1, failure.error, due_ms)
        topic = self._dead_letter_topic if due_ms is None else self._retry_topic
        await self._writer.publish(topic, record.value, record.key, headers=headers)
        if due_ms is None:
            self._attempts.counts.dead += 1
        else:
            self._attempts.counts.retried += 1
