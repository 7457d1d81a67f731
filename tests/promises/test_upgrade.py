"""Three nodes of an earlier commit are upgraded one by one while clients work. The tests need git's history."""

import socket
from contextlib import closing
from functools import partial
from http.client import HTTPConnection

import grpc
import pytest
from botocore.exceptions import ClientError
from confluent_kafka import TopicPartition
from tests.support.clients import amqp_admin as amqp
from tests.support.clients import confluent
from tests.support.clients.amqp_wire import Refused, connect
from tests.support.clients.audit import assert_exactly_once_in_order
from tests.support.clients.aws import aws_client
from tests.support.clients.compacted import read_table
from tests.support.clients.kafka_messages import ask
from tests.support.clients.load import PARTITIONS, Load
from tests.support.clients.schema_registry import Rest, record
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.earlier_code import EarlierNode, unpack_commit
from tests.support.processes.presets import OF_THREE, QUICK_GROUPS, replicated_topic
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

from odradek.client import OdradekError, sync
from odradek.client.descriptions import ConfigChange, ConfigResource
from odradek.common.version import VERSION
from odradek.node.cli import main
from odradek.proto.kafka.api import ApiKey
from odradek.v1.record_service_pb2 import ReadRecordsRequest
from odradek.v1.record_service_pb2_grpc import RecordServiceStub

pytestmark = pytest.mark.timeout(600)
RELEASES = {"0.3.0": "57c23cc9", "0.4.0": "7fc65c85", "0.5.0": "5a4aa40a", "0.6.0": "317a38a7"}
BEFORE_QUEUES = [
    pytest.param("f31506b", id="0.2.0", marks=pytest.mark.ci),
    pytest.param("a8be4a4b", id="format-8", marks=pytest.mark.long),
]
#: Each node leads four partitions, and both others follow it. In the ring it would have one follower.
SCATTERED = [[1, 2], [2, 3], [3, 1], [1, 3], [2, 1], [3, 2]] * 2


@pytest.fixture
def cluster(commit, tmp_path):
    unpack_commit(commit, tmp_path)
    listeners = {
        node: {f"odradek.{name}.listener": f"{HOST}:{free_port()}" for name in ("grpc", "http")}
        for node in (1, 2, 3)
    }
    with Cluster(EarlierNode(tmp_path), tmp_path, 3, OF_THREE | QUICK_GROUPS, listeners) as cluster:
        cluster.start()
        yield cluster


def upgrade(cluster, before_each):
    """Upgrade the nodes while a producer writes, and check that each of its records is there once, and that no
    partition has moved."""
    create_scattered_topic(cluster, "scattered")
    topic = replicated_topic(cluster, PARTITIONS, {"min.insync.replicas": "2"})
    load = Load(cluster, topic, per_s=100, enable_idempotence=True)
    try:
        for node, server in cluster.nodes.items():
            before_each(node)
            cluster.stop(node)
            load.reach(load.sent + 20)
            server.flavour = OdradekFromFile()
            server.configure({"odradek.amqp.listener": f"{HOST}:{free_port()}"})
            cluster.start([node])
            cluster.await_in_sync({topic: PARTITIONS, "orders": 1}, 3)
        load.finish()
    finally:
        load.abandon()
    assert_exactly_once_in_order(cluster, topic, load)
    assert replicas_of(cluster, "scattered") == SCATTERED


def create_scattered_topic(cluster, topic):
    """Earlier releases place replicas at random, and sometimes in a ring by chance. So this names the replicas."""
    admin = confluent.admin(cluster)
    wanted = confluent.api.NewTopic(topic, len(SCATTERED), replica_assignment=SCATTERED)
    admin.create_topics([wanted])[topic].result(60)
    cluster.await_in_sync({topic: len(SCATTERED)}, 2)


def replicas_of(cluster, topic):
    partitions = confluent.admin(cluster).list_topics(topic, timeout=30).topics[topic].partitions
    return [partitions[index].replicas for index in sorted(partitions)]


def grpc_address(cluster):
    return cluster.nodes[1].properties["odradek.grpc.listener"]


def declare_amqp_queue(cluster):
    with connect(
        HOST, int(cluster.nodes[1].properties["odradek.amqp.listener"].rpartition(":")[2])
    ) as client:
        amqp.declare(client, "tasks")


def statuses_of_the_http_api(cluster):
    for server in cluster.nodes.values():
        with closing(HTTPConnection(server.properties["odradek.http.listener"], timeout=60)) as http:
            http.request(
                "POST", "/odradek.v1.TopicService/ListTopics", "{}", {"content-type": "application/json"}
            )
            yield http.getresponse().status


