"""The settings that a snapshot and a migration compare."""

from odradek.node.config import NodeConfig
from odradek.node.config.definitions import broker_definition
from odradek.node.config.noticed import NOTICED, noticed_values
from odradek.node.config.row import Support
from odradek.proto.kafka.config_types import ConfigType


def test_each_has_an_effect_and_is_no_secret():
    for name in NOTICED:
        known = broker_definition(name)
        assert known.support is Support.SUPPORTED and known.value.type is not ConfigType.PASSWORD, name


def test_hours_and_minutes_count_under_the_strongest_synonym():
    settings = {"log.retention.minutes": "2", "log.roll.hours": "1", "offsets.retention.minutes": "3"}
    values = noticed_values(NodeConfig(settings).value)
    assert values.keys() == set(NOTICED)
    assert values["log.retention.ms"] == "120000"
    assert values["log.roll.ms"] == "3600000"
    assert values["offsets.retention.minutes"] == "3"
