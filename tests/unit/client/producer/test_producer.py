from __future__ import annotations

import asyncio
import gc
from contextlib import asynccontextmanager
from time import monotonic_ns
from typing import Any

import grpc
import pytest
from tests.unit.client.fake_node import FakeLog, FakeNode

from odradek.client import Admin
from odradek.client.errors import (
    ClosedError,
    DeliveryTimeoutError,
    RecordTooLargeError,
    UnknownTopicError,
)
from odradek.client.producer.metadata import ProducerMetadata
from odradek.client.producer.producer import Producer
from odradek.client.records import RecordMetadata
from odradek.proto.kafka.partitioner import partition_for
from odradek.proto.kafka.record_batch import parse_header
from odradek.testing import Broker
from odradek.v1 import record_pb2


@asynccontextmanager
async def a_log(**settings):
    """A topic "t" on one node."""
    async with FakeNode() as node:
        log = FakeLog(**settings)
        log.serve(1, node)
        yield log, node


async def test_a_record_with_everything():
    async with a_log(leaders=[1, 1, 1]) as (log, node), Producer(node.address, client_id="me") as producer:
        metadata = await producer.publish(
            "t", b"value", b"key", headers=[("a", b"1"), ("b", None)], timestamp_ms=123
        )
        partition = partition_for(b"key", 3)
        assert metadata == RecordMetadata("t", partition, 0, 123)
        record = log.written[partition][0]
        assert (record.timestamp, record.key, record.value) == (123, b"key", b"value")
        assert list(record.headers) == [("a", b"1"), ("b", None)]
        assert set(node.client_ids) == {"me"}


async def test_a_partition_goes_before_a_key_and_a_tombstone_has_no_value():
    async with a_log(leaders=[1, 1, 1]) as (log, node), Producer(node.address) as producer:
        for partition in range(3):
            await producer.publish("t", None, b"key", partition=partition)
        assert [log.written[partition][0].value for partition in range(3)] == [None] * 3


async def test_leaving_the_block_delivers_everything():
    async with a_log() as (log, node):
        async with Producer(node.address, linger_ms=60_000) as producer:
            promises = [await producer.send("t", b"%d" % number) for number in range(1000)]
        assert [promise.result().offset for promise in promises] == list(range(1000))
        assert log.values() == [b"%d" % number for number in range(1000)]


async def test_flush_waits_for_records_whose_topic_is_being_created():
    async with a_log(is_created=False) as (_, node), Producer(node.address, linger_ms=60_000) as producer:
        promise = await producer.send("t", b"v")
        await producer.flush()
        assert promise.done()


async def test_flush_does_not_wait_for_later_records_of_an_unknown_topic():
    async with a_log() as (_, node), Producer(node.address, delivery_timeout_ms=200) as producer:
        sent = [await producer.send("missing", b"v")]
        flush = asyncio.create_task(producer.flush())
        async with asyncio.timeout(10):
            while not flush.done():
                sent.append(await producer.send("missing", b"v"))
                await asyncio.sleep(0.02)
        assert sent[0].done()
        await asyncio.gather(*sent, return_exceptions=True)


async def test_only_a_send_creates_a_deleted_topic_again(monkeypatch):
    # The age must stay above the longest backoff between two look-ups.
    monkeypatch.setitem(ProducerMetadata.__init__.__kwdefaults__, "max_age_ms", 600)
    async with (
        Broker(grpc=True) as broker,
        Producer(broker.grpc_servers) as producer,
        Admin(broker.grpc_servers) as admin,
    ):
        await admin.create_topic("t", partition_count=20)
        await producer.publish("t", b"first")
        await admin.delete_topic("t")
        await asyncio.sleep(1)
        with pytest.raises(UnknownTopicError):
            await admin.get_topic("t")
        # The new topic has one partition, and the producer must not choose among the old twenty.
        sent = [await producer.send("t", b"next", key) for key in (None, b"a", b"b")]
        assert [(await one).offset for one in sent] == [0, 1, 2]


# -- what breaks


