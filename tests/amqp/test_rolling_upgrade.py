"""AMQP's queues while nodes of release 0.6.0 and of this one are in one cluster."""

from concurrent.futures import ThreadPoolExecutor

import pika
import pytest
from tests.amqp.three_nodes import NODES, SOON_S, AmqpCluster, Inbox
from tests.support.processes.clusters import OdradekFromFile
from tests.support.processes.earlier_code import RELEASE_0_6_0, EarlierNode, unpack_commit
from tests.support.waiting import wait_until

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
    unpack_commit(RELEASE_0_6_0, tmp_path)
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
    unpack_commit(RELEASE_0_6_0, tmp_path)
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
