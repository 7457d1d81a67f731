"""A leader forgets the share session of a deleted AMQP queue, even if the request that closes it is lost."""

from tests.sim.amqp import leftovers
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.queues.consuming.subscription import QueueSubscription


def test_a_session_ends_with_its_queue(monkeypatch):
    async def lost(_):
        pass

    monkeypatch.setattr(QueueSubscription, "close_sessions", lost)
    with listening(Stage()) as stage:
        client = StagedClient(stage)
        client.declare("temporary-1", exclusive=True)
        client.consume("temporary-1")
        stage.wait(1)
        client.abort()
        stage.wait(10)
        assert leftovers.in_memory(stage.cluster) == []
