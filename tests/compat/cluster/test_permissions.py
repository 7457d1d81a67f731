"""ACLs with real clients and processes. Brokers log in as User:node, which has ClusterAction and nothing else."""

from __future__ import annotations

import json

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AclBindingFilter, AdminClient, NewTopic
from tests.compat.cluster.with_acls import FORMS, Secured, allow, results
from tests.support.clients import confluent
from tests.support.waiting import wait_until


def error_of(producer, topic):
    errors = []
    try:
        producer.produce(topic, b"v", partition=0, on_delivery=lambda error, _: errors.append(error))
    except KafkaException as refused:
        return refused.args[0].code()
    producer.flush(60)
    return errors[0] and errors[0].code()


@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    "form",
    [
        pytest.param(form, marks=pytest.mark.ci if form == "separate roles" else pytest.mark.long)
        for form in FORMS
    ],
)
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
        wait_until(lambda: error_of(plain, "t") == KafkaError.TOPIC_AUTHORIZATION_FAILED, 60, "a denial")
    events = [json.loads(line) for line in (tmp_path / "audit.log").read_text().splitlines()]
    assert {one["principal"] for one in events if one["event"] == "denied"} == {"User:alice"}
    assert {one["principal"] for one in events if one.get("api") == "DELETE_ACLS"} == {"User:admin"}


@pytest.mark.long
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("form", ["one node", "three nodes"])
def test_kafka_acls(form, tmp_path):
    def tool(user, arguments):
        return secured.tool(user, "AclCommand", arguments)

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
