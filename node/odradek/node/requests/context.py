"""Defines the context that every handler gets with a request: who sent it, and on which connection."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, NamedTuple

from odradek.node.metadata.image import MetadataImage
from odradek.node.net.liveness import ClientLiveness
from odradek.node.net.peer import HANDSHAKE_PREFIX

REGISTRY_CLIENT_ID: Final = "odradek-schema-registry"


class Stamp(NamedTuple):
    """A time at which a request's client was still connected. `request_order` uses it to refuse overtaken requests."""

    node_id: int
    """The node to which the client is connected."""
    node_us: int
    """The time in microseconds, by the clock of the node to which the client is connected."""
    owner_us: int
    """The same time by the clock of the node that handles the request. This estimate may be early, but never late."""


@dataclass(frozen=True, slots=True)
class RequestContext:
    """The client of a request: its principal, client id, listener and addresses.

    `local_host` and `local_port` are the address that the client connected to; Metadata and FindCoordinator return it
    for the only host's wildcard listener. `connected_ms` is the event loop's time when a Kafka connection was accepted.
    `is_token_login` means a login with a delegation token. `is_node` skips authorization, because a node made the
    request or has already authorized it. `liveness` tells whether a client of this node is still connected. Only a
    forwarded request has `received_by`, the node that the client is connected to, and `stamp`, a time at which the
    client was still connected."""

    client_id: str | None
    principal: str
    listener: str
    local_host: str
    local_port: int
    connection_id: str
    client_host: str
    received_by: int | None = None
    connected_ms: int | None = None
    is_token_login: bool = False
    is_node: bool = False
    handshake_id: str | None = field(default=None, repr=False)
    liveness: ClientLiveness | None = field(default=None, repr=False, compare=False)
    stamp: Stamp | None = None

    @property
    def is_registry(self) -> bool:
        """Whether a node's schema registry made the request. Nodes also write for clients, such as those of AMQP."""
        return self.is_node and self.client_id == REGISTRY_CLIENT_ID

    @property
    def is_of_kafka_client(self) -> bool:
        """Whether a Kafka client sent the request, so that the response should have only Kafka's own fields."""
        return self.connected_ms is not None and self.handshake_id is None

    def is_waiting(self) -> bool:
        """Whether this node may retry the request: it was not forwarded here, and its client is still connected."""
        return self.stamp is None and (self.liveness is None or self.liveness.is_connected())

    def is_of_broker(self, image: MetadataImage) -> bool:
        """Whether the connection comes from a registered broker, as shown by the client id that it began with."""
        return self.handshake_id is not None and any(
            self.handshake_id == handshake_id_of(broker.incarnation_id) for broker in image.brokers.values()
        )


def handshake_id_of(incarnation_id: bytes) -> str:
    """Return the client id by which a broker proves its identity to others. Clients cannot learn an incarnation id."""
    return HANDSHAKE_PREFIX + incarnation_id.hex()
