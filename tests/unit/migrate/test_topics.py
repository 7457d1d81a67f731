"""The settings of other releases and vendors of Kafka."""

from types import SimpleNamespace

from odradek.migrate.topics import with_settings
from odradek.storage.log_config import topic_definitions


def test_refused_settings_are_listed_and_defaults_are_pinned():
    refused = [
        "confluent.tier.enable=true",
        "message.format.version=2.8",
        "remote.storage.enable=true",
    ]
    own = [*refused, "segment.ms=5000", "leader.replication.throttled.replicas=*"]
    defaults = ["retention.ms=-1", "message.timestamp.difference.max.ms=9", "flush.messages=1000"]
    entries = [
        SimpleNamespace(name=one.split("=")[0], value=one.split("=")[1], config_source=1 if one in own else 5)
        for one in own + defaults
    ]
    topic = with_settings(
        "t", entries, {name: one.default for name, one in topic_definitions().items() if one.default}
    )
    limits = {f"message.timestamp.{side}.max.ms": "9" for side in ("before", "after")}
    assert (topic.dropped, topic.settings) == (
        refused,
        {"segment.ms": "5000", "retention.ms": "-1", **limits},
    )


def test_validation_is_left_out_together_with_a_strategy_that_odradek_lacks():
    own = {
        "confluent.key.schema.validation": "true",
        "confluent.value.schema.validation": "true",
        "confluent.value.subject.name.strategy": "com.example.OwnStrategy",
    }
    entries = [SimpleNamespace(name=name, value=value, config_source=1) for name, value in own.items()]
    defaults = {name: one.default for name, one in topic_definitions().items() if one.default}
    topic = with_settings("t", entries, defaults)
    assert topic.settings == {"confluent.key.schema.validation": "true"} and topic.validates_schema_ids
    assert topic.dropped[-1] == "confluent.value.schema.validation=true with OwnStrategy"
