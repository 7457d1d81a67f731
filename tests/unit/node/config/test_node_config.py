"""Values, sources and the typed view."""

from pathlib import Path

import pytest

from odradek.node.config.definitions import broker_definition
from odradek.node.config.listeners import Listener, Voter
from odradek.node.config.node_config import ConfigSource, NodeConfig, SetValue, check_dynamic
from odradek.node.config.properties import parse_properties
from odradek.proto.kafka.config_types import ConfigError

_QUICKSTART = parse_properties((Path(__file__).parent / "quickstart.properties").read_text())


def test_nothing_configured_is_a_single_node_on_this_machine_only():
    config = NodeConfig()
    assert config.is_standalone
    assert config.is_broker
    assert config.is_controller
    assert config.node_id == 1
    assert config.listeners == (Listener("PLAINTEXT", "127.0.0.1", 9092, "PLAINTEXT"),)
    assert config.client_listeners == config.listeners
    assert config.controller_listeners == ()
    assert config.advertised_listeners == {}
    assert config.inter_broker_listener_name == "PLAINTEXT"
    assert config.log_dirs == ("data",)
    assert config.metadata_log_dir == "data"
    assert config.cluster_id is None
    assert config.rack is None


def test_the_quickstart():
    config = NodeConfig(_QUICKSTART)
    assert not config.is_standalone
    assert config.roles == {"broker", "controller"}
    assert config.quorum_bootstrap_servers == (("localhost", 9093),)
    assert config.quorum_voters == ()
    assert config.client_listeners == (Listener("PLAINTEXT", "", 9092, "PLAINTEXT"),)
    assert config.controller_listeners == (Listener("CONTROLLER", "", 9093, "PLAINTEXT"),)
    assert config.controller_listener_names == ("CONTROLLER",)
    assert config.advertised_listeners["PLAINTEXT"].address == "localhost:9092"
    assert config.inter_broker_listener_name == "PLAINTEXT"
    assert config.security_map["SASL_SSL"] == "SASL_SSL"
    assert config.log_dirs == ("/tmp/kraft-combined-logs",)


def test_kafka_defaults_hold_once_there_are_roles():
    settings = {
        "process.roles": "broker",
        "node.id": "7",
        "controller.quorum.voters": "1@a:9093,2@b:9093",
        "controller.listener.names": "CONTROLLER",
    }
    config = NodeConfig(settings)
    assert config.listeners == (Listener("PLAINTEXT", "", 9092, "PLAINTEXT"),)
    assert config.log_dirs == ("/tmp/kafka-logs",)
    assert config.quorum_voters == (Voter(1, "a", 9093), Voter(2, "b", 9093))
    assert not config.is_controller


def test_directories():
    config = NodeConfig({"log.dirs": "/a, /b/,/a/", "log.dir": "/c", "metadata.log.dir": "/m/"})
    assert config.log_dirs == ("/a", "/b")
    assert config.metadata_log_dir == "/m"
    assert config.unused_log_dirs == ("/c",)
    assert NodeConfig({"log.dirs": "/"}).log_dirs == ("/",)
    assert NodeConfig({"log.dir": "/c"}).log_dirs == ("/c",)
    assert (
        NodeConfig({"log.dir": "/c"}).unused_log_dirs == NodeConfig({"log.dirs": "/a"}).unused_log_dirs == ()
    )


def test_a_standalone_node_takes_its_first_listener_for_itself():
    config = NodeConfig(
        {
            "listeners": "MINE://:1,OTHER://:2",
            "listener.security.protocol.map": "MINE:PLAINTEXT,OTHER:PLAINTEXT",
        }
    )
    assert config.inter_broker_listener_name == "MINE"
    assert NodeConfig({"broker.id": "4"}).node_id == 4


def test_the_address_of_grpc():
    assert NodeConfig().grpc_listener is None
    assert NodeConfig({"odradek.grpc.listener": "[::1]:50051"}).grpc_listener == ("::1", 50051)
    assert NodeConfig({"odradek.grpc.advertised.listener": "a.example:1"}).grpc_advertised == ("a.example", 1)
    with pytest.raises(ConfigError, match=r"odradek\.grpc\.listener.*expected host:port"):
        NodeConfig({"odradek.grpc.listener": "50051"})


