"""What a `WorkQueue` does and says about its queue's start, back-off and order."""

from functools import partial

import pytest
from tests.support.waiting import until

from odradek.client.patterns import IdempotentHandler, MemorySeenStore, RetryPolicy, WorkQueue, running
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


async def attempts_of_a_failing_message(broker, wrap=lambda handler: handler):
    attempts = []

    def fail(message):
        attempts.append((message.queue, message._replace(value=None).attempt))
        raise ConnectionError

    retry = RetryPolicy(max_attempts=7, first_delay_ms=0)
    worker = WorkQueue(broker.grpc_servers, queue="q", handler=wrap(fail), retry=retry)
    async with running(worker), broker.producer() as producer:
        await producer.publish("q", b"v")
        await broker.wait_for_records("dlq.q", 1)
    assert attempts == [("q", number + 1) for number in range(len(attempts))]
    return len(attempts)


async def test_a_worker_raises_a_limit_that_nobody_has_chosen(caplog):
    async with Broker() as broker:
        await broker.create_queue("q")
        assert await attempts_of_a_failing_message(broker) == 7
    assert "is not reached" not in caplog.text


@pytest.mark.ci
@pytest.mark.parametrize(
    ("of_node", "of_queue"),
    [
        ({}, {"max_deliveries": 5}),
        ({}, {"configs": {"share.delivery.count.limit": 5}}),
        ({"group.share.delivery.count.limit": 5}, {}),
    ],
)
async def test_a_chosen_limit_stays_and_the_worker_names_the_command(of_node, of_queue, caplog):
    async with Broker(settings=of_node) as broker, broker.admin() as admin:
        await admin.create_queue("q", **of_queue)
        once = partial(IdempotentHandler, store=MemorySeenStore())
        assert await attempts_of_a_failing_message(broker, once) == 5
    assert "`odradek queue create q --max-deliveries 12`" in caplog.text
