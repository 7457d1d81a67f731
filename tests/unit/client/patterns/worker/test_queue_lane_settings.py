"""What a `WorkQueue` does and says about its queue's start, back-off and order."""

from functools import partial

import pytest
from tests.support.waiting import until

from odradek.client.patterns import WorkQueue, running
from odradek.testing import Broker


@pytest.mark.ci
async def test_a_worker_gets_the_backlog_but_not_what_a_deleted_queue_had(caplog):
    seen = []
    async with Broker() as broker, broker.producer() as producer, broker.admin() as admin:
        for value in b"before", b"between":
            await (await producer.send("events", value))
            async with running(
                WorkQueue(broker.grpc_servers, queue="q", topic="events", handler=seen.append)
            ):
                await until(lambda value=value: seen and seen[-1].value == value)
            await admin.delete_queue("q")
    assert len(seen) == 2 and "leaves out up to 1 earlier message" in caplog.text


@pytest.mark.ci
async def test_a_worker_logs_a_long_back_off_of_its_queue(caplog):
    async with Broker() as broker, broker.producer() as producer, broker.admin() as admin:
        await admin.create_queue("q", backoff_ms=1_800_000)
        await producer.publish("q", b"v")
        async with running(WorkQueue(broker.grpc_servers, queue="q", handler=lambda _: 1 / 0)):
            await until(lambda: "retried in 1800.0 s" in caplog.text)


async def test_a_worker_that_relies_on_order_creates_such_a_queue_and_refuses_another():
    async with Broker(settings={"num.partitions": 3}) as broker, broker.admin() as admin:
        worker = partial(WorkQueue, broker.grpc_servers, handler=print, ordered=True)
        async with running(worker(queue="new", max_length=10)):
            queue = await admin.describe_queue("new")
        assert (queue.ordered, queue.max_length, len(queue.partitions)) == (True, 10, 1)
        await admin.create_queue("old")
        with pytest.raises(ValueError, match="queue create old --ordered"):
            await worker(queue="old").run()
        with pytest.raises(ValueError, match="pass queue="):
            worker(topic="t", group_id="g")