def test_every_typed_setting_can_be_read_and_is_declared_as_acted_on_or_known():
    config = NodeConfig()
    for attribute, descriptor in vars(NodeConfig).items():
        if type(descriptor).__name__ != "_Setting":
            continue
        value = getattr(config, attribute)
        assert broker_definition(descriptor._name) is not None
        assert value == config.value(descriptor._name)


def test_topics_get_the_nodes_defaults_and_then_their_own_values():
    config = NodeConfig(
        {"log.retention.minutes": "2", "log.cleanup.policy": "compact", "log.flush.interval.ms": "9"}
    )
    assert config.topic_defaults.retention_ms == 120_000
    assert config.topic_defaults.cleanup_policy == {"compact"}
    assert config.topic_defaults.flush_ms == 9
    assert config.topic_defaults.flush_messages == 1
    assert config.topic_log_config({}) is config.topic_defaults
    own = config.topic_log_config({"retention.ms": "5"})
    assert own.retention_ms == 5
    assert own.cleanup_policy == {"compact"}


def test_a_value_changed_while_running_counts_before_the_file():
    static = NodeConfig({"log.retention.hours": "1", "max.connections": "5"})
    changed = static.with_dynamic(
        {"log.retention.ms": "10", "max.connections": "6"}, {"max.connections": "7"}
    )
    assert changed.topic_defaults.retention_ms == 10
    assert changed.max_connections == 7
    assert static.max_connections == 5
    assert changed.set_values("log.retention.ms") == [
        SetValue("log.retention.ms", "10", ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG),
        SetValue("log.retention.hours", "1", ConfigSource.STATIC_BROKER_CONFIG),
    ]
    assert [value.text for value in changed.set_values("max.connections")] == ["7", "6", "5"]


def test_a_node_without_roles_stays_complete_when_something_changes():
    changed = NodeConfig({"log.dirs": "d"}).with_dynamic({"num.network.threads": "4"}, {})
    assert changed.is_standalone
    assert changed.log_dirs == ("d",)


@pytest.mark.parametrize(
    ("name", "text", "per_broker", "sentence"),
    [
        ("node.id", "1", True, "cannot be changed while the node runs"),
        ("listeners", "PLAINTEXT://:1", False, "for single brokers only"),
        ("log.retention.ms", "soon", False, "expected a whole number"),
        ("leader.replication.throttled.rate", "-1", True, "at least 0"),
        ("ssl.truststore.type", "JKS", True, "listener.name.NAME.ssl.truststore.type"),
        ("listener.name.one.ssl.truststore.type", "JKS", False, "for single brokers only"),
        ("listener.name.one.acme.cache", "5", False, "for single brokers only"),
        ("listener.name.one.max.connections", "many", True, "expected a whole number"),
        ("listener.name.one.plain.sasl.jaas.config", "x;", True, "read only at the start"),
    ],
)
def test_changes_that_are_refused(name, text, per_broker, sentence):
    with pytest.raises(ConfigError, match=sentence):
        check_dynamic(name, text, per_broker=per_broker)


@pytest.mark.parametrize(
    ("name", "text", "per_broker"),
    [
        ("log.retention.ms", "5", False),
        ("log.retention.ms", "5", True),
        ("listeners", "PLAINTEXT://:1", True),
        ("acme.audit.topic", "a", False),
        ("acme.audit.topic", "a", True),
        ("listener.name.one.ssl.truststore.type", "JKS", True),
        ("listener.name.one.acme.cache", "5", True),
        ("listener.name.one.max.connections", "5", False),
    ],
)
def test_changes_that_are_allowed(name, text, per_broker):
    check_dynamic(name, text, per_broker=per_broker)


def test_metrics_and_health_are_nowhere_unless_told():
    assert NodeConfig().http_listener is None
    assert NodeConfig({"odradek.http.listener": "0.0.0.0:9644"}).http_listener == ("0.0.0.0", 9644)
    assert NodeConfig({"odradek.http.listener": "[::1]:9644"}).http_listener == ("::1", 9644)
    with pytest.raises(ConfigError, match=r"odradek\.http\.listener"):
        NodeConfig({"odradek.http.listener": "9644"})
