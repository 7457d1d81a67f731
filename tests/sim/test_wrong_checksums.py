"""A bit changes on the disk of a running leader, after its followers have copied the batch."""

import pytest
from tests.sim.amqp.dead_letters import led_by, publish_numbers, three_nodes
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.proto.kafka.errors import ErrorCode

SIZE = 40_000
"""That of a message. It is too large for the copies of recent writes."""


def log_file(node, topic):
    (path,) = (one for one in node.disk.files() if f"/{topic}-0/" in one and one.endswith(".log"))
    return path


def damage(node, topic, word):
    """Flip a bit of the word in a node's log, and return a function that tells whether the log is whole again."""
    path = log_file(node, topic)
    whole = node.disk.read(path)
    node.disk.flip_bit(path, whole.index(word))
    return lambda: path in node.disk.files() and node.disk.read(path) == whole


def test_the_reads_of_followers_do_not_spare_a_consumer_the_check():
    with Stage({}, 2) as stage:
        stage.create("t", replicas=(1, 2))
        for word in b"first", b"good", b"last":
            stage.write("t", word.ljust(SIZE))
        is_whole = damage(stage.node, "t", b"good")
        topics = [{"topic": "t", "partitions": [{"fetch_offset": 1, "partition_max_bytes": SIZE}]}]
        answer = stage.ask("FETCH", 12, topics=topics).responses[0].partitions[0]
        assert answer.error_code == ErrorCode.NOT_LEADER_OR_FOLLOWER
        stage.until(is_whole)


def error_at(stage, offset):
    """That of a consumer's Fetch at the leader."""
    leader = stage.cluster.nodes[stage.partition("t").leader_id - 1]
    topics = [{"topic": "t", "partitions": [{"fetch_offset": offset, "partition_max_bytes": 1}]}]
    return stage.ask("FETCH", 12, topics=topics, to=leader).responses[0].partitions[0].error_code


@pytest.mark.parametrize("other_word", [b"last", b"first"])
def test_two_replicas_that_are_damaged_in_different_places_mend_each_other(other_word):
    with Stage({}, 2) as stage:
        stage.create("t", replicas=(1, 2))
        for word in b"first", b"good", b"last":
            stage.write("t", word.ljust(SIZE))
        are_whole = damage(stage.node, "t", b"good"), damage(stage.other, "t", other_word)
        for offset in 1, 0, 2:
            error_at(stage, offset)
            stage.wait(5)
        assert all(is_whole() for is_whole in are_whole)
        assert sorted(stage.partition("t").isr_nodes) == [1, 2]


def test_a_replica_keeps_its_later_records_while_the_leader_has_the_same_damage():
    with Stage({}, 2) as stage:
        stage.create("t", replicas=(1, 2))
        for word in b"first", b"good", b"last":
            stage.write("t", word.ljust(SIZE))
        for node in stage.node, stage.other:
            damage(node, "t", b"good")
        error_at(stage, 1)
        stage.wait(5)
        assert error_at(stage, 1) == ErrorCode.CORRUPT_MESSAGE
        assert b"last" in stage.node.disk.read(log_file(stage.node, "t"))

        topics = [{"name": "t", "partitions": [{"offset": 2}]}]
        stage.ask("DELETE_RECORDS", topics=topics, timeout_ms=1000, to=stage.other)
        stage.until(lambda: len(stage.partition("t").isr_nodes) == 2)


def queue_of_three(stage):
    client = StagedClient(stage)
    client.declare("work", durable=True)
    for word in "first", "good", "last":
        publish_numbers(stage, client, "work", [word], size=SIZE)
    stage.wait(2)  # for the queue's index, which would end at the damage
    return client


def words_of(client):
    return [one.body.strip() for one in client.deliveries]


@pytest.mark.parametrize("node_id", [2, pytest.param(1, marks=pytest.mark.ci)])
def test_a_queue_gets_the_message_from_another_replica_at_once(node_id):
    with three_nodes() as stage:
        client = queue_of_three(stage)
        is_whole = damage(led_by(stage, "work", node_id), "amqp.work", b"good")
        client.consume("work")
        stage.wait(5)
        assert set(words_of(client)) == {b"first", b"good", b"last"} and not client.is_cancelled
        assert is_whole()


def test_a_queue_with_one_replica_delivers_its_other_messages():
    with listening(Stage({}, 1)) as stage:
        client = queue_of_three(stage)
        damage(stage.node, "amqp.work", b"good")
        client.consume("work", no_ack=True)
        publish_numbers(stage, client, "work", ["later"])
        stage.wait(1)
        assert words_of(client) == [b"first", b"last", b"later"]
