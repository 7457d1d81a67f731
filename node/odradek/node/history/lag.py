"""Computes the lag of consumer groups, for the API, the metrics and the history.

A group lags in each topic that it has committed in or subscribes to, by the offsets from its commit to the high
watermark that the log still has. In a partition without a commit all offsets count, as an upper bound: a consumer
begins there by its `auto.offset.reset`, which it does not tell.

The coordinators are asked first, with ReportOffsets. Then the leaders are asked only for the topics of the groups, so
a cluster without groups costs nothing, and no commit is ahead of its partition's end.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from odradek.common.slices import Steps, release, run
from odradek.node.metadata.image import MetadataImage, TopicImage
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.proto.kafka.messages.between_nodes import ReportOffsetsRequest, ReportOffsetsResponse

WAIT_S: Final = 10.0
_OFFSET_S: Final = 1.5e-6
_LIST_S: Final = 8e-6
"""The CPU time, on all nodes together, for one offset, and for one group or one list of a topic's offsets.

The time that passes is no measure of it, because it includes waiting for slow nodes."""

OffsetReports = Mapping[int, ReportOffsetsResponse]
"""The responses of the nodes that have answered, by node id."""
ReportedGroup = ReportOffsetsResponse.Group


def unread_offsets(held: range, committed: int) -> range:
    """Return those of a partition's offsets that a group has yet to read. Their number is its lag."""
    return range(max(held.start, committed), held.stop)


@dataclass(slots=True)
class LagSum:
    """The lag in one or more partitions, with the fields of `Lag` in the gRPC API."""

    records: int = 0
    uncertain_records: int = 0
    unknown_partitions: int = 0
    age_ms: int | None = None
    certain_age_ms: int | None = None

    def add(self, other: LagSum) -> None:
        self.records += other.records
        self.uncertain_records += other.uncertain_records
        self.unknown_partitions += other.unknown_partitions
        if other.age_ms is not None:
            self.age_ms = max(self.age_ms or 0, other.age_ms)
        if other.certain_age_ms is not None:
            self.certain_age_ms = max(self.certain_age_ms or 0, other.certain_age_ms)


@dataclass(slots=True)
class HeldOffsets:
    """The offsets in each partition of a topic whose leader has answered, and their number."""

    partitions: dict[int, range] = field(default_factory=dict)
    records: int = 0


class TopicProgress(NamedTuple):
    """Where one group is in one topic."""

    group_id: str
    topic: TopicImage
    commits: Mapping[int, int]
    held: HeldOffsets
    is_abandoned: bool
    """Whether the group has members, and none subscribes to the topic. Its lag is then not part of the group's."""
    assigned_ms: int
    """The wall time since which members have had the partitions, or -1."""

    def unread(self, index: int) -> range | None:
        held = self.held.partitions.get(index)
        return None if held is None else unread_offsets(held, self.commits.get(index, 0))

    def lag_in(self, index: int) -> LagSum:
        if (unread := self.unread(index)) is None:
            return LagSum(unknown_partitions=1)
        return LagSum(len(unread), 0 if index in self.commits else len(unread))

    def lag(self) -> Steps[LagSum]:
        """Return the sum of `lag_in`. It visits only commits, because many groups may share a wide topic."""
        certain, uncertain = 0, self.held.records
        for index, committed in self.commits.items():
            if held := self.held.partitions.get(index):
                certain += len(unread_offsets(held, committed))
                uncertain -= len(held)
            yield
        yield
        return LagSum(certain + uncertain, uncertain, len(self.topic.partitions) - len(self.held.partitions))


def topic_ids_of(group: ReportedGroup) -> set[bytes]:
    return {*group.subscribed_ids, *(one.topic_id for one in group.topics)}


def progress_of(
    group: ReportedGroup, image: MetadataImage, held: Mapping[bytes, HeldOffsets]
) -> Steps[list[TopicProgress]]:
    """Return the progress of a group in those of its topics that are in `held`."""
    committed, subscribed = {one.topic_id: one for one in group.topics}, set(group.subscribed_ids)
    found = []
    for topic_id in sorted(topic_ids_of(group)):
        if topic_id in held and (topic := image.topics_by_id.get(topic_id)):
            one = committed.get(topic_id)
            commits = {} if one is None else dict(zip(one.partitions, one.offsets))
            is_abandoned = group.is_subscribed and topic_id not in subscribed
            assigned_ms = -1 if is_abandoned else group.assigned_ms
            found.append(
                TopicProgress(group.group_id, topic, commits, held[topic_id], is_abandoned, assigned_ms)
            )
        yield
    yield
    return found


