"""Values and their sources, the security settings of listeners, and Kafka's verdicts on combinations of settings."""

from pathlib import Path

import pytest

from odradek.node.config import load_config
from odradek.node.config.definitions import broker_definition
from odradek.node.config.listeners import ListenerConfig, Voter
from odradek.node.config.node_config import ConfigSource, NodeConfig, SetValue, check_dynamic
from odradek.node.config.properties import parse_properties
from odradek.proto.kafka.config_types import ConfigError

_HERE = Path(__file__).parent
_QUICKSTART = parse_properties((_HERE / "quickstart.properties").read_text())


def test_nothing_configured_is_a_single_node_on_this_machine_only():
    config = NodeConfig()
    assert config.is_standalone
    assert config.is_broker
    assert config.is_controller
    assert config.node_id == 1
    assert config.listeners == (ListenerConfig("PLAINTEXT", "127.0.0.1", 9092, "PLAINTEXT"),)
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
    assert config.client_listeners == (ListenerConfig("PLAINTEXT", "", 9092, "PLAINTEXT"),)
    assert config.controller_listeners == (ListenerConfig("CONTROLLER", "", 9093, "PLAINTEXT"),)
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
    assert config.listeners == (ListenerConfig("PLAINTEXT", "", 9092, "PLAINTEXT"),)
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


def test_the_mechanism_counts_before_the_listener_and_that_before_all():
    config = NodeConfig(
        {
            "listeners": "SASL_SSL://:1,SASL_PLAINTEXT://:2",
            "connections.max.reauth.ms": "1",
            "listener.name.sasl_ssl.connections.max.reauth.ms": "2",
            "listener.name.sasl_ssl.scram-sha-256.connections.max.reauth.ms": "3",
        }
    )
    asked = [("SASL_PLAINTEXT", "SCRAM-SHA-256"), ("SASL_SSL", "PLAIN"), ("SASL_SSL", "SCRAM-SHA-256")]
    values = [config.security_of(name).text("connections.max.reauth.ms", how) for name, how in asked]
    assert values == ["1", "2", "3"]


@pytest.mark.parametrize(
    ("protocols", "client_auth", "followed"),
    [
        ("A:PLAINTEXT,B:SSL", "none", "B"),
        ("A:SASL_PLAINTEXT,B:SSL", "none", "A"),
        ("A:SASL_PLAINTEXT,B:SSL", "required", "B"),
        ("A:SSL,B:SSL", "required", "B"),
        ("A:SASL_SSL,B:SSL", "required", "A"),
        ("A:SASL_SSL,B:SSL,GRPC:PLAINTEXT", "none", None),
    ],
)
def test_grpc_is_secured_like_the_strictest_listener_unless_it_is_named(protocols, client_auth, followed):
    config = NodeConfig(
        {"listeners": "A://:1,B://:2", "listener.security.protocol.map": protocols},
        per_broker={
            "listener.name.a.ssl.keystore.location": "A",
            "listener.name.b.ssl.keystore.location": "B",
            "listener.name.b.ssl.client.auth": client_auth,
        },
    )
    grpc = config.security_of("GRPC")
    assert grpc.protocol == config.security_map[followed or "GRPC"]
    assert grpc.value("ssl.keystore.location") == followed


@pytest.mark.parametrize("listeners", ["NODES://:1,CLIENTS://:2", "CLIENTS://:2,NODES://:1"])
@pytest.mark.parametrize(
    ("nodes", "clients", "followed"),
    [
        ("SASL_SSL", "SASL_SSL", "CLIENTS"),
        ("SASL_SSL", "SASL_PLAINTEXT", "CLIENTS"),
        ("SSL", "SASL_PLAINTEXT", "CLIENTS"),
        ("SASL_SSL", "SSL", "CLIENTS"),
        ("PLAINTEXT", "SSL", "CLIENTS"),
        ("SASL_PLAINTEXT", "PLAINTEXT", "NODES"),
        ("SSL", "PLAINTEXT", "NODES"),
    ],
)
def test_the_inter_broker_listener_counts_only_where_the_others_are_open(listeners, nodes, clients, followed):
    loaded = load_config(
        assignments=[
            f"listeners={listeners}",
            f"listener.security.protocol.map=NODES:{nodes},CLIENTS:{clients}",
            "inter.broker.listener.name=NODES",
            "ssl.client.auth=required",
        ]
    )
    assert [loaded.config.security_of(name).names[-1] for name in ("GRPC", "HTTP")] == [followed] * 2
    note, of_http = loaded.notes
    assert of_http == note._replace(text=note.text.replace("GRPC", "HTTP"))
    assert f"GRPC listener is secured like the listener {followed}" in note.text
    assert note.is_warning == (followed == "NODES")


def test_the_first_listener_of_a_node_alone_is_for_clients():
    settings = {"listeners": "A://:1,B://:2", "listener.security.protocol.map": "A:SASL_SSL,B:SASL_SSL"}
    assert NodeConfig(settings).security_of("GRPC").names == ["GRPC", "A"]


def test_http_of_a_controller_is_secured_like_its_controller_listener():
    config = NodeConfig(
        {
            "process.roles": "controller",
            "node.id": "1",
            "listeners": "C://:9093",
            "controller.listener.names": "C",
            "controller.quorum.voters": "1@c:9093",
            "listener.security.protocol.map": "C:SSL",
        }
    )
    assert config.security_of("HTTP").protocol == "SSL"


