"""Sums `api/processes/counts` over the processes of a host. Only the first has the series, so none counts twice.

Prometheus takes a counter that falls for one that began again at 0, so a plain sum would show a burst whenever a
process restarts or is silent. The first process therefore adds up how much the counters of the others have grown since
its own start, and its sums fall only when it restarts itself.
"""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from collections.abc import Container, Mapping
from typing import Final, NamedTuple

from odradek.common.slices import Steps, run
from odradek.node.api.metrics.text import Family, labels
from odradek.node.api.processes.counts import TRAFFIC, Series, read_counters, read_gauges, read_traffic
from odradek.node.cluster.registration import absent_processes
from odradek.node.node import Node
from odradek.node.requests.router import after
from odradek.node.runtime.metrics import TopicTraffic
from odradek.proto.kafka.messages.between_nodes import ReportTrafficRequest, ReportTrafficResponse

WAIT_S: Final = 2.0
"""How long a scrape waits for a process that is not fenced."""

Sums = defaultdict[str, Counter[Series]]
"""Numbers by their name and their series."""


class _LastReport(NamedTuple):
    """What a process last reported: when it started, and its counters by name and series."""

    started_ms: int
    counters: dict[tuple[str, Series], int]


class OtherProcesses:
    """The sums over the other processes of a host. `started_ms` is the wall time at which this process started."""

    def __init__(self, started_ms: int) -> None:
        self._started_ms = started_ms
        self._last: dict[int, _LastReport] = {}
        self.counters: Sums = defaultdict(Counter)
        self.gauges: Sums = defaultdict(Counter)
        """Of the processes that gave the latest reports."""

    def update(
        self, reports: Mapping[int, ReportTrafficResponse], topic_ids: Container[bytes]
    ) -> Steps[None]:
        """Take newer reports, by node id, and forget all topics but `topic_ids`. The sums are replaced at the end."""
        counters: Sums = defaultdict(Counter, {name: sums.copy() for name, sums in self.counters.items()})
        gauges: Sums = defaultdict(Counter)
        for node_id, report in reports.items():
            yield from self._add_growth(counters, node_id, report)
            for one in report.gauges:
                gauges[one.name][tuple(one.labels)] += one.value
        for topic_id, field in list(counters[TRAFFIC]):
            if topic_id and bytes.fromhex(topic_id) not in topic_ids:
                del counters[TRAFFIC][topic_id, field]
            yield
        self.counters = counters
        self.gauges = gauges

    def _add_growth(self, counters: Sums, node_id: int, report: ReportTrafficResponse) -> Steps[None]:
        latest = {}
        for one in report.counters:
            latest[one.name, tuple(one.labels)] = one.value
            yield
        last = self._last.get(node_id)
        if last is not None and last.started_ms == report.started_ms:
            before = last.counters
        elif report.started_ms < self._started_ms:
            before = latest  # an earlier run of this process has shown these counts
        else:
            before = {}
        for (name, series), value in latest.items():
            # A topic's counters fall when it is deleted, which may be just after a new one has got its name.
            counters[name][series] += max(0, value - before.get((name, series), 0))
            yield
        self._last[node_id] = _LastReport(report.started_ms, latest)


class HostSums:
    """The numbers of a host for one page. It has no series on any process but the first."""

    def __init__(self, node: Node, others: OtherProcesses, silent_count: int) -> None:
        self._node = node
        self._is_first = node.config.host_id == node.node_id
        self._own = read_counters(node) | read_gauges(node)
        self._of_others = others.counters | others.gauges
        self._own["silent_processes"] = {(): silent_count}

    def fill(self, family: Family, name: str, *label_names: str, per_unit: int = 1) -> None:
        """Add the series of one name of `counts` to a metric. `per_unit` of the counted things are one of its units."""
        if not self._is_first:
            return
        sums = Counter(self._own[name])
        sums.update(self._of_others[name])
        for series, value in sums.items():
            named = labels(**dict(zip(label_names, series, strict=True)))
            family.add(value if per_unit == 1 else value / per_unit, named)

    def traffic(self) -> Steps[dict[str, TopicTraffic]]:
        """Return the traffic by topic, of this process and of those that have no HTTP listener. "" has the total."""
        of_others: defaultdict[str, TopicTraffic] = defaultdict(TopicTraffic)
        topics = self._node.image.topics_by_id
        for (topic_id, field), count in self._of_others[TRAFFIC].items():
            topic = topics.get(bytes.fromhex(topic_id))
            if topic is not None or not topic_id:
                setattr(of_others[topic.name if topic else ""], field, count)
            yield
        own = read_traffic(self._node)
        for name in of_others.keys() & own.keys():
            of_others[name].add(own[name])
            yield
        return own | of_others


class HostMetrics:
    """Asks the other processes of the host for their numbers, if this is the first."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._others = OtherProcesses(node.history.started_ms)
        self._other_ids = node.config.process_ids[1:] if node.config.host_id == node.node_id else ()
        self._silent_count = 0
        self._asking: asyncio.Task[None] | None = None

    async def refresh(self) -> None:
        """Ask for new numbers. Concurrent scrapes share the requests, so that reports arrive in their order."""
        if not self._other_ids:
            return
        if self._asking is None or self._asking.done():
            self._asking = asyncio.create_task(self._ask())
        await asyncio.shield(self._asking)

    def sums(self) -> HostSums:
        return HostSums(self._node, self._others, self._silent_count)

    async def _ask(self) -> None:
        node = self._node
        router = node.router
        absent = absent_processes(node.config, node.image)
        asked = [one for one in self._other_ids if one not in absent]
        request = ReportTrafficRequest(wants_counts=True)
        deadline = after(WAIT_S)
        answers = await asyncio.gather(*(router.send(router.own, request, deadline, to=one) for one in asked))
        reports = {node_id: one for node_id, one in zip(asked, answers, strict=True) if not one.error_code}
        await run(self._others.update(reports, node.image.topics_by_id))
        self._silent_count = len(self._other_ids) - len(reports)
