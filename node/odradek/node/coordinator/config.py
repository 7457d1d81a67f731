"""Holds the settings of the group and transaction coordinators. Their defaults are in `config/tables`.

In Kafka the coordinators run on brokers, so operators give these settings to brokers. A broker-only node therefore
sends them with its registration. The voters use the latest such registration, and their own settings for the rest.
A voter that is no broker also follows the dynamic settings of single brokers.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from odradek.node.config import NodeConfig
from odradek.node.config.definitions import broker_names
from odradek.node.config.group_configs import ASSIGNOR_NAME, CoordinatorSettings, group_configs
from odradek.node.metadata.image import Configs, MetadataImage, ResourceType
from odradek.proto.kafka.config_types import format_value
from odradek.proto.queue_configs import is_queue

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
_PROTOCOLS: Final = "group.coordinator.rebalance.protocols"
_CACHED_MAX: Final = 1024
"""The settings of so many different sets of group configs are kept."""


class GroupSettings(NamedTuple):
    """The settings of one consumer, share or streams group.

    A field has the value of the group config of its name: `session_timeout_ms` that of `TYPE.session.timeout.ms`.
    It keeps its default if the type has no such config."""

    is_enabled: bool
    """Whether `group.coordinator.rebalance.protocols` has the group's type. As in Kafka, "share" need not be there.
    The feature level is not considered."""
    session_timeout_ms: int
    heartbeat_interval_ms: int
    assignment_interval_ms: int
    max_size: int
    assignors: tuple[str, ...]
    """The short names of the assignors that the group may use. The first is the default."""
    num_standby_replicas: int = 0
    initial_rebalance_delay_ms: int = 0
    task_offset_interval_ms: int = 0
    acceptable_recovery_lag: int = 0
    rack_aware_assignment_tags: tuple[str, ...] = ()


class CoordinatorConfig:
    """The coordinator settings that all shards of a node share."""

    min_session_timeout_ms: int
    max_session_timeout_ms: int
    max_size: int
    initial_rebalance_delay_ms: int
    new_member_join_timeout_ms: int = 300_000  # how long a first JoinGroup may wait; no setting, as in Kafka
    offset_metadata_max_bytes: int
    offsets_retention_ms: int
    is_offsets_retention_set: bool
    offsets_retention_check_interval_ms: int
    transaction_max_timeout_ms: int
    transactional_id_expiration_ms: int
    migration_policy: str
    """`group.consumer.migration.policy`, in lower case."""

    def __init__(self, config: NodeConfig, image: MetadataImage) -> None:
        self._read(config, image)

    def follow(self, config: NodeConfig, image: MetadataImage) -> bool:
        """Read the settings again. Returns whether timers have to be set again, because they may run for days."""
        before = self._expiry_times_ms()
        self._read(config, image)
        return self._expiry_times_ms() != before

    def _read(self, config: NodeConfig, image: MetadataImage) -> None:
        """Read the settings from the node's `config` with its dynamic values, and from the brokers of `image`."""
        of_brokers: dict[str, str] = {}
        for broker in () if config.is_broker else sorted(image.brokers.values(), key=lambda one: one.epoch):
            of_brokers |= image.config(ResourceType.BROKER, str(broker.broker_id))
        settings = self._settings = CoordinatorSettings(config, image.coordinator_settings(), of_brokers)
        self._of_groups: dict[tuple[object, ...], GroupSettings] = {}
        for name, (field, factor) in _FIELDS.items():
            setattr(self, field, factor * int(str(settings.value(name))))
        self.is_offsets_retention_set = bool(settings.set_values("offsets.retention.minutes"))
        self.migration_policy = str(settings.value("group.consumer.migration.policy")).lower()

    def _expiry_times_ms(self) -> tuple[int, int]:
        return self.offsets_retention_check_interval_ms, self.transactional_id_expiration_ms

    def of_group(self, image: MetadataImage, group_type: str, group_id: str) -> GroupSettings:
        """Return the settings of a "consumer", "share" or "streams" group. Groups with equal configs share them."""
        own = image.config(ResourceType.GROUP, group_id)
        key = (group_type, *own.items())
        found = self._of_groups.get(key)
        if found is None:
            if len(self._of_groups) >= _CACHED_MAX:
                self._of_groups.clear()
            found = self._of_groups[key] = _resolve(self._settings, group_type, own)
        return found


def _resolve(settings: CoordinatorSettings, group_type: str, own: Configs) -> GroupSettings:
    names = {field: f"{group_type}.{field.replace('_', '.')}" for field in GroupSettings._fields}
    values: dict[str, Any] = {
        field: settings.of_group(own, name) for field, name in names.items() if name in group_configs()
    }
    values["max_size"] = settings.value(f"group.{group_type}.max.size")
    if group_type == "share" and is_queue(own) and not settings.set_values("group.share.max.size"):
        sessions = int(str(settings.value("group.share.max.share.sessions")))
        values["max_size"] = max(values["max_size"], sessions)
    protocols, chosen = settings.value(_PROTOCOLS), settings.of_group(own, ASSIGNOR_NAME)
    return GroupSettings(
        is_enabled=group_type == "share" or (isinstance(protocols, tuple) and group_type in protocols),
        assignors=tuple(sorted(settings.assignors(group_type), key=lambda name: name != chosen)),
        **values,
    )


def settings_to_register(config: NodeConfig) -> tuple[str, ...]:
    """Return the coordinator settings that a broker-only node sends with its registration, as name=value."""
    if config.is_controller:
        return ()
    names = (name for name in broker_names() if name in _FIELDS or name.startswith("group."))
    return tuple(f"{name}={format_value(config.value(name))}" for name in names if config.is_set(name))
