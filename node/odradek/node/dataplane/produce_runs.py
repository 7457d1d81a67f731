"""Appends the small batches that arrive for one partition in one turn of the event loop together, as a *run*.

A run has one check of lease and ISR, one write and one waiter, whichever connections its batches came from. Nothing is
remembered between turns, so new metadata applies at once. If a run fails, nothing of it is written, and each batch is
appended alone, by the same rules, to find its own result.

Invariant: the batches of a partition are appended in the order of their arrival. So the Produce handler calls
`append_all` before it appends anything.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from dataclasses import replace
from typing import Final, Protocol

from odradek.node.dataplane.produce import ProduceService, Records
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.replicas import Replicas
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.produce_frames import OFFSETS, Batch, PartitionKey
from odradek.storage.log.partition_log import AppendResult
from odradek.storage.validation.batch_validator import Rejected, Validated, takes_long, validate_steps

BATCHES_MAX: Final = 128
"""The most batches in a request of the fast path, and how many may wait for the end of the turn."""
_COMPRESSED_BYTES_MAX: Final = 64 * 1024
_VALIDATION_STEPS_MAX: Final = 4
_pack_offsets: Final = OFFSETS.pack_into

log = logging.getLogger(__name__)


class RunRequest(Protocol):
    """A Produce request whose batches are in runs. The runs write the offsets into its prepared response."""

    response: bytearray
    missing: int
    """How many of its batches have no result yet."""
    errors: dict[int, AppendResult] | None
    """The results of the batches that failed, by their position in `response`."""

    def on_done(self) -> None: ...


class Run:
    """The batches for one partition that are appended with one write, and acknowledged together."""

    __slots__ = ("batches", "checked", "partition", "produce", "requests", "result")

    result: AppendResult

    def __init__(self, produce: ProduceService, partition: LocalPartition) -> None:
        self.produce = produce
        self.partition = partition
        self.batches: list[Records] = []
        self.requests: list[tuple[RunRequest, int]] = []
        """For each batch: its request, and the position of its offsets in the response."""
        self.checked: Validated | Rejected | None = None
        """For a run of one batch: the result of its validation, if that was done in advance."""

    def on_passed(self, partition: LocalPartition) -> None:
        if self.produce.finish(self):
            self.answer()

    def on_failed(self, partition: LocalPartition, error: ErrorCode) -> None:
        if self.produce.finish(self):
            self.result = replace(self.result, error=error)
            self.answer()

    def expire(self) -> None:
        self.on_failed(self.partition, ErrorCode.REQUEST_TIMED_OUT)

    def answer(self) -> None:
        if self.result.error:
            for request, at in self.requests:
                request.errors = {**(request.errors or {}), at: self.result}
        for request, _ in self.requests:
            request.missing -= 1
            if not request.missing:
                request.on_done()


class ProduceRuns:
    """Collects batches into runs, and appends the runs at the end of the event loop's turn."""

    def __init__(
        self,
        produce: ProduceService,
        replicas: Replicas,
        topic_name: Callable[[bytes], str | None],
        call_soon: Callable[[Callable[[], None]], object],
    ) -> None:
        self._produce = produce
        self._replicas = replicas
        self._topic_name = topic_name
        self._call_soon = call_soon
        self._open: dict[PartitionKey, Run] = {}
        self._due: deque[tuple[Run, tuple[int, int, int]]] = deque()
        self._terms = (0, 0, 0)  # acks, timeout and Produce version of all open runs
        self._count = 0  # of the batches in open runs
        self._is_scheduled = False

    def add(
        self,
        request: RunRequest,
        batches: list[Batch],
        terms: tuple[int, int, int],
        is_light: bool,
        may_write: Callable[[str], bool] | None,
    ) -> bool:
        """Add a request's batches to the runs. False, with none added, if the request needs the handler.

        `terms` are its acks, timeout and version. Unless it `is_light`, its batches are appended before this returns.
        The request is completed in a later callback in any case."""
        runs = self._open
        while runs and (terms != self._terms or not is_light or self._count >= BATCHES_MAX):
            self.append_all()
        self._terms = terms
        for key, _, _ in batches:
            run = runs.get(key) or self._open_run(key)
            if run is None or (may_write is not None and not may_write(run.partition.topic)):
                return False
        if len(batches) > 1 and len({key for key, _, _ in batches}) < len(batches):
            return False
        if not is_light and not all(self._check_briefly(runs[key], records) for key, records, _ in batches):
            runs.clear()
            return False
        for key, records, at in batches:
            run = runs[key]
            run.batches.append(records)
            run.requests.append((request, at))
        self._count += len(batches)
        if not is_light:
            self.append_all()
        return True

    def append_all(self) -> None:
        """Append the open runs now. An append may answer requests and so call `add`, whose runs then come after."""
        due, terms = self._due, self._terms
        for run in self._open.values():
            if run.batches:
                due.append((run, terms))
        self._open.clear()
        self._count = 0
        while due:
            run, terms = due.popleft()
            try:
                self._append(run, terms)
            except Exception:  # the other runs and the caller's request have nothing to do with it
                log.exception("bug: an append to %s failed", run.partition)
                run.result = AppendResult(ErrorCode.UNKNOWN_SERVER_ERROR)
                self._call_soon(run.answer)

    def _on_turn_end(self) -> None:
        self._is_scheduled = False
        self.append_all()

    def _open_run(self, key: PartitionKey) -> Run | None:
        topic, index = key
        name, topic_id = (topic, None) if isinstance(topic, str) else (self._topic_name(topic), topic)
        partition = self._replicas.get_leader(name or "", index)
        if partition is None or partition.long_append is not None:
            return None
        if self._produce.check(partition, topic_id, self._terms[0]) is not partition:
            return None
        if not self._is_scheduled:
            self._is_scheduled = True
            self._call_soon(self._on_turn_end)
        run = self._open[key] = Run(self._produce, partition)
        return run

    def _check_briefly(self, run: Run, records: Records) -> bool:
        """Whether the append of a large or compressed batch is quick. To know that of a compressed one, validate it."""
        config = run.partition.log.config
        if not takes_long(records, config):
            return True
        if len(records) > _COMPRESSED_BYTES_MAX:
            return False
        steps = validate_steps(bytearray(records), config, 0, 0, self._produce.clock(), self._terms[2])
        try:
            for _ in range(_VALIDATION_STEPS_MAX):
                next(steps)
        except StopIteration as end:
            run.checked = end.value
            return True
        return False

    def _append(self, run: Run, terms: tuple[int, int, int]) -> None:
        partition, batches = run.partition, run.batches
        records = batches if len(batches) > 1 else batches[0]
        found = self._replicas.find(partition.topic, partition.index)
        if found is partition:
            result, waits = self._produce.append(run, partition, records, *terms, None, run.checked)
        else:
            error = found if isinstance(found, ErrorCode) else ErrorCode.NOT_LEADER_OR_FOLLOWER
            result, waits = AppendResult(error), False
        run.result, run.batches, run.checked = result, [], None
        if not result.error:
            time_ms, start = result.log_append_time_ms, result.log_start_offset
            for (request, at), appended in zip(
                run.requests, result.headers or (result,)
            ):  # a duplicate has none
                _pack_offsets(request.response, at, appended.base_offset, time_ms, start)
        elif records is batches:
            for batch, entry in zip(reversed(batches), reversed(run.requests)):
                single = Run(self._produce, partition)
                single.batches, single.requests = [batch], [entry]
                self._due.appendleft((single, terms))
            return
        if not waits:
            self._call_soon(run.answer)
