"""ACLs with real clients and processes. Brokers log in as User:node, which has ClusterAction and nothing else."""

from __future__ import annotations

import json

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AclBinding, AclBindingFilter, AdminClient, NewTopic
from tests.support.clients import confluent
from tests.support.clients.toolchains import kafka_tool
from tests.support.processes.clusters import Cluster, OdradekFromFile, until
from tests.support.processes.roles import Isolated
from tests.support.processes.servers import HOST, quiet_ports

from odradek.node.security.authorization.access import STANDARD_AUTHORIZER

MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule required"
USERS = " ".join(f'user_{name}="{name}-secret"' for name in ("admin", "node", "alice"))
FORMS = {
    "one node": lambda folder: Cluster(OdradekFromFile(), folder, 1),
    "three nodes": lambda folder: Cluster(OdradekFromFile(), folder, 3),
    "separate roles": lambda folder: Isolated(folder, brokers=2, controllers=1),
}


def jaas(user):
    return f'{MODULE} username="{user}" password="{user}-secret"'


class Secured:
    """The listener PLAINTEXT, whose clients have no permission, tells `Cluster` whether a node serves."""

    def __init__(self, cluster):
        self.cluster, addresses = cluster, []
        for server in cluster.nodes.values():
            given, address = server.properties, f"{HOST}:{quiet_ports(1)[0]}"
            settings = {
                "authorizer.class.name": STANDARD_AUTHORIZER,
                "super.users": "User:admin;User:node",  # until the first ACL exists
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
                "sasl.enabled.mechanisms": "PLAIN",
                "sasl.mechanism.controller.protocol": "PLAIN",
                "listener.name.controller.plain.sasl.jaas.config": (
                    f"{jaas('admin' if 'controller' in given['process.roles'] else 'node')} {USERS};"
                ),
                "group.initial.rebalance.delay.ms": "0",
                "odradek.audit.log": str(cluster.folder / "audit.log"),
            }
            if "broker" in given["process.roles"]:
                addresses.append(address)
                settings |= {
                    "listeners": f"{given['listeners']},SASL://{address}",
                    "advertised.listeners": f"PLAINTEXT://{server.bootstrap},SASL://{address}",
                    "inter.broker.listener.name": "SASL",
                    "sasl.mechanism.inter.broker.protocol": "PLAIN",
                    "listener.name.sasl.plain.sasl.jaas.config": f"{jaas('node')} {USERS};",
                }
            server.configure(settings)
        self.bootstrap, self.brokers = ",".join(addresses), len(addresses)
        cluster.start()
        self.admin = AdminClient(self.login("admin"))

    def login(self, user):
        return {
            "bootstrap.servers": self.bootstrap,
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.username": user,
            "sasl.password": f"{user}-secret",
        }


def results(futures):
    return [future.result(60) for future in futures.values()]


def allow(resource, name, user, operation, kind=AclBinding):
    return kind(resource, name, "LITERAL", f"User:{user}", "*", operation, "ALLOW")


def error_of(producer, topic):
    errors = []
    try:
        producer.produce(topic, b"v", partition=0, on_delivery=lambda error, _: errors.append(error))
    except KafkaException as refused:
        return refused.args[0].code()
    producer.flush(60)
    return errors[0] and errors[0].code()


