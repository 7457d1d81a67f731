"""The settings of other releases and vendors of Kafka."""

from types import SimpleNamespace

from odradek.migrate.metadata.topics import with_settings
from odradek.storage.log_config import topic_definitions
from odradek.v1.backup_service_pb2 import ClusterSnapshot

TARGET = ClusterSnapshot(
    topic_defaults={name: one.default for name, one in topic_definitions().items() if one.default}
)


def test_refused_settings_are_listed_and_defaults_are_pinned():
    refused = [
        "confluent.tier.enable=true",
        "message.format.version=2.8",
    ]
    own = [*refused, "segment.ms=5000", "leader.replication.throttled.replicas=*"]
    defaults = ["retention.ms=-1", "message.timestamp.difference.max.ms=9", "flush.messages=1000"]
    entries = [
        SimpleNamespace(name=one.split("=")[0], value=one.split("=")[1], config_source=1 if one in own else 5)
        for one in own + defaults
    ]
    topic = with_settings("t", entries, TARGET, {})
    limits = {f"message.timestamp.{side}.max.ms": "9" for side in ("before", "after")}
    assert (topic.dropped, topic.settings) == (
        ["flush.messages=1000, which is less durable than its own default", *refused],
        {"segment.ms": "5000", "retention.ms": "-1", **limits},
    )


def test_validation_is_left_out_together_with_a_strategy_that_odradek_lacks():
    own = {
        "confluent.key.schema.validation": "true",
        "confluent.value.schema.validation": "true",
        "confluent.value.subject.name.strategy": "com.example.OwnStrategy",
    }
    entries = [SimpleNamespace(name=name, value=value, config_source=1) for name, value in own.items()]
    topic = with_settings("t", entries, TARGET, {})
    assert topic.settings == {"confluent.key.schema.validation": "true"} and topic.validates_schema_ids
    assert topic.dropped[-1] == "confluent.value.schema.validation=true with OwnStrategy"


def test_what_the_brokers_gave_a_topic_is_kept_or_listed():
    described = [
        ("segment.ms", "7200000", 5),  # so Kafka 4.4 describes log.roll.hours=2
        ("flush.messages", str(2**63 - 1), 5),
        ("message.downconversion.enable", "true", 5),
        ("message.format.version", "2.8", 4),
        ("remote.copy.lag.ms", "1000", 3),
        ("retention.ms", "5", 4),
        ("retention.bytes", "6", 1),
    ]
    entries = [
        SimpleNamespace(name=name, value=value, config_source=source) for name, value, source in described
    ]
    topic = with_settings("t", entries, TARGET, {"retention.ms": "-1", "retention.bytes": "-1"})
    assert topic.settings == {"segment.ms": "7200000", "retention.ms": "-1", "retention.bytes": "6"}
    assert topic.dropped == ["message.format.version=2.8", "remote.copy.lag.ms=1000"]
