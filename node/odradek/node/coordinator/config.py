"""The limits of the coordinators: every name and unit as in Kafka's broker configuration.

In Kafka the coordinators run on brokers, so operators give these settings to brokers. A node that is only a broker
therefore registers them. The voters follow the last such registration, and their own settings where it has none.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from odradek.node.config import NodeConfig
from odradek.node.metadata.image import MetadataImage

DAY_MS = 24 * 60 * 60 * 1000
_FIELDS: Final = {
    "group.min.session.timeout.ms": ("min_session_timeout_ms", 1),
    "group.max.session.timeout.ms": ("max_session_timeout_ms", 1),
    "group.max.size": ("max_size", 1),
    "group.initial.rebalance.delay.ms": ("initial_rebalance_delay_ms", 1),
    "offset.metadata.max.bytes": ("offset_metadata_max_bytes", 1),
    "offsets.retention.minutes": ("offsets_retention_ms", 60_000),
    "offsets.retention.check.interval.ms": ("offsets_retention_check_interval_ms", 1),
    "transaction.max.timeout.ms": ("transaction_max_timeout_ms", 1),
    "transactional.id.expiration.ms": ("transactional_id_expiration_ms", 1),
}
"""By setting: the field, and the factor to its unit."""


@dataclass(slots=True)
class CoordinatorConfig:
    """All shards of a node share one."""

    min_session_timeout_ms: int = 6_000
    max_session_timeout_ms: int = 1_800_000
    max_size: int = 2_147_483_647
    initial_rebalance_delay_ms: int = 3_000
    new_member_join_timeout_ms: int = 300_000  # internal in Kafka too: a parked first join lives no longer
    offset_metadata_max_bytes: int = 4_096
    offsets_retention_ms: int = 7 * DAY_MS
    offsets_retention_check_interval_ms: int = 600_000
    transaction_max_timeout_ms: int = 900_000
    transactional_id_expiration_ms: int = 7 * DAY_MS

    def follow(self, config: NodeConfig, image: MetadataImage) -> None:
        tellers = (broker for broker in image.brokers.values() if broker.coordinator_settings)
        last = max(tellers, key=lambda broker: broker.epoch, default=None)
        told = dict(text.partition("=")[::2] for text in last.coordinator_settings) if last else {}
        for name, (field, factor) in _FIELDS.items():
            text = told.get(name, "")
            setattr(self, field, factor * int(text if text.isdecimal() else str(config.value(name))))


def settings_to_register(config: NodeConfig) -> tuple[str, ...]:
    """As name=value."""
    names = () if config.is_controller else filter(config.is_set, _FIELDS)
    return tuple(f"{name}={config.value(name)}" for name in names)
