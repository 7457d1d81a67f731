"""Checks a change of a topic's configs against Kafka's rules for tiered storage.

Only the controller applies these. A default of the brokers that changes later may break one, and the topic's configs
must then still hold. Source: KIP-405, KIP-950; Kafka's LogConfig.validateTopicLogConfigValues.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.node.metadata.tiers import REMOTE_STORAGE_ENABLE, is_tiered
from odradek.proto.kafka.config_types import ConfigError
from odradek.storage.log_config import AS_TOTAL_RETENTION, LogConfig

_COPY_DISABLE: Final = "remote.log.copy.disable"


def check_tier_configs(before: Mapping[str, str], config: LogConfig) -> None:
    """Raise ConfigError if a topic whose own configs are `before` may not get `config`."""
    if not config.remote_storage_enable:
        if is_tiered(before) and not config.remote_log_delete_on_disable:
            raise ConfigError(
                f"switching {REMOTE_STORAGE_ENABLE} off deletes the records that are only in the store: set"
                f" remote.log.delete.on.disable=true to do that, or {_COPY_DISABLE}=true to stop only the uploads"
            )
        return
    _check_local("retention.ms", config.local_retention_ms, config.retention_ms, config)
    _check_local("retention.bytes", config.local_retention_bytes, config.retention_bytes, config)


def note_on_local_retention(configs: Mapping[str, str]) -> str | None:
    """Return the warning for a topic whose own configs have a local retention, but no tiered storage."""
    if is_tiered(configs):
        return None
    for name in "local.retention.ms", "local.retention.bytes":
        if int(configs.get(name, AS_TOTAL_RETENTION)) >= 0:
            return f"{name} has no effect without {REMOTE_STORAGE_ENABLE}=true: no record moves off the disks"
    return None


def _check_local(name: str, local: int, total: int, config: LogConfig) -> None:
    if local in (AS_TOTAL_RETENTION, total):
        return
    if config.remote_log_copy_disable:
        raise ConfigError(
            f"with {_COPY_DISABLE}=true, new records stay on the local disks:"
            f" local.{name} must be -2 or equal {name}, which is {total}"
        )
    if total >= 0 and not 0 <= local <= total:
        raise ConfigError(f"local.{name}={local} exceeds {name}, which is {total} and counts both tiers")
