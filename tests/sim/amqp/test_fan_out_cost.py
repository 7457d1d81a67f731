"""A message to many quiet queues costs each of them one delivery and one write of its state, and nothing else."""

from collections import Counter

from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.queues.leader.partition import SharePartition
from odradek.node.queues.upkeep.declared import DeclaredUpkeep

QUEUES = 3


def test_a_node_that_is_alone_needs_no_check_visit_or_second_wake(monkeypatch):
    calls = Counter()

    def count(owner, name):
        original = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda *given: calls.update([name]) or original(*given))

    count(SharePartition, "next_update")
    count(SharePartition, "wake")
    count(DeclaredUpkeep, "_visit")
    with listening(Stage()) as stage:
        client = StagedClient(stage)
        for number in range(QUEUES):
            client.declare(f"q{number}")
            client.bind(f"q{number}", "amq.fanout")
            client.consume(f"q{number}", no_ack=True)
        client.publish("amq.fanout", "", b"first")
        stage.wait(12)
        calls.clear()
        client.publish("amq.fanout", "", b"second")
        stage.wait(3)
        assert len(client.deliveries) == 2 * QUEUES
        assert calls == {"wake": QUEUES, "next_update": QUEUES}
