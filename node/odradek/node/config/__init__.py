"""What a node is told: Kafka's settings, where they come from, and whose directory it may use.

The front of the package is here; the tables behind it are imported when a definition is first asked for.
"""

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
