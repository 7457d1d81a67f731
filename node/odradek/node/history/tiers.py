"""Collects the state of tiered storage from all brokers, for the API and the metrics.

The metadata has the sizes of the remote tier. Only a leader knows its local log and its uploads, and any broker may
have found a lost object. No broker waits for the store to answer.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from operator import attrgetter

from odradek.common.slices import Steps, run
from odradek.node.metadata.image import MetadataImage, TopicImage
from odradek.node.metadata.tiers import NO_TIER, TierImage, TierKey
from odradek.node.requests.router import NoAnswerError, Router
from odradek.proto.kafka.messages.tiers import (
    LeaderTiers,
    ReportTiersRequest,
    ReportTiersResponse,
    UnreadableOffsets,
)


@dataclass(slots=True)
class TierState:
    """What is known of one partition."""

    row: TierImage
    leader: LeaderTiers | None = None
    """None if the leader has not answered."""
    unreadable: list[UnreadableOffsets] = field(default_factory=list)
    """In the order of their offsets, without overlaps."""


def tiered_topics(image: MetadataImage) -> Steps[list[TopicImage]]:
    topics = []
    for topic in image.topics_by_id.values() if image.remote_storage_url else ():
        if image.is_tiered(topic.name):
            topics.append(topic)
        yield
    return topics


async def collect_tiers(
    router: Router, image: MetadataImage, topics: Collection[TopicImage], deadline_s: float
) -> dict[TierKey, TierState]:
    """Return the state of each partition of these tiered topics."""
    if not topics:  # the brokers may then be of a release that does not know the request
        return {}
    request = ReportTiersRequest(topic_ids=[topic.topic_id for topic in topics])
    reports: dict[int, ReportTiersResponse] = {}

    async def ask(node_id: int) -> None:
        with suppress(NoAnswerError):
            reports[node_id] = await router.attempt(router.own, request, deadline_s, to=node_id)

    await asyncio.gather(*(ask(broker.broker_id) for broker in image.live_brokers))
    return await run(_combine(image, topics, reports))


def _combine(
    image: MetadataImage, topics: Iterable[TopicImage], reports: dict[int, ReportTiersResponse]
) -> Steps[dict[TierKey, TierState]]:
    states = {}
    for topic in topics:
        for index in range(len(topic.partitions)):
            key = topic.topic_id, index
            states[key] = TierState(image.tiers.get(key, NO_TIER))
            yield
    for node_id, report in sorted(reports.items()):
        for led in report.partitions:
            state = states.get((led.topic_id, led.partition))
            if (
                state is not None
                and image.topics_by_id[led.topic_id].partitions[led.partition].leader == node_id
            ):
                state.leader = led
                state.unreadable += led.gaps
            yield
        for lost in report.lost:
            if (state := states.get((lost.topic_id, lost.partition))) is not None:
                state.unreadable.append(lost)
            yield
    for state in states.values():
        state.unreadable = _without_overlaps(state.unreadable, state.row.first_offset)
        yield
    return states


def _without_overlaps(ranges: list[UnreadableOffsets], first_offset: int) -> list[UnreadableOffsets]:
    """Cut away what is deleted, and what several brokers have reported."""
    kept = []
    end = first_offset
    for one in sorted(ranges, key=attrgetter("start_offset")):
        if one.end_offset > end:
            one.start_offset = max(one.start_offset, end)
            end = one.end_offset
            kept.append(one)
    return kept
