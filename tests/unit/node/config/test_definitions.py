"""The broker table: complete, consistent with itself and with the topic table."""

import pytest

from odradek.node.config.definitions import broker_definition, broker_names, closest_name
from odradek.node.config.row import Support
from odradek.storage.log_config import topic_definitions


def test_every_setting_of_kafka_and_our_own():
    own = [name for name in broker_names() if name.startswith("odradek.")]
    # 379 of KafkaConfig, 3 quota rates that exist only while running, 2 of StandardAuthorizer.
    assert len(broker_names()) - len(own) == 384
    assert list(broker_names()) == sorted(set(broker_names()))


def test_every_default_is_allowed():
    for name in broker_names():
        definition = broker_definition(name)
        assert definition is not None
        if definition.value.default:
            definition.value.parse(definition.value.default)


def test_what_we_act_on_is_documented():
    for name in broker_names():
        definition = broker_definition(name)
        assert definition is not None
        assert definition.value.documentation or definition.support is not Support.SUPPORTED, name


def test_the_settings_behind_topic_configs_agree_with_them():
    for topic in topic_definitions().values():
        for synonym in topic.synonyms:
            broker = broker_definition(synonym)
            assert broker is not None
            same_name = synonym.endswith((".hours", ".minutes")) or broker.value.default is None
            assert same_name or broker.value.default == topic.default, synonym
            assert broker.value.type == topic.type or synonym.endswith((".hours", ".minutes")), synonym


@pytest.mark.parametrize(
    ("name", "closest"),
    [
        ("num.partition", "num.partitions"),
        ("log_dirs", "log.dirs"),
        ("NODE.ID", "node.id"),
        ("log.segment.byte", "log.segment.bytes"),
        ("qqq", None),
    ],
)
def test_the_closest_name(name, closest):
    assert closest_name(name) == closest
