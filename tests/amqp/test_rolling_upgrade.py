"""Exclusive consumers and the flag `redelivered`, while nodes of release 0.4.0 and of this one are in one cluster."""

from concurrent.futures import ThreadPoolExecutor

import pika
import pytest
from tests.amqp.three_nodes import NODES, AmqpCluster, Inbox
from tests.support.processes.clusters import OdradekFromFile
from tests.support.processes.earlier_code import EarlierNode, unpack_commit

RELEASE_0_4_0 = "7fc65c85"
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
