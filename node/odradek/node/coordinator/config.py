"""Holds the settings of the group and transaction coordinators. Their defaults are in `config/tables`.

In Kafka the coordinators run on brokers, so operators give these settings to brokers. A broker-only node therefore
sends them with its registration. The voters use the latest such registration, and their own settings for the rest.
"""

from __future__ import annotations

from typing import Final

from odradek.node.config import NodeConfig
from odradek.node.metadata.image import MetadataImage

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
"""Maps each broker setting to its field of `CoordinatorConfig`, and the factor that converts it to the field's unit."""


class CoordinatorConfig:
    """The coordinator settings that all shards of a node share."""

    min_session_timeout_ms: int
    max_session_timeout_ms: int
    max_size: int
    initial_rebalance_delay_ms: int
    new_member_join_timeout_ms: int = 300_000  # how long a first JoinGroup may wait; no setting, as in Kafka
    offset_metadata_max_bytes: int
    offsets_retention_ms: int
    offsets_retention_check_interval_ms: int
    transaction_max_timeout_ms: int
    transactional_id_expiration_ms: int

    def __init__(self, config: NodeConfig, image: MetadataImage) -> None:
        self.follow(config, image)

    def follow(self, config: NodeConfig, image: MetadataImage) -> None:
        registered = (broker for broker in image.brokers.values() if broker.coordinator_settings)
        last = max(registered, key=lambda broker: broker.epoch, default=None)
        values = dict(text.partition("=")[::2] for text in last.coordinator_settings) if last else {}
        for name, (field, factor) in _FIELDS.items():
            text = values.get(name, "")
            setattr(self, field, factor * int(text if text.isdecimal() else str(config.value(name))))


def settings_to_register(config: NodeConfig) -> tuple[str, ...]:
    """Return the coordinator settings that a broker-only node sends with its registration, as name=value."""
    names = () if config.is_controller else filter(config.is_set, _FIELDS)
    return tuple(f"{name}={config.value(name)}" for name in names)
