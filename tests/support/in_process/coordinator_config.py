"""The settings of the coordinators, for tests that change a few of them."""

from odradek.node.config import NodeConfig
from odradek.node.coordinator.config import CoordinatorConfig
from odradek.node.metadata.image import EMPTY_IMAGE

_STANDALONE = NodeConfig()


def coordinator_config(**fields: int) -> CoordinatorConfig:
    """The settings of a standalone node, which has no initial rebalance delay, with these fields changed."""
    config = CoordinatorConfig(_STANDALONE, EMPTY_IMAGE)
    for name, value in fields.items():
        assert hasattr(config, name), name
        setattr(config, name, value)
    return config
