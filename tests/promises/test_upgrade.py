"""Three nodes of an earlier release are upgraded: from 0.6.0 one by one, and else after a full stop.

The tests need git's history."""

from contextlib import closing
from http.client import HTTPConnection

import pytest
from confluent_kafka import TopicPartition
from tests.support.clients import amqp_admin as amqp
from tests.support.clients import confluent
from tests.support.clients.amqp_wire import connect
from tests.support.clients.audit import assert_exactly_once_in_order
from tests.support.clients.compacted import read_table
from tests.support.clients.load import PARTITIONS, Load
from tests.support.clients.schema_registry import Rest, record
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.earlier_code import RELEASE_0_5_0, RELEASE_0_6_0, EarlierNode, unpack_commit
from tests.support.processes.presets import OF_THREE, QUICK_GROUPS, replicated_topic
from tests.support.processes.servers import HOST, ServerFailed, free_port

from odradek.client import sync
from odradek.common.version import VERSION
from odradek.node.cli import main

pytestmark = pytest.mark.timeout(600)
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


def assert_releases(cluster, first_old_node):
    with sync.Admin(grpc_address(cluster)) as admin:
        releases = [(node.reachable, node.version) for node in admin.list_nodes()]
    assert releases == [(True, VERSION if node < first_old_node else "0.6.0") for node in cluster.nodes]


def work(cluster, count):
    """Accept so many messages of the queue `jobs`, and yield their values."""
    with sync.QueueConsumer(grpc_address(cluster), "jobs") as worker:
        for _ in range(count):
            message = worker.receive(60_000)
            assert message and worker.accept(message)
            yield message.value


@pytest.mark.ci
@pytest.mark.parametrize("commit", [RELEASE_0_6_0])
def test_a_group_a_queue_and_open_transactions_continue_through_an_upgrade(cluster):
    cluster.create_topic("orders")
    with sync.Admin(grpc_address(cluster)) as admin:
        admin.create_queue("jobs", topic="orders")
    results = replicated_topic(cluster)
    producer = confluent.producer(cluster, transactional_id="shop", transaction_timeout_ms=600_000)
    producer.init_transactions(60)
    producer.begin_transaction()
    registry = Rest(cluster.nodes[1].properties["odradek.http.listener"])

    def process_an_order(node):
        assert_releases(cluster, node)
        assert set(statuses_of_the_http_api(cluster)) == {200}
        producer.commit_transaction(60)
        order = b"%d" % node
        confluent.send(cluster, "orders", [order], enable_idempotence=True)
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


def start_as(cluster, flavour, *nodes):
    for node in nodes:
        cluster.nodes[node].flavour = flavour
    cluster.start(nodes)


def assert_refused(cluster, node, flavour, says):
    cluster.nodes[node].flavour = flavour
    with pytest.raises(ServerFailed, match=says):
        cluster.nodes[node].start(120)
    cluster.kill(node)


def send_order(cluster, number):
    cluster.await_in_sync({"orders": 1}, len(cluster.running))
    confluent.send(cluster, "orders", [b"%d" % number], enable_idempotence=True)


def orders(cluster):
    return [int(value) for _, _, value in read_table(cluster, "orders")]


@pytest.mark.ci
@pytest.mark.parametrize("commit", [RELEASE_0_5_0])
def test_an_older_cluster_is_upgraded_only_after_a_full_stop_and_a_dead_node_does_not_block_it(cluster):
    earlier, this = cluster.flavour, OdradekFromFile()
    cluster.create_topic("orders")
    send_order(cluster, 1)
    cluster.stop(1)
    assert_refused(cluster, 1, this, "a release before 0.6.0 runs on node 2, 3")
    start_as(cluster, earlier, 1)
    send_order(cluster, 2)

    cluster.kill(3)
    cluster.stop(1)
    cluster.stop(2)
    start_as(cluster, this, 1, 2)
    send_order(cluster, 3)
    assert_refused(
        cluster, 3, earlier, "level 23 of the feature odradek.data.version, which needs a later release"
    )
    start_as(cluster, this, 3)
    send_order(cluster, 4)
    assert orders(cluster) == [1, 2, 3, 4]


@pytest.mark.long
@pytest.mark.parametrize("commit", [RELEASE_0_5_0])
def test_a_cluster_of_0_6_0_with_a_low_level_is_upgraded_after_the_command_that_a_node_names(
    cluster, tmp_path
):
    (tmp_path / "0.6.0").mkdir()
    unpack_commit(RELEASE_0_6_0, tmp_path / "0.6.0")
    earlier, this = EarlierNode(tmp_path / "0.6.0"), OdradekFromFile()
    cluster.create_topic("orders")
    send_order(cluster, 1)
    cluster.kill_all()
    start_as(cluster, earlier, 1, 2, 3)

    cluster.stop(1)
    assert_refused(cluster, 1, this, "run `odradek cluster features upgrade`")
    start_as(cluster, earlier, 1)
    assert main(["cluster", "features", "upgrade", "--yes", "-s", grpc_address(cluster)]) == 0
    cluster.stop(1)
    start_as(cluster, this, 1)
    send_order(cluster, 2)
    assert orders(cluster) == [1, 2]
