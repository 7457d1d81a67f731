"""Derives the controller's settings from the node's configuration."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, Self

from odradek.node.config import NodeConfig

HEARTBEATS_PER_SESSION: Final = 3
"""A session spans at least so many heartbeats, so that one late heartbeat does not fence a broker."""


def heartbeat_interval_ms(config: NodeConfig) -> int:
    """Return `broker.heartbeat.interval.ms`, capped at a third of `broker.session.timeout.ms`."""
    longest_ms = max(1, config.broker_session_timeout_ms // HEARTBEATS_PER_SESSION)
    return min(config.broker_heartbeat_interval_ms, longest_ms)


@dataclass(frozen=True, slots=True)
class ControllerSettings:
    """The settings of broker sessions and leader balancing. Their defaults are in `config/tables`.

    `is_alone` means that this node is the whole cluster: no other could take over, so no broker is watched or fenced.
    """

    is_alone: bool
    session_timeout_ms: int
    heartbeat_interval_ms: int
    balances_leaders: bool
    balance_interval_ms: int

    @classmethod
    def of(cls, config: NodeConfig) -> Self:
        return cls(
            is_alone=config.is_alone and config.is_broker and config.is_controller,
            session_timeout_ms=config.broker_session_timeout_ms,
            heartbeat_interval_ms=heartbeat_interval_ms(config),
            balances_leaders=config.auto_leader_rebalance_enable,
            balance_interval_ms=config.leader_imbalance_check_interval_seconds * 1000,
        )