async def test_order_is_kept_when_calls_break_at_random():
    async with a_log(leaders=[1, 1]) as (log, node), Producer(node.address, linger_ms=0) as producer:
        count = 0

        async def sometimes(request, context):
            nonlocal count
            count += 1
            if count % 3 == 0:
                await context.abort(grpc.StatusCode.UNAVAILABLE, "the connection broke")

        log.before = log.after = sometimes
        for number in range(200):
            await producer.send("t", b"%d" % number, partition=number % 2)
            await asyncio.sleep(0)
        await producer.flush()
        for partition in (0, 1):
            values = [record.value for record in log.written[partition]]
            assert values == [b"%d" % number for number in range(partition, 200, 2)]


async def test_a_leader_that_dies_is_replaced():
    async with FakeNode() as first, FakeNode() as second:
        log = FakeLog(leaders=[1])
        log.serve(1, first)
        log.serve(2, second)
        async with Producer(f"{first.address},{second.address}", linger_ms=0) as producer:
            await producer.publish("t", b"0")
            await first.stop()
            promise = await producer.send("t", b"1")
            del log.nodes[1]
            log.leaders, log.leader_epoch = [2], 2
            assert (await promise).offset == 1
            assert log.values() == [b"0", b"1"]


async def test_a_node_that_is_not_the_leader_names_it():
    async with FakeNode() as first, FakeNode() as second:
        log = FakeLog(leaders=[1])
        log.serve(1, first)
        log.serve(2, second)
        async with Producer(first.address, linger_ms=0) as producer:
            await producer.publish("t", b"0")
            log.leaders, log.leader_epoch = [2], 2
            first.unary.pop("LogService/Metadata")
            second.unary.pop("LogService/Metadata")
            assert (await producer.publish("t", b"1")).offset == 1


@pytest.mark.parametrize("reason", ["OUT_OF_ORDER_SEQUENCE_NUMBER", "UNKNOWN_PRODUCER_ID"])
async def test_a_partition_that_lost_sight_of_the_producer_gets_a_new_one(reason):
    async with a_log() as (log, node), Producer(node.address, linger_ms=0) as producer:
        await producer.publish("t", b"0")
        log.refusals = [reason]
        assert (await producer.publish("t", b"1")).offset == 1
        headers = [parse_header(request.partitions[0].record_batch) for request in log.requests]
        assert [(header.producer_id, header.base_sequence) for header in headers] == [(1, 0), (1, 1), (2, 0)]


class Clock:
    """The clock of producers: the real one, and what a test adds to it."""

    def __init__(self, monkeypatch):
        self.added_ms = 0
        monkeypatch.setattr(
            "odradek.client.producer.producer.monotonic_ns", lambda: self.now_ms() * 1_000_000
        )
        monkeypatch.setattr("odradek.client.producer.sender.steady_ms", self.now_ms)

    def now_ms(self):
        return monotonic_ns() // 1_000_000 + self.added_ms


async def test_what_cannot_be_delivered_times_out(monkeypatch):
    clock = Clock(monkeypatch)
    async with (
        a_log() as (log, node),
        Producer(node.address, linger_ms=0, delivery_timeout_ms=120_000) as producer,
    ):

        async def before(request, context):
            # By a real clock the time could end while a request is under way, and then nobody knows.
            if len(log.requests) == 2:
                clock.added_ms = 200_000

        log.before = before
        log.refusals = ["NOT_ENOUGH_REPLICAS"] * 1000
        with pytest.raises(DeliveryTimeoutError, match="NOT_ENOUGH_REPLICAS") as caught:
            await producer.publish("t", b"0")
        assert not caught.value.is_unknown
        assert len(log.requests) == 2
        log.refusals = []
        assert (await producer.publish("t", b"1")).offset == 0


async def test_a_node_that_says_nothing_times_out_and_nobody_knows(monkeypatch):
    clock, deadlines_s = Clock(monkeypatch), []
    async with (
        a_log() as (log, node),
        Producer(node.address, linger_ms=0, delivery_timeout_ms=20_000) as producer,
    ):

        async def let_the_deadline_pass(request, context):
            deadlines_s.append(context.time_remaining())
            clock.added_ms, log.after = 20_000, None
            await context.abort(grpc.StatusCode.DEADLINE_EXCEEDED, "")

        log.after = let_the_deadline_pass
        with pytest.raises(DeliveryTimeoutError) as caught:
            await producer.publish("t", b"0")
        assert caught.value.is_unknown and deadlines_s[0] < 21
        assert (await producer.publish("t", b"1")).offset == 1
        assert parse_header(log.requests[-1].partitions[0].record_batch).producer_id == 2


