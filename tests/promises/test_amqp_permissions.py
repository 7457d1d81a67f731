"""The ACLs and bindings of release 0.4.0 give no more access in a later release, until the operator says so."""

import pytest
from tests.promises.sample_data import SETTINGS, unpack
from tests.support.clients import amqp_admin as amqp
from tests.support.clients.amqp_wire import Refused
from tests.support.waiting import wait_until

from odradek.node.cli import main
from odradek.testing import BrokerThread

CHANGE = "config set cluster odradek.amqp.authorization=exchange"
SECURED = SETTINGS | {
    "super.users": "User:ANONYMOUS;User:root",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,GRPC:PLAINTEXT,AMQP:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.amqp.plain.sasl.jaas.config": (
        'org.apache.kafka.common.security.plain.PlainLoginModule required user_root="root" user_bob="bob";'
    ),
}
ROOT = {"user": "root", "password": "root", "virtual_host": "shop"}
BOB = {"user": "bob", "password": "bob", "virtual_host": "shop"}
GRANT = "acl add bob --operation write --topic amqp-shop.front"


@pytest.fixture
def odradek(tmp_path, monkeypatch, capsys):
    """Run a command at a gRPC address, and return what it says. Only `doctor` may find fault."""
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))

    def run(address, line):
        code = main([*line.split(), "-s", address])
        said = "".join(capsys.readouterr())
        assert code == 0 or line.startswith("doctor"), said
        return said

    return run


def may_publish(client):
    """Whether Bob, who has Write only on the exchange `front`, reaches the queue behind it."""
    with client:
        client.call(1, "Confirm.Select")
        try:
            amqp.publish(client, "front", "task.x", b"of bob")
        except Refused as refusal:
            assert f"odradek {CHANGE}" in str(refusal)
            return False
    return True


def is_guarded(broker, odradek):
    is_reported = f"odradek {CHANGE}" in odradek(broker.grpc_servers, "doctor --watch 0")
    assert may_publish(amqp.channel_of(broker, **BOB)) != is_reported
    return is_reported


@pytest.mark.ci
@pytest.mark.parametrize("form", ["killed", "stopped"])
def test_stored_data_is_guarded_until_the_setting_changes(form, odradek, tmp_path):
    unpack("release-0.4.0", tmp_path)
    with BrokerThread(settings=SECURED, data=tmp_path / form, grpc=True) as broker:
        odradek(broker.grpc_servers, GRANT)
        assert is_guarded(broker, odradek)
        broker.restart()
        assert is_guarded(broker, odradek)
        odradek(broker.grpc_servers, CHANGE)
        assert not is_guarded(broker, odradek)


@pytest.mark.ci
def test_only_the_backups_of_a_guarded_cluster_are_guarded(odradek, tmp_path):
    unpack("release-0.4.0", tmp_path)
    with BrokerThread(settings=SECURED, grpc=True) as broker:
        odradek(broker.grpc_servers, f"backup restore {tmp_path}/backup --drop-expired")
        odradek(broker.grpc_servers, GRANT)
        assert is_guarded(broker, odradek)
        odradek(broker.grpc_servers, f"backup create {tmp_path}/before")
        odradek(broker.grpc_servers, CHANGE)
        odradek(broker.grpc_servers, "config delete cluster odradek.amqp.authorization")
        odradek(broker.grpc_servers, f"backup create {tmp_path}/after")
    for name in "before", "after":
        with BrokerThread(settings=SECURED, grpc=True) as broker:
            said = odradek(broker.grpc_servers, f"backup restore {tmp_path}/{name} --drop-expired")
            assert (CHANGE in said) == (name == "before")
            assert is_guarded(broker, odradek) == (name == "before")


@pytest.mark.ci
def test_a_promoted_standby_is_guarded_like_a_restored_cluster(odradek, tmp_path):
    unpack("release-0.4.0", tmp_path)
    with BrokerThread(settings=SECURED, grpc=True) as standby:
        odradek(standby.grpc_servers, f"standby follow {tmp_path}/backup --once")
        assert CHANGE in odradek(standby.grpc_servers, f"standby promote {tmp_path}/backup --drop-expired")
        odradek(standby.grpc_servers, GRANT)
        assert is_guarded(standby, odradek)


