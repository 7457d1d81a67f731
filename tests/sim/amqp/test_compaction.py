"""Finished messages of an AMQP queue free their disk behind an unfinished one, on every replica."""

from contextlib import contextmanager

import pytest
from tests.sim.amqp.celery_tasks import DAY_S, send_task, take_ready
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.amqp.stored import limit_segments, segments_of, stored_values
from tests.sim.settings.stage import Stage

from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.upkeep import compaction
from odradek.node.runtime.deferred import Deferred
from odradek.proto.kafka.compression import GZIP
from odradek.proto.kafka.errors import ErrorCode

TOPIC = "amqp.q"
SEGMENT_BYTES = 4000
FINISHED = bytes(500)
FREED_S = 20


@pytest.fixture(autouse=True)
def small_segments(monkeypatch):
    limit_segments(monkeypatch, SEGMENT_BYTES)


@contextmanager
def staged(brokers=1, arguments=None):
    """The queue `q` has a replica on each broker. Node 1 leads it."""
    with listening(Stage(brokers=brokers)) as stage:
        client = StagedClient(stage, pause_s=0.01)
        client.declare("q", arguments)
        if brokers > 1:
            stage.reassign(TOPIC, *range(1, brokers + 1))
        yield stage, client


def publish(stage, client, count=24, **properties):
    for _ in range(count):
        stage.until(client.publish("", "q", FINISHED, **properties).done)


def finish(client, count=24):
    """Acknowledge the next messages."""
    for _ in range(count):
        client.ack(client.get("q"))


def pass_traffic(stage, client):
    publish(stage, client)
    finish(client)


def unfinished_on(node):
    """Return the other messages of a replica, once it has kept less than a segment of the finished ones."""
    values = stored_values(node, TOPIC)
    assert values.count(FINISHED) * len(FINISHED) < SEGMENT_BYTES, node
    return [one for one in values if one != FINISHED]


def has_all_finished(node):
    return stored_values(node, TOPIC).count(FINISHED) == 24


def counts(stage, leader=None):
    topic_id = stage.ask("METADATA", topics=[{"name": TOPIC}]).topics[0].topic_id
    found = stage.ask(
        "MANAGE_SHARE_PARTITION", to=leader, group_id=TOPIC, topic=TOPIC, topic_id=topic_id
    ).counts
    return {
        name: count
        for name in ("ready", "acquired", "delayed", "archiving", "lost")
        if (count := getattr(found, name))
    }


@pytest.mark.ci
def test_tasks_for_next_month_hold_only_themselves_and_come_when_they_are_due():
    with staged(arguments={"x-max-priority": 3}) as (stage, client):
        tasks = [f"task {number}" for number in range(6)]
        for task in tasks:
            send_task(stage, client, "q", task, 60)
            publish(stage, client, 7, priority=2)
        finish(client, 42)
        stage.wait(FREED_S)
        assert unfinished_on(stage.node) == [task.encode() for task in tasks]
        assert len(segments_of(stage.node, TOPIC)) <= 3
        stage.stop(stage.node)
        for path in stage.node.disk.files():
            if path.endswith(".queue"):
                stage.node.disk.lose_file(path)
        stage.start(stage.node)
        assert counts(stage) == {"delayed": 6}
        stage.wait(40)
        assert take_ready(StagedClient(stage), "q") == tasks
        stage.wait(1)
        assert counts(stage) == {}


@pytest.mark.ci
def test_a_task_at_the_end_of_a_large_segment_does_not_hold_its_start(monkeypatch):
    limit_segments(monkeypatch, 1 << 30)
    with staged() as (stage, client):
        for _ in range(3):
            stage.until(client.publish("", "q", bytes(400_000)).done)
        send_task(stage, client, "q", "task", DAY_S)
        finish(client, 3)
        stage.wait(FREED_S)
        assert stored_values(stage.node, TOPIC) == [b"task"]


