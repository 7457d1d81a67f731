"""Appends batches to the partitions that this process leads, without a request or a task.

It is the fast path of Produce (`dataplane/produce_runs`) without the socket. So it leaves the same cases to the
handler of Produce: a log that is not open or not ready, a lapsed lease, and a batch that takes long.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from odradek.common.clock import perf_counter_ns
from odradek.node.dataplane.produce import ProduceService
from odradek.node.dataplane.produce_runs import ProduceRuns
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.replicas import ACKS_ALL, Replicas
from odradek.node.queues.publishing.batch import CopyBatch, OnAnswer
from odradek.node.runtime.metrics import Traffic
from odradek.proto.kafka.errors import ErrorCode
from odradek.storage.validation.batch_validator import LARGE_BYTES

_PRODUCE_VERSION: Final = 12


class LocalAppender:
    """Appends batches to the logs that this process leads."""

    def __init__(self, runs: ProduceRuns, replicas: Replicas) -> None:
        self._runs = runs
        self._replicas = replicas

    def append(self, batch: CopyBatch, timeout_s: float, on_answer: OnAnswer) -> bool:
        """Begin an attempt, which may be answered at once. False if the batch needs the handler of Produce."""
        if batch.size > LARGE_BYTES:  # known to take long before it is encoded
            return False
        key = (batch.to.topic, batch.to.partition)
        terms = (ACKS_ALL, int(timeout_s * 1000))
        run = self._runs.open_run(key, terms, _PRODUCE_VERSION, is_collected=False)
        if run is None:
            return False
        records = batch.encode()
        if run.produce.takes_long(run.partition, records):
            return False
        run.batches.append(records)
        attempt = _LocalAttempt(batch, on_answer, run.produce, self._replicas.traffic)
        is_final = run.produce.append(deque([run]), self._replicas.is_lease_held, attempt) is not None
        if is_final:
            attempt.end(run.result.error, run.result.error_message or "")
        return True

    def end_turn(self) -> None:
        """Answer the followers' fetches before the sync here begins, because their syncs end later."""
        self._replicas.wake_fetches()


class _LocalAttempt:
    """A `WaitingProduce` that waits for the high watermark. The partition still calls one that has expired."""

    __slots__ = ("_batch", "_began_ns", "_on_answer", "_produce", "_traffic")

    def __init__(
        self, batch: CopyBatch, on_answer: OnAnswer, produce: ProduceService, traffic: Traffic
    ) -> None:
        self._batch: CopyBatch | None = batch
        self._on_answer = on_answer
        self._produce = produce
        self._traffic = traffic
        self._began_ns = perf_counter_ns()

    def on_passed(self, partition: LocalPartition) -> None:
        self.end(ErrorCode.NONE)

    def on_failed(self, partition: LocalPartition, error: ErrorCode) -> None:
        self.end(error)

    def expire(self) -> None:
        self.end(ErrorCode.REQUEST_TIMED_OUT)

    def end(self, error: ErrorCode, reason: str = "") -> None:
        batch = self._batch
        if batch is None:
            return
        self._batch = None
        self._produce.finish(self)
        self._on_answer(batch, error, reason)
        self._traffic.count_produce(self._began_ns)
