"""Variables of the images of Apache Kafka, Confluent and Bitnami.

Each environment starts with the meaning that it has there, or is refused with the setting that is not served."""

import pytest

from odradek.node.config import ConfigError, environment, load_config
from odradek.node.config.definitions import broker_names
from odradek.node.config.environment import CLUSTER_ID, variables_by_setting


@pytest.mark.parametrize(
    ("variable", "name"),
    [
        ("KAFKA_LOG_DIRS", "log.dirs"),
        ("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", "listener.security.protocol.map"),
        ("KAFKA_A__B", "a_b"),
        ("KAFKA_A___B", "a-b"),
        ("KAFKA_SASL_JAAS_CONFIG", "sasl.jaas.config"),
        ("KAFKA_CFG_NODE_ID", "node.id"),
        ("KAFKA_CLUSTER_ID", CLUSTER_ID),
        ("KAFKA_KRAFT_CLUSTER_ID", CLUSTER_ID),
        ("CLUSTER_ID", CLUSTER_ID),
    ],
)
def test_names(variable, name):
    assert variables_by_setting({variable: "v"}) == {name: variable}


@pytest.mark.parametrize(
    "variable",
    [
        "KAFKA_HEAP_OPTS",
        "KAFKA_OPTS",
        "KAFKA_JMX_OPTS",
        "KAFKA_JMX_PORT",
        "KAFKA_JMX_HOSTNAME",
        "KAFKA_LOG4J_OPTS",
        "KAFKA_LOG4J_ROOT_LOGLEVEL",
        "KAFKA_LOG4J_LOGGERS",
        "KAFKA_TOOLS_LOG4J_LOGLEVEL",
        "KAFKA_GC_LOG_OPTS",
        "KAFKA_JVM_PERFORMANCE_OPTS",
        "KAFKA_HOME",
        "KAFKA_VERSION",
        "KAFKA_PORT",
        "KAFKA_PORT_9092_TCP_ADDR",
        "KAFKA_SERVICE_HOST",
        "KAFKA_SERVICE_PORT_CLIENTS",
        "KAFKA_ENABLE_KRAFT",
        "KAFKA_CLIENT_PASSWORDS",
        "KAFKA_TLS_CLIENT_AUTH",
        "PATH",
        "MY_KAFKA_LOG_DIRS",
    ],
)
def test_variables_that_are_no_settings(variable):
    assert variables_by_setting({variable: "v"}) == {}


def test_the_plain_prefix_wins_over_the_older_one():
    for order in (("KAFKA_NODE_ID", "KAFKA_CFG_NODE_ID"), ("KAFKA_CFG_NODE_ID", "KAFKA_NODE_ID")):
        assert variables_by_setting(dict.fromkeys(order, "1")) == {"node.id": "KAFKA_NODE_ID"}
    both = {"CLUSTER_ID": "a", "KAFKA_CLUSTER_ID": "b"}
    assert variables_by_setting(both) == {CLUSTER_ID: "KAFKA_CLUSTER_ID"}
    assert variables_by_setting(both | {"KAFKA_CLUSTER_ID": ""}) == {CLUSTER_ID: "CLUSTER_ID"}


def test_every_setting_has_a_variable():
    for name in broker_names():
        variable = "KAFKA_" + name.replace("-", "___").replace("_", "__").replace(".", "_").upper()
        assert variables_by_setting({variable: "v"}) == {name: variable}


_PLAIN = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT"
_REPLICAS = {
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
    "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1",
    "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "1",
    "KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR": "1",
}
APACHE = _REPLICAS | {
    "KAFKA_NODE_ID": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": _PLAIN,
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093",
    "KAFKA_LISTENERS": "PLAINTEXT://:19092,CONTROLLER://:9093,PLAINTEXT_HOST://:9092",
    "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
    "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka-1:19092,PLAINTEXT_HOST://localhost:29092",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_LOG_DIRS": "/tmp/kraft-combined-logs",
    "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
}
CONFLUENT = _REPLICAS | {
    "KAFKA_BROKER_ID": "1",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": _PLAIN,
    "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://broker:29092,PLAINTEXT_HOST://localhost:9092",
    "KAFKA_JMX_PORT": "9101",
    "KAFKA_JMX_HOSTNAME": "localhost",
    "KAFKA_HEAP_OPTS": "-Xmx512m",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_NODE_ID": "1",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@broker:29093",
    "KAFKA_LISTENERS": "PLAINTEXT://broker:29092,CONTROLLER://broker:29093,PLAINTEXT_HOST://0.0.0.0:9092",
    "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_LOG_DIRS": "/tmp/kraft-combined-logs",
    "KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE": "false",
    "KAFKA_METRIC_REPORTERS": "io.confluent.metrics.reporter.ConfluentMetricsReporter",
    "CLUSTER_ID": "MkU3OEVBNTcwNTJENDM2Qk",
}
BITNAMI = {
    "ALLOW_PLAINTEXT_LISTENER": "yes",
    "BITNAMI_DEBUG": "true",
    "KAFKA_ENABLE_KRAFT": "yes",
    "KAFKA_CFG_NODE_ID": "0",
    "KAFKA_CFG_PROCESS_ROLES": "controller,broker",
    "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@kafka-0:9093,1@kafka-1:9093,2@kafka-2:9093",
    "KAFKA_KRAFT_CLUSTER_ID": "abcdefghijklmnopqrstuv",
    "KAFKA_CFG_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
    "KAFKA_CFG_ADVERTISED_LISTENERS": "PLAINTEXT://:9092",
    "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
    "KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
    "KAFKA_CFG_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
}
ZOOKEEPER = {
    "KAFKA_BROKER_ID": "1",
    "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181",
    "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:29092,PLAINTEXT_HOST://localhost:9092",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
    "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
}


