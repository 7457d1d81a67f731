"""The queues of a node share the requests and the Raft entries that store their state."""

from unittest.mock import patch

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.queues.leader import shard_writer
from odradek.node.queues.leader.partition import SharePartition
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ShareUpdateKind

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
def test_acknowledgements_of_many_queues_share_entries_at_another_node():
    with listening(Stage({"default.replication.factor": 1}, 2)) as stage:
        client, deliveries = holding_one_of_each(stage)
        (controller,) = stage.cluster.voters
        before = entries(controller)
        router = stage.node.broker.node.router
        with patch.object(router, "attempt", wraps=router.attempt) as attempt:
            acknowledge_together(stage, client, deliveries)
        sent = sum(call.args[1].INFO.name.startswith("UpdateShareState") for call in attempt.call_args_list)
        assert 0 < sent <= len(QUEUES) // 2
        assert entries(controller) - before <= len(QUEUES) // 2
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


def test_the_request_for_one_group_that_nodes_of_0_6_0_send_is_served():
    with listening(Stage()) as stage:
        client = StagedClient(stage, pause_s=0)
        client.declare("jobs")
        client.consume("jobs")
        stage.wait(1)
        topic_id = stage.node.broker.node.image.topic("amqp.jobs").topic_id
        load = [{"kind": ShareUpdateKind.LOAD, "topic_id": topic_id, "owner": 7, "leader_epoch": 9}]
        (outcome,) = stage.ask("UPDATE_SHARE_STATE", group_id="amqp.jobs", updates=load).outcomes
        assert outcome.is_owner and outcome.state.start_offset == 0
        missing = stage.ask("UPDATE_SHARE_STATE", group_id="gone", updates=load)
        assert missing.error_code == ErrorCode.GROUP_ID_NOT_FOUND
