"""Creates and binds a node's gRPC servers, and computes the addresses that they advertise.

gRPC is imported only when the settings name a listener: it costs a tenth of a second and 15 MB.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING

from odradek.common.addresses import format_address, is_wildcard
from odradek.node.cluster.addresses import GRPC_LISTENER, GRPC_NODES_LISTENER
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.listeners import cannot_listen
from odradek.node.metadata.image import ListenerEndpoint
from odradek.node.net.own_host import name_of_this_machine, own_host
from odradek.node.node import Node

if TYPE_CHECKING:
    from odradek.node.api.grpc.methods import Servicer
    from odradek.node.api.grpc.server import GrpcServer

log = logging.getLogger(__name__)


def bind_grpc_listener(
    config: NodeConfig,
    node: Node,
    interceptor: Callable[[Servicer], Servicer] | None = None,
) -> GrpcServer | None:
    """Return the gRPC server, bound but not started; None without `odradek.grpc.listener` or the broker role.

    `interceptor` may replace each servicer. Raises ConfigError if it cannot listen, or cannot be secured as configured.
    """
    if config.grpc_listener is None or not config.is_broker:
        return None
    for name in (GRPC_LISTENER, GRPC_NODES_LISTENER):
        if any(listener.name == name for listener in config.listeners):
            raise ConfigError(f"listeners: {name} is reserved for odradek.grpc.listener: choose another name")
    from odradek.node.api.grpc.server import GrpcServer
    from odradek.node.api.grpc.services import servicers

    served = servicers() if interceptor is None else [interceptor(servicer) for servicer in servicers()]
    server: GrpcServer = GrpcServer(node, served, lambda: _advertised(config, server))
    host, port = config.grpc_listener
    try:
        server.bind(host, port)
    except (OSError, ConfigError) as error:
        refusal = error
        if isinstance(error, OSError):
            refusal = cannot_listen(format_address(host, port), "--grpc or odradek.grpc.listener", error)
        if config.grpc_required:
            raise refusal from None
        log.warning("this node starts without gRPC: %s", refusal)
        return None
    return server


def bind_internal_listener(config: NodeConfig, first: GrpcServer | None) -> GrpcServer | None:
    """Return the server of `odradek.grpc.internal.listener`, bound but not started, or None. Raises ConfigError."""
    if config.grpc_internal is None or not config.is_broker:
        return None
    setting = "odradek.grpc.internal.listener"
    if first is None:
        raise ConfigError(
            f"{setting} is a second gRPC listener: give odradek.grpc.listener a free address too"
        )
    server = first.for_internal_listener()
    try:
        server.bind(*config.grpc_internal)
    except OSError as error:
        raise cannot_listen(format_address(*config.grpc_internal), setting, error) from None
    return server


def grpc_endpoints(
    config: NodeConfig, server: GrpcServer, internal: GrpcServer | None = None
) -> dict[str, ListenerEndpoint]:
    """Return the gRPC endpoints for this broker's registration, by listener name: one for clients, and one for the
    network of the nodes. Clients of an internal listener get the second."""
    # Other nodes get the voter's host, because the one in `advertised.listeners` may be only for clients.
    hosts = {voter.node_id: voter.host for voter in config.quorum_voters}
    nodes = _reachable(config, server, hosts.get(config.node_id, "")), server.port
    if internal is not None:
        nodes = name_of_this_machine() if is_wildcard(internal.host) else internal.host, internal.port
    protocol = config.security_of(GRPC_LISTENER).protocol
    return {
        GRPC_LISTENER: ListenerEndpoint(*_advertised(config, server), protocol),
        GRPC_NODES_LISTENER: ListenerEndpoint(*nodes, protocol),
    }


def _advertised(config: NodeConfig, server: GrpcServer) -> tuple[str, int]:
    if config.grpc_advertised is not None:
        host, port = config.grpc_advertised
        return host, port or server.port
    # A secured gRPC listener uses the certificate and users of a Kafka listener, so it needs that one's host.
    security = config.security_of(GRPC_LISTENER)
    is_copy = security.protocol != "PLAINTEXT" and security.names[-1] != GRPC_LISTENER
    like = config.advertised_listeners.get(security.names[-1] if is_copy else config.client_listeners[0].name)
    return _reachable(config, server, like.host if like else ""), server.port


def _reachable(config: NodeConfig, server: GrpcServer, host: str) -> str:
    """Return the host at which others reach gRPC. `host`, if not empty, replaces a wildcard address."""
    return server.host if not is_wildcard(server.host) else host or own_host(config)
