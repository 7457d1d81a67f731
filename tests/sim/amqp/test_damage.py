"""AMQP has no checksum, so the node verifies each batch before a consumer gets its messages."""

import pytest
from tests.sim.amqp.dead_letters import led_by, publish_numbers, three_nodes
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.queues.leader.acquired import AcquiredBatches
from odradek.node.queues.leader.reader import BatchReader
from odradek.proto.kafka.record_batch import CONTROL, iter_headers

LONGER_THAN_A_RETRY_S = 40


@pytest.fixture
def stage():
    with listening(Stage({}, 1)) as stage:
        yield stage


@pytest.fixture
def repair(monkeypatch):
    """Damage each batch that has the body `good` when it is read, until the test calls this."""
    records = AcquiredBatches.records
    monkeypatch.setattr(
        AcquiredBatches, "records", lambda self: bytes(records(self)).replace(b"good", b"evil")
    )
    return lambda: monkeypatch.setattr(AcquiredBatches, "records", records)


def client_of_a_queue(stage, *batches, arguments=None):
    client = StagedClient(stage)
    client.declare("work", arguments, durable=True)
    for bodies in batches:
        publish_numbers(stage, client, "work", bodies)
    return client


def bodies_of(client):
    return [one.body for one in client.deliveries]


def test_a_damaged_message_stays_in_its_queue_and_holds_up_no_other(stage, repair, caplog):
    client = client_of_a_queue(stage, ["first"], ["good"], ["last"])
    client.consume("work", no_ack=True)
    stage.wait(1)
    assert bodies_of(client) == [b"first", b"last"]
    assert "the batch at offset 1 has a wrong checksum" in caplog.text

    repair()
    stage.wait(LONGER_THAN_A_RETRY_S)
    assert bodies_of(client) == [b"first", b"last", b"good"]


@pytest.mark.ci
@pytest.mark.parametrize(("position", "value"), [(22, CONTROL), (60, 0)], ids=["control bit", "record count"])
def test_a_batch_that_damage_makes_look_like_a_marker_is_not_finished(stage, monkeypatch, position, value):
    client = client_of_a_queue(stage, ["first"], ["good"], ["last"])
    split = BatchReader._split

    def split_damaged(reader, data, on_ready):
        damaged = bytearray(data)
        for at, header in iter_headers(data):
            if header.base_offset == 1:
                damaged[at + position] = value
        return split(reader, bytes(damaged), on_ready)

    with monkeypatch.context() as damage:
        damage.setattr(BatchReader, "_split", split_damaged)
        client.consume("work", no_ack=True)
        stage.wait(1)
    assert bodies_of(client) == [b"first", b"last"]

    stage.wait(LONGER_THAN_A_RETRY_S)
    assert bodies_of(client) == [b"first", b"last", b"good"]


def test_answers_with_only_damaged_messages_cancel_no_consumer_and_are_logged_once(stage, repair, caplog):
    client = client_of_a_queue(stage, ["good"] * 20, ["last"])
    client.consume("work", prefetch=1)
    stage.wait(1)
    assert not client.is_cancelled
    assert bodies_of(client) == [b"last"]
    assert caplog.text.count("wrong checksum") == 1


@pytest.mark.ci
def test_a_damaged_message_does_not_use_up_its_delivery_limit(stage, repair):
    arguments = {"x-queue-type": "quorum", "x-delivery-limit": 1}
    client = client_of_a_queue(stage, ["first"], ["good"], arguments=arguments)
    client.consume("work")  # `first` stays unacknowledged, so the node's session at the leader lasts
    stage.wait(3 * LONGER_THAN_A_RETRY_S)

    repair()
    client.consume("work")
    stage.wait(LONGER_THAN_A_RETRY_S)
    assert bodies_of(client) == [b"first", b"good"]


def test_a_get_passes_a_damaged_message(stage, repair):
    client = client_of_a_queue(stage, ["good"], ["last"])
    assert client.get("work", no_ack=True).body == b"last"
    assert client.get("work", no_ack=True) is None

    repair()
    stage.wait(LONGER_THAN_A_RETRY_S)
    assert client.get("work", no_ack=True).body == b"good"


@pytest.mark.ci
def test_a_new_leader_delivers_the_message_that_was_damaged(repair):
    with three_nodes() as stage:
        client = client_of_a_queue(stage, ["good"], ["last"])
        led_by(stage, "work", 2)
        client.consume("work", no_ack=True)
        stage.wait(1)
        assert bodies_of(client) == [b"last"]

        led_by(stage, "work", 3)
        repair()
        stage.wait(LONGER_THAN_A_RETRY_S)
        assert bodies_of(client) == [b"last", b"good"]


def test_a_purge_drops_a_damaged_message_once_the_consumers_have_left(stage, repair):
    client = client_of_a_queue(stage, ["good"])
    tag = client.consume("work")
    stage.wait(1)
    client.call("Basic.Cancel", consumer_tag=tag)
    stage.wait(LONGER_THAN_A_RETRY_S)
    assert client.call("Queue.Purge", queue="work").message_count == 1
