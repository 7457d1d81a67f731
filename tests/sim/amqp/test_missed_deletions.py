"""A node that was down when an AMQP queue was deleted removes the queue's files only if the queue was temporary."""

from contextlib import closing

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage


def queues_with_files(node):
    folders = {path.split("/")[1] for path in node.disk.files() if "/amqp." in path}
    kept = [one for one in folders if not one.endswith("-delete")]
    return sorted(one.removeprefix("amqp.").partition("-")[0] for one in kept)


def leave_torn_folder(node, folder, records):
    """Make the folder of a log whose topic id is lost."""
    node.disk.makedirs(folder)
    for name, data in {"partition.metadata": bytes(43), f"{0:020}.log": records}.items():
        with closing(node.disk.open(f"{folder}/{name}", create=True)) as file:
            file.append([data])


@pytest.mark.ci
def test_a_broker_that_starts_from_a_snapshot_keeps_only_the_files_of_a_durable_queue():
    settings = {"default.replication.factor": 2, "min.insync.replicas": 1}
    stage = Stage(settings, brokers=2)
    (controller,) = stage.cluster.voters
    controller.raft_limits = {"snapshot_log_bytes": 256, "trailing_log_bytes": 0}
    with listening(stage):
        client = StagedClient(stage, pause_s=0.1)
        client.declare("durable")
        client.declare("exclusive", exclusive=True)
        client.declare("auto", auto_delete=True)
        client.declare("lasting", auto_delete=True, durable=True)
        client.declare("expiring", {"x-expires": 60_000}, durable=False)
        client.declare("again", auto_delete=True)
        queues = ["again", "auto", "durable", "exclusive", "expiring", "lasting"]
        for queue in queues:
            client.publish("", queue, b"task")
        assert queues_with_files(stage.other) == queues
        stage.stop(stage.other)
        leave_torn_folder(stage.other, "data/amqp.torn-0", records=b"")
        leave_torn_folder(stage.other, "data/amqp.written-0", records=b"records")
        for queue in queues:
            client.delete(queue)
        client.declare("again", auto_delete=True)
        client.publish("", "again", b"task")
        stage.stop(controller)  # which forgets the recent changes that it keeps for brokers
        stage.start(controller, stage.other)
        stage.wait(3)
        assert queues_with_files(stage.other) == ["again", "durable", "lasting", "written"]