@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.parametrize("form", FORMS)
def test_acls_outlive_kill_9_and_decide_for_producers_consumers_and_nodes(form, tmp_path):
    with FORMS[form](tmp_path) as cluster:
        secured = Secured(cluster)
        may_write, may_read = ("TOPIC", "t", "alice", "WRITE"), ("TOPIC", "t", "alice", "READ")
        acls = [
            may_write,
            may_read,
            ("GROUP", "g", "alice", "READ"),
            ("TRANSACTIONAL_ID", "x", "alice", "WRITE"),
        ]
        acls.append(("BROKER", "kafka-cluster", "node", "CLUSTER_ACTION"))
        results(secured.admin.create_acls([allow(*one) for one in acls]))
        in_sync = {"min.insync.replicas": str(secured.brokers)}
        results(
            secured.admin.create_topics([NewTopic(name, 1, secured.brokers, config=in_sync) for name in "tu"])
        )
        cluster.kill_all()
        for server in cluster.nodes.values():
            server.configure({"super.users": "User:admin"})
        cluster.start()

        alice = secured.login("alice")
        consumer = Consumer(alice | {"group.id": "g", "auto.offset.reset": "earliest"})
        producer, transactional = (
            Producer(alice | {"enable.idempotence": True}),
            Producer(alice | {"transactional.id": "x"}),
        )
        assert list(producer.list_topics(timeout=60).topics) == ["t"]
        transactional.init_transactions(60)
        transactional.begin_transaction()
        transactional.produce("t", b"first")
        transactional.send_offsets_to_transaction(
            [TopicPartition("t", 0, 0)], consumer.consumer_group_metadata(), 60
        )
        transactional.commit_transaction(60)
        assert error_of(producer, "t") is None
        assert error_of(Producer(alice), "u") == KafkaError.TOPIC_AUTHORIZATION_FAILED
        consumer.subscribe(["t"])
        assert [one.value() for one in confluent.poll(consumer, 2, 60)] == [b"first", b"v"]
        stranger = AdminClient(alice)
        with pytest.raises(KafkaException, match="CLUSTER_AUTHORIZATION_FAILED"):
            results(stranger.create_acls([allow("TOPIC", "u", "alice", "READ")]))

        secured.admin = AdminClient(secured.login("admin"))
        assert results(secured.admin.delete_acls([allow(*may_read, AclBindingFilter)])) == [
            [allow(*may_read)]
        ]
        with pytest.raises(KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
            confluent.poll(consumer, 1, 60)
        consumer.close()
        plain = Producer(alice)
        assert error_of(plain, "t") is None
        results(secured.admin.delete_acls([allow(*may_write, AclBindingFilter)]))
        until(lambda: error_of(plain, "t") == KafkaError.TOPIC_AUTHORIZATION_FAILED, 60, "a denial")
    events = [json.loads(line) for line in (tmp_path / "audit.log").read_text().splitlines()]
    assert {one["principal"] for one in events if one["event"] == "denied"} == {"User:alice"}
    assert {one["principal"] for one in events if one.get("api") == "DELETE_ACLS"} == {"User:admin"}


@pytest.mark.clients
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("form", ["one node", "three nodes"])
def test_kafka_acls(form, tmp_path):
    def tool(user, arguments):
        config = tmp_path / f"{user}.properties"
        config.write_text(
            f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={jaas(user)};\n"
        )
        connection = "--bootstrap-server", secured.bootstrap, "--command-config", str(config)
        return kafka_tool("org.apache.kafka.tools.AclCommand", *connection, *arguments.split(), timeout_s=120)

    with FORMS[form](tmp_path) as cluster:
        secured = Secured(cluster)
        tool(
            "admin",
            "--add --allow-principal User:alice --producer --topic app- --resource-pattern-type prefixed",
        )
        tool("admin", "--add --deny-principal User:* --deny-host 10.0.0.0/8 --operation All --topic app-1")
        listed = tool("admin", "--list --topic app-1 --resource-pattern-type match")
        assert "principal=User:alice, host=*, operation=WRITE, permissionType=ALLOW" in listed
        assert "principal=User:*, host=10.0.0.0/8, operation=ALL, permissionType=DENY" in listed
        with pytest.raises(AssertionError, match="ClusterAuthorizationException"):
            tool("alice", "--list")
        tool("admin", "--remove --force --topic app- --resource-pattern-type prefixed")
        listed = tool("admin", "--list")
        assert "User:*" in listed and "User:alice" not in listed