@pytest.mark.ci
def test_a_hung_consumer_a_starved_priority_and_a_waiting_dead_letter_hold_only_themselves():
    arguments = {"x-max-priority": 3, "x-dead-letter-exchange": "amq.fanout"}
    arguments |= {"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
    with staged(arguments=arguments) as (stage, client):
        for body, priority in (b"hung", 3), (b"dead", 3), (b"starved", 0):
            client.publish("", "q", body, priority=priority)
        publish(stage, client, priority=2)
        hung = client.get("q")
        client.reject(client.get("q"))
        finish(client)
        stage.wait(FREED_S)
        assert unfinished_on(stage.node) == [b"hung", b"dead", b"starved"]
        assert counts(stage) == {"ready": 1, "acquired": 1, "archiving": 1}
        client.nack(hung)
        client.declare("letters")
        client.bind("letters", "amq.fanout")
        stage.wait(2)
        assert take_ready(client, "q") == ["hung", "starved"]
        assert take_ready(client, "letters") == ["dead"]


@pytest.mark.ci
@pytest.mark.parametrize("codec", [0, GZIP])
def test_a_batch_keeps_only_its_unfinished_messages(codec):
    with staged() as (stage, client):
        stage.write(TOPIC, b"mixed", keys=[None] * 9, codec=codec)
        publish(stage, client)
        held = []
        for finished in 2, 3:
            finish(client, finished)
            held.append(client.get("q"))
        finish(client, 2 + 24)
        stage.wait(FREED_S)
        assert unfinished_on(stage.node) == [b"mixed"] * 2
        (header, records), *_ = stage.batches(TOPIC)
        assert (header.codec, [one.offset for one in records]) == (codec, [2, 6])
        for delivery in reversed(held):
            client.nack(delivery)
            assert take_ready(client, "q") == ["mixed"]


@pytest.mark.ci
def test_a_replica_that_was_away_a_new_one_and_a_new_leader_all_free_their_disks():
    with staged(brokers=3) as (stage, client):
        _, second, third = stage.cluster.brokers
        stage.reassign(TOPIC, 1, 2)
        send_task(stage, client, "q", "first", DAY_S)
        publish(stage, client)
        stage.stop(second)
        stage.configure("TOPIC", TOPIC, {"min.insync.replicas": 1})
        finish(client)
        stage.wait(FREED_S)
        assert unfinished_on(stage.node) == [b"first"] and has_all_finished(second)
        stage.start(second)
        stage.reassign(TOPIC, 1, 2, 3)
        stage.wait(FREED_S)
        assert unfinished_on(second) == unfinished_on(third) == [b"first"]
        send_task(stage, client, "q", "second", DAY_S)
        pass_traffic(stage, client)
        stage.reassign(TOPIC, 3, 2, 1)
        stage.wait(FREED_S)
        assert stage.partition(TOPIC).leader_id == 3
        assert all(unfinished_on(node) == [b"first", b"second"] for node in stage.cluster.brokers)
        assert counts(stage, third) == {"delayed": 2}


@pytest.mark.ci
def test_messages_at_the_offsets_of_finished_ones_stay_after_an_unclean_election():
    with staged(brokers=2) as (stage, client):
        first, second = stage.cluster.brokers
        stage.configure("TOPIC", TOPIC, {"min.insync.replicas": 1, "unclean.leader.election.enable": "true"})
        send_task(stage, client, "q", "task", DAY_S)
        stage.stop(second)
        pass_traffic(stage, client)
        stage.wait(FREED_S)
        assert unfinished_on(first) == [b"task"]
        stage.stop(first)
        stage.start(second)
        stage.node = second
        stage.until(lambda: second.broker._node.image.partition(TOPIC, 0).leader == 2)
        client = StagedClient(stage, pause_s=0.01)
        bodies = [b"%500d" % number for number in range(20)]
        for body in bodies:
            stage.until(client.publish("", "q", body).done)
        finish(client, 1)
        stage.start(first)
        stage.wait(FREED_S)
        assert stored_values(first, TOPIC)[-19:] == stored_values(second, TOPIC)[-19:] == bodies[1:]
        assert take_ready(client, "q") == [body.decode() for body in bodies[1:]]


@pytest.mark.ci
def test_a_queue_that_is_declared_again_during_a_round_keeps_its_messages():
    with staged() as (stage, client):
        send_task(stage, client, "q", "task", DAY_S)
        pass_traffic(stage, client)
        compactions = stage.node.broker._node.queues.upkeep.compactions
        stage.until(lambda: compactions._led)
        stage.wait(1)
        client.delete("q")
        client.declare("q")
        publish(stage, client)
        stage.wait(FREED_S)
        assert has_all_finished(stage.node) and counts(stage) == {"ready": 24}


def test_nothing_goes_that_is_not_stored_as_finished(monkeypatch):
    with staged() as (stage, client):
        send_task(stage, client, "q", "task", DAY_S)
        pass_traffic(stage, client)
        unstored = Deferred.resolved(ErrorCode.COORDINATOR_NOT_AVAILABLE)
        with monkeypatch.context() as patch:
            patch.setattr(SharePartition, "stored", lambda share: unstored)
            stage.wait(FREED_S)
        assert has_all_finished(stage.node)
        stage.wait(FREED_S)
        assert unfinished_on(stage.node) == [b"task"]


@pytest.mark.ci
def test_a_finished_message_stays_five_seconds_for_a_backup():
    with staged() as (stage, client):
        send_task(stage, client, "q", "task", DAY_S)
        publish(stage, client)
        finish(client, 1)
        stage.wait(2)
        client.consume("q", no_ack=True)
        finished_ms = stage.now_ms()
        stage.until(lambda: stored_values(stage.node, TOPIC).count(FINISHED) < 23)
        assert stage.now_ms() - finished_ms >= 5000


@pytest.mark.ci
def test_an_idle_queue_causes_no_further_round(monkeypatch):
    with staged() as (stage, client):
        send_task(stage, client, "q", "task", DAY_S)
        pass_traffic(stage, client)
        stage.wait(FREED_S)
        rounds = []
        monkeypatch.setattr(
            compaction._PartitionCompaction, "request_round", lambda self: rounds.append(self)
        )
        stage.wait(60)
        led = stage.node.broker._node.queues.upkeep.compactions._led
        assert not rounds and [one._task for of_topic in led.values() for one in of_topic.values()] == [None]
        client.delete("q")
        assert not led


@pytest.mark.ci
@pytest.mark.parametrize(
    ("change", "error"),
    [
        ({}, "NONE"),
        ({"topic_id": bytes(range(16))}, "UNKNOWN_TOPIC_ID"),
        ({"leader_epoch": 1}, "FENCED_LEADER_EPOCH"),
        ({"epochs": [0, 0, 1, 10]}, "OFFSET_NOT_AVAILABLE"),
        ({"unfinished": [1, 0, 25]}, "INVALID_REQUEST"),
    ],
    ids=["repeated", "topic-created-again", "replaced-leader", "unclean-election", "malformed"],
)
def test_a_replica_takes_a_list_only_for_its_topic_its_leader_and_its_records(change, error):
    with staged() as (stage, client):
        send_task(stage, client, "q", "task", DAY_S)
        publish(stage, client)
        topic_id = stage.ask("METADATA", topics=[{"name": TOPIC}]).topics[0].topic_id
        fields = {"topic_id": topic_id, "leader_epoch": 0, "epochs": [0, 0], "unfinished": [0, 1, 25]}
        for _ in range(2):
            assert ErrorCode(stage.ask("COMPACT_QUEUE", **fields | change).error_code).name == error
        assert has_all_finished(stage.node) if change else unfinished_on(stage.node) == [b"task"]
