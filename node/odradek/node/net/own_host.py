"""Chooses the host name to advertise for a listener that binds all interfaces and has no advertised address.

In a cluster that is the machine's name, as in Kafka (`Utils.getCanonicalHostName`), which also works between containers
of one network. A standalone node uses localhost.
"""

from __future__ import annotations

import socket
from functools import cache

from odradek.common.addresses import is_wildcard
from odradek.node.config import NodeConfig, bootstrap


def own_host(config: NodeConfig) -> str:
    """Return the host to advertise by default: the machine's name in a cluster, or else localhost."""
    is_only_voter = config.is_alone and config.is_controller
    has_peers = len(config.quorum_voters) > 1 or (config.quorum_bootstrap_servers and not is_only_voter)
    return name_of_this_machine() if has_peers else "localhost"


def controller_addresses(config: NodeConfig) -> dict[str, tuple[str, int]]:
    """Return the advertised address of each of this node's controller listeners, by name. May block on DNS."""
    others = bootstrap.other_controllers(config)
    listed = [host for host, port in config.quorum_bootstrap_servers if (host, port) not in others]
    listed += [voter.host for voter in config.quorum_voters if voter.node_id == config.node_id]
    addresses = {}
    for listener in config.controller_listeners:
        advertised = config.advertised_listeners.get(listener.name, listener)
        hosts = [host for host in (advertised.host, listener.host, *listed) if not is_wildcard(host)]
        addresses[listener.name] = hosts[0] if hosts else own_host(config), advertised.port or listener.port
    return addresses


@cache
def name_of_this_machine() -> str:
    name = socket.getfqdn()
    try:
        socket.getaddrinfo(name, None)
    except OSError:
        return "localhost"
    return name
