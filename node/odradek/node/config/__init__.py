"""Broker settings: their definitions, loading them from file, environment and command line, and their validation.

Start with `load`, then `node_config`. `tables/` has a row for each setting, and `noticed` lists those that
matter when applications move to another cluster."""

from odradek.node.config.ignored import StartupNote
from odradek.node.config.listeners import ListenerConfig, Voter
from odradek.node.config.load import LoadedConfig, load_config
from odradek.node.config.node_config import ConfigSource, ListenerSecurity, NodeConfig, check_dynamic
from odradek.proto.kafka.config_types import ConfigError, InvalidValueError

__all__ = [
    "ConfigError",
    "ConfigSource",
    "InvalidValueError",
    "ListenerConfig",
    "ListenerSecurity",
    "LoadedConfig",
    "NodeConfig",
    "StartupNote",
    "Voter",
    "check_dynamic",
    "load_config",
]
