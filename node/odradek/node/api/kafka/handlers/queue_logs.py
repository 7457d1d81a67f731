"""Handles the request with which the leader of a queue's partition has a replica remove finished messages."""

from __future__ import annotations

from odradek.node.node import Node
from odradek.node.queues.upkeep.replica_compaction import compact_replica
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.messages.between_nodes import CompactQueueRequest, CompactQueueResponse


async def compact(
    node: Node, context: RequestContext, request: CompactQueueRequest, version: int
) -> CompactQueueResponse:
    return CompactQueueResponse(error_code=await compact_replica(node.shares.ports, node.cleaner, request))
