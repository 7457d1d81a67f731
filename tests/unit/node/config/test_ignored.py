"""What the operator is told about names."""

from pathlib import Path

import pytest

from odradek.node.config.ignored import notes_on_ignored
from odradek.node.config.properties import parse_properties


def test_the_quickstart_gives_no_warning():
    settings = parse_properties((Path(__file__).parent / "quickstart.properties").read_text())
    notes = notes_on_ignored(settings)
    assert [note for note in notes if note.is_warning] == []
    assert len(notes) == 1
    assert "offsets.topic.replication.factor" in notes[0].text


@pytest.mark.parametrize(
    ("name", "text"),
    [
        (
            "auto.create.topics",
            "auto.create.topics is not a known setting and is ignored; did you mean auto.create.topics.enable?",
        ),
        ("qqq", "qqq is not a known setting and is ignored"),
        ("host.name", "host.name is not a known setting and is ignored; Kafka 4.0 removed it: use listeners"),
        (
            "zookeeper.connect",
            "zookeeper.connect is not a known setting and is ignored; Kafka 4.0 removed it",
        ),
    ],
)
def test_an_unknown_name_is_one_warning(name, text):
    (note,) = notes_on_ignored({name: "1"})
    assert note.is_warning
    assert note.text == text


def test_known_names_without_effect_are_one_line_together():
    notes = notes_on_ignored({"request.timeout.ms": "1", "cordoned.log.dirs": "false", "num.io.threads": "3"})
    assert [note.is_warning for note in notes] == [True, False]
    assert notes[0].text == "these settings have no effect yet: cordoned.log.dirs, request.timeout.ms"
    assert notes[1].text.endswith("does not have: num.io.threads")


def test_kafkas_switch_for_tiered_storage_names_the_setting_that_replaces_it():
    kafkas = {"remote.log.storage.system.enable": "true", "remote.log.storage.manager.class.name": "Plugin"}
    (warning,) = [note.text for note in notes_on_ignored(kafkas) if note.is_warning]
    assert "set odradek.remote.storage.url" in warning
    with_store = notes_on_ignored(kafkas | {"odradek.remote.storage.url": "s3://records"})
    assert not any(note.is_warning for note in with_store)


def test_a_setting_of_one_listener_has_the_effect_of_the_setting_for_all():
    settings = {
        "listener.name.sasl_ssl.max.connections": "9",
        "listener.name.sasl_ssl.gssapi.sasl.kerberos.kinit.cmd": "k",
    }
    (note,) = notes_on_ignored(settings, ["SASL_SSL"])
    assert not note.is_warning
    assert note.text.endswith("does not have: listener.name.sasl_ssl.gssapi.sasl.kerberos.kinit.cmd")


def test_a_setting_of_a_listener_that_the_node_lacks_is_a_warning():
    (note,) = notes_on_ignored({"listener.name.outside.ssl.client.auth": "none"}, ["INTERNAL"])
    assert note.is_warning and "names no listener" in note.text


def test_not_every_setting_exists_for_one_listener():
    (note,) = notes_on_ignored({"listener.name.a.authorizer.class.name": ""})
    assert note.text.endswith(
        "cannot be set for one listener and is ignored; did you mean authorizer.class.name?"
    )


def test_a_default_is_not_worth_a_line():
    assert notes_on_ignored({"ssl.client.auth": "none", "num.io.threads": "8", "node.id": "1"}) == ()


def test_plugins_are_left_alone():
    assert notes_on_ignored({"log4j.rootLogger": "INFO", "rlmm.config.x": "1"}) == ()


def test_an_assignor_that_is_a_java_plug_in_gets_a_warning():
    (note,) = notes_on_ignored({"group.consumer.assignors": "range,com.example.Mine"})
    assert note.is_warning and "com.example.Mine, which is ignored" in note.text


def test_a_replica_selector_that_is_a_java_plug_in_gets_a_warning():
    (note,) = notes_on_ignored({"replica.selector.class": "com.example.Mine"})
    assert note.is_warning and "com.example.Mine is ignored" in note.text
    for known in "", "org.apache.kafka.common.replica.RackAwareReplicaSelector ":
        assert notes_on_ignored({"replica.selector.class": known}) == ()
