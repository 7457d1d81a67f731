"""A standby does not keep the finished messages that pass an unfinished one at the source."""

from random import Random

import pytest
from tests.sim.amqp.stored import limit_segments, stored_values
from tests.sim.standby.sites import Sites
from tests.sim.standby.traffic import amqp_client

from odradek.client.standby import sizes

ROUNDS = 12
MESSAGES = 20


@pytest.mark.ci
def test_a_queue_with_an_unfinished_message_stays_small_in_the_standby(monkeypatch):
    limit_segments(monkeypatch, 4000)
    monkeypatch.setattr(sizes, "_SLACK_BYTES", 4000)
    random = Random(0)
    with Sites(monkeypatch, 0, {}) as sites:
        follower = sites.run(sites.follow())
        with amqp_client(sites.source) as client:
            client.declare("mails")
            client.publish("", "mails", b"stuck")
            client.get("mails")
            for _ in range(ROUNDS):
                for _ in range(MESSAGES):
                    client.publish("", "mails", random.randbytes(1000))
                    client.ack(client.get("mails"))
                backup = sites.run(sites.serve_once()).result()
                follower.run_until(lambda wanted=backup.backup_id: sites.reached_id == wanted)
                sites.source.wait(20)
        kept = stored_values(sites.standby.node, "amqp.mails")
        assert b"stuck" in kept[0]
        assert len(kept) < ROUNDS * MESSAGES / 2
