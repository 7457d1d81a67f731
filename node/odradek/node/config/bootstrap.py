"""Finds out which addresses in `controller.quorum.bootstrap.servers` belong to other nodes.

A new node creates a cluster by itself only if there are none. An address is the node's own if it is the advertised
controller address, or has the controller listener's port and either its host or a name of this machine."""

from __future__ import annotations

import socket

from odradek.common.addresses import is_loopback, is_wildcard
from odradek.node.config.node_config import NodeConfig


def other_controllers(config: NodeConfig) -> list[tuple[str, int]]:
    """Returns the bootstrap servers other than this node. May block on DNS."""
    return [address for address in config.quorum_bootstrap_servers if not _is_own(config, *address)]


def _is_own(config: NodeConfig, host: str, port: int) -> bool:
    advertised = [config.advertised_listeners.get(name) for name in config.controller_listener_names]
    if any(one is not None and (one.host, one.port) == (host, port) for one in advertised):
        return True
    hosts = {one.host for one in config.controller_listeners if one.port == port}
    if not hosts or host in hosts:
        return bool(hosts)
    if host.partition(".")[0] == socket.gethostname().partition(".")[0]:
        return True
    if any(map(is_wildcard, hosts)):
        return any(map(_is_here, _resolve(host)))
    # Nodes on one machine may differ in their address alone.
    listening = {address for one in hosts for address in _resolve(one)}
    return bool(_resolve(host) & listening) or (
        _are_loopback(_resolve(host)) and not _are_loopback(listening)
    )


def _are_loopback(addresses: set[str]) -> bool:
    return any(map(is_loopback, addresses))


def _resolve(host: str) -> set[str]:
    try:
        return {str(address[0]) for *_, address in socket.getaddrinfo(host, 0, type=socket.SOCK_DGRAM)}
    except (OSError, UnicodeError):
        return set()


def _is_here(address: str) -> bool:
    """Whether an IP address belongs to this machine: only such an address can be bound."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as bound:
            bound.bind((address, 0))
    except OSError:
        return False
    return True
