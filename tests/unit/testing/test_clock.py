import asyncio
import time
from datetime import timedelta

import pytest
from tests.support.in_process.handlers import Kafka
from tests.support.in_process.share_members import INDEXED, ShareMember, make_queue, publish
from tests.support.in_process.virtual_loop import VirtualLoop
from tests.support.waiting import until

from odradek.client.patterns import RetryPolicy, WorkQueue, running
from odradek.testing import Broker


async def test_a_delay_after_an_advance_counts_from_the_brokers_time_also_in_a_topic_with_create_time():
    async with Broker() as broker, broker.producer() as producer:
        await broker.create_topic("mails", configs={"odradek.queue.enable": True})
        await broker.create_queue("mails")
        async with broker.queue_consumer("mails") as consumer:
            for value in (b"before", b"after"):
                await producer.publish("mails", value, delay=3600)
                await broker.advance_clock(timedelta(minutes=59))
                assert await consumer.receive(timeout_ms=600) is None
                await broker.advance_clock(60)
                message = await consumer.receive(timeout_ms=10_000)
                assert message.value == value and await consumer.accept(message)


def test_an_advance_wakes_a_waiting_consumer_before_the_node_looks_at_the_clock_by_itself():
    async def story():
        async with Broker(grpc=False) as broker:
            kafka = Kafka(broker, closed_port=None)
            await broker.create_topic("t", configs=INDEXED)
            await make_queue(kafka)
            await publish(kafka, {"delay_ms": 3_600_000})
            fetch = asyncio.create_task(ShareMember(kafka).offsets(wait_ms=20_000))
            await asyncio.sleep(3.3)
            assert not fetch.done()
            await broker.advance_clock(3600)
            assert await asyncio.wait_for(fetch, 0.05) == [0]

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(story())


async def test_each_advance_changes_the_timestamps_of_a_queue_topic_that_is_open_already():
    async with Broker() as broker, broker.producer() as producer:
        await broker.create_topic("queue", configs=INDEXED)
        for hours in range(3):
            written = await producer.publish("queue", b"a")
            assert round((written.timestamp_ms / 1000 - time.time()) / 3600) == hours
            await broker.advance_clock(3600)


async def test_an_advance_ends_the_backoff_that_blocks_a_key_of_an_ordered_worker():
    handled = []

    async def handle(record):
        handled.append(record.value)
        if len(handled) == 1:
            raise ConnectionError

    async with Broker() as broker, broker.producer() as producer:
        retry = RetryPolicy(first_delay_ms=3_600_000, max_delay_ms=3_600_000)
        worker = WorkQueue(broker.grpc_servers, queue="steps", handler=handle, retry=retry, ordered=True)
        async with running(worker):
            await producer.publish("steps", b"a1", key=b"a")
            await producer.publish("steps", b"a2", key=b"a")
            await producer.publish("steps", b"b1", key=b"b")
            await until(lambda: worker.counts.retried == 1 and worker.counts.done == 1)
            await broker.advance_clock(timedelta(hours=2))
            await until(lambda: worker.counts.done == 3)
    assert handled == [b"a1", b"b1", b"a1", b"a2"]


async def test_the_clock_stays_ahead_after_a_restart_and_only_queue_topics_take_their_time_from_it():
    async with Broker() as broker:
        await broker.advance_clock(3600)
        await broker.restart()
        await broker.create_topic("queue", configs={"odradek.queue.enable": True})
        async with broker.producer() as producer:
            written = [await producer.publish(topic, b"a") for topic in ("queue", "plain")]
            assert (await producer.publish("queue", b"a", timestamp_ms=5)).timestamp_ms == 5
        assert [round((one.timestamp_ms / 1000 - time.time()) / 3600) for one in written] == [1, 0]
        with pytest.raises(ValueError, match="from 0 to"):
            await broker.advance_clock(-1)
