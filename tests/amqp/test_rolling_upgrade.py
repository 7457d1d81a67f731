"""AMQP's queues while nodes of release 0.4.0 and of this one are in one cluster."""

from concurrent.futures import ThreadPoolExecutor

import pika
import pytest
from tests.amqp.three_nodes import NODES, SOON_S, AmqpCluster, Inbox
from tests.support.processes.clusters import OdradekFromFile
from tests.support.processes.earlier_code import RELEASE_0_4_0, EarlierNode, unpack_commit
from tests.support.waiting import wait_until

from odradek.client import OdradekError
from odradek.client.policies import AmqpPolicy
from odradek.client.sync import Admin

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]


def count_winners(cluster, queue):
    def wins(channel):
        try:
            channel.basic_consume(queue, print, exclusive=True)
        except pika.exceptions.ChannelClosedByBroker:
            return False
        return True

    with ThreadPoolExecutor(len(NODES)) as threads:
        return sum(threads.map(wins, [cluster.channel(node) for node in NODES]))


@pytest.mark.parametrize("how", ["stop", "kill"])
def test_no_two_exclusive_consumers_run_and_no_flag_is_missing(tmp_path, how):
    unpack_commit(RELEASE_0_4_0, tmp_path)
    with AmqpCluster(tmp_path) as cluster:
        for server in cluster.nodes.values():
            server.flavour = EarlierNode(tmp_path)
        cluster.start()
        queues = [cluster.queue() for _ in range(6)]
        # Each node goes twice: as the earlier release, and as this one.
        for node in 1, 1, 2, 2, 3, 3:
            assert all(count_winners(cluster, queue) <= 1 for queue in queues)
            cluster.disconnect()
            for queue in queues:
                cluster.channel(node).basic_publish("", queue, b"held")
                Inbox(cluster, node, queue).take(1)
            getattr(cluster, how)(node)
            for queue in queues:
                inbox = Inbox(cluster, node % 3 + 1, queue)
                assert inbox.take(1) == [(b"held", True)]
                inbox.ack()
            cluster.disconnect()
            cluster.nodes[node].flavour = OdradekFromFile()
            cluster.start([node])
            cluster.await_in_sync({f"amqp.{queue}": 1 for queue in queues}, 3)
        assert count_winners(cluster, queues[0]) == 1
        cluster.disconnect()


def test_dead_letters_that_wait_in_the_order_of_their_rejects_outlast_an_upgrade_and_a_rollback(tmp_path):
    """Their rank is stored as a due time, and sent in a tagged field. Release 0.4.0 must take it for neither."""
    unpack_commit(RELEASE_0_4_0, tmp_path)
    arguments = {
        "x-dead-letter-exchange": "amq.fanout",
        "x-dead-letter-strategy": "at-least-once",
        "x-overflow": "reject-publish",
    }
    bodies = []

    def reject_in_reverse(node, queue):
        channel = cluster.channel(node)
        for _ in range(3):
            bodies.append(b"%d" % len(bodies))
            channel.basic_publish("", queue, bodies[-1])
        inbox = Inbox(cluster, node, queue)
        assert inbox.take(3) == [(body, False) for body in bodies[-3:]]
        for method, _, _ in reversed(inbox.deliveries):
            inbox.channel.basic_reject(method.delivery_tag, requeue=False)
        inbox.channel.close()

    with AmqpCluster(tmp_path) as cluster:
        for server in cluster.nodes.values():
            server.flavour = EarlierNode(tmp_path)
        cluster.start()
        queues = [cluster.queue(arguments) for _ in range(3)]
        dead = cluster.queue()
        for flavour in OdradekFromFile(), EarlierNode(tmp_path):
            for node in NODES:
                cluster.disconnect()
                cluster.stop(node)
                cluster.nodes[node].flavour = flavour
                cluster.start([node])
                cluster.await_in_sync({f"amqp.{queue}": 1 for queue in (*queues, dead)}, 3)
                for queue in queues:
                    reject_in_reverse(node, queue)
        inbox = Inbox(cluster, 1, dead)
        inbox.channel.queue_bind(dead, "amq.fanout")
        wait_until(lambda: len(inbox.poll().deliveries) >= len(bodies), SOON_S)
        assert sorted(body for _, _, body in inbox.deliveries) == sorted(bodies)
        cluster.disconnect()


def test_a_policy_waits_for_the_last_upgrade_and_then_reaches_a_queue_of_the_earlier_release(tmp_path):
    unpack_commit(RELEASE_0_4_0, tmp_path)

    def upgrade(node):
        cluster.stop(node)
        cluster.nodes[node].flavour = OdradekFromFile()
        cluster.start([node])

    with AmqpCluster(tmp_path, has_grpc=True) as cluster:
        for server in cluster.nodes.values():
            server.flavour = EarlierNode(tmp_path)
        cluster.start()
        queue = cluster.queue()
        dead = cluster.queue()
        definition = {"message-ttl": 0, "dead-letter-exchange": "", "dead-letter-routing-key": dead}
        policy = AmqpPolicy("p", f"^{queue}$", definition)
        upgrade(1)
        with Admin(cluster.grpc_address(1)) as admin:
            with pytest.raises(OdradekError, match="needs data format 19"):
                admin.set_policy(policy)
            for node in 2, 3:
                cluster.await_in_sync({f"amqp.{queue}": 1, f"amqp.{dead}": 1}, 3)
                upgrade(node)
            admin.set_policy(policy)
        cluster.channel(2).basic_publish("", queue, b"expired")
        inbox = Inbox(cluster, 3, dead)
        inbox.take(1)
        assert inbox.deliveries[0][2] == b"expired"
        cluster.disconnect()


def test_a_hash_and_a_single_active_consumer_wait_for_all_nodes_and_a_timeout_or_priority_does_not(tmp_path):
    unpack_commit(RELEASE_0_4_0, tmp_path)
    with AmqpCluster(tmp_path) as cluster:
        for server in cluster.nodes.values():
            server.flavour = EarlierNode(tmp_path)
        cluster.start()
        queue = cluster.queue()
        cluster.stop(1)
        cluster.nodes[1].flavour = OdradekFromFile()
        cluster.start([1])
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="needs data format 19"):
            cluster.channel(1).exchange_declare("spread", "x-consistent-hash")
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="needs data format 19"):
            cluster.channel(1).queue_declare(
                "single", durable=True, arguments={"x-single-active-consumer": True}
            )
        channel = cluster.channel(1)
        channel.queue_declare("patient", durable=True, arguments={"x-consumer-timeout": 3_600_000})
        channel.basic_publish("", queue, b"task")
        _, _, body = next(channel.consume(queue, arguments={"x-priority": 5}, inactivity_timeout=SOON_S))
        assert body == b"task"
