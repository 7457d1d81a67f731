"""Counts many declared queues: reads their stored states and consumers, and has `leader_counts` ask the leaders.

A leader is not asked about the queues of a coordinator shard that has not responded.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.calls.call import CallPorts
from odradek.node.metadata.image import TopicImage
from odradek.node.queues.catalog.leader_counts import AskedPartition, Purpose, count_at_leaders
from odradek.node.queues.shown_counts import ShownCounts, shown_counts
from odradek.node.requests.router import Router, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ReadShareGroupsRequest,
    ReadShareGroupsResponse,
    ShareCounts,
    SharePartitionUpdate,
)

ANSWER_S: Final = 1.0
"""A coordinator counts as silent after so long."""
_SHARD_LOAD_S: Final = 3.0
"""How long a listing waits for a shard whose leader says that it is still loading."""
_GROUPS_PER_REQUEST: Final = 500

OnCount = Callable[[TopicImage, int, ShownCounts], None]
"""Takes a queue's topic, the number of its consumers, and its counts."""


async def count_declared(ports: CallPorts, topics: Iterable[TopicImage], on_count: OnCount) -> None:
    """Call `on_count` for each of these topics whose queue's coordinator and leader respond."""
    by_leader: dict[int, list[AskedPartition]] = defaultdict(list)

    def show(topic: TopicImage, consumers: int, counts: ShareCounts) -> None:
        on_count(topic, consumers, shown_counts(ports.image().declared_queue_of(topic.name), counts))

    def line_up(asked: list[TopicImage], response: ReadShareGroupsResponse) -> Steps[None]:
        for topic, consumers, stored in zip(asked, response.members, response.states, strict=True):
            if (leader := topic.partitions[0].leader) >= 0:
                state = stored if stored.topic_id == topic.topic_id else _initial_state(topic)
                by_leader[leader].append(
                    AskedPartition(topic.name, topic.name, state, partial(show, topic, consumers))
                )
            yield

    async def read_shard(shard: int, of_shard: list[TopicImage]) -> None:
        for first in range(0, len(of_shard), _GROUPS_PER_REQUEST):
            asked = of_shard[first : first + _GROUPS_PER_REQUEST]
            response = await _read_groups(ports.router, shard, asked)
            if response.error_code:
                return
            await slices.run(line_up(asked, response))

    by_shard = await slices.run(_by_shard(ports, topics))
    await asyncio.gather(*(read_shard(*one) for one in by_shard.items()))
    await count_at_leaders(ports.router, by_leader, Purpose.TOTALS)


def _by_shard(ports: CallPorts, topics: Iterable[TopicImage]) -> Steps[dict[int, list[TopicImage]]]:
    by_shard: dict[int, list[TopicImage]] = defaultdict(list)
    for topic in topics:
        by_shard[ports.coordinators.shard(topic.name).index].append(topic)
        yield
    return by_shard


async def _read_groups(router: Router, shard: int, topics: list[TopicImage]) -> ReadShareGroupsResponse:
    request = ReadShareGroupsRequest(
        shard=shard, group_ids=[one.name for one in topics], topic_ids=[one.topic_id for one in topics]
    )
    loading_until_s = after(_SHARD_LOAD_S)
    response = await router.send(router.own, request, after(ANSWER_S))
    while response.error_code == ErrorCode.COORDINATOR_LOAD_IN_PROGRESS and after(0) < loading_until_s:
        response = await router.send(router.own, request, after(ANSWER_S))
    return response


def _initial_state(topic: TopicImage) -> SharePartitionUpdate:
    """Return the state of a queue that no leader has loaded yet. A declared queue begins with its log."""
    return SharePartitionUpdate(topic_id=topic.topic_id, start_offset=0)
