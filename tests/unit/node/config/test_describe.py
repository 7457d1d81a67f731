"""What DescribeConfigs tells, compared with what Kafka 4.3 answers."""

from odradek.node.config.describe import broker_entries, cluster_entries, topic_entries
from odradek.node.config.node_config import ConfigSource, NodeConfig
from odradek.proto.kafka.config_types import format_value
from odradek.storage.log_config import FIELD_NAMES

_STATIC = ConfigSource.STATIC_BROKER_CONFIG
_DEFAULT = ConfigSource.DEFAULT_CONFIG


def _topic(name, overrides, config):
    return next(entry for entry in topic_entries(overrides, config) if entry.name == name)


def _broker(name, config):
    return next(entry for entry in broker_entries(config) if entry.name == name)


def test_a_brokers_setting_is_the_topics_in_the_topics_unit():
    entry = _topic("retention.ms", {}, NodeConfig({"log.retention.minutes": "2"}))
    assert (entry.value, entry.source) == ("120000", _STATIC)
    assert entry.synonyms == (
        ("log.retention.minutes", "2", _STATIC),
        ("log.retention.hours", "168", _DEFAULT),
    )


def test_a_topics_own_value_comes_first():
    entry = _topic(
        "cleanup.policy", {"cleanup.policy": " compact "}, NodeConfig({"log.cleanup.policy": "delete"})
    )
    assert (entry.value, entry.source) == ("compact", ConfigSource.DYNAMIC_TOPIC_CONFIG)
    assert entry.synonyms == (
        ("cleanup.policy", "compact", ConfigSource.DYNAMIC_TOPIC_CONFIG),
        ("log.cleanup.policy", "delete", _STATIC),
        ("log.cleanup.policy", "delete", _DEFAULT),
    )


def test_a_topic_config_without_a_broker_setting():
    entry = _topic("remote.storage.enable", {}, NodeConfig())
    assert (entry.value, entry.source, entry.synonyms) == ("false", _DEFAULT, ())


def test_a_dead_letter_topic_shows_no_limit_of_the_cluster_that_it_ignores():
    config = NodeConfig({"log.retention.hours": "1", "log.retention.bytes": "5"})
    dead_letters = {"errors.deadletterqueue.group.enable": "true"}
    assert _topic("retention.ms", dead_letters, config).value == "-1"
    assert _topic("retention.bytes", dead_letters, config).value == "-1"
    assert _topic("retention.bytes", dead_letters | {"retention.bytes": "7"}, config).value == "7"


def test_values_agree_with_what_the_log_works_with():
    config = NodeConfig({"log.roll.hours": "1", "log.retention.hours": "-1", "log.flush.interval.ms": "8"})
    overrides = {"segment.bytes": "2000000", "min.cleanable.dirty.ratio": "0.1", "min.insync.replicas": "3"}
    log_config = config.topic_log_config(overrides)
    for entry in topic_entries(overrides, config):
        value = getattr(log_config, FIELD_NAMES.get(entry.name, entry.name.replace(".", "_")))
        if isinstance(value, frozenset | tuple):
            value = ",".join(sorted(value))
        elif isinstance(value, bool):
            value = str(value).lower()
        assert entry.value == str(value), entry.name


def test_a_broker_lists_no_internal_setting_and_no_password():
    config = NodeConfig({"ssl.key.password": "hunter2"})
    entries = broker_entries(config)
    assert "unstable.api.versions.enable" not in [entry.name for entry in entries]
    entry = _broker("ssl.key.password", config)
    assert entry.is_sensitive
    assert entry.value is None
    assert "hunter2" not in repr(entries)


def test_a_node_without_settings_lists_the_values_that_it_uses():
    config = NodeConfig()
    listed = {entry.name: entry.value for entry in broker_entries(config)}
    assert listed == {name: format_value(config.value(name)) for name in listed} | {"broker.id": "1"}
    assert listed["listeners"] == "PLAINTEXT://127.0.0.1:9092"
    assert _broker("listeners", config).synonyms == (("listeners", "PLAINTEXT://127.0.0.1:9092", _DEFAULT),)


def test_a_default_steps_back_for_a_synonym():
    assert _broker("log.dirs", NodeConfig({"log.dir": "d"})).value is None


def test_sources_and_read_only_of_a_broker():
    config = NodeConfig({"log.dirs": "d"}).with_dynamic({"max.connections": "6"}, {"max.connections": "7"})
    node_id = _broker("node.id", config)
    assert (node_id.value, node_id.is_read_only) == ("1", True)
    assert (_broker("log.dirs", config).value, _broker("log.dirs", config).source) == ("d", _STATIC)
    limit = _broker("max.connections", config)
    assert (limit.value, limit.source, limit.is_read_only) == ("7", ConfigSource.DYNAMIC_BROKER_CONFIG, False)
    assert [source for _, _, source in limit.synonyms] == [
        ConfigSource.DYNAMIC_BROKER_CONFIG,
        ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG,
        _DEFAULT,
    ]


def test_a_synonym_that_counts_elsewhere_does_not_change_a_names_own_source():
    config = NodeConfig({"log.retention.minutes": "2"})
    hours = _broker("log.retention.hours", config)
    assert (hours.value, hours.source) == ("168", _DEFAULT)
    assert _broker("log.retention.ms", config).value is None


def test_the_cluster_lists_only_what_was_changed_for_all():
    config = NodeConfig({"max.connections": "5"}).with_dynamic(
        {"log.retention.ms": "6"}, {"max.connections": "7"}
    )
    (entry,) = cluster_entries(config)
    assert (entry.name, entry.value) == ("log.retention.ms", "6")
    assert entry.source is ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG
    assert not entry.is_read_only


def test_what_a_plugin_or_a_tool_has_set_is_listed_and_hidden():
    config = NodeConfig({"acme.key": "s"}).with_dynamic({"acme.topic": "a"}, {"acme.topic": "b"})
    name, source = "acme.topic", ConfigSource.DYNAMIC_BROKER_CONFIG
    entry = _broker(name, config)
    assert (entry.value, entry.source, entry.is_sensitive, entry.is_read_only) == (None, source, True, True)
    assert entry.synonyms == ((name, None, source), (name, None, ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG))
    assert _broker("acme.key", config).source is _STATIC
    assert [entry.name for entry in cluster_entries(config)] == ["acme.topic"]


def test_a_throttle_is_listed_while_it_is_set():
    rate = "leader.replication.throttled.rate"
    assert not [entry for entry in broker_entries(NodeConfig()) if "replication.throttled" in entry.name]
    entry = _broker(rate, NodeConfig().with_dynamic({}, {rate: "1000"}))
    assert (entry.value, entry.is_sensitive, entry.is_read_only) == ("1000", False, False)


def test_a_listeners_own_setting():
    name = "listener.name.plaintext.max.connections"
    entry = _broker(name, NodeConfig().with_dynamic({}, {name: "100"}))
    assert (entry.name, entry.value, entry.is_sensitive) == (name, "100", False)
    assert entry.synonyms[-1] == ("max.connections", "2147483647", _DEFAULT)


def test_the_id_is_described_under_both_its_names():
    for settings, expected in (
        ({"node.id": "4"}, ("4", _STATIC)),
        ({"broker.id": "4"}, ("4", _STATIC)),
        ({}, ("1", _DEFAULT)),
    ):
        for name in "node.id", "broker.id":
            assert _broker(name, NodeConfig(settings))[1:3] == expected
