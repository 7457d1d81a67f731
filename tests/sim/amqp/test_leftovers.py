"""A node lets go of AMQP queues and connections that are gone. The simulated month checks that at large."""

import gc
import weakref

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.month.memory import objects_of
from tests.sim.settings.stage import Stage

from odradek.node.api.amqp.connection import AmqpConnection
from odradek.node.groups.share.state import ShareStates
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord


@pytest.fixture
def stage():
    with listening(Stage()) as started:
        yield started


def test_the_last_publish_declaration_and_dead_letter_keep_no_old_metadata(stage):
    client = StagedClient(stage)
    client.declare("kept", {"x-dead-letter-exchange": "amq.fanout", "x-message-ttl": 1})
    client.declare("gone", {"x-expires": 1000})
    client.publish("", "kept", b"x")
    stage.wait(10)
    stage.node.machine.loop.drop_ended_tasks()
    queues = {one.name for one, _ in objects_of(stage.node) if isinstance(one, DeclaredQueueRecord)}
    assert queues == {"kept"}


@pytest.mark.ci
def test_a_connection_forgets_its_deleted_exclusive_queues_however_many_queues_others_have(stage):
    client = StagedClient(stage)
    for number in range(4):
        client.declare(f"other{number}")
    for number in range(8):
        client.declare(f"reply{number}", exclusive=True)
        client.delete(f"reply{number}")
    of_connections = [one for one, holders in objects_of(stage.node) if "ClientTopology" in holders]
    assert len({one for one in of_connections if type(one) is str and one.startswith("amqp.reply")}) <= 2


def test_the_state_of_a_queue_with_a_generated_name_goes_in_one_entry_with_its_group(stage, monkeypatch):
    client = StagedClient(stage)
    name = client.declare("", exclusive=True).queue
    client.consume(name, no_ack=True)
    client.publish("", name, b"reply")
    client.receive()
    (states,) = [one for one, _ in objects_of(stage.node) if isinstance(one, ShareStates) and one.groups]
    removed = []
    remove = ShareStates._remove

    def noting(self, tombstone):
        removed.append(tombstone.topic_ids)
        remove(self, tombstone)

    monkeypatch.setattr(ShareStates, "_remove", noting)
    client.delete(name)
    stage.wait(10)
    assert not states.groups
    assert removed == [None]


def test_the_connection_of_a_consumer_is_freed_without_the_garbage_collector(stage, request):
    """A real node does not collect old objects."""
    request.addfinalizer(gc.enable)
    gc.disable()
    client = StagedClient(stage)
    client.declare("jobs")
    client.consume("jobs")
    client.publish("", "jobs", b"task")
    (connection,) = [weakref.ref(one) for one, _ in objects_of(stage.node) if isinstance(one, AmqpConnection)]
    client.close()
    stage.wait(10)
    stage.node.machine.loop.drop_ended_tasks()
    assert connection() is None