@pytest.mark.parametrize(
    ("environ", "node_id", "cluster_id", "voters", "advertised"),
    [
        (APACHE, 1, "4L6g3nShT-eMCtK--X86sw", 3, ["kafka-1:19092", "localhost:29092"]),
        (CONFLUENT, 1, "MkU3OEVBNTcwNTJENDM2Qk", 1, ["broker:29092", "localhost:9092"]),
        (BITNAMI, 0, "abcdefghijklmnopqrstuv", 3, [":9092"]),
    ],
    ids=["apache", "confluent", "bitnami"],
)
def test_it_starts_with_the_meaning_it_has_there(environ, node_id, cluster_id, voters, advertised):
    loaded = load_config(environ={"KAFKA_LOG_DIRS": "/var/lib/odradek"} | environ)  # as the entrypoint does
    config = loaded.config
    assert [note for note in loaded.notes if note.is_warning] == []
    assert (config.node_id, config.cluster_id, len(config.quorum_voters)) == (node_id, cluster_id, voters)
    assert [listener.address for listener in config.advertised_listeners.values()] == advertised


@pytest.mark.parametrize(
    ("environ", "said"),
    [
        (ZOOKEEPER, r"remove zookeeper.connect for a node on its own; .*\(KAFKA_ZOOKEEPER_CONNECT"),
        (
            CONFLUENT | {"KAFKA_CREATE_TOPIC_POLICY_CLASS_NAME": "acme.Policy"},
            r"create.topic.policy.class.name=.*\(KAFKA_CREATE_TOPIC_POLICY_CLASS_NAME",
        ),
        (
            BITNAMI | {"KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://:9092,CONTROLLER://:9093"},
            r"listeners=.*SASL_PLAINTEXT has no security protocol .*\(.*KAFKA_CFG_LISTENERS",
        ),
        (
            APACHE | {"KAFKA_LISTENERS": '"PLAINTEXT://:9092"'},
            r"expected an address alone; quotes .*\(.*KAFKA_LISTENERS",
        ),
        (
            APACHE | {"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://${HOST_IP}:9092"},
            r"is a placeholder; .*\(.*KAFKA_ADVERTISED_LISTENERS",
        ),
        (
            {"KAFKA_CFG_LISTENERS": "SASL_SSL://:9092", "KAFKA_CLIENT_USERS": "a"},
            "KAFKA_CLIENT_USERS of Bitnami's image is not supported: .*sasl.jaas.config",
        ),
        (
            {"KAFKA_CFG_LISTENERS": "SSL://:9092", "KAFKA_TLS_CLIENT_AUTH": "required"},
            "KAFKA_TLS_CLIENT_AUTH of Bitnami's image is not supported: .*ssl.client.auth",
        ),
        (
            {"KAFKA_ADVERTISED_LISTENERS": "SSL://a:9092", "KAFKA_SSL_KEY_CREDENTIALS": "no-such"},
            "KAFKA_SSL_KEY_CREDENTIALS: cannot read /etc/kafka/secrets/no-such",
        ),
    ],
    ids=["zookeeper", "policy", "sasl", "quotes", "placeholder", "users", "certificates", "credentials"],
)
def test_it_is_refused_with_the_setting_and_its_variable(environ, said):
    with pytest.raises(ConfigError, match=f"(?s){said}"):
        load_config(environ=environ)


@pytest.mark.parametrize(("listener", "location"), [("SSL", "SECRETS/k.jks"), ("OUTSIDE", "/elsewhere.jks")])
def test_key_stores_and_their_passwords_are_files_among_the_secrets(
    tmp_path, monkeypatch, listener, location
):
    monkeypatch.setattr(environment, "SECRETS_DIR", str(tmp_path))
    (tmp_path / "k.jks").touch()
    (tmp_path / "creds").write_text("abcdefgh\n")
    environ = {
        "KAFKA_LISTENERS": f"{listener}://:9092",
        "KAFKA_ADVERTISED_LISTENERS": f"{listener}://a:9092",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": f"{listener}:SSL",
        "KAFKA_SSL_KEYSTORE_LOCATION": "/elsewhere.jks",
        "KAFKA_SSL_KEYSTORE_FILENAME": "k.jks",
        "KAFKA_SSL_KEYSTORE_CREDENTIALS": "creds",
        "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "not-needed",
    }
    config = load_config(environ=environ).config
    assert config.value("ssl.keystore.location") == location.replace("SECRETS", str(tmp_path))
    assert config.value("ssl.keystore.password") == "abcdefgh"
    assert "ssl.keystore.password" not in config.written()


def test_arguments_of_the_format_step_that_are_settings():
    environ = {
        "STORAGE_FORMAT_ARGS": "--initial-controllers 1@a:9093:HuwpaoxFHE2B-Yj6GvZ1Tw,2@b:9093:3F8JcoXA2wdo2wrJ8PZUQQ",
    }
    given = {}
    environment.add_environment(given, environ, {})
    assert {name: one.text for name, one in given.items()} == {
        "controller.quorum.voters": "1@a:9093,2@b:9093",
    }
