"""The producer's I/O: sends the Produce, Metadata and InitProducerId calls.

After each event and deadline the sender runs one step: a callback that starts the calls which the record accumulator
and the metadata cache have ready. Every call is a task that reports its outcome and schedules the next step."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any, Final

from odradek.client.connection.cluster import ClusterConnection
from odradek.client.connection.node_link import TOO_OLD
from odradek.client.connection.rpc import rpc_of
from odradek.client.errors import AccessDeniedError, InvalidRecordError, OdradekError, from_proto, from_reason
from odradek.client.outgoing.encoding import BatchIdentity
from odradek.client.producer.accumulator import ProduceCall, RecordAccumulator
from odradek.client.producer.batches import ProducerBatch
from odradek.client.producer.metadata import ProducerMetadata
from odradek.client.producer.queue_topics import METADATA, QueueTopics
from odradek.client.producer.slow_calls import CallInFlight, SlowCalls
from odradek.client.runtime.event_loop import steady_ms
from odradek.v1 import log_service_pb2 as pb
from odradek.v1 import record_pb2

PRODUCE: Final = rpc_of(pb.ProduceRequest)
INIT_PRODUCER_ID: Final = rpc_of(pb.InitProducerIdRequest)

REQUEST_TIMEOUT_MS: Final = 10_000
"""The timeout of one Produce attempt. The retry finds out whether the batch was written."""
LOOK_UP_TIMEOUT_MS: Final = 5_000
_IDENTIFY_PAUSE_S: Final = 0.1
_OFF_LOOP_BYTES: Final = 32 * 1024
"""Batches that are compressed and larger than this are encoded in a thread."""

log = logging.getLogger(__name__)


class Sender:
    """Runs a producer's calls on the current event loop, and calls `on_progress` after each outcome."""

    def __init__(
        self,
        connection: ClusterConnection,
        accumulator: RecordAccumulator,
        cluster: ProducerMetadata,
        *,
        acks: record_pb2.Acks,
        codec: int,
        on_progress: Callable[[], None],
        transactional_id: str = "",
        queues: QueueTopics | None = None,
    ) -> None:
        self._connection = connection
        self._accumulator = accumulator
        self._cluster = cluster
        self._slow_calls = SlowCalls(cluster, connection.avoid)
        self._queues = queues
        self._acks = acks
        self._codec = codec
        self._transactional_id = transactional_id
        self._on_progress = on_progress
        self._loop = asyncio.get_running_loop()
        self._tasks: set[asyncio.Task[None]] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._cluster_id = ""
        """The cluster that has given the producer id and the metadata."""
        self._is_scheduled = False
        self._is_identifying = False
        self._is_closed = False
        self.failure: OdradekError | None = None
        """The error of a bug in this client, after which the sender has stopped."""

    def wake(self) -> None:
        """Schedule a callback on the event loop that starts the calls which are due."""
        if not self._is_scheduled and not self._is_closed:
            self._is_scheduled = True
            self._loop.call_soon(self._on_due)

    async def close(self) -> None:
        """Start no further calls, and cancel those in flight."""
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _on_due(self) -> None:
        self._is_scheduled = False
        if self._is_closed:
            return
        try:
            self._step()
        except Exception as error:  # a bug, which the event loop would only log
            self._crash(error)

    def _step(self) -> None:
        now_ms = steady_ms()
        freed = self._accumulator.freed_bytes
        self._accumulator.unreachable = self._connection.explain()
        self.notice_replacement()
        for call in self._accumulator.drain(now_ms):
            self._start(call, now_ms)
        self._slow_calls.check(now_ms)
        topics = self._cluster.due(now_ms)
        if topics:
            self._spawn(self._look_up(topics))
        if self._accumulator.wants_identity and not self._is_identifying:
            self._is_identifying = True
            self._spawn(self._identify())
        self._set_timer(now_ms)
        if self._accumulator.freed_bytes != freed:
            self._on_progress()

    def _start(self, call: ProduceCall, now_ms: int) -> None:
        sent = CallInFlight(call, self._cluster.address_of(call.node_id), now_ms)
        self._slow_calls.add(sent)
        self._spawn(self._produce(sent, self._cluster_id))

    def notice_replacement(self) -> None:
        """Forget what the cluster has said, if another one has replaced it."""
        if self._connection.is_replaced(self._cluster_id):
            self._cluster.forget_topics()
            self._accumulator.on_cluster_replaced(self._connection.cluster_id)
        self._cluster_id = self._connection.cluster_id

    def _set_timer(self, now_ms: int) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        deadlines = [
            self._accumulator.next_deadline(now_ms),
            self._cluster.next_deadline(),
            self._slow_calls.next_deadline(),
        ]
        known = [deadline for deadline in deadlines if deadline is not None]
        if known:
            # Add 1 ms: deadlines are in whole ms, and a timer that fired slightly early would find nothing due.
            wait_ms = max(0, min(known) - now_ms) + 1
            self._timer = self._loop.call_later(wait_ms / 1000, self._on_due)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._on_task_done)

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (error := task.exception()) is not None:
            self._crash(error)
        self._on_progress()
        self.wake()

    def _crash(self, error: BaseException) -> None:
        """Stop after a bug in this client, and fail all records, so that no caller waits forever."""
        self._is_closed = True
        self.failure = OdradekError("CLIENT_ERROR", repr(error))
        self.failure.__cause__ = error
        self._accumulator.fail_all(self.failure)
        self._loop.call_exception_handler({"message": "the producer failed", "exception": error})
        self._on_progress()

    async def _produce(self, sent: CallInFlight, cluster_id: str) -> None:
        batches = sent.call.batches
        outcomes: list[OdradekError | pb.ProducedPartition]
        try:
            request = pb.ProduceRequest(
                acks=self._acks,
                transactional_id=self._transactional_id,
                can_divide=not self._transactional_id,
            )
            for batch in batches:
                request.partitions.add(
                    topic=batch.queue.topic,
                    partition=batch.queue.partition,
                    record_batch=await self._encode(batch),
                    needs_queue=self._queues is not None and self._queues.is_needed_by(batch),
                )
            response = await self._call_leader(sent, request, cluster_id)
            outcomes = list(response.partitions)
            if len(outcomes) != len(batches):
                text = f"the node answered {len(batches)} batches with {len(outcomes)} outcomes"
                outcomes = [OdradekError("INTERNAL", text, status="INTERNAL")] * len(batches)
        except OdradekError as error:
            outcomes = [error] * len(batches)
        except Exception as error:  # fail only these batches: other partitions continue
            ours = OdradekError("CLIENT_ERROR", repr(error))
            ours.__cause__ = error
            outcomes = [ours] * len(batches)
        self._slow_calls.discard(sent)
        self._accumulator.on_call_ended(sent.call.node_id)
        now_ms = steady_ms()
        for batch, outcome in zip(batches, outcomes, strict=True):
            if isinstance(outcome, OdradekError):
                self._accumulator.on_failure(batch, outcome, now_ms)
            elif outcome.HasField("error"):
                self._refused(batch, outcome, now_ms)
            else:
                self._accumulator.on_success(batch, outcome.base_offset, outcome.log_append_time_ms)

    async def _call_leader(
        self, sent: CallInFlight, request: pb.ProduceRequest, cluster_id: str
    ) -> pb.ProduceResponse:
        call = sent.call
        try:
            async with asyncio.timeout(None) as limit:
                sent.abandon = partial(limit.reschedule, 0)
                return await self._connection.call_leader(
                    call.node_id,
                    sent.address,
                    PRODUCE,
                    request,
                    timeout_ms=min(REQUEST_TIMEOUT_MS, call.timeout_ms),
                    cluster_id=cluster_id,
                )
        except TimeoutError:
            text = f"node {call.node_id} was replaced as leader before it answered"
            raise from_reason("NOT_LEADER_OR_FOLLOWER", text) from None

    async def _encode(self, batch: ProducerBatch) -> bytes:
        if self._codec and batch.size > _OFF_LOOP_BYTES and batch.encoded is None:
            with suppress(RuntimeError):  # executors take no work after the main thread has ended
                return await self._loop.run_in_executor(None, batch.encode, self._codec)
        return batch.encode(self._codec)

    def _refused(self, batch: ProducerBatch, outcome: pb.ProducedPartition, now_ms: int) -> None:
        error = from_proto(outcome.error)
        if outcome.fitting_records and not batch.is_unknown:
            self._accumulator.on_partly_refused(batch, outcome.fitting_records, error)
            return
        if outcome.invalid_records and not batch.is_unknown:
            errors: dict[int, OdradekError] = {
                one.index: InvalidRecordError(error.reason, one.message, error.code)
                for one in outcome.invalid_records
            }
            self._accumulator.on_invalid_records(batch, errors)
            return
        self._accumulator.on_failure(batch, error, now_ms)
        if outcome.HasField("leader"):
            where = (batch.queue.topic, batch.queue.partition)
            if self._cluster.on_hint(*where, outcome.leader.node_id, outcome.leader.leader_epoch):
                self._accumulator.on_moved([where])

    async def _look_up(self, topics: tuple[str, ...]) -> None:
        request = pb.MetadataRequest(topics=topics, create_topics=self._cluster.may_create)
        try:
            response = await self._connection.call(METADATA, request, timeout_ms=LOOK_UP_TIMEOUT_MS)
        except OdradekError as error:
            if isinstance(error, AccessDeniedError) or error.reason == TOO_OLD:
                self._accumulator.on_denied(error)
            elif (
                self._cluster.last_error is None and error.reason != "UNAVAILABLE"
            ):  # `ClusterConnection` logs that
                names, addresses = ", ".join(topics), ", ".join(self._connection.addresses)
                log.warning("looking up topic %s at %s failed, retrying: %s", names, addresses, error)
            self._cluster.on_failed(steady_ms(), error)
            return
        now_ms = steady_ms()
        self.notice_replacement()
        update = self._cluster.on_metadata(response, now_ms)
        self._connection.learn(self._cluster.addresses.values())
        self._accumulator.on_topics(update.known, update.refused, now_ms)
        self._accumulator.on_moved(update.moved)
        if not update.moved:
            # This node may have old metadata: ask another one next time.
            self._connection.avoid(self._connection.preferred)

    async def _identify(self) -> None:
        try:
            while self._accumulator.wants_identity:
                try:
                    answer = await self._connection.call(
                        INIT_PRODUCER_ID, pb.InitProducerIdRequest(), timeout_ms=LOOK_UP_TIMEOUT_MS
                    )
                    self.notice_replacement()
                    self._accumulator.on_identity(BatchIdentity(answer.producer_id, answer.producer_epoch))
                except AccessDeniedError as error:
                    self._accumulator.on_denied(error)
                    return
                except OdradekError:
                    await asyncio.sleep(_IDENTIFY_PAUSE_S)
        finally:
            self._is_identifying = False
