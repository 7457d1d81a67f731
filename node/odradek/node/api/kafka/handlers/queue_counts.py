"""Handles CountQueues and ReadShareGroups, with which a node counts many queues at once (`queues/catalog/census`)."""

from __future__ import annotations

from typing import Any

from odradek.node.groups.share.reading import read_share_groups
from odradek.node.node import Node
from odradek.node.queues.management.bulk_counting import count_led
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    CountQueuesRequest,
    ReadShareGroupsRequest,
    ReadShareGroupsResponse,
)


def count_queues(node: Node, context: RequestContext, request: CountQueuesRequest, version: int) -> Any:
    return count_led(node.shares, request)


def read_groups(node: Node, context: RequestContext, request: ReadShareGroupsRequest, version: int) -> Any:
    shards = node.coordinators.state_machines()
    if not 0 <= request.shard < len(shards):
        return ReadShareGroupsResponse(error_code=ErrorCode.INVALID_REQUEST)
    return read_share_groups(shards[request.shard], request, node.image)
