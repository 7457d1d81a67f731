"""Who sent a request, and on which connection. Every handler gets this beside the request."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from odradek.node.metadata.image import MetadataImage
from odradek.node.net.liveness import ClientLiveness
from odradek.node.net.peer import CLIENT_ID


class Stamp(NamedTuple):
    """A time at which a client still waited for its response. `request_order` refuses late requests by it."""

    node_id: int
    """The node that has the client."""
    node_us: int
    """By the clock of that node."""
    owner_us: int
    """By the clock of the request's owner. It may be too early, but never too late."""


@dataclass(frozen=True, slots=True)
class RequestContext:
    """The client of a request: its principal, client id, listener and addresses.

    `local_host` and `local_port` are the address that this client dialled: a node without
    `advertised.listeners` answers Metadata and FindCoordinator with it. `received_by` is the node whose connection
    it is, where another node passed the request on; None where it is this node's. `connected_ms` is
    when a Kafka connection was accepted, by the event loop's clock. `is_token_login`: the client has logged in with a
    delegation token. `is_node`: the request needs no permission, because a node makes it for itself or has checked it
    (`requests/coordinator_proxy`). `liveness` is that of a client of this node, and `stamp` has come with a request
    that another node passed on.
    """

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

    def is_waiting(self) -> bool:
        """Whether this node may repeat the request. One with a stamp is repeated by the node that has the client."""
        return self.stamp is None and (self.liveness is None or self.liveness.is_connected())

    def is_of_broker(self, image: MetadataImage) -> bool:
        """Whether the connection began with the handshake id of a registered broker."""
        return self.handshake_id is not None and any(
            self.handshake_id == handshake_id_of(broker.incarnation_id) for broker in image.brokers.values()
        )


def handshake_id_of(incarnation_id: bytes) -> str:
    """The client id with which a broker begins its connections. Clients cannot learn an incarnation id."""
    return f"{CLIENT_ID} {incarnation_id.hex()}"
