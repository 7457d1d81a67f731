"""Ten thousand queues on three real nodes."""

import time

import pytest
from tests.amqp.three_nodes import NODES
from tests.support.clients.many_consumers import ManyConsumers, open_channel
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.connections import most_between_two
from tests.support.processes.servers import HOST, free_port

pytestmark = [pytest.mark.long, pytest.mark.timeout(3000)]
QUEUES = [f"customer-{number}" for number in range(10_000)]
PATIENCE_S = 600


def publish_to_each(port, body):
    channel = open_channel(port)
    for queue in QUEUES:
        channel.basic_publish("", queue, body, mandatory=True)
    channel.connection.close()


def test_each_queue_delivers_after_a_rolling_restart(tmp_path):
    ports = [free_port() for _ in NODES]
    own = {node: {"odradek.amqp.listener": f"{HOST}:{port}"} for node, port in zip(NODES, ports)}
    topics = {f"amqp.{queue}": 1 for queue in QUEUES}
    with Cluster(OdradekFromFile(), tmp_path, own=own) as cluster:
        cluster.start()
        with ManyConsumers(ports, QUEUES, connections=30) as consumers:
            consumers.await_consuming(PATIENCE_S)
            publish_to_each(ports[0], b"before")
            consumers.await_received(len(QUEUES), PATIENCE_S)
            for node in NODES:
                cluster.stop(node, timeout_s=PATIENCE_S)
                cluster.start([node], PATIENCE_S)
                while not is_in_sync(cluster, topics):
                    assert most_between_two([server.pid for server in cluster.nodes.values()]) < 100
                    time.sleep(2)
                consumers.await_consuming(PATIENCE_S)
            publish_to_each(ports[1], b"after")
            consumers.await_received(2 * len(QUEUES), PATIENCE_S)
            assert most_between_two([server.pid for server in cluster.nodes.values()]) < 100
        assert set(consumers.received.values()) == {1}
        assert not [node for node, server in cluster.nodes.items() if "bug:" in server.log.read_text()]


def is_in_sync(cluster, topics):
    """One look at one node. `Cluster.await_in_sync` would keep the nodes busy with its large requests."""
    view = cluster.maybe_view(list(topics), 1)
    return view is not None and all(len(view.topics[topic][0].isr) == len(NODES) for topic in topics)
