"""Clients without an address. Each test names its cluster, so that none reaches the machine's default port."""

import os

import pytest

from odradek.client import Admin, Consumer, Producer, QueueConsumer, Security, SettingsError, sync
from odradek.client.patterns import Cluster, WorkQueue
from odradek.testing import BrokerThread

PROFILES = """
current = "a"
profiles.a = {servers = ["localhost:1"], tls = false, username = "ann", password = "x"}
"""
CAY = {"TLS": "false", "USERNAME": "cay", "PASSWORD": "x"}


@pytest.fixture(autouse=True)
def set_variables(tmp_path, monkeypatch):
    def set_variables(**variables):
        for name, value in variables.items():
            monkeypatch.setenv(f"ODRADEK_{name}", value)

    (tmp_path / "profiles.toml").write_text(PROFILES)
    monkeypatch.delenv("ODRADEK_SERVER", raising=False)
    set_variables(CONFIG=str(tmp_path / "profiles.toml"))
    return set_variables


@pytest.mark.parametrize(
    "make",
    [
        Producer,
        Admin,
        lambda *address, **given: Consumer(*address, topics=["t"], **given),
        lambda *address, **given: QueueConsumer(*address, queue="q", **given),
        lambda *address, **given: Cluster(*address, **given).writer(),
    ],
)
@pytest.mark.parametrize(
    ("variables", "address", "given", "server", "user"),
    [
        ({}, [], {}, "localhost:1", "ann"),
        (CAY, [], {}, "localhost:1", "cay"),
        ({"SERVER": "localhost:2"}, [], {}, "localhost:2", None),
        (CAY | {"SERVER": "localhost:2"}, [], {}, "localhost:2", "cay"),
        ({"USERNAME": "cay", "TLS_CA": "absent"}, [], {"security": Security(tls=False)}, "localhost:1", None),
        (CAY, ["localhost:1"], {}, "localhost:1", None),
        ({"SERVER": "no address"}, ["localhost:3"], {}, "localhost:3", None),
    ],
)
def test_only_a_client_without_an_address_gets_the_defaults(
    set_variables, make, variables, address, given, server, user
):
    client = make(*address, **given)
    set_variables(**variables)
    access = client._connection.access()
    assert access.servers == (server,)
    assert (access.security and access.security.username) == user


@pytest.mark.parametrize(
    ("variables", "cause"),
    [
        ({"SERVER": "no address"}, "'no address' is not a server"),
        ({"SERVER": "localhost:1", "USERNAME": "cay"}, "cay needs a password: set ODRADEK_PASSWORD"),
        ({"SERVER": "localhost:1", "TOKEN_FILE": "absent"}, "absent"),
        ({"TLS": "maybe"}, "ODRADEK_TLS must be true or false"),
    ],
)
async def test_wrong_settings_fail_the_first_use_and_not_the_import(set_variables, capsys, variables, cause):
    set_variables(**variables)
    WorkQueue(queue="q", handler=print)
    for client in Producer(), Consumer(topics=["t"]), QueueConsumer(queue="q"), sync.Producer(), sync.Admin():
        with pytest.raises(SettingsError, match=cause):
            client.start()
    assert capsys.readouterr() == ("", "")


def test_an_application_s_producer_follows_the_brokers_of_its_tests(set_variables):
    set_variables(**CAY)
    producer = sync.Producer()
    for value in b"first", b"second":
        with BrokerThread(grpc=True) as broker, broker.as_default():
            assert "ODRADEK_USERNAME" not in os.environ
            broker.create_topic("t")
            producer.publish("t", value)
            assert [record.value for record in broker.records("t")] == [value]
    assert os.environ["ODRADEK_USERNAME"] == "cay"
    assert "ODRADEK_SERVER" not in os.environ


def test_the_fixture_is_the_default_cluster(odradek_default_broker, odradek_topic):
    with sync.Producer() as producer:
        producer.publish(odradek_topic, b"x")
    assert len(odradek_default_broker.records(odradek_topic)) == 1
