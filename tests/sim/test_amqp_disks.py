"""AMQP queues on full disks, in virtual time."""

import pytest
from tests.sim.amqp_channel import BODY, PORT, Channel
from tests.sim.settings.stage import Stage


def free_bytes(stage):
    return min(node.disk.capacity - node.disk.used_bytes for node in stage.cluster.brokers)


@pytest.mark.parametrize("sizes_mb", [(8,), (20, 9, 8), (9, 8, 20)])
def test_a_dead_letter_does_not_keep_the_disks_full(sizes_mb):
    count = len(sizes_mb)
    stage = Stage({"default.replication.factor": count, "min.insync.replicas": min(count, 2)}, count)
    for node in stage.cluster.brokers:
        stage.cluster.settings_of[node.node_id]["odradek.amqp.listener"] = f"{node.address[0]}:{PORT}"
    with stage:
        worker, publisher = Channel(stage), Channel(stage)
        letters = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
        worker.send("Queue.Declare", queue="dead", durable=True)
        worker.send("Queue.Declare", queue="work", durable=True, arguments=letters)
        stage.configure("TOPIC", "amqp.work", {"segment.bytes": 1 << 20})
        for node, size_mb in zip(stage.cluster.brokers, sizes_mb):
            node.disk.capacity = node.disk.used_bytes + size_mb * 1_000_000
        for _ in range(100):
            publisher.publish("work")
        stage.wait(30)
        Channel(stage).publish("dead", BODY + b"no letter")
        stage.wait(60)
        assert free_bytes(stage) < 1_000_000
        worker.send("Basic.Consume", queue="work")
        stage.wait(5)
        worker.send("Basic.Reject", delivery_tag=1, requeue=False)
        worker.send("Basic.Ack", multiple=True)
        stage.wait(30)
        assert free_bytes(stage) > 5_000_000
        stage.node = stage.cluster.brokers[stage.partition("amqp.dead").leader_id - 1]
        assert stage.values("amqp.dead").count(BODY) == 1


def test_a_queue_that_is_never_empty_frees_the_space_of_finished_messages():
    stage = Stage({"log.segment.bytes": 1 << 30}, 1)
    (node,) = stage.cluster.brokers
    node.disk.capacity = 8_000_000
    stage.cluster.settings_of[node.node_id]["odradek.amqp.listener"] = f"{node.address[0]}:{PORT}"
    with stage:
        worker, publisher = Channel(stage), Channel(stage)
        worker.send("Queue.Declare", queue="work", durable=True)
        worker.send("Basic.Consume", queue="work")
        for _ in range(30):
            publisher.publish("work")
        used_bytes = node.disk.used_bytes
        worker.send("Basic.Ack", delivery_tag=29, multiple=True)
        stage.wait(30)
        assert used_bytes - node.disk.used_bytes > 20 * len(BODY)
