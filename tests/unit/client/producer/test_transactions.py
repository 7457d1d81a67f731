"""Transactions of the client, and consumers that meet them, at a node in this process."""

import asyncio

import pytest
from tests.support.in_process.heartbeats import SESSION_MS, frequent_heartbeats  # noqa: F401
from tests.support.waiting import until

from odradek.client import (
    CommitUnknownError,
    Consumer,
    FencedError,
    InvalidRequestError,
    OutputRecord,
    Position,
    Producer,
    RecordTooLargeError,
    TopicPartition,
    TransactionAbortedError,
)
from odradek.client.patterns import redrive
from odradek.node.gateway.consume.classic_membership import ClassicMembership
from odradek.testing import Broker

COMMIT, ABORT = "TransactionService/CommitTransaction", "TransactionService/AbortTransaction"
IN = TopicPartition("in", 0)


@pytest.fixture
async def broker():
    async with Broker() as broker:
        await broker.create_topic("in")
        await broker.create_topic("out")
        yield broker


async def committed(broker, topic="out"):
    """What a reader of committed records gets, when no transaction is open any more."""
    tp, found = TopicPartition(topic, 0), []
    async with broker.admin() as admin, broker.consumer(topic) as consumer:

        async def is_read():
            found.extend(record.value for record in await consumer.poll(timeout_ms=10))
            end = (await admin.list_offsets({tp: Position.latest()}))[tp]
            return bool(consumer.assignment) and consumer.position(tp) == end

        await until(is_read)
    return found


async def lag_ends(broker, group="g"):
    async with broker.admin() as admin:

        async def lags():
            return [one.lag async for one in admin.list_group_offsets(group)]

        await until(lags, lambda found: found == [0])


async def commit(producer, *values, topic="out", consumer=None):
    async with producer.transaction(consumer):
        for value in values:
            await producer.send(topic, value)


async def abort(producer, topic="out", consumer=None):
    with pytest.raises(KeyError):
        async with producer.transaction(consumer):
            await producer.publish(topic, b"aborted")
            await producer.send(topic, b"buffered")
            raise KeyError


async def fill(broker):
    """Two records, and at the end of the partition nothing for a reader."""
    async with broker.producer(transactional_id="filler") as producer:
        await commit(producer, b"a", b"b", topic="in")
        await abort(producer, "in")
    await committed(broker, "in")


def reader(broker, **more):
    return broker.consumer("in", group_id="g", exactly_once=True, session_timeout_ms=SESSION_MS, **more)


async def read(consumer):
    return [record.value for record in await consumer.poll(timeout_ms=10_000)]


async def test_a_block_commits_and_an_exception_or_a_cancellation_aborts(broker):
    async with broker.producer(transactional_id="t", compression="zstd") as producer:
        await commit(producer, b"a", b"b")
        await commit(producer)
        await abort(producer)
        broker.faults.delay("LogService/Produce", seconds=0.1, times=1)
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.05), producer.transaction():
                await producer.publish("out", b"under way")
        await commit(producer, b"c")
        assert producer.buffered_bytes == 0
    assert await committed(broker) == [b"a", b"b", b"c"]


@pytest.mark.ci
async def test_a_failed_record_fails_the_commit_although_nobody_waits_for_it(broker):
    async with broker.producer(transactional_id="t") as producer:
        with pytest.raises(RecordTooLargeError):
            await commit(producer, b"small", bytes(2_000_000), b"later")
        await commit(producer, b"next")
    assert await committed(broker) == [b"next"]


async def test_misuse_is_named(broker):
    async with broker.producer(transactional_id="t") as producer, broker.producer() as plain:
        with pytest.raises(InvalidRequestError, match="only inside"):
            await producer.send("out", b"outside")
        with pytest.raises(InvalidRequestError, match="needs a producer with"):
            await commit(plain)
        with pytest.raises(ValueError, match="exactly_once=True"):
            await commit(producer, consumer=Consumer(broker.grpc_servers, topics=["in"]))
        async with producer.transaction():
            with pytest.raises(InvalidRequestError, match="nested"):
                await commit(producer)
            await producer.send("out", b"kept")
        with pytest.raises(InvalidRequestError, match="internal topic"):
            await plain.publish("__consumer_offsets", b"v")
    assert await committed(broker) == [b"kept"]
    with pytest.raises(ValueError, match="acks"):
        Producer(broker.grpc_servers, transactional_id="t", acks="leader")
    for wrong in ({"group_id": None}, {"auto_commit": True}, {"offset_reset": "latest"}):
        with pytest.raises(ValueError, match="exactly_once"):
            Consumer(
                broker.grpc_servers, **{"topics": ["in"], "group_id": "g", "exactly_once": True, **wrong}
            )


