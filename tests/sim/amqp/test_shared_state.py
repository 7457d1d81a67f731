"""The queues of a node share the requests and the Raft entries that store their state."""

from unittest.mock import patch

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage
from tests.support.clients.kafka_messages import build

from odradek.node.controller import features
from odradek.node.metadata.data_levels import DATA_VERSION, QUEUES_LEVEL
from odradek.node.queues.leader import shard_writer, state_requests
from odradek.node.queues.leader.partition import SharePartition
from odradek.proto.kafka.messages.cluster import UpdateFeaturesRequest, UpdateFeaturesResponse

QUEUES = [f"jobs-{number}" for number in range(12)]


def holding_one_of_each(stage, node=None):
    """Return a consumer that holds a message of each queue, and these deliveries."""
    client = StagedClient(stage, node, pause_s=0)
    for queue in QUEUES:
        client.declare(queue)
        client.consume(queue)
        client.publish("", queue, queue.encode())
    deliveries = [client.receive() for _ in QUEUES]
    stage.wait(1)
    return client, deliveries


def acknowledge_together(stage, client, deliveries):
    for delivery in deliveries:
        stage.client.loop.call_soon(client._client.ack, delivery)
    stage.wait(0.5)


def left_after_a_crash(stage):
    stage.node.kill()
    stage.start(stage.node)
    client = StagedClient(stage, pause_s=0)
    for queue in QUEUES:
        client.consume(queue)
    stage.wait(15)
    return [one.body.decode() for one in client.deliveries]


def entries(node):
    return node.broker.node.coordinators.shard("").log.applied_index


@pytest.mark.ci
@pytest.mark.parametrize("level", [state_requests.QUEUES_LEVEL, 1000])
def test_acknowledgements_of_many_queues_share_entries_at_another_node(monkeypatch, level):
    monkeypatch.setattr(state_requests, "QUEUES_LEVEL", level)
    with listening(Stage({"default.replication.factor": 1}, 2)) as stage:
        client, deliveries = holding_one_of_each(stage)
        (controller,) = stage.cluster.voters
        before = entries(controller)
        router = stage.node.broker.node.router
        with patch.object(router, "attempt", wraps=router.attempt) as attempt:
            acknowledge_together(stage, client, deliveries)
        sent = sum(call.args[1].INFO.name.startswith("UpdateShareState") for call in attempt.call_args_list)
        assert sent >= len(QUEUES) if level == 1000 else 0 < sent <= len(QUEUES) // 2
        assert level == 1000 or entries(controller) - before <= len(QUEUES) // 2
        assert left_after_a_crash(stage) == []


@pytest.mark.ci
def test_a_bug_in_one_queue_and_a_full_request_hold_up_no_other(monkeypatch):
    monkeypatch.setattr(shard_writer, "REQUEST_SIZE_MAX", 400)
    next_update = SharePartition.next_update

    def fail_for_one(partition):
        assert partition.group_id != "amqp.jobs-3", "planted"
        return next_update(partition)

    with listening(Stage()) as stage:
        client, deliveries = holding_one_of_each(stage)
        with monkeypatch.context() as patch:
            patch.setattr(SharePartition, "next_update", fail_for_one)
            patch.setattr(shard_writer.log, "error", lambda *_, **__: None)
            acknowledge_together(stage, client, deliveries)
            stage.node.freeze()
        assert left_after_a_crash(stage) == ["jobs-3"]


@pytest.mark.ci
def test_a_planned_stop_hands_many_queues_over_without_a_repeat():
    with listening(Stage({"default.replication.factor": 2, "min.insync.replicas": 1}, 2)) as stage:
        client, deliveries = holding_one_of_each(stage)
        for queue in QUEUES:
            client.publish("", queue, b"second")
        deliveries += [client.receive() for _ in QUEUES]
        stage.stop(stage.other)
        stage.wait(2)
        acknowledge_together(stage, client, deliveries)
        stage.wait(5)
        assert not client.deliveries
        assert [client.declare(queue, passive=True).message_count for queue in QUEUES] == [0] * len(QUEUES)


@pytest.mark.ci
def test_raising_the_level_under_publishers_and_consumers_loses_and_repeats_nothing(monkeypatch):
    earlier = {**features.BOOTSTRAP_LEVELS, DATA_VERSION: QUEUES_LEVEL - 1}
    monkeypatch.setattr(features, "BOOTSTRAP_LEVELS", earlier)
    with listening(Stage({"default.replication.factor": 3}, 3, has_controller=False)) as stage:
        consumer, held = holding_one_of_each(stage)
        publisher = StagedClient(stage, stage.other, pause_s=0.001)
        links = stage.other.broker.node._links[0]._current
        assert not links
        update = {"feature": DATA_VERSION, "max_version_level": QUEUES_LEVEL, "upgrade_type": 1}
        request = build(UpdateFeaturesRequest, {"feature_updates": [update], "timeout_ms": 3000})
        confirms = []
        bodies = {queue: [] for queue in QUEUES}
        for number in range(10):
            if number == 3:
                asking = stage.client.ask(stage.node.address, request, 1, UpdateFeaturesResponse)
                raising = stage.client.loop.create_task(asking)
            for queue in QUEUES:
                confirms.append(publisher.publish("", queue, b"%d" % number))
                while consumer.deliveries:
                    delivery = consumer.receive()
                    bodies[delivery.routing_key].append(delivery.body)
                    consumer.ack(delivery)
        stage.wait(1)
        assert not raising.result().error_code and links
        assert all(one.result() is True for one in confirms)
        for delivery in consumer.deliveries:
            bodies[delivery.routing_key].append(delivery.body)
        assert bodies == {queue: [b"%d" % number for number in range(10)] for queue in QUEUES}
        acknowledge_together(stage, consumer, [*held, *consumer.deliveries])
        assert left_after_a_crash(stage) == []
