"""The temporary AMQP queues of clients whose node fails."""

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

SESSION_S = 9
"""How long the controller waits for a silent node."""
GROUP_SESSION_S = 45
"""How long a group keeps a silent member. An auto-delete queue waits less long for its consumer."""


def staged(replicas):
    settings = {"default.replication.factor": replicas, "min.insync.replicas": min(replicas, 2)}
    return listening(Stage(settings, 3))


def queues_with_a_topic(stage):
    topics = stage.ask("METADATA", topics=None).topics
    return {one.name.removeprefix("amqp.") for one in topics if not one.is_internal}


def queues_with_a_group(stage):
    running = [node for node in stage.cluster.brokers if node.is_running]
    groups = [one for node in running for one in stage.ask("LIST_GROUPS", to=node).groups]
    return {one.group_id.removeprefix("amqp.") for one in groups}


def queues_with_files(node):
    folders = {path.split("/")[1] for path in node.disk.files()}
    return {one.removeprefix("amqp.").removesuffix("-0") for one in folders if one.startswith("amqp.")}


def consume_temporary_queues(stage, node):
    """Return the names of an exclusive and an auto-delete queue, whose consumer holds a message of each."""
    client = StagedClient(stage, node, pause_s=0.01)
    queues = {
        client.declare(exclusive=True).queue,
        client.declare(f"of-{node.node_id}", auto_delete=True).queue,
    }
    for queue in sorted(queues):
        client.publish("", queue, b"held")
        client.consume(queue)
    return queues


@pytest.mark.ci
def test_exclusive_and_auto_delete_queues_of_a_killed_node_disappear():
    with staged(replicas=3) as stage:
        kept = consume_temporary_queues(stage, stage.node)
        lost = consume_temporary_queues(stage, stage.other)
        assert queues_with_a_topic(stage) == queues_with_a_group(stage) == kept | lost
        assert queues_with_files(stage.other) == kept | lost
        stage.other.kill()
        stage.wait(GROUP_SESSION_S + 5)
        assert queues_with_a_topic(stage) == queues_with_a_group(stage) == kept
        stage.start(stage.other)
        stage.wait(3)
        assert queues_with_files(stage.other) == kept


@pytest.mark.ci
def test_exclusive_queues_go_with_their_connection_when_their_only_replica_was_fenced():
    with staged(replicas=1) as stage:
        client = StagedClient(stage, stage.other)
        for _ in range(12):
            client.declare(exclusive=True)
        leaders = {stage.partition(f"amqp.{queue}").leader_id for queue in queues_with_a_topic(stage)}
        assert stage.other.node_id in leaders
        stage.other.freeze()
        stage.wait(SESSION_S + 1)
        assert len(stage.ask("METADATA", topics=[]).brokers) == 2
        stage.other.thaw()
        stage.wait(5)
        assert queues_with_a_topic(stage) == set()


@pytest.mark.ci
def test_the_time_that_a_declaration_waits_for_a_silent_node_does_not_count_towards_x_expires():
    """A common delay queue expires a second after its message, which would otherwise be deleted with it."""
    with staged(replicas=1) as stage:
        client = StagedClient(stage, pause_s=0)
        client.declare("work")
        stage.reassign("amqp.work", 1)
        client.consume("work")
        arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"}
        arguments |= {"x-message-ttl": 2000, "x-expires": 3000}
        stage.other.freeze()
        stage.scheduler.after(2_000_000, stage.other.thaw)
        client.declare("delay", arguments)
        client.publish("", "delay", b"task")
        stage.wait(3)
        assert [one.body for one in client.deliveries] == [b"task"]
