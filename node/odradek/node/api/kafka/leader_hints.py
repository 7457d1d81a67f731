"""Names the current leader in a Produce or Fetch response, so that the client need not ask for metadata (KIP-951)."""

from __future__ import annotations

from typing import Any

from odradek.node.node import Node
from odradek.node.requests.context import RequestContext


def add_leader_hint(
    node: Node, context: RequestContext, response: Any, answer: Any, topic: str, index: int
) -> None:
    """Add the leader to `answer`, a partition of `response`. Produce and Fetch have the same fields for it."""
    partition_image = node.image.partition(topic, index)
    if partition_image is None:
        return
    answer.current_leader = response.LeaderIdAndEpoch(
        leader_id=partition_image.leader, leader_epoch=partition_image.leader_epoch
    )
    address = node.cluster.broker(context, partition_image.leader) if partition_image.leader >= 0 else None
    if address is not None and all(
        known.node_id != partition_image.leader for known in response.node_endpoints
    ):
        endpoint = response.NodeEndpoint(
            node_id=partition_image.leader, host=address.host, port=address.port, rack=address.rack
        )
        response.node_endpoints = [*response.node_endpoints, endpoint]
