"""An open transaction in a queue's topic holds back its later messages, also for AMQP clients of its alias."""

from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.guards import calls
from tests.sim.guards.clients import Clients
from tests.sim.guards.targets import NativeQueue
from tests.sim.settings.stage import Stage

TIMEOUT_S = 5
SETTINGS = {"transaction.abort.timed.out.transaction.cleanup.interval.ms": 1000}


def test_get_finds_no_message_behind_an_open_transaction():
    with listening(Stage(SETTINGS)) as stage:
        queue = NativeQueue(Clients(stage))
        client = StagedClient(stage)
        client.declare("alias", {"x-odradek-queue": queue.group})
        client.call("Queue.Purge", queue="alias")
        calls.leave_transaction_open(queue, TIMEOUT_S * 1000)
        queue.add_later()
        assert client.get("alias", no_ack=True) is None
        stage.wait(TIMEOUT_S + 2)
        assert client.get("alias", no_ack=True).body == b"later"