@pytest.mark.parametrize("writes_again", [False, pytest.param(True, marks=pytest.mark.ci)])
@pytest.mark.parametrize("is_fenced", [False, True])
async def test_a_timeout_is_told_from_fencing(broker, is_fenced, writes_again):
    settings = {"transactional_id": "t", "transaction_timeout_ms": 600_000}
    async with broker.producer(**settings) as producer, broker.admin() as admin:

        async def is_open():
            return (await admin.get_transaction("t")).state in ("ongoing", "prepare_abort")

        with pytest.raises(
            FencedError if is_fenced else TransactionAbortedError, match=r"fenced|timeout_ms \(600000"
        ):
            async with producer.transaction():
                await producer.publish("out", b"lost")
                if is_fenced:
                    await admin.terminate_transaction("t")
                else:
                    await broker.advance_clock(601)
                    await broker.restart()  # the coordinator sets its timers by the clock when it loads
                await until(is_open, lambda found: not found)
                if writes_again:
                    await producer.publish("out", b"late")
        if is_fenced:
            with pytest.raises(FencedError):
                await commit(producer)
        else:
            await commit(producer, b"next")
    assert await committed(broker) == ([] if is_fenced else [b"next"])


@pytest.mark.ci
@pytest.mark.parametrize(
    "api",
    [
        "LogService/Produce",
        pytest.param(COMMIT, marks=pytest.mark.ci),
        pytest.param(ABORT, marks=pytest.mark.ci),
    ],
)
async def test_a_call_without_an_answer_is_repeated(broker, api):
    async with broker.producer(transactional_id="t") as producer:
        broker.faults.drop_connection(api, when="after", times=2)
        await commit(producer, b"a")
        await abort(producer)
        await commit(producer, b"b")
    assert await committed(broker) == [b"a", b"b"] and broker.faults.fired[api] == 2


@pytest.mark.parametrize("ending", ["timeout", "cancelled", "fenced"])
async def test_a_commit_whose_outcome_is_unknown_is_never_aborted(broker, ending):
    broker.faults.delay(ABORT, seconds=0.001)
    broker.faults.drop_connection(COMMIT, when="after", times=1 if ending == "fenced" else 1000)
    if ending == "fenced":
        broker.faults.fail(COMMIT, error="PRODUCER_FENCED", times=1)

    async def write(producer):
        async with producer.transaction():
            await producer.publish("out", b"a")
            if ending == "timeout":
                producer._transactions._patience_ms = 300  # the calls before the commit had all their time

    async with broker.producer(transactional_id="t") as producer:
        committing = asyncio.create_task(write(producer))
        if ending == "cancelled":
            await until(lambda: COMMIT in broker.faults.fired)
            committing.cancel()
        with pytest.raises(asyncio.CancelledError if ending == "cancelled" else CommitUnknownError):
            await committing
        with pytest.raises(CommitUnknownError):
            await commit(producer, b"b")
    assert ABORT not in broker.faults.fired


async def test_after_an_abort_the_consumer_reads_the_same_records_again(broker):
    await fill(broker)
    async with broker.producer(transactional_id="t") as producer, reader(broker) as consumer:
        await commit(producer, (await anext(consumer)).value, consumer=consumer)
        assert await read(consumer) == [b"b"]
        await abort(producer, consumer=consumer)
        await commit(producer, *await read(consumer), consumer=consumer)
        with pytest.raises(InvalidRequestError, match="only a transaction"):
            await consumer.commit()
    assert await committed(broker) == [b"a", b"b"]
    await lag_ends(broker)