async def test_without_idempotence_nobody_is_asked_for_an_identity():
    async with a_log() as (log, node), Producer(node.address, idempotent=False, acks="leader") as producer:
        await producer.publish("t", b"0")
        assert log.producer_ids == 0
        assert log.requests[0].acks == record_pb2.ACKS_LEADER
        assert parse_header(log.requests[0].partitions[0].record_batch).producer_id == -1


# -- room


async def test_a_full_buffer_lets_nobody_in_before_something_is_decided():
    async with (
        a_log() as (log, node),
        Producer(node.address, linger_ms=0, max_buffered_bytes=300) as producer,
    ):
        gate, arrived = asyncio.Event(), asyncio.Event()

        async def before(request, context):
            arrived.set()
            await gate.wait()

        log.before = before
        order = []

        async def send(number):
            await producer.send("t", b"x" * 100)
            order.append(number)

        tasks = [asyncio.create_task(send(number)) for number in range(6)]
        await arrived.wait()
        assert order == [0, 1]
        assert producer.buffered_bytes == 248
        gate.set()
        await asyncio.gather(*tasks)
        assert order == list(range(6)), "in the order in which they came"
        await producer.flush()
        assert producer.buffered_bytes == 0


async def test_who_does_not_wait_for_room_any_longer_takes_none():
    async with (
        a_log() as (log, node),
        Producer(node.address, linger_ms=0, max_buffered_bytes=200) as producer,
    ):
        gate = asyncio.Event()

        async def before(request, context):
            await gate.wait()

        log.before = before
        await producer.send("t", b"x" * 100)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(producer.send("t", b"y" * 100), 0.05)
        third = asyncio.create_task(producer.send("t", b"z" * 100))
        gate.set()
        await (await third)
        assert log.values() == [b"x" * 100, b"z" * 100]
        assert producer.buffered_bytes == 0


async def test_a_record_larger_than_the_buffer_is_refused():
    async with a_log() as (_, node), Producer(node.address, max_buffered_bytes=200) as producer:
        with pytest.raises(RecordTooLargeError):
            await producer.send("t", b"x" * 300)


# -- arguments and the end


@pytest.mark.parametrize(
    "settings",
    [
        {"acks": "none"},
        {"compression": "brotli"},
        {"linger_ms": -1},
        {"batch_bytes": 0},
        {"max_buffered_bytes": 0},
    ],
)
def test_settings_that_cannot_be(deaf, settings):
    with pytest.raises(ValueError):
        Producer(deaf, **settings)


def test_a_producer_that_is_not_closed_says_what_that_costs(deaf, caplog):
    async def forget(*, to_close):
        producer = Producer(deaf)
        producer.start()
        await producer.send("t", b"lost")
        if to_close:
            with pytest.raises(ClosedError):
                await producer.close(timeout_ms=0)

    gc.collect()  # of earlier tests
    caplog.clear()
    for to_close in (True, False):
        assert "may have lost records" not in caplog.text
        asyncio.run(forget(to_close=to_close))
        gc.collect()
    assert "may have lost records" in caplog.text


def test_a_setting_that_is_none(deaf):
    settings = {"linger": 5}
    with pytest.raises(TypeError, match="Producer has no setting 'linger', only acks"):
        Producer(deaf, **settings)


async def test_records_that_cannot_be(deaf):
    bad: Any
    async with Producer(deaf) as producer:
        for bad in ({"value": "text"}, {"value": b"", "key": 5}, {"value": b"", "headers": [("a", 1)]}):
            with pytest.raises(TypeError):
                await producer.send("t", **bad)
        for bad in ({"headers": [(b"a", b"b")]}, {"headers": {b"a": b"b"}}):
            with pytest.raises(TypeError):
                await producer.send("t", b"", **bad)
        with pytest.raises(ValueError, match="-1"):
            await producer.send("t", b"", partition=-1)


async def test_other_types_that_mean_the_same():
    async with a_log() as (log, node), Producer(node.address, linger_ms=0) as producer:
        value = bytearray(b"v")
        key = memoryview(b"k")
        no_headers = {}
        await producer.publish("t", value, key, headers=no_headers)
        assert log.values() == [b"v"]


