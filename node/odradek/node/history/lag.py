"""Measures the lag of all consumer groups together, with ReportOffsets.

The coordinators are asked first. Then the leaders are asked only for the topics that have committed offsets, so a
cluster without groups costs nothing, and no commit is ahead of its partition's end.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from odradek.common.slices import Steps, release, run
from odradek.node.metadata.image import MetadataImage
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.proto.kafka.messages.between_nodes import ReportOffsetsRequest, ReportOffsetsResponse

WAIT_S: Final = 10.0
_OFFSET_S: Final = 1.5e-6
_LIST_S: Final = 8e-6
"""The CPU time, on all nodes together, for one offset, and for one group or one list of a topic's offsets.

The time that passes is no measure of it, because it includes waiting for slow nodes."""

_Reports = Mapping[int, ReportOffsetsResponse]


class MeasuredLag(NamedTuple):
    """The sum of the lags, or -1 if a part is not known, and an estimate of the CPU time that it took to find out."""

    records: int
    cost_s: float = 0.0


async def measure_lag(
    router: Router, image: MetadataImage, coordinators: Sequence[int | None], answering: Collection[int]
) -> MeasuredLag:
    """Ask the leaders of the shards, which are `coordinators`, and of partitions. Only `answering` nodes are asked."""
    leading = [node_id for node_id in coordinators if node_id is not None and node_id in answering]
    if len(leading) < len(coordinators):
        return MeasuredLag(-1)
    reports = await _ask(router, set(leading), ReportOffsetsRequest(omits_topics=True))
    # A replaced leader may not know of it yet.
    shards = [
        shard for node_id, one in reports.items() for shard in one.shards if leading[shard.number] == node_id
    ]
    commits, cost_s = await run(_by_topic(shards))
    if len(shards) < len(leading):
        return MeasuredLag(-1, cost_s)
    if not commits:
        return MeasuredLag(0, cost_s)
    request = ReportOffsetsRequest(omits_groups=True, topic_ids=list(commits))
    reports = await _ask(router, image.brokers.keys() & answering, request)
    return await run(_total(image, commits, reports, cost_s))


async def _ask(router: Router, node_ids: Iterable[int], request: ReportOffsetsRequest) -> _Reports:
    async def ask(node_id: int) -> ReportOffsetsResponse:
        try:
            answer: ReportOffsetsResponse = await router.attempt(
                router.own, request, after(WAIT_S), to=node_id
            )
        except NoAnswerError:
            return ReportOffsetsResponse()
        return answer

    asked = sorted(node_ids)
    return dict(zip(asked, await asyncio.gather(*map(ask, asked))))


_Commits = dict[bytes, list[ReportOffsetsResponse.CommittedTopic]]


def _by_topic(shards: Iterable[ReportOffsetsResponse.LedShard]) -> Steps[tuple[_Commits, float]]:
    commits: _Commits = {}
    cost_s = 0.0
    for shard in shards:
        for group in shard.groups:
            cost_s += _LIST_S
            for committed in group.topics:
                commits.setdefault(committed.topic_id, []).append(committed)
                cost_s += _LIST_S + _OFFSET_S * len(committed.offsets)
                yield
            yield
        yield from release(shard.groups)
    return commits, cost_s


def _total(image: MetadataImage, commits: _Commits, reports: _Reports, cost_s: float) -> Steps[MeasuredLag]:
    ends: dict[bytes, dict[int, int]] = {}
    for node_id, report in reports.items():
        for led in report.topics:
            topic, known = image.topics_by_id.get(led.topic_id), ends.setdefault(led.topic_id, {})
            cost_s += _LIST_S * (1 + len(led.partitions) / 2)
            for index, end in zip(led.partitions, led.high_watermarks):
                if topic and index < len(topic.partitions) and topic.partitions[index].leader == node_id:
                    known[index] = end
                yield
        yield from release(report.topics)
    total = 0
    while commits:
        topic_id, of_groups = commits.popitem()
        known = ends.pop(topic_id, {})
        while of_groups:
            committed = of_groups.pop()
            for index, offset in zip(committed.partitions, committed.offsets):
                if index not in known:  # a part would look like a smaller lag
                    return MeasuredLag(-1, cost_s)
                total += max(0, known[index] - offset)
                yield
    return MeasuredLag(total, cost_s)
