"""Builds the connection limits of a listener and the memory limit from the settings, and counts new connections."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import cast

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.runtime.machine_limits import allowed_bytes
from odradek.node.runtime.memory_limit import MemoryLimit
from odradek.node.runtime.token_bucket import TokenBucket

UNLIMITED = 2**31 - 1


@dataclass(frozen=True, slots=True)
class ConnectionLimits:
    """A listener's limits: `max.connections` and its variants, idle time, request size and connection rate.

    `by_address` has the per-IP overrides. `connections_max` and `rate_max` are for all listeners of the node together.
    `is_protected` exempts a listener from those two; it is set for a separate inter-broker listener."""

    connections_max: int
    connections_per_ip_max: int
    idle_ms_max: int
    frame_bytes_max: int
    by_address: Mapping[str, int] = field(default_factory=dict)
    listener_connections_max: int = UNLIMITED
    rate_max: int = UNLIMITED
    """`max.connection.creation.rate`, per second. A burst may use `saved_s` seconds' worth at once."""
    listener_rate_max: int = UNLIMITED
    saved_s: int = 1
    is_protected: bool = False


def memory_limit(config: NodeConfig) -> MemoryLimit:
    """Build this process's share of `queued.max.request.bytes`, which is for all processes of the host together."""
    configured = config.queued_max_request_bytes
    stall_ms = cast(int, config.value("odradek.connections.max.stall.ms"))
    of_host = configured if configured > 0 else allowed_bytes() // 4
    return MemoryLimit(of_host // len(config.process_ids), stall_ms / 1000)


def connection_limits(config: NodeConfig, listener: str = "") -> ConnectionLimits:
    """Read a listener's limits. A host name in the overrides stands for all of its addresses.

    This blocks on DNS, as Kafka does. Raises `ConfigError` for a host name without an address."""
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
        _of_listener(config, listener, "max.connections"),
        config.max_connection_creation_rate,
        _of_listener(config, listener, "max.connection.creation.rate"),
        cast(int, config.value("quota.window.num")) * cast(int, config.value("quota.window.size.seconds")),
        is_protected=listener == config.inter_broker_listener_name and len(config.client_listeners) > 1,
    )


def _of_listener(config: NodeConfig, listener: str, setting: str) -> int:
    name = f"listener.name.{listener.lower()}.{setting}"
    return cast(int, config.value(name)) if config.is_set(name) else UNLIMITED


class ConnectionRate:
    """A token bucket for `max.connection.creation.rate`, which is replaced when the limit changes."""

    _bucket: TokenBucket | None = None

    def wait_ms(self, most: int, saved_s: int, now_ms: int) -> int:
        most = max(most, 1)  # like Kafka, allow one even at a rate of 0
        if self._bucket is None or self._bucket.rate != most:
            self._bucket = TokenBucket(most, now_ms, saved_s, saved_s)
        return self._bucket.wait_ms(now_ms, 1)

    def count(self, now_ms: int) -> None:
        assert self._bucket is not None
        self._bucket.take(1, now_ms)
