"""Keeps the history of the whole cluster on one node, and reports this node's counters to the others.

Each node that keeps a history asks all others for itself, so the past stays when any node dies. A node that starts
copies the past from the one that has the most. Nothing is written to disk.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, Final

from odradek.common.durations import SUM
from odradek.node.controller.controller import Controller
from odradek.node.coordinator.runtime import CoordinatorRuntime
from odradek.node.history.lag import measure_lag
from odradek.node.history.rates import Reports, sample_of
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.node.runtime.metrics import Traffic
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.messages.between_nodes import (
    ClusterSample,
    ReportTrafficRequest,
    ReportTrafficResponse,
)

INTERVAL_MS: Final = 5_000
KEPT_MS: Final = 3_600_000
LAG_CPU_SHARE: Final = 0.01
"""The share of one core that all nodes together spend on measuring the lag."""
_REPORT_WAIT_S: Final = 2.0
_LAG_WAIT_S: Final = 1.0
"""How long a sample waits for the lag. After that it gets the last one that was measured."""

log = logging.getLogger(__name__)


class HistoryRecorder:
    """Takes a sample every `INTERVAL_MS` between `start` and `stop`. Without `start` it only answers other nodes."""

    def __init__(
        self,
        router: Router,
        controller: Controller,
        coordinators: CoordinatorRuntime,
        traffic: Traffic,
        wall_ms: Callable[[], int],
    ) -> None:
        self._router = router
        self._controller = controller
        self._coordinators = coordinators
        self._traffic = traffic
        self._wall_ms = wall_ms
        self.started_ms = wall_ms()
        self._samples: deque[ClusterSample] = deque(maxlen=KEPT_MS // INTERVAL_MS)
        self._has_copied = False
        self._lag_records = -1
        self._lag_due_s = 0.0
        self._recording: asyncio.Task[None] | None = None
        self._measuring: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._recording = _in_background(self._record())

    def stop(self) -> None:
        for task in filter(None, (self._recording, self._measuring)):
            task.cancel()
        self._recording = self._measuring = None

    # -- this node's counters

    def report(self, samples_after_ms: int) -> ReportTrafficResponse:
        records_in, bytes_in, bytes_out = self._traffic.of_clients()
        of_kafka, of_others = self._router.durations[ApiKey.PRODUCE], self._traffic.produce_durations
        return ReportTrafficResponse(
            started_ms=self.started_ms,
            monotonic_ms=int(after(0) * 1000),
            wall_ms=self._wall_ms(),
            records_in=records_in,
            bytes_in=bytes_in,
            bytes_out=bytes_out,
            produce_durations=[of_kafka[bits] + of_others[bits] for bits in range(SUM)],
            keeps_history=self._recording is not None,
            sample_count=len(self._samples),
            samples=[] if samples_after_ms < 0 else self._later_than(samples_after_ms),
        )

    # -- the cluster

    async def samples(self, after_ms: int) -> list[ClusterSample] | None:
        """Return the samples after a time, of this node or else of another. None if no node that answers has any."""
        if self._recording is not None:
            return self._later_than(after_ms)
        host_id = self._controller.image.host_of(self._controller.node_id)
        first = await self._report_of(host_id, after_ms)  # of `--processes`: no need to wait for other hosts
        if first is not None and first.keeps_history:
            return first.samples
        asked = self._working_nodes().union(self._controller.image.controllers)
        return await self._of_another(await self._reports_of(asked), after_ms)

    async def clock_of(self, node_id: int) -> tuple[float, float] | None:
        """Return how many ms a node's clock is ahead of this one's, and the uncertainty. None without an answer."""
        before_ms = self._wall_ms()
        report = await self._report_of(node_id)
        half_ms = (self._wall_ms() - before_ms) / 2
        return None if report is None else (report.wall_ms - before_ms - half_ms, half_ms)

    async def _report_of(self, node_id: int, samples_after_ms: int = -1) -> ReportTrafficResponse | None:
        """Return a node's report, or None if it gives none within `_REPORT_WAIT_S`."""
        router, request = self._router, ReportTrafficRequest(samples_after_ms=samples_after_ms)
        try:
            report = await router.attempt(router.own, request, after(_REPORT_WAIT_S), to=node_id)
        except NoAnswerError:
            return None
        return None if report.error_code else report

    async def _reports_of(self, node_ids: Iterable[int]) -> Reports:
        """Ask nodes at the same time, and leave out those that give no report."""
        asked = sorted(node_ids)
        answers = await asyncio.gather(*map(self._report_of, asked))
        return {node_id: one for node_id, one in zip(asked, answers) if one is not None}

    def _later_than(self, after_ms: int) -> list[ClusterSample]:
        after_ms = max(after_ms, self._wall_ms() - KEPT_MS)
        return [sample for sample in self._samples if sample.time_ms > after_ms]

    def _working_nodes(self) -> set[int]:
        """Return the ids of this node, the live brokers and the leaders of the coordinator shards."""
        leaders = (node_id for node_id in self._coordinators.leaders() if node_id is not None)
        brokers = (broker.broker_id for broker in self._controller.image.live_brokers)
        return {self._controller.node_id, *brokers, *leaders}

    async def _of_another(self, reports: Reports, after_ms: int) -> list[ClusterSample] | None:
        """Fetch samples from the other node that has the most."""
        keepers = [one for one in reports if reports[one].keeps_history and one != self._controller.node_id]
        for node_id in sorted(keepers, key=lambda one: -reports[one].sample_count):
            if (report := await self._report_of(node_id, after_ms)) is not None:
                return report.samples
        return None

    # -- recording

    async def _record(self) -> None:
        known: Reports = {}
        while True:
            due_s, time_ms = after(INTERVAL_MS / 1000), self._wall_ms()
            reports = await self._reports_of(self._working_nodes())
            if known:
                await self._add(sample_of(known, reports, time_ms), reports)
            if not self._has_copied and (past := await self._of_another(reports, 0)) is not None:
                self._has_copied, own = True, list(self._samples)
                self._samples.clear()
                begin_ms = own[0].time_ms if own else time_ms
                self._samples.extend([*(one for one in past if one.time_ms < begin_ms), *own])
            # A node that missed this round keeps its counters, so its next rates are those of the longer time.
            known = {one: known[one] for one in known.keys() & self._working_nodes()} | dict(reports)
            await asyncio.sleep(max(due_s - after(0), INTERVAL_MS / 5000))

    async def _add(self, sample: ClusterSample, reports: Reports) -> None:
        if after(0) >= self._lag_due_s and (self._measuring is None or self._measuring.done()):
            self._measuring = _in_background(self._measure_lag(reports))
            await asyncio.wait([self._measuring], timeout=_LAG_WAIT_S)
        sample.lag_records = self._lag_records
        while self._samples and self._samples[-1].time_ms >= sample.time_ms:  # the clock was set back
            self._samples.pop()
        self._samples.append(sample)

    async def _measure_lag(self, reports: Reports) -> None:
        began_s, image = after(0), self._controller.image
        self._lag_records, cost_s = await measure_lag(
            self._router, image, self._coordinators.leaders(), reports
        )
        keepers = sum(one.keeps_history for one in reports.values())
        self._lag_due_s = began_s + keepers * cost_s / LAG_CPU_SHARE


def _in_background(work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
    """Start a task whose failure is logged at once, and not when the task is freed."""

    def report(task: asyncio.Task[None]) -> None:
        if not task.cancelled() and task.exception() is not None:
            log.error("bug: the history was not recorded", exc_info=task.exception())

    task = asyncio.create_task(work)
    task.add_done_callback(report)
    return task
