"""What the controller reads of a node's settings."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, Self

from odradek.node.config import NodeConfig

HEARTBEATS_PER_SESSION: Final = 3
"""At least: a broker goes on when one heartbeat is late."""


def heartbeat_interval_ms(config: NodeConfig) -> int:
    """`broker.heartbeat.interval.ms`, or less where that is too long for `broker.session.timeout.ms`."""
    longest_ms = max(1, config.broker_session_timeout_ms // HEARTBEATS_PER_SESSION)
    return min(config.broker_heartbeat_interval_ms, longest_ms)


@dataclass(frozen=True, slots=True)
class ControllerSettings:
    """`is_alone`: this node is the whole cluster: nobody could take over, so nobody is watched and nothing is fenced.

    `imbalance_percentage`: how many of the partitions that prefer a broker may be led elsewhere before leadership goes
    back to it; none, as in Kafka since it has no setting for it (4.0).
    """

    is_alone: bool
    session_timeout_ms: int
    heartbeat_interval_ms: int
    balances_leaders: bool
    balance_interval_ms: int
    coordinator_shards: int
    imbalance_percentage: int = 0

    @classmethod
    def of(cls, config: NodeConfig) -> Self:
        return cls(
            is_alone=config.is_alone and config.is_broker and config.is_controller,
            session_timeout_ms=config.broker_session_timeout_ms,
            heartbeat_interval_ms=heartbeat_interval_ms(config),
            balances_leaders=config.auto_leader_rebalance_enable,
            balance_interval_ms=config.leader_imbalance_check_interval_seconds * 1000,
            coordinator_shards=config.coordinator_shards,
        )
