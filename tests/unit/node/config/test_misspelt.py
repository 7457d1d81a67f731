"""Which unknown names stop a node's start."""

import pytest

from odradek.node.config import ConfigError, load_config
from odradek.node.config.misspelt import misspelling

LISTENERS = ["INTERNAL", "EXTERNAL", "SASL_SSL"]


@pytest.mark.parametrize(
    ("name", "meant"),
    [
        ("log.retention.hour", "log.retention.hours"),
        ("LOG_RETENTION_HOURS", "log.retention.hours"),
        ("log.retention.seconds", "log.retention.ms"),
        ("min.in.sync.replicas", "min.insync.replicas"),
        ("retention.ms", "log.retention.ms"),
        ("odradek.http.apis", "odradek.http.api"),
        ("auto.create.topics", "auto.create.topics.enable"),
        ("default.retention.ms", "log.retention.ms"),
        ("default.min.insync.replicas", "min.insync.replicas"),
        ("ssl.client.authentication", "ssl.client.auth"),
        ("sasl.oauthbearer.issuer", "sasl.oauthbearer.expected.issuer"),
        ("listeners.name.external.ssl.client.auth", "listener.name.external.ssl.client.auth"),
        ("listener.external.ssl.client.auth", "listener.name.external.ssl.client.auth"),
        ("listener.name.ssl.client.auth", "listener.name.ssl.ssl.client.auth"),
    ],
)
def test_a_name_close_to_a_known_one_is_misspelt(name, meant):
    assert f"did you mean {meant}" in misspelling(name)


@pytest.mark.parametrize(
    ("name", "meant"),
    [
        ("externl.ssl.client.auth", "external.ssl.client.auth"),
        ("EXTERNAL.ssl.client.auth", "external.ssl.client.auth"),
        ("external.ssl.client.aut", "external.ssl.client.auth"),
        ("external.plain.sasl.jass.config", "external.plain.sasl.jaas.config"),
        ("external.scram.sha.256.sasl.jaas.config", "external.scram-sha-256.sasl.jaas.config"),
        ("sasl.ssl.plain.sasl.jaas.config", "sasl_ssl.plain.sasl.jaas.config"),
    ],
)
def test_a_misspelt_setting_of_a_listener_gets_the_likely_name(name, meant):
    assert misspelling(f"listener.name.{name}", LISTENERS).endswith(f"did you mean listener.name.{meant}?")


@pytest.mark.parametrize(
    "name",
    [
        "acme.audit.topic",
        "confluent.log.retention.hours",
        "ldap.ssl.truststore.location",
        "log.message.format.version",
        "zookeeper.ssl.keystore.location",
        "fetch.min.bytes",
        "sasl.mechanisms",
        "default.api.timeout.ms",
        "kafka.rest.ssl.endpoint.identification.algorithm",
        "listener.name.internal.confluent.ssl.client.auth",
        "listener.name.external.scram-sha-512.sasl.jaas.config",
    ],
)
def test_the_settings_of_plugins_and_of_other_releases_and_listeners_are_not(name):
    assert misspelling(name, ["INTERNAL"]) is None


@pytest.mark.parametrize(
    ("sources", "words"),
    [
        ({"assignments": ["log.retention.hour=-1"]}, "did you mean log.retention.hours"),
        ({"environ": {"KAFKA_LOG_RETENTION_HOUR": "-1"}}, "KAFKA_LOG_RETENTION_HOUR"),
        ({"environ": {"KAFKA_ODRADEK_HTTP_PORT": "9644"}}, "odradek.http.port is not a"),
        ({"assignments": ["odradek.frobnicate=1"]}, "odradek.frobnicate is not a setting"),
        ({"assignments": ["confluent.value.schema.validation=true"]}, "set it on each topic"),
        ({"assignments": ["remote.storage.enable=true"]}, "set it on each topic"),
    ],
)
def test_a_node_does_not_start_with_one(sources, words):
    with pytest.raises(ConfigError, match=words):
        load_config(**sources)


def test_variables_of_kubernetes_and_of_a_config_provider_are_no_settings():
    environ = {
        "KAFKA_ODRADEK_SERVICE_HOST": "10.0.0.1",
        "KAFKA_ODRADEK_SERVICE_PORT_GRPC": "50051",
        "KAFKA_ODRADEK_PORT": "tcp://10.0.0.1:9092",
        "KAFKA_ODRADEK_PORT_9092_TCP_ADDR": "10.0.0.1",
        "KAFKA_CONFIG_PROVIDERS": "env",
        "KAFKA_CONFIG_PROVIDERS_ENV_CLASS": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        "KAFKA_NUM_PARTITIONS": "${env:KAFKA_NUM_PARTITION}",
        "KAFKA_NUM_PARTITION": "7",
    }
    assert load_config(environ=environ).config.num_partitions == 7
