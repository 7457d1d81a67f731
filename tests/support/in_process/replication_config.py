"""The settings of replication, for tests that change a few of them."""

from dataclasses import replace

from odradek.node.config import NodeConfig
from odradek.node.replication.config import ReplicationConfig

_DEFAULTS = ReplicationConfig.of(NodeConfig())


def replication_config(**fields: int) -> ReplicationConfig:
    """The default settings of replication, with these fields changed."""
    return replace(_DEFAULTS, **fields)
