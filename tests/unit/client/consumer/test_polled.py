"""A consumer commits only those records of a `poll` that the program's loop has reached."""

import pickle
from itertools import islice

import pytest

from odradek.client import OutputRecord, TopicPartition
from odradek.client.consumer.polled import PolledRecords
from odradek.testing import Broker


@pytest.fixture
async def broker():
    async with Broker() as broker:
        async with broker.producer() as producer:
            await producer.send_many("t", [b"v"] * 10)
        yield broker


async def committed(broker):
    async with broker.admin() as admin:
        return [one.offset async for one in admin.list_group_offsets("g")]


async def first_offsets(consumer, count):
    return [record.offset for record in islice(await consumer.poll(timeout_ms=10_000), count)]


def test_what_counts_as_reached():
    polled = PolledRecords(range(4))
    assert (polled[-1], polled[:2], polled[2]) == (3, [0, 1], 2)
    assert polled.unreached() == [0, 1, 2, 3] and not polled.left_by_loop()
    assert polled[0] == 0 and polled.unreached() == [1, 2, 3]
    loop = iter(polled)
    assert (next(loop), next(loop)) == (0, 1)
    assert polled.ahead_of_loop() == [2, 3] and not polled.left_by_loop()
    del loop
    assert polled.left_by_loop() == [2, 3] and not polled.ahead_of_loop()
    assert pickle.loads(pickle.dumps(polled)) == list(polled) and not polled.unreached()


async def test_the_next_poll_returns_what_a_loop_has_left_and_the_end_commits_what_it_has_reached(broker):
    async with broker.consumer("t", group_id="g") as consumer:
        assert await first_offsets(consumer, 3) == [0, 1, 2]
        assert await first_offsets(consumer, 2) == [3, 4]
        assert len(await consumer.poll(timeout_ms=10_000)) == 5
    assert await committed(broker) == [5]


async def test_a_seek_outdates_what_a_loop_has_left(broker):
    async with broker.consumer("t", group_id="g") as consumer:
        await first_offsets(consumer, 3)
        await consumer.seek(TopicPartition("t", 0), 8)
        assert await first_offsets(consumer, 1) == [8]


async def test_a_commit_inside_a_loop_stops_at_its_record(broker):
    async with broker.consumer("t", group_id="g", auto_commit=False) as consumer:
        for record in islice(await consumer.poll(timeout_ms=10_000), 2):
            await consumer.commit()
            assert await committed(broker) == [record.offset + 1]
        assert await first_offsets(consumer, 1) == [2]


async def test_a_transaction_commits_no_record_that_its_loop_has_not_reached(broker):
    await broker.create_topic("out")
    async with broker.consumer("t", group_id="g", exactly_once=True) as consumer:
        with pytest.raises(RuntimeError, match="put the loop inside the transaction"):
            for _ in await consumer.poll(timeout_ms=10_000):
                await consumer.transact([OutputRecord("out", b"v")])
        assert await first_offsets(consumer, 3) == [0, 1, 2]
        assert await consumer.transact([OutputRecord("out", b"v")])
        assert await first_offsets(consumer, 1) == [3]
    assert await committed(broker) == [3]


@pytest.mark.parametrize("deserializer", [None, bytes.decode])
async def test_a_loop_that_is_left_at_every_poll_gets_each_record_once_without_a_seek(broker, deserializer):
    await broker.create_topic("out")
    settings = {"exactly_once": True, "value_deserializer": deserializer, "credit": 4}
    async with broker.consumer("t", group_id="g", **settings) as consumer:
        consumer._state._seek = None  # after a seek, the node refuses a transaction with the earlier records
        for offset in range(10):
            assert await first_offsets(consumer, 1) == [offset]
            assert len(consumer._state._buffer) <= 4
            if offset % 5 == 4:
                assert await consumer.transact([OutputRecord("out", b"v")])
    assert await committed(broker) == [10]


async def test_what_a_loop_has_left_of_a_paused_partition_comes_after_the_pause(broker):
    async with broker.consumer("t", group_id="g") as consumer:
        await first_offsets(consumer, 3)
        consumer.pause(TopicPartition("t", 0))
        assert not await consumer.poll(timeout_ms=0)
        consumer.resume(TopicPartition("t", 0))
        assert await first_offsets(consumer, 1) == [3]


async def test_a_look_at_all_records_before_or_inside_a_loop_does_not_finish_them(broker):
    async with broker.consumer("t", group_id="g") as consumer:
        for offset in range(2):
            records = await consumer.poll(timeout_ms=10_000)
            assert sum(len(one.value) for one in records) == 10 - offset
            for record in records:
                assert record.offset == min(one.offset for one in records) == offset
                break
    assert await committed(broker) == [2]


async def test_a_transaction_does_not_guess_which_of_two_loops_did_the_work(broker):
    async with broker.consumer("t", group_id="g", exactly_once=True) as consumer:
        records = await consumer.poll(timeout_ms=10_000)
        assert all(one.value for one in records) and any(one.value for one in records)
        with pytest.raises(RuntimeError, match="it is unclear"):
            await consumer.transact([])
        assert await first_offsets(consumer, 1) == [0]


async def test_a_transaction_does_not_pass_the_marker_behind_the_records_that_a_loop_has_left(broker):
    async with broker.producer(transactional_id="p") as producer, producer.transaction():
        await producer.send_many("u", [b"v"] * 3)
    producer = broker.producer(transactional_id="q")
    async with producer, broker.consumer("u", group_id="g", exactly_once=True) as consumer:
        records = await consumer.poll(timeout_ms=10_000)
        while consumer.position(TopicPartition("u", 0)) < 4:
            await consumer._wait(100)
        next(iter(records))
        for _ in range(2):
            async with producer.transaction(consumer):
                pass
        assert await committed(broker) == [1]
        assert await first_offsets(consumer, 2) == [1, 2]
