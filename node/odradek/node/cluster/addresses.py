"""Chooses the address of each broker that a client is given, for example in Metadata responses.

Another broker has the address that it registered for the client's listener. This node has that of its
`advertised.listeners`, or else that of `listeners`. For a wildcard listener, it has the one that the client dialled
while it is the only host, and otherwise the registered one: librdkafka reconnects whenever a broker's address changes.
The other processes of this node's host get the same host name, each with its own port.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from odradek.common.addresses import format_address, is_wildcard
from odradek.node.config import ListenerConfig, NodeConfig, listeners
from odradek.node.metadata.image import BrokerImage, MetadataImage
from odradek.node.requests.context import RequestContext

GRPC_LISTENER: Final = listeners.GRPC_LISTENER
"""The listener name under which a broker registers its gRPC address for clients."""
GRPC_NODES_LISTENER: Final = "GRPC_NODES"
"""The listener name of a broker's gRPC address in the network of the nodes: its internal listener, if it has one."""


def grpc_headers(config: NodeConfig, image: MetadataImage) -> list[tuple[str, str]]:
    """Return the HTTP headers that name this node's gRPC addresses to a client with the wrong port."""
    headers = {GRPC_LISTENER: "odradek-grpc"}
    if config.grpc_internal:
        headers[GRPC_NODES_LISTENER] = "odradek-internal"
    broker = image.brokers.get(config.node_id)
    endpoints = broker.endpoints.items() if broker else ()
    return [(headers[name], format_address(one.host, one.port)) for name, one in endpoints if name in headers]


@dataclass(frozen=True, slots=True)
class BrokerAddress:
    """The host, port and rack of a broker, as one client is told them."""

    broker_id: int
    host: str
    port: int
    rack: str | None
    fenced: bool = False


class BrokerAddresses:
    """Lists the brokers with their addresses for the listener on which a client is connected."""

    def __init__(
        self,
        node_id: int,
        bound: Iterable[ListenerConfig],
        advertised: Mapping[str, ListenerConfig],
        image: Callable[[], MetadataImage],
    ) -> None:
        self._node_id = node_id
        self._advertised = advertised
        self._hosts = {
            one.name: one.host for one in (*bound, *advertised.values()) if not is_wildcard(one.host)
        }
        self._image = image

    def controller_id(self, *, avoids_own_host: bool) -> int:
        """Return the controller id for Metadata responses: a live broker, which forwards to the real one, or -1."""
        image = self._image()
        if avoids_own_host:
            for broker in image.live_brokers:
                if broker.host_id != image.host_of(self._node_id):
                    return broker.broker_id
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
        if context.listener == listeners.HTTP_LISTENER and context.listener not in broker.endpoints:
            # The HTTP API gives the answers of the gRPC API, and no broker registers its HTTP address.
            grpc = broker.endpoints.get(GRPC_LISTENER)
            return None if grpc is None else (grpc.host, grpc.port)
        if broker.broker_id == self._node_id:
            advertised = self._advertised.get(context.listener)
            return self._own_host(context, broker), (advertised and advertised.port) or context.local_port
        if (endpoint := broker.endpoints.get(context.listener)) is None:
            return None
        is_here = broker.host_id == self._image().host_of(self._node_id)
        return self._own_host(context, broker) if is_here else endpoint.host, endpoint.port

    def _own_host(self, context: RequestContext, broker: BrokerImage) -> str:
        """The host name of `broker`, which is this node or another process of its host."""
        if context.listener in self._hosts:
            return self._hosts[context.listener]
        endpoint = broker.endpoints.get(context.listener)
        if endpoint and any(other.host_id != broker.host_id for other in self._image().brokers.values()):
            return endpoint.host
        return context.local_host