async def test_closing_in_haste_tells_who_was_left():
    async with a_log() as (log, node):
        producer = Producer(node.address, linger_ms=0)
        producer.start()
        log.refusals = ["NOT_ENOUGH_REPLICAS"] * 1000
        promise = await producer.send("t", b"0")
        with pytest.raises(ClosedError):
            await producer.close(timeout_ms=50)
        with pytest.raises(ClosedError):
            await promise
        with pytest.raises(ClosedError):
            await producer.send("t", b"1")
        await producer.close()


async def test_who_waits_for_room_hears_of_the_end():
    async with a_log() as (log, node):
        producer = Producer(node.address, linger_ms=0, max_buffered_bytes=200)
        producer.start()
        log.refusals = ["NOT_ENOUGH_REPLICAS"] * 1000
        promise = await producer.send("t", b"x" * 100)
        waiting = asyncio.create_task(producer.send("t", b"y" * 100))
        with pytest.raises(ClosedError):
            await producer.close(timeout_ms=50)
        with pytest.raises(ClosedError):
            await waiting
        assert isinstance(promise.exception(), ClosedError)


async def test_before_the_start_nothing_is_taken(deaf):
    with pytest.raises(ClosedError, match="not started"):
        await Producer(deaf).send("t", b"0")


@pytest.mark.parametrize("chosen", [{}, {b"bad": 0.5}, {b"bad": -1}])
async def test_a_partitioner_that_fails_costs_one_record(chosen):
    partitions = {b"good": 0, **chosen}
    async with (
        a_log() as (log, node),
        Producer(node.address, partitioner=lambda key, _: partitions[key]) as producer,
    ):
        for _ in ("before the topic is known", "after"):
            good = await producer.send("t", b"v", b"good")
            with pytest.raises((KeyError, TypeError, ValueError), match=r"bad|partitioner"):
                await producer.publish("t", b"v", b"bad")
            await good
        assert (len(log.values()), producer.buffered_bytes) == (2, 0)


async def test_another_event_loop_is_refused_before_anything_happens():
    async with a_log() as (log, node), Producer(node.address) as producer:
        for call in (producer.publish("t", b"refused"), producer.flush(), producer.close()):
            with pytest.raises(RuntimeError, match=r"another event loop.*odradek\.client\.sync"):
                await asyncio.to_thread(asyncio.run, call)
        await producer.publish("t", b"written")
        assert log.values() == [b"written"]


async def test_a_producer_that_is_not_closed_warns(deaf):
    with pytest.warns(ResourceWarning, match="unclosed Producer"):
        Producer(deaf).start()
        gc.collect()


async def test_a_wrong_address_is_in_the_log_and_in_the_error(caplog):
    async with FakeNode() as gone:
        pass
    for timeout_ms in (
        300,
        3000,
        30_000,
    ):  # the next one only if the machine was too slow to be refused in time
        caplog.clear()
        async with Producer(gone.address, delivery_timeout_ms=timeout_ms) as producer:
            with pytest.raises(DeliveryTimeoutError) as raised:
                await producer.publish("t", b"v")
        if "refused" in str(raised.value):
            break
    raised.match(f"{gone.address}.*refused")
    assert [text.startswith(f"no answer from {gone.address}") for text in caplog.messages] == [True]


async def test_a_loop_of_sends_lets_its_batches_leave():
    async with a_log() as (log, node), Producer(node.address, batch_bytes=1 << 24) as producer:
        await producer.publish("t", b"")
        while len(log.requests) < 2:
            await producer.send("t", b"")
            assert producer.buffered_bytes < 1 << 23


async def test_publish_does_not_linger_and_concurrent_calls_share_a_batch():
    async with (
        Broker() as broker,
        broker.producer(linger_ms=3_600_000, delivery_timeout_ms=10_000) as producer,
    ):
        await producer.publish("t", b"first")
        start, calls = producer._sender._start, []
        producer._sender._start = lambda call, now_ms: calls.append(call) or start(call, now_ms)
        await asyncio.gather(*(producer.publish("t", b"") for _ in range(50)))
        assert len(calls) <= 2