def assert_releases(cluster, first_old_node, old_release):
    with sync.Admin(grpc_address(cluster)) as admin:
        releases = [(node.reachable, node.version) for node in admin.list_nodes()]
    assert releases == [(True, VERSION if node < first_old_node else old_release) for node in cluster.nodes]


def work(cluster, count):
    """Accept so many messages of the queue `jobs`, and yield their values."""
    with sync.QueueConsumer(grpc_address(cluster), "jobs") as worker:
        for _ in range(count):
            message = worker.receive(60_000)
            assert message and worker.accept(message)
            yield message.value


@pytest.mark.ci
@pytest.mark.parametrize(("release", "commit"), RELEASES.items())
def test_a_group_a_queue_and_open_transactions_continue_through_an_upgrade(capsys, cluster, release):
    cluster.create_topic("orders")
    with sync.Admin(grpc_address(cluster)) as admin:
        admin.create_queue("jobs", topic="orders")
    results = replicated_topic(cluster)
    producer = confluent.producer(cluster, transactional_id="shop", transaction_timeout_ms=600_000)
    producer.init_transactions(60)
    producer.begin_transaction()
    registry = Rest(cluster.nodes[1].properties["odradek.http.listener"])

    def assert_later_features_wait(node):
        """Release 0.3.0 lacks them."""
        if node == 3:
            main(["doctor", "--watch", "0", "-s", grpc_address(cluster)])
            said = capsys.readouterr().out
            assert "Node 2 has HTTP on" in said and "Node 3 has release 0.3.0, whose HTTP" in said
        if node > 1:
            reason = "UNSUPPORTED_VERSION" if node in cluster.nodes else "RESOURCE_NOT_FOUND"
            with sync.Admin(grpc_address(cluster)) as admin, pytest.raises(OdradekError, match=reason):
                admin.cancel_message("jobs", "orders/0@0")
        if node in (2, 3):
            with pytest.raises(Refused, match="needs data format 14"):
                declare_amqp_queue(cluster)
            assert registry.add("s", record()) == 50001 and "needs data format 15" in registry.message

    def process_an_order(node):
        assert_releases(cluster, node, release)
        assert set(statuses_of_the_http_api(cluster)) == {200}
        producer.commit_transaction(60)
        order = b"%d" % node
        confluent.send(cluster, "orders", [order], enable_idempotence=True)
        if release == "0.3.0":
            assert_later_features_wait(node)
        assert list(work(cluster, 1)) == [order]
        # A new member starts at the offset of the transaction that was open during the last restart.
        with closing(confluent.consumer(cluster, "billing")) as member:
            member.subscribe(["orders"])
            assert [message.value() for message in confluent.poll(member, 1)] == [order]
            producer.begin_transaction()
            producer.produce(results, order)
            offsets = [TopicPartition("orders", 0, node)]
            producer.send_offsets_to_transaction(offsets, member.consumer_group_metadata(), 60)
            assert producer.flush(60) == 0

    upgrade(cluster, process_an_order)
    process_an_order(4)
    assert registry.add("s", record()) == 1
    declare_amqp_queue(cluster)
    producer.abort_transaction(60)
    assert [value for _, _, value in read_table(cluster, results)] == [b"1", b"2", b"3"]


@pytest.mark.ci
@pytest.mark.parametrize("commit", [RELEASES["0.5.0"]])
def test_a_rebalance_puts_the_replicas_of_earlier_nodes_into_the_ring(capsys, cluster):
    create_scattered_topic(cluster, "orders")
    rebalance = ["cluster", "rebalance", "--yes", "-s", grpc_address(cluster)]
    assert main([*rebalance, "--balance-only"]) == 0
    assert replicas_of(cluster, "orders") == SCATTERED
    assert "ring" not in capsys.readouterr().out

    assert main(rebalance) == 0
    said = capsys.readouterr().out
    assert "a broker has 1.0 followers" in said
    assert "--balance-only would change 0 partitions, copy 0 B, and leave 2.0 followers" in said
    ring = [[1, 2]] * 4 + [[2, 3]] * 4 + [[3, 1]] * 4
    wait_until(lambda: sorted(replicas_of(cluster, "orders")) == ring, 60, cluster.log_tails)


@pytest.mark.ci
def test_release_0_4_0_reads_the_marked_raft_log_and_its_own_writes_there_are_kept(tmp_path):
    unpack_commit(RELEASES["0.4.0"], tmp_path)
    earlier = EarlierNode(tmp_path)
    with Cluster(earlier, tmp_path, 1) as cluster:
        for number, flavour in enumerate([earlier, OdradekFromFile()] * 2):
            cluster.nodes[1].flavour = flavour
            cluster.start()
            cluster.create_topic(f"t{number}", replication=1)
            topics = confluent.admin(cluster).list_topics(timeout=30).topics
            assert topics.keys() >= {f"t{one}" for one in range(number + 1)}
            assert "damaged" not in cluster.nodes[1].log_tail()
            cluster.kill(1)


