"""`send_many`: one future for a list, with the order, retries and transactions of `send`."""

import asyncio
from random import Random

import grpc
import pytest
from tests.unit.client.fake_node import FakeLog, FakeNode

from odradek.client import (
    ClosedError,
    InvalidRecordError,
    Producer,
    RecordTooLargeError,
    SendFailedError,
    json_serializer,
)
from odradek.proto.kafka.partitioner import partition_for
from odradek.testing import Broker


@pytest.fixture
async def log():
    async with FakeNode() as node:
        log = FakeLog(leaders=[1, 1, 1])
        log.serve(1, node)
        yield log


def producer_of(log, **settings):
    return Producer(log.nodes[1].address, **settings)


async def test_lists_and_single_records_keep_their_order_when_calls_break(log):
    """Lists span batches and exceed the buffer, and the first waits for the metadata of its topic."""
    random, sent, futures = Random(1), [], []

    async def sometimes(request, context):
        if len(log.requests) % 23 == 3:
            await context.abort(grpc.StatusCode.UNAVAILABLE, "the connection broke")

    log.after = sometimes
    async with producer_of(log, batch_bytes=700, max_buffered_bytes=2_000, linger_ms=0) as producer:
        for turn in range(12):
            values = [b"%d" % (len(sent) + at) for at in range(random.choice([2, 30, 90]))]
            keys = random.choices([[None], [b"a", b"b", b"c", b"", None]][turn % 2], k=len(values))
            futures.append(await producer.send_many("t", values[:-1], keys[:-1]))
            assert producer.buffered_bytes <= max(2_000, 30 * len(values))
            futures.append(await producer.send("t", values[-1], keys[-1]))
            sent += zip(keys, values, strict=True)
    results = [one for at in range(0, 24, 2) for one in (*futures[at].result(), futures[at + 1].result())]
    for (key, value), (_, partition, offset, timestamp_ms) in zip(sent, results, strict=True):
        assert log.written[partition][offset][1:4] == (timestamp_ms, key, value)
        assert key is None or partition == partition_for(key, 3)
    for records in log.written.values():
        assert [int(one.value) for one in records] == sorted(int(one.value) for one in records)
    assert sum(map(len, log.written.values())) == len(sent) and producer.buffered_bytes == 0
    assert max(len(one.record_batch) for request in log.requests for one in request.partitions) <= 700


async def test_each_record_has_its_own_key_headers_and_timestamp(log):
    async with producer_of(log, value_serializer=json_serializer) as producer:
        extras = {"headers": [[("h", b"1")], ()], "timestamps_ms": [5, 6], "partition": 2}
        await producer.send_many("t", iter([{}, None]), [b"k", None], **extras)
        assert await (await producer.send_many("no-topic", [])) == []
    assert log.written == {2: [(0, 5, b"k", b"{}", [("h", b"1")]), (1, 6, None, None, ())]}


async def test_one_wrong_record_refuses_the_whole_list(log):
    def partitioner(key, count):
        return int(key)

    async with producer_of(log, max_buffered_bytes=1_000, partitioner=partitioner) as producer:
        await producer.publish("t", b"first")
        for error, text, arguments in [
            (TypeError, "values must be a list", [b"ab"]),
            (ValueError, "keys has 1 items, and values has 2", [[b"a", b"b"], [b"1"]]),
            (TypeError, "(?s)value must be bytes.*record 1 of the list", [[b"a", "b"]]),
            (RecordTooLargeError, "record 1 of the list", [[b"a", bytes(1_000)]]),
            (ValueError, "invalid literal", [[b"a", b"b"], [b"1", b"x"]]),
        ]:
            with pytest.raises(error, match=text):
                await producer.send_many("t", *arguments)
        assert producer.buffered_bytes == 0
    assert sum(map(len, log.written.values())) == 1


@pytest.mark.parametrize(
    ("error", "extras"),
    [
        (TypeError, {"headers": [{"a": "1"}, {"a": 1}]}),
        (ValueError, {"timestamps_ms": [None, 2**62]}),
        (RecordTooLargeError, {"headers": [(), {"a": bytes(1_000)}]}),
    ],
)
async def test_the_record_with_a_wrong_header_or_timestamp_is_named(log, error, extras):
    async with producer_of(log, max_buffered_bytes=1_000) as producer:
        with pytest.raises(error, match="record 1 of the list"):
            await producer.send_many("t", [b"a", b"b"], **extras)


async def test_a_list_that_waits_for_room_is_not_sent_if_cancelled_and_close_fails_the_others(log):
    log.before = lambda *_: asyncio.Event().wait()
    producer = producer_of(log, max_buffered_bytes=100)
    producer.start()
    buffered = await producer.send_many("t", [b"a"] * 3)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(producer.send_many("t", [b"b"] * 3), 0.01)
    assert producer.buffered_bytes == 3 * 25
    with pytest.raises(SendFailedError):
        await producer.close(timeout_ms=0)
    assert [type(one) for one in buffered.exception().failed.values()] == [ClosedError] * 3


@pytest.mark.ci
async def test_a_rejected_record_fails_alone_or_aborts_its_transaction():
    values, keys = [b"0", b"1", b"2", b"3", b"4"], [b"k", b"k", b"k", None, b"k"]
    async with Broker() as broker:
        await broker.create_topic("t", configs={"cleanup.policy": "compact"})
        async with broker.producer() as producer:
            with pytest.raises(SendFailedError, match="1 of 5 records failed, first record 3") as caught:
                await (await producer.send_many("t", values, keys))
        assert {at: type(one) for at, one in caught.value.failed.items()} == {3: InvalidRecordError}
        assert {at: one.offset for at, one in caught.value.written.items()} == {0: 0, 1: 1, 2: 2, 4: 3}
        async with broker.producer(transactional_id="p") as producer:
            with pytest.raises(InvalidRecordError):
                async with producer.transaction():
                    await (await producer.send_many("t", values, keys))
            async with producer.transaction():
                await producer.send_many("t", [b"5", b"6"], [b"k", b"k"])
        assert (
            b"".join(one.value for one in await broker.wait_for_records("t", 6, committed=True)) == b"012456"
        )