@pytest.mark.ci
@pytest.mark.parametrize("by_node", [False, pytest.param(True, marks=pytest.mark.ci)])
async def test_records_from_before_a_rebalance_are_not_committed_after_it(broker, by_node):
    await fill(broker)
    slow = reader(broker, rebalance_timeout_ms=100, instance_id="z")
    async with broker.producer(transactional_id="t") as producer, slow:
        assert await read(slow) == [b"a", b"b"]
        async with reader(broker, instance_id="a") as other:
            assert await other.transact(OutputRecord("out", value) for value in await read(other))
        await until(lambda: slow.assignment == {IN})
        if by_node:
            assert not await slow.transact([OutputRecord("out", b"twice")])
        else:
            with pytest.raises(TransactionAbortedError, match="lost its partitions"):
                await commit(producer, b"twice", consumer=slow)
        assert not await slow.poll(timeout_ms=200)
    assert await committed(broker) == [b"a", b"b"]


@pytest.mark.ci
@pytest.mark.parametrize("is_replaced", [False, True])
async def test_a_consumer_that_joins_again_is_fenced_by_a_successor_but_not_by_itself(
    broker, monkeypatch, is_replaced
):
    has_joined, sync = asyncio.Event(), ClassicMembership._sync

    async def sync_for_ever(*_):
        monkeypatch.setattr(ClassicMembership, "_sync", sync)
        has_joined.set()
        await asyncio.Event().wait()

    await fill(broker)
    async with reader(broker, instance_id="i") as consumer, broker.admin() as admin:
        assert await read(consumer) == [b"a", b"b"]
        monkeypatch.setattr(ClassicMembership, "_sync", sync_for_ever)
        await admin.remove_group_member("g", instance_id="i")
        await has_joined.wait()
        if is_replaced:
            async with reader(broker, instance_id="i") as successor:
                values = await read(successor)
                with pytest.raises(FencedError):
                    await consumer.transact([OutputRecord("out", b"twice")])
                assert await successor.transact([OutputRecord("out", value) for value in values])
        else:
            assert not await consumer.transact([OutputRecord("out", b"twice")])
            assert await consumer.transact([OutputRecord("out", value) for value in await read(consumer)])
    assert await committed(broker) == [b"a", b"b"]


@pytest.mark.parametrize("when", ["before", pytest.param("after", marks=pytest.mark.ci)])
async def test_transact_goes_on_where_the_committed_offsets_say(broker, when):
    await fill(broker)
    async with reader(broker) as consumer:
        assert (await anext(consumer)).value == b"a"
        broker.faults.drop_connection("RecordService/Consume", when=when, times=1, topic="out")
        assert not await consumer.transact([OutputRecord("out", b"a")])
        await read(consumer)
        with pytest.raises(RecordTooLargeError):
            await consumer.transact([OutputRecord("out", b"x"), OutputRecord("out", bytes(2_000_000))])
        assert await consumer.transact([OutputRecord("out", value) for value in await read(consumer)])
        async with broker.producer(transactional_id="filler") as producer:
            await abort(producer, "in")
        await committed(broker, "in")
        await lag_ends(broker)
    assert await committed(broker) == [b"a", b"b"]


@pytest.mark.ci
@pytest.mark.parametrize(
    "way",
    [
        "auto_commit",
        pytest.param("acknowledge", marks=pytest.mark.ci),
        pytest.param("commit", marks=pytest.mark.ci),
    ],
)
async def test_every_way_to_commit_reaches_the_end_behind_markers(broker, way):
    await fill(broker)
    settings = {"group_id": "g", "auto_commit": way == "auto_commit"}
    async with broker.consumer("in", **settings) as consumer:
        records = list(await consumer.poll(timeout_ms=10_000))
        if way == "acknowledge":
            consumer.acknowledge(records[-1])
        elif way == "commit":
            await consumer.commit()
    await lag_ends(broker)
    async with broker.producer(transactional_id="filler") as producer:
        await abort(producer, "in")
    async with broker.consumer("in", **settings) as consumer:
        await until(lambda: consumer.assignment and consumer.position(IN) == 7)
        if way != "auto_commit":
            await consumer.commit()
    await lag_ends(broker)


@pytest.mark.ci
async def test_a_pattern_reads_to_an_end_that_has_no_record(broker):
    await fill(broker)
    assert await redrive(broker.grpc_servers, "in", to="out") == 2
    await lag_ends(broker, "in.redrive")
