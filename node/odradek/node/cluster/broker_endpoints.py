"""Chooses the endpoint at which this broker sends requests to another broker.

As in Kafka, that is the one for this node's own `inter.broker.listener.name`, so that the setting can be changed node
by node. A broker without a listener of that name is reached at another one.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from odradek.common.addresses import format_address
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.cluster.addresses import GRPC_LISTENER, GRPC_NODES_LISTENER
from odradek.node.metadata.image import BrokerImage
from odradek.raft.ports import Address

_NOT_KAFKA: Final = (GRPC_LISTENER, GRPC_NODES_LISTENER)

log = logging.getLogger(__name__)


class BrokerEndpoints:
    """Maps a node id to that broker's address for `listener`, which is `inter.broker.listener.name`."""

    def __init__(self, listener: str, broker: Callable[[int], BrokerImage | None]) -> None:
        self._listener = listener
        self._broker = broker
        self._refusals = RateLimitedLog(log)

    def __call__(self, node_id: int) -> Address | None:
        broker = self._broker(node_id)
        if broker is None:
            return None
        endpoint = broker.endpoints.get(self._listener)
        if endpoint is None:
            others = {name: one for name, one in broker.endpoints.items() if name not in _NOT_KAFKA}
            if not others:
                return None
            name, endpoint = next(iter(others.items()))
            self._refusals.warn(
                str(node_id),
                "node %d does not advertise a listener %s (inter.broker.listener.name): requests to it"
                " go to %s at %s",
                node_id,
                self._listener,
                name,
                format_address(endpoint.host, endpoint.port),
            )
        return endpoint.host, endpoint.port