@pytest.mark.parametrize("commit", BEFORE_QUEUES)
def test_an_upgrade_keeps_records_and_offsets_and_then_allows_queues(cluster):
    cluster.create_topic("orders")
    address = grpc_address(cluster)

    def use_both_releases(node):
        confluent.send(cluster, "orders", [b"%d" % node], enable_idempotence=True)
        with closing(confluent.consumer(cluster, "billing")) as consumer:
            consumer.commit(offsets=[TopicPartition("orders", 0, node)], asynchronous=False)
        if node == 1:
            return
        assert_releases(cluster, node, "")
        assert set(statuses_of_the_http_api(cluster)) == {405}
        with sync.Admin(address) as admin, pytest.raises(OdradekError, match="INVALID_UPDATE_VERSION"):
            admin.upgrade_features()
        with grpc.insecure_channel(address) as channel:
            request = ReadRecordsRequest(topic="orders", backward=True)
            page = RecordServiceStub(channel).ReadRecords(request, timeout=30)
        assert [int(found.record.value) for found in page.records] == list(range(node, 0, -1))

    upgrade(cluster, use_both_releases)
    joining = {"group_id": "jobs", "member_id": "m", "subscribed_topic_names": ["orders"]}
    refused = ask(cluster.nodes[3], ApiKey.SHARE_GROUP_HEARTBEAT, 1, **joining)
    assert "features upgrade" in refused.error_message
    with sync.Admin(address) as admin:
        assert [place.offset for place in admin.list_group_offsets("billing")] == [3]
        with pytest.raises(OdradekError, match="features upgrade"):
            admin.update_configs(ConfigResource.group("jobs"), [ConfigChange("odradek.share.backoff.ms", 1)])
        admin.upgrade_features()
        admin.create_queue("jobs", topic="orders", start="earliest")
    assert list(work(cluster, 3)) == [b"1", b"2", b"3"]
    assert set(statuses_of_the_http_api(cluster)) == {405}


@pytest.mark.long
@pytest.mark.parametrize("commit", [RELEASES["0.4.0"]])
def test_a_restore_raises_leader_epochs_once_the_last_node_is_upgraded(cluster, tmp_path, capsys):
    location = str(tmp_path / "backups")
    addresses = {node: one.properties["odradek.grpc.listener"] for node, one in cluster.nodes.items()}
    cluster.create_topic("orders", 1, 3)
    confluent.send(cluster, "orders", [b"order"])
    assert main(["backup", "create", location, "-s", addresses[1]]) == 0
    for node, server in cluster.nodes.items():
        cluster.stop(node)
        server.flavour = OdradekFromFile()
        cluster.start([node])
        for at in 1, 3:
            name = f"with-{node}-at-{at}"
            assert (
                main(["backup", "restore", location, "--topic", "orders", "--as", name, "-s", addresses[at]])
                == 0
            )
            with sync.Admin(addresses[at]) as admin:
                (partition,) = admin.list_partitions(name)
            is_upgraded = node == 3
            assert (partition.leader_epoch > 1_000) == is_upgraded
            notes = capsys.readouterr().err
            assert notes.count("leader epochs begin anew") == (0 if is_upgraded else 1)
            if is_upgraded:
                assert ("rolled back to 0.4.0" in notes) == (at == 1)


@pytest.mark.long
@pytest.mark.parametrize("commit", [RELEASES["0.4.0"]])
def test_sqs_sns_and_access_keys_wait_for_the_last_node(cluster):
    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex((HOST, port)) == 0

    port = free_port()
    address = f"{HOST}:{port}"
    sqs = aws_client("sqs", f"http://{address}")
    sns = aws_client("sns", f"http://{address}")
    cluster.nodes[1].configure({"odradek.aws.listener": address, "delegation.token.secret.key": "secret"})
    with sync.Admin(grpc_address(cluster)) as admin:
        admin.set_user("ann", "password")
    for node, server in cluster.nodes.items():
        cluster.stop(node)
        server.flavour = OdradekFromFile()
        cluster.start([node])
        wait_until(is_listening, 60, "the port for SQS, which opens after Kafka's")
        with sync.Admin(grpc_address(cluster)) as admin:
            for create in (
                partial(sqs.create_queue, QueueName="jobs"),
                partial(sns.create_topic, Name="events"),
                partial(admin.create_access_key, "ann"),
            ):
                if node == 3:
                    create()
                else:
                    with pytest.raises((ClientError, OdradekError), match="which all nodes must support"):
                        create()
