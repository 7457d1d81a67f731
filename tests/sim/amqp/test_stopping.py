"""What AMQP clients are told when their node shuts down."""

import asyncio

import pytest
from tests.sim.amqp.client import PORT, AmqpClient, Closed
from tests.sim.amqp.staged import StagedClient, hanging_disk, listening
from tests.sim.settings.stage import Stage

pytestmark = pytest.mark.ci

CONNECTION_FORCED = 320


def test_a_handshake_that_ends_during_the_stop_is_refused():
    with listening(Stage({})) as stage:
        publisher = StagedClient(stage, pause_s=0.01)
        publisher.declare("jobs")

        async def open_late():
            loop = asyncio.get_running_loop()
            _, client = await loop.create_connection(AmqpClient, stage.node.address[0], PORT)
            await asyncio.sleep(0.2)
            await client.open("/", 0, "guest")

        with hanging_disk(stage.node):
            publisher.publish("", "jobs", b"the stop waits for this message")
            opening = stage.client.loop.create_task(open_late())
            stage.wait(0.1)
            stage.node.stop()
            stage.until(opening.done)

        with pytest.raises(Closed, match="shutting down") as refusal:
            opening.result()
        assert refusal.value.code == CONNECTION_FORCED