@pytest.mark.ci
def test_a_restore_does_not_stop_the_exchanges_of_a_cluster_in_use(odradek, tmp_path):
    unpack("release-0.4.0", tmp_path)
    with BrokerThread(settings=SECURED, grpc=True) as broker:
        odradek(broker.grpc_servers, GRANT)
        with amqp.channel_of(broker, **ROOT) as root:
            amqp.declare(root, "own")
            amqp.bind(root, "amq.fanout", "own")
        said = odradek(broker.grpc_servers, f"backup restore {tmp_path}/backup --drop-expired")
        assert "odradek config set cluster odradek.amqp.authorization=queue" in said
        assert not is_guarded(broker, odradek)


@pytest.mark.ci
def test_one_queue_of_a_later_backup_brings_no_guard(odradek, tmp_path):
    with BrokerThread(settings=SECURED, grpc=True) as broker:
        odradek(broker.grpc_servers, GRANT)
        with amqp.channel_of(broker, **ROOT) as root:
            amqp.exchange(root, "front", "fanout")
            amqp.declare(root, "tasks")
            amqp.bind(root, "front", "tasks")
            odradek(broker.grpc_servers, f"backup create {tmp_path}/saved")
            root.call(1, "Queue.Delete", queue="tasks")
        odradek(broker.grpc_servers, f"backup restore {tmp_path}/saved --topic amqp-shop.tasks")
        assert not is_guarded(broker, odradek)


@pytest.mark.ci
def test_one_queue_of_a_guarded_cluster_brings_the_guard_although_its_policy_comes_first(odradek, tmp_path):
    with BrokerThread(settings=SECURED, grpc=True) as broker:
        odradek(broker.grpc_servers, GRANT)
        odradek(broker.grpc_servers, 'queue policy set dead .* {"dead-letter-exchange":"dead"} --vhost shop')
        with amqp.channel_of(broker, **ROOT) as root:
            amqp.exchange(root, "front", "fanout")
            amqp.declare(root, "tasks")
            amqp.bind(root, "front", "tasks")
        odradek(broker.grpc_servers, "config set cluster odradek.amqp.authorization=queue")
        odradek(broker.grpc_servers, f"backup create {tmp_path}/saved")
    with BrokerThread(settings=SECURED, grpc=True) as broker:
        odradek(broker.grpc_servers, GRANT)
        said = odradek(broker.grpc_servers, f"backup restore {tmp_path}/saved --topic amqp-shop.tasks")
        assert "exchanges route nothing" in said
        assert is_guarded(broker, odradek)


@pytest.mark.ci
def test_a_backup_keeps_what_a_declarer_could_write_and_who_has_bound_an_alias(odradek, tmp_path):
    of_bob = "bob --operation all --prefixed --topic amqp-shop.bob."
    with BrokerThread(settings=SECURED, grpc=True) as broker:
        broker.create_topic("small", configs={"max.message.bytes": "100"})
        odradek(broker.grpc_servers, f"acl add {of_bob}")
        odradek(broker.grpc_servers, "acl add bob --operation read --topic amqp-shop.amq.fanout")
        odradek(broker.grpc_servers, "acl add bob --operation write --topic small")
        with amqp.channel_of(broker, **BOB) as bob:
            amqp.declare(bob, "bob.jobs")
            amqp.declare(bob, "bob.wait", {"x-message-ttl": 1, "x-dead-letter-exchange": ""})
            amqp.declare(bob, "bob.alias", {"x-odradek-topic": "small"})
            amqp.bind(bob, "amq.fanout", "bob.wait")
            amqp.bind(bob, "amq.fanout", "bob.alias")
        odradek(broker.grpc_servers, f"acl delete {of_bob} --yes")
        odradek(broker.grpc_servers, f"backup create {tmp_path}/saved")
    with BrokerThread(settings=SECURED, grpc=True) as broker:
        odradek(broker.grpc_servers, f"backup restore {tmp_path}/saved")
        with amqp.channel_of(broker, **ROOT) as root:
            root.publish(1, "amq.fanout", "bob.jobs", b"retry")
            root.expect(1, "Basic.Nack")  # an owner's alias would close the channel
            assert wait_until(lambda: amqp.get(root, "bob.jobs")).body == b"retry"
