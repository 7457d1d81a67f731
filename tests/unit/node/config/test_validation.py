"""Combinations of settings: the same verdicts as Kafka, and sentences that say what to do."""

from pathlib import Path

import pytest

from odradek.node.config.node_config import NodeConfig
from odradek.node.config.properties import parse_properties
from odradek.proto.kafka.config_types import ConfigError

_HERE = Path(__file__).parent
_QUICKSTART = parse_properties((_HERE / "quickstart.properties").read_text())

#: Where Odradek differs on purpose. Accepted here: clients are told the address they used, so a listener may
#: be on
#: every address; a listener name may be written in any case; settings of parts that are not here are not
#: checked.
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
        ("controller.quorum.bootstrap.servers", "controller.quorum.voters is missing"),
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