# -- the reports of the nodes


async def ask_nodes(
    router: Router, node_ids: Iterable[int | None], request: ReportOffsetsRequest, deadline_s: float
) -> OffsetReports:
    reports = {}

    async def ask(node_id: int) -> None:
        with suppress(NoAnswerError):
            reports[node_id] = await router.attempt(router.own, request, deadline_s, to=node_id)

    await asyncio.gather(*map(ask, sorted({one for one in node_ids if one is not None})))
    return reports


def take_groups(
    reports: OffsetReports, coordinators: Sequence[int | None]
) -> tuple[list[ReportedGroup], set[int]]:
    """Take the groups out of the reports. Also return the shards whose leaders, the `coordinators`, have not told."""
    groups, unknown = [], dict(enumerate(coordinators))
    for node_id, report in reports.items():
        for shard in report.shards:
            if unknown.get(shard.number) == node_id:  # a replaced leader may not know of it yet
                del unknown[shard.number]
                groups += shard.groups
                shard.groups = []
    return groups, set(unknown)


def take_offsets(
    reports: OffsetReports, image: MetadataImage, topic_ids: Iterable[bytes]
) -> Steps[dict[bytes, HeldOffsets]]:
    """Take the offsets of these topics out of the reports of their present leaders."""
    found = {}
    for topic_id in topic_ids:
        found[topic_id] = HeldOffsets()
        yield
    for node_id, report in reports.items():
        for led in report.topics:
            topic, held = image.topics_by_id.get(led.topic_id), found.get(led.topic_id)
            for index, start, end in zip(led.partitions, led.log_start_offsets, led.high_watermarks):
                if (
                    topic
                    and held
                    and index < len(topic.partitions)
                    and topic.partitions[index].leader == node_id
                ):
                    held.partitions[index] = offsets = range(start, end)
                    held.records += len(offsets)
                yield
        yield from release(report.topics)
    return found


async def ask_leaders_of(
    router: Router,
    image: MetadataImage,
    topic_ids: Collection[bytes],
    answering: Collection[int],
    deadline_s: float,
) -> dict[bytes, HeldOffsets]:
    """Ask those of the `answering` nodes that lead a partition of these topics for their offsets."""

    def find_leaders() -> Steps[set[int]]:
        leaders: set[int] = set()
        for topic in filter(None, map(image.topics_by_id.get, topic_ids)):
            leaders.update(one.leader for one in topic.partitions)
            yield
        return leaders.intersection(answering)

    request = ReportOffsetsRequest(omits_groups=True, topic_ids=sorted(topic_ids))
    reports = await ask_nodes(router, await run(find_leaders()), request, deadline_s)
    return await run(take_offsets(reports, image, topic_ids))


def all_topic_ids(groups: Iterable[ReportedGroup]) -> Steps[set[bytes]]:
    topic_ids: set[bytes] = set()
    for group in groups:
        topic_ids |= topic_ids_of(group)
        yield
    return topic_ids


# -- all groups together


class MeasuredLag(NamedTuple):
    """The sum of the lags, or -1 if a part is not known, and an estimate of the CPU time that it took to find out."""

    records: int
    cost_s: float = 0.0


async def measure_lag(
    router: Router, image: MetadataImage, coordinators: Sequence[int | None], answering: Collection[int]
) -> MeasuredLag:
    """Ask the leaders of the shards, which are `coordinators`, and of partitions. Only `answering` nodes are asked."""
    if not all(node_id in answering for node_id in coordinators):
        return MeasuredLag(-1)
    reports = await ask_nodes(router, coordinators, ReportOffsetsRequest(omits_topics=True), after(WAIT_S))
    groups, unknown = take_groups(reports, coordinators)
    held = await ask_leaders_of(router, image, await run(all_topic_ids(groups)), answering, after(WAIT_S))

    def add_up() -> Steps[MeasuredLag]:
        total, cost_s = LagSum(), _LIST_S * len(groups)
        while groups:
            for progress in (yield from progress_of(groups.pop(), image, held)):
                cost_s += _LIST_S + _OFFSET_S * len(progress.commits)
                if not progress.is_abandoned:
                    total.add((yield from progress.lag()))
        while held:
            cost_s += _LIST_S * (1 + len(held.popitem()[1].partitions) / 2)
            yield
        # A part would look like a smaller lag.
        return MeasuredLag(-1 if unknown or total.unknown_partitions else total.records, cost_s)

    return await run(add_up())
