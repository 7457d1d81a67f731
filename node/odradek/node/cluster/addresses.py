"""Who is in the cluster and where a client reaches them.

Decides: the address of each broker for the client that asks. A broker other than this node is where it
registered for the listener the client came in on; this node is where its `advertised.listeners` say, and
without them where this client dialled, which works through port forwards and wildcard listeners alike.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from odradek.node.config import ListenerConfig, listeners
from odradek.node.metadata.image import BrokerImage, MetadataImage
from odradek.node.requests.context import RequestContext

GRPC_LISTENER: Final = listeners.GRPC_LISTENER
"""Under this name a broker tells clients where it speaks gRPC."""
GRPC_NODES_LISTENER: Final = "GRPC_NODES"
"""And under this one the other nodes, which may live in another network than clients do."""


@dataclass(frozen=True, slots=True)
class BrokerAddress:
    broker_id: int
    host: str
    port: int
    rack: str | None
    fenced: bool = False


class BrokerAddresses:
    def __init__(
        self, node_id: int, advertised: Mapping[str, ListenerConfig], image: Callable[[], MetadataImage]
    ) -> None:
        self._node_id = node_id
        self._advertised = advertised
        self._image = image

    @property
    def controller_id(self) -> int:
        """A live broker, which passes on what only the controller may do. -1 while there is none."""
        image = self._image()
        own = image.brokers.get(self._node_id)
        if own is not None and not own.fenced:
            return self._node_id
        live = image.live_brokers
        return live[0].broker_id if live else -1

    def brokers(self, context: RequestContext, *, include_fenced: bool = False) -> list[BrokerAddress]:
        """The brokers that this client can reach, by id."""
        found = (self.broker(context, broker_id) for broker_id in sorted(self._image().brokers))
        return [broker for broker in found if broker is not None and (include_fenced or not broker.fenced)]

    def broker(self, context: RequestContext, broker_id: int) -> BrokerAddress | None:
        """One broker, None where this client cannot reach it."""
        broker = self._image().brokers.get(broker_id)
        address = None if broker is None else self._address(context, broker)
        if broker is None or address is None:
            return None
        return BrokerAddress(broker_id, address[0], address[1], broker.rack, broker.fenced)

    def _address(self, context: RequestContext, broker: BrokerImage) -> tuple[str, int] | None:
        if broker.broker_id != self._node_id:
            endpoint = broker.endpoints.get(context.listener)
            return None if endpoint is None else (endpoint.host, endpoint.port)
        advertised = self._advertised.get(context.listener)
        if advertised is None:
            return context.local_host, context.local_port
        return advertised.host or context.local_host, advertised.port or context.local_port