#: Where Odradek differs on purpose. Accepted here: clients are told the address they used, so a listener may be on
#: every address; a listener name may be written in any case; settings of parts that are not here are not checked.
_ACCEPTED_HERE = {
    "listeners=PLAINTEXT://0.0.0.0:9092,CONTROLLER://:9093; advertised.listeners",
    "controller.listener.names=controller",
    "log.cleaner.dedupe.buffer.size=100",
    "offsets.topic.compression.codec=9",
    "early.start.listeners=X",
    "max.connections.per.ip.overrides=no such host!!:5",
}
#: Refused here: ports that do not exist, and one id for two voters.
_REFUSED_HERE = {
    "listeners=PLAINTEXT://:70000,CONTROLLER://:9093",
    "listeners=PLAINTEXT://:-1,CONTROLLER://:9093",
    "controller.quorum.voters=1@a:1,1@b:2; controller.quorum.bootstrap.servers",
    "controller.quorum.voters=1@a:1,1@b:2",
}


def _verdicts():
    lines = (_HERE / "kafka_verdicts.txt").read_text().splitlines()
    return [(line[:7], line[7:].strip()) for line in lines if line and not line.startswith("#")]


def _changed(changes):
    settings = dict(_QUICKSTART)
    for change in filter(None, changes.split("; ")):
        name, separator, value = change.partition("=")
        if separator:
            settings[name] = value
        else:
            settings.pop(name, None)
    return settings


def test_the_verdicts_are_about_this_quickstart():
    assert ("accepts", "") in _verdicts()
    assert len(_verdicts()) > 130


@pytest.mark.parametrize(("verdict", "changes"), _verdicts())
def test_the_same_verdict_as_kafka(verdict, changes):
    expected = verdict == "accepts"
    if changes in _ACCEPTED_HERE | _REFUSED_HERE:
        expected = not expected
        assert expected == (changes in _ACCEPTED_HERE)
    try:
        NodeConfig(_changed(changes))
    except ConfigError as error:
        assert not expected, error
    else:
        assert expected


@pytest.mark.parametrize(
    ("changes", "sentence"),
    [
        ("node.id", "node.id is missing"),
        ("broker.id=3", "node.id=1 and broker.id=3 must be the same"),
        ("controller.quorum.bootstrap.servers", "controller.quorum.bootstrap.servers is missing"),
        ("controller.quorum.voters=2@h:1", r"has the ids \[2\], but not node.id=1"),
        (
            "listeners=PLAINTEXT://:9092",
            "controller.listener.names has CONTROLLER, which listeners does not have",
        ),
        ("inter.broker.listener.name=NOPE", "at the listener NOPE"),
        ("advertised.listeners=PLAINTEXT://0.0.0.0:9092", "an address that no client can connect to"),
        ("security.inter.broker.protocol=PLAINTEXT", "cannot be used together"),
        (
            "listener.security.protocol.map=PLAINTEXT:SASL_SSL,CONTROLLER:PLAINTEXT; sasl.enabled.mechanisms=GSSAPI;"
            " listener.name.plaintext.sasl.enabled.mechanisms=PLAIN",
            "inter.broker.protocol=GSSAPI, but listener.name.plaintext.sasl.enabled.mechanisms has only PLAIN",
        ),
        (
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL; sasl.enabled.mechanisms=PLAIN;"
            " controller.quorum.voters=1@a:9093,2@b:9093",
            "at the listener CONTROLLER with sasl.mechanism.controller.protocol=GSSAPI",
        ),
        (
            "process.roles=broker; listeners=PLAINTEXT://:9092; advertised.listeners;"
            " listener.security.protocol.map=PLAINTEXT:PLAINTEXT",
            "controller.listener.names has CONTROLLER, which has no security protocol",
        ),
        (
            "listener.name.plaintext.connections.max.reauth.ms=1h",
            "listener.name.plaintext.connections.max.reauth.ms=1h is not valid",
        ),
        ("queued.max.request.bytes=5", "at least socket.request.max.bytes, which is 104857600"),
        ("max.connections.per.ip=0", "needs exceptions in max.connections.per.ip.overrides"),
        (
            "log.retention.minutes=0",
            "log.retention.minutes=0 is not valid: expected -1 for no limit, or at least 1",
        ),
        ("log.roll.jitter.ms=-1", "expected at least 0"),
        ("group.coordinator.rebalance.protocols=consumer", "the list must contain classic"),
        (
            "group.consumer.session.timeout.ms=1000",
            "group.consumer.session.timeout.ms=1000 is not valid: expected at least"
            " group.consumer.min.session.timeout.ms, which is 45000",
        ),
        ("replica.fetch.wait.max.ms=40000", "at most replica.socket.timeout.ms, which is 30000"),
        ("group.share.heartbeat.interval.ms=15000; group.share.session.timeout.ms=15000", "at least"),
    ],
)
def test_sentences(changes, sentence):
    with pytest.raises(ConfigError, match=sentence):
        NodeConfig(_changed(changes))


def test_a_node_without_process_roles_needs_no_mechanism_between_nodes():
    config = NodeConfig({"listeners": "SASL_SSL://:9092", "sasl.enabled.mechanisms": "PLAIN"})
    assert config.security_of(config.inter_broker_listener_name).uses_sasl


@pytest.mark.parametrize(
    ("settings", "sentence"),
    [
        (
            {"zookeeper.connect": "localhost:2181", "broker.id": "0"},
            "a configuration for Kafka with ZooKeeper",
        ),
        ({"controller.quorum.voters": "1@h:1"}, "needs process.roles, which is missing"),
        ({"broker.id": "-1"}, "broker.id=-1 is not valid"),
    ],
)
def test_without_process_roles(settings, sentence):
    with pytest.raises(ConfigError, match=sentence):
        NodeConfig(settings)


def test_old_settings_beside_process_roles_do_no_harm():
    assert NodeConfig(_QUICKSTART | {"zookeeper.connect": "x"}).node_id == 1
