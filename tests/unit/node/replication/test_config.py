"""The settings of replication come from the node's."""

from odradek.node.config import NodeConfig
from odradek.node.config.row import RACK_AWARE_SELECTOR
from odradek.node.replication.config import ReplicationConfig


def test_the_defaults_are_those_of_kafka():
    assert ReplicationConfig.of(NodeConfig()) == ReplicationConfig(
        30_000, 500, 1, 1_048_576, 10_485_760, 1_000, 30_000, False
    )


def test_what_is_set_is_used():
    config = ReplicationConfig.of(
        NodeConfig({"replica.lag.time.max.ms": "5000", "replica.selector.class": RACK_AWARE_SELECTOR})
    )
    assert config.lag_ms_max == 5_000 and config.is_rack_aware
    assert not ReplicationConfig.of(NodeConfig({"replica.selector.class": "my.Own"})).is_rack_aware
