"""A consumer that its queue's group lacks after the join is told whether to try again."""

import pytest
from tests.sim.amqp.client import Closed
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.amqp import topology
from odradek.node.queues.members import admission


def test_a_consumer_whose_node_counts_as_fenced_is_sent_away_and_not_refused(monkeypatch):
    with listening(Stage()) as stage:
        client = StagedClient(stage)
        client.declare("work")
        monkeypatch.setattr(admission, "has_ended_with_node", lambda image, member_id: True)
        with pytest.raises(Closed, match="CONNECTION_FORCED"):
            client.consume("work")


def test_an_exclusive_queue_on_a_node_that_counts_as_fenced_ends_the_connection(monkeypatch):
    with listening(Stage()) as stage:
        client = StagedClient(stage)
        monkeypatch.setattr(topology, "has_ended_with_node", lambda image, owner: bool(owner))
        client.declare("shared")
        with pytest.raises(Closed, match="CONNECTION_FORCED"):
            client.declare("own", exclusive=True)


def test_a_consumer_beyond_the_limit_is_refused():
    with listening(Stage({"group.share.max.size": 1, "group.share.max.share.sessions": 1})) as stage:
        client = StagedClient(stage)
        client.declare("work")
        client.consume("work")
        with pytest.raises(Closed, match=r"PRECONDITION_FAILED.*has 1 consumers"):
            client.consume("work")
