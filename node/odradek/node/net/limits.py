"""The limits of a listener's connections and of their memory, from the settings of the node.

Decides: which addresses `max.connections.per.ip.overrides` is about; a host name stands for all of its addresses.
"""

from __future__ import annotations

import socket

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.machine_memory import allowed_bytes
from odradek.node.net.listener import ConnectionLimits
from odradek.node.runtime.memory_limit import MemoryLimit


def memory_limit(config: NodeConfig) -> MemoryLimit:
    configured = config.queued_max_request_bytes
    return MemoryLimit(configured if configured > 0 else allowed_bytes() // 4)


def connection_limits(config: NodeConfig) -> ConnectionLimits:
    """Raises `ConfigError` for a host name without an address. Waits for the name server, as Kafka does."""
    by_address: dict[str, int] = {}
    for host, most in config.max_connections_per_ip_overrides.items():
        try:
            found = socket.getaddrinfo(host, None)
        except (OSError, UnicodeError) as error:
            raise ConfigError(f"max.connections.per.ip.overrides has {host}: {error}") from None
        by_address |= {str(address[0]): most for *_, address in found}
    return ConnectionLimits(
        config.max_connections,
        config.max_connections_per_ip,
        config.connections_max_idle_ms,
        config.socket_request_max_bytes,
        by_address,
    )
