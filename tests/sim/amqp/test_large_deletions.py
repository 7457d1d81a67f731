"""A queue or an exchange can be deleted even if the removal of its bindings does not fit into one entry."""

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.controller.queues import amqp_topology


@pytest.mark.parametrize("deleted", ["queue", pytest.param("exchange", marks=pytest.mark.ci)])
def test_many_bindings_are_removed_in_parts(deleted, monkeypatch):
    monkeypatch.setattr(amqp_topology, "UNBOUND_BYTES_MAX", 100)
    with listening(Stage()) as stage:
        client, node = StagedClient(stage, pause_s=0.001), stage.node.broker.node
        client.declare("sessions")
        for name, count in ("users", 18), ("others", 2):
            client.declare_exchange(name, "direct", auto_delete=True)
            for number in range(count):
                client.bind("sessions", name, f"user.{number}")
        removed = []
        node.controller.subscribe(
            lambda delta, image: removed.append(len(delta.before.amqp_bindings) - len(image.amqp_bindings))
        )
        if deleted == "queue":
            client.delete("sessions")
        else:
            client.call("Exchange.Delete", exchange="users")
        assert max(removed) <= 5
        left = (0, []) if deleted == "queue" else (2, ["amqp.others"])
        assert (len(node.image.amqp_bindings), list(node.image.amqp_exchanges)) == left
