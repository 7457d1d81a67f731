"""An exclusive queue gets its group late, so its leader may still await the answer that there is none."""

import asyncio

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.queues.catalog.catalog import QueueCatalog
from odradek.node.queues.leader.shard_writer import ShardWriter

RESPONSE_S = 0.2


@pytest.fixture
def stage(monkeypatch):
    on_response = ShardWriter._on_response

    def respond_late(writer, response):
        asyncio.get_running_loop().call_later(RESPONSE_S, on_response, writer, response)

    monkeypatch.setattr(ShardWriter, "_on_response", respond_late)
    with listening(Stage()) as started:
        yield started


@pytest.fixture
def client(stage):
    client = StagedClient(stage, pause_s=0)
    client.declare("brief", exclusive=True)
    return client


def begin_load(stage):
    """Have the leader ask the coordinator for the queue's state, as a count does."""
    node = stage.node.broker.node
    count = node.queues.catalog.count(node.image.declared_queues["amqp.brief"])
    stage.node.machine.loop.create_task(count)


def test_a_deletion_gets_past_a_load_from_before_it_created_the_group(stage, client, monkeypatch):
    create_group = QueueCatalog._create_group

    async def create_late(catalog, name, *, is_new):
        await asyncio.sleep(RESPONSE_S / 2)
        await create_group(catalog, name, is_new=is_new)

    monkeypatch.setattr(QueueCatalog, "_create_group", create_late)
    deletion = client.begin("Queue.Delete", queue="brief")
    stage.wait(RESPONSE_S * 1.25)  # the deletion has found no group, and is creating it
    begin_load(stage)
    stage.until(deletion.done)
    assert deletion.result().name == "Queue.DeleteOk"


def test_a_consumer_gets_past_a_load_from_before_its_join(stage, client):
    begin_load(stage)
    stage.wait(RESPONSE_S / 4)
    client.consume("brief", no_ack=True)
    client.publish("", "brief", b"reply")
    stage.wait(10 * RESPONSE_S)
    assert not client.is_cancelled
    assert [one.body for one in client.deliveries] == [b"reply"]


def test_later_requests_do_not_keep_an_earlier_one_from_learning_that_the_group_is_missing(stage, client):
    declaration = client.begin("Queue.Declare", queue="brief", passive=True)
    for _ in range(20):
        begin_load(stage)
        stage.wait(RESPONSE_S / 2)
    assert declaration.done()
    assert declaration.result().name == "Queue.DeclareOk"
