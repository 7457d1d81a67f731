"""Derives the controller's settings from the node's configuration."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, Self

from odradek.node.config import NodeConfig

HEARTBEATS_PER_SESSION: Final = 3
"""A session spans at least so many heartbeats, so that one late heartbeat does not fence a broker."""
HEARTBEATS_PER_LEASE: Final = 6
LEASE_MS_MIN: Final = 1_500
"""A shorter lease would lapse during each election of a controller."""


def heartbeat_interval_ms(config: NodeConfig) -> int:
    """Return `broker.heartbeat.interval.ms`, capped at a third of `broker.session.timeout.ms`."""
    longest_ms = max(1, config.broker_session_timeout_ms // HEARTBEATS_PER_SESSION)
    return min(config.broker_heartbeat_interval_ms, longest_ms)


def lease_ms(config: NodeConfig) -> int:
    """Return how long a broker may lead after a confirmed heartbeat: six intervals, but no longer than a session."""
    wanted_ms = max(LEASE_MS_MIN, HEARTBEATS_PER_LEASE * heartbeat_interval_ms(config))
    return min(wanted_ms, config.broker_session_timeout_ms)


def reachability_check_ms(config: NodeConfig) -> int:
    """Return how long a node tries to connect to another before that counts as unreachable: half a lease."""
    return max(LEASE_MS_MIN, lease_ms(config)) // 2


@dataclass(frozen=True, slots=True)
class ControllerSettings:
    """The settings of broker sessions and leader balancing. Their defaults are in `config/tables`.

    `is_alone` means that this node is the whole cluster: no other could take over, so no broker is watched or fenced.
    """

    is_alone: bool
    session_timeout_ms: int
    heartbeat_interval_ms: int
    reachability_check_ms: int
    balances_leaders: bool
    balance_interval_ms: int

    @classmethod
    def of(cls, config: NodeConfig) -> Self:
        return cls(
            is_alone=config.is_alone and config.is_broker and config.is_controller,
            session_timeout_ms=config.broker_session_timeout_ms,
            heartbeat_interval_ms=heartbeat_interval_ms(config),
            reachability_check_ms=reachability_check_ms(config),
            balances_leaders=config.auto_leader_rebalance_enable,
            balance_interval_ms=config.leader_imbalance_check_interval_seconds * 1000,
        )
