"""AMQP has no checksum, so the node verifies each batch before a consumer gets its messages."""

from tests.sim.amqp.letters import publish_numbers
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

from odradek.node.queues.leader.acquired import AcquiredBatches


def test_a_damaged_message_stays_in_its_queue_and_holds_up_no_other(monkeypatch, caplog):
    records = AcquiredBatches.records
    with listening(Stage({}, 1)) as stage:
        client = StagedClient(stage)
        client.declare("work")
        for body in ("first", "good", "last"):
            publish_numbers(stage, client, "work", [body])

        with monkeypatch.context() as damage:
            damage.setattr(
                AcquiredBatches, "records", lambda self: bytes(records(self)).replace(b"good", b"evil")
            )
            client.consume("work", no_ack=True)
            stage.wait(1)
        assert [one.body for one in client.deliveries] == [b"first", b"last"]
        assert "the batch at offset 1 has a wrong checksum" in caplog.text

        stage.wait(60)  # its lock runs out, and this time it is read intact
        assert [one.body for one in client.deliveries] == [b"first", b"last", b"good"]
