"""The ACLs and bindings of release 0.4.0 give no more access in a later release, until the operator says so."""

import pytest
from tests.promises.sample_data import SETTINGS, unpack
from tests.support.clients import amqp_admin as amqp
from tests.support.clients.amqp_wire import Refused, connect
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.earlier_code import EarlierNode, unpack_commit
from tests.support.processes.presets import OF_THREE
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

from odradek.node.cli import main
from odradek.testing import BrokerThread

RELEASE_0_4_0 = "7fc65c85"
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
            assert "write access to queue 'tasks'" in str(refusal)
            return False
    return True


def has_earlier_rule(broker, odradek):
    is_reported = f"odradek {CHANGE}" in odradek(broker.grpc_servers, "doctor --watch 0")
    assert may_publish(amqp.channel_of(broker, **BOB)) != is_reported
    return is_reported


@pytest.mark.ci
@pytest.mark.parametrize("form", ["killed", "stopped"])
def test_stored_data_keeps_the_rule_until_the_setting_changes(form, odradek, tmp_path):
    unpack("release-0.4.0", tmp_path)
    with BrokerThread(settings=SECURED, data=tmp_path / form, grpc=True) as broker:
        odradek(broker.grpc_servers, GRANT)
        assert has_earlier_rule(broker, odradek)
        odradek(broker.grpc_servers, "cluster features upgrade --yes")
        broker.restart()
        assert has_earlier_rule(broker, odradek)
        odradek(broker.grpc_servers, CHANGE)
        assert not has_earlier_rule(broker, odradek)


@pytest.mark.ci
def test_each_backup_brings_the_rule_of_its_cluster(odradek, tmp_path):
    unpack("release-0.4.0", tmp_path)
    with BrokerThread(settings=SECURED, grpc=True) as broker:
        odradek(broker.grpc_servers, f"backup restore {tmp_path}/backup --drop-expired")
        odradek(broker.grpc_servers, GRANT)
        assert has_earlier_rule(broker, odradek)
        odradek(broker.grpc_servers, f"backup create {tmp_path}/before")
        odradek(broker.grpc_servers, CHANGE)
        odradek(broker.grpc_servers, f"backup create {tmp_path}/after")
    for name in "before", "after":
        with BrokerThread(settings=SECURED, grpc=True) as broker:
            said = odradek(broker.grpc_servers, f"backup restore {tmp_path}/{name} --drop-expired")
            assert "odradek.amqp.authorization" not in said
            assert has_earlier_rule(broker, odradek) == (name == "before")


@pytest.mark.ci
def test_a_restore_says_that_a_cluster_in_use_keeps_its_own_rule(odradek, tmp_path):
    unpack("release-0.4.0", tmp_path)
    with BrokerThread(settings=SECURED, grpc=True) as broker:
        odradek(broker.grpc_servers, CHANGE)
        said = odradek(broker.grpc_servers, f"backup restore {tmp_path}/backup --drop-expired --dry-run")
        assert "odradek config set cluster odradek.amqp.authorization=queue" in said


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


@pytest.mark.long
@pytest.mark.timeout(600)
def test_each_node_keeps_the_rule_through_an_upgrade_and_a_rollback(odradek, tmp_path):
    unpack_commit(RELEASE_0_4_0, tmp_path)
    earlier = EarlierNode(tmp_path)
    ports = {node: free_port() for node in (1, 2, 3)}
    grpc = {node: f"{HOST}:{free_port()}" for node in ports}
    listeners = {
        node: {"odradek.amqp.listener": f"{HOST}:{port}", "odradek.grpc.listener": grpc[node]}
        for node, port in ports.items()
    }

    def outcomes():
        return {may_publish(connect(HOST, port, timeout_s=60, **BOB)) for port in ports.values()}

    with Cluster(earlier, tmp_path, 3, OF_THREE | SECURED, listeners) as cluster:
        cluster.start()
        odradek(grpc[1], GRANT)
        with connect(HOST, ports[1], timeout_s=60, **ROOT) as root:
            amqp.exchange(root, "front", "fanout")
            amqp.declare(root, "tasks")
            amqp.bind(root, "front", "tasks")
        for step, (node, flavour) in enumerate([(1, None), (1, earlier), (1, None), (2, None), (3, None)]):
            cluster.stop(node)
            cluster.nodes[node].flavour = flavour or OdradekFromFile()
            cluster.start([node])
            assert outcomes() == {False}
            if step == 0:  # a controller of 0.4.0 stores it
                wait_until(lambda: "odradek.amqp.authorization" in odradek(grpc[1], "config list cluster"))
                with connect(HOST, ports[1], timeout_s=60, **ROOT) as root:
                    amqp.declare(root, "of the new node", {"x-dead-letter-exchange": ""})
        assert f"odradek {CHANGE}" in odradek(grpc[1], "doctor --watch 0")
        odradek(grpc[1], CHANGE)
        wait_until(lambda: outcomes() == {True})
