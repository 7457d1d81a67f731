"""Handles CountQueues and ReadShareGroups, with which a node counts many queues at once."""

from __future__ import annotations

import asyncio
from itertools import takewhile
from typing import Final

from odradek.common.slices import Steps
from odradek.node.api.kafka.handlers.spare_members import release_spares
from odradek.node.groups.share.reading import read_share_groups
from odradek.node.metadata.image import TopicImage
from odradek.node.node import Node
from odradek.node.queues.admin.read_only_counting import count_partitions
from odradek.node.queues.catalog.counts import FRESH_QUEUES_MAX
from odradek.node.queues.catalog.declared_counts import ANSWER_S, count_declared
from odradek.node.queues.shown_counts import ShownCounts
from odradek.node.requests.api import Answer
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    CountQueuesRequest,
    CountQueuesResponse,
    ReadShareGroupsRequest,
    ReadShareGroupsResponse,
)

_TOPICS_S: Final = 0.85
"""A node of 0.6.0 waits one second for its counts."""
_UNKNOWN: Final = CountQueuesResponse.QueueCount(is_known=False)


def count_queues(
    node: Node, context: RequestContext, request: CountQueuesRequest, version: int
) -> Answer[CountQueuesResponse]:
    if node.service_state.why_out:  # other nodes may lead its queues by now
        return CountQueuesResponse(counts=[_UNKNOWN] * len(request.topic_ids))
    if request.topic_ids:
        return _count_topics(node, request.topic_ids)
    if len(request.partitions) > FRESH_QUEUES_MAX:
        node.queues.upkeep.declared.give_way()
    return count_partitions(node.shares, node.log_dirs, node.queues.count_cache, request)


async def _count_topics(node: Node, topic_ids: list[bytes]) -> CountQueuesResponse:
    """Serve the management API of a node of 0.6.0, which names only the topics of declared queues."""
    known: dict[bytes, CountQueuesResponse.QueueCount] = {}

    def note(topic: TopicImage, consumers: int, counts: ShownCounts) -> None:
        known[topic.topic_id] = CountQueuesResponse.QueueCount(
            ready=counts.ready,
            acquired=counts.acquired,
            delayed=counts.delayed,
            published=counts.by_state.end_offset,
        )

    topics = filter(None, map(node.image.topics_by_id.get, topic_ids))
    led = [one for one in topics if one.partitions[0].leader == node.node_id]
    try:
        await asyncio.wait_for(count_declared(node.shares.ports, led, note), _TOPICS_S)
    except TimeoutError:  # the sender asks again for those that a short list leaves out
        topic_ids = list(takewhile(known.__contains__, topic_ids))
    return CountQueuesResponse(counts=[known.get(one, _UNKNOWN) for one in topic_ids])


def read_groups(
    node: Node, context: RequestContext, request: ReadShareGroupsRequest, version: int
) -> Steps[Answer[ReadShareGroupsResponse]]:
    shards = node.coordinators.state_machines()
    if not 0 <= request.shard < len(shards):
        return ReadShareGroupsResponse(error_code=ErrorCode.INVALID_REQUEST)
    # The sender gives up on a shard after `ANSWER_S`, and then has no numbers for any of its queues.
    yield from release_spares(node, request.group_ids, ANSWER_S / 2)
    return read_share_groups(shards[request.shard], request, node.image)
