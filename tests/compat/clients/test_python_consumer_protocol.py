"""The Python client with `group_protocol="consumer"`: partitions that stay never pause, and no record is handled twice,
also beside classic streams and librdkafka."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager

import confluent_kafka
import pytest
from tests.support.in_process.heartbeats import SESSION_MS, frequent_heartbeats  # noqa: F401
from tests.support.waiting import until

from odradek.client import Consumer, OutputRecord, Producer, sync
from odradek.client.errors import UnknownTopicError
from odradek.client.patterns import Cluster, WorkQueue, running
from odradek.client.patterns.topic_follower import TopicFollower
from odradek.testing import Broker

PARTITIONS = 4
SETTINGS = {
    "num.partitions": PARTITIONS,
    "group.consumer.min.heartbeat.interval.ms": 100,
    "group.consumer.heartbeat.interval.ms": 100,
    "group.consumer.assignment.interval.ms": 0,
}
MEMBER = {"topics": ["t"], "group_id": "g", "group_protocol": "consumer"}
CLASSIC = {"topics": ["t"], "group_id": "g", "session_timeout_ms": SESSION_MS}


@pytest.fixture
async def broker():
    async with Broker(settings=SETTINGS) as broker:
        yield broker


@asynccontextmanager
async def writing(broker):
    """Writes numbers to all partitions in turn, and yields the list of them."""
    written, stop = [], asyncio.Event()

    async def write(producer):
        while not stop.is_set():
            value = b"%d" % len(written)
            await producer.publish("t", value, partition=len(written) % PARTITIONS)
            written.append(value)
            await asyncio.sleep(0.002)

    async with broker.producer(linger_ms=0) as producer, asyncio.TaskGroup() as group:
        group.create_task(write(producer))
        await until(lambda: written)
        yield written
        stop.set()


@asynccontextmanager
async def member(broker, handle, **settings):
    async def read():
        async for record in consumer:
            await handle(consumer, record)

    async with Consumer(broker.grpc_servers, **settings) as consumer, asyncio.TaskGroup() as group:
        group.create_task(read())
        yield consumer
        consumer.stop()


@pytest.mark.ci
async def test_a_slow_member_holds_up_only_the_partitions_that_it_gives_up(broker):
    handled, revoked, counts = [], [], Counter()

    async def handle(_, record):
        handled.append(record)
        counts[record.partition] += 1

    slow = {"auto_commit": False, "rebalance_timeout_ms": 600_000, "on_revoked": revoked.extend}
    async with writing(broker) as written, member(broker, handle, **MEMBER, **slow) as first:
        await until(lambda: len(counts) == PARTITIONS)
        async with member(broker, handle, **MEMBER) as second:
            await until(lambda: revoked)
            counts.clear()
            kept = {tp.partition for tp in first.assignment - set(revoked)}
            await until(lambda: all(counts[partition] > 10 for partition in kept))
            assert len(kept) == 2 and set(counts) == kept and not second.assignment
            await first.commit()
            await until(lambda: len(counts) == PARTITIONS)
            assert second.assignment == set(revoked)
        goal = len(written)
        await until(lambda: set(written[:goal]) <= {one.value for one in handled})
    assert set(Counter(one.value for one in handled).values()) == {1}


@pytest.mark.ci
@pytest.mark.parametrize("runs_it", ["node", pytest.param("program", marks=pytest.mark.ci)])
async def test_exactly_once_while_members_come_and_go(broker, runs_it):
    failed = []

    @asynccontextmanager
    async def copier(name):
        async def copy(consumer, record):
            if runs_it == "program":
                async with producer.transaction(consumer):
                    await producer.send("out", record.value)
            elif not await consumer.transact([OutputRecord("out", record.value)]):
                failed.append(record)
            copied.append(record.value)

        copied = []
        async with (
            Producer(broker.grpc_servers, transactional_id=name, linger_ms=0) as producer,
            member(broker, copy, **MEMBER, exactly_once=True),
        ):
            await until(lambda: len(copied) > 3)
            yield

    async with Consumer(broker.grpc_servers, topics=["out"], isolation_level="read_committed") as reader:
        async with writing(broker) as written, copier("a"), copier("b"):
            pass
        async with broker.producer() as producer:
            for number in range(4):
                written.append(b"last %d" % number)
                await producer.publish("t", written[-1], partition=number)
        async with copier("c"):
            found = [(await anext(reader)).value for _ in written]
        assert sorted(found) == sorted(written) and not failed and not await reader.poll(timeout_ms=100)


@pytest.mark.parametrize("other", ["stream", "classic", "consumer"])
@pytest.mark.parametrize("is_first", [True, False])
@pytest.mark.long
async def test_it_shares_a_group_with_a_classic_stream_and_with_librdkafka(broker, other, is_first):
    handled = {"ours": [], "theirs": []}

    def stream(name, settings):
        async def handle(_, record):
            handled[name].append(record.value)

        return member(broker, handle, **settings)

    def read_with_librdkafka(stop):
        settings = {"bootstrap.servers": broker.bootstrap_servers, "group.id": "g", "group.protocol": other}
        classic = {"heartbeat.interval.ms": 100} if other == "classic" else {}
        consumer = confluent_kafka.Consumer({**settings, **classic, "auto.offset.reset": "earliest"})
        consumer.subscribe(["t"])
        while not stop.is_set():
            if (message := consumer.poll(0.05)) is not None and not message.error():
                handled["theirs"].append(message.value())
                consumer.commit(message, asynchronous=False)
        consumer.close()

    @asynccontextmanager
    async def librdkafka():
        stop = asyncio.Event()
        reading = asyncio.create_task(asyncio.to_thread(read_with_librdkafka, stop))
        try:
            yield
        finally:
            stop.set()
            await reading

    members = {
        "ours": stream("ours", MEMBER),
        "theirs": stream("theirs", CLASSIC) if other == "stream" else librdkafka(),
    }
    first, second = sorted(members, reverse=not is_first)
    async with writing(broker) as written, members[first]:
        await until(lambda: handled[first])
        async with members[second]:
            await until(lambda: len(handled[second]) > 20)
        goal = len(written) + PARTITIONS
        await until(
            lambda: len(written) >= goal and set(written[:goal]) <= {*handled[first], *handled[second]}
        )
    assert set(Counter(handled[first] + handled[second]).values()) == {1}


async def test_the_workers_of_a_queue_use_it(broker):
    handled = {"a": [], "b": []}
    cluster = Cluster(broker.grpc_servers, consumer={"group_protocol": "consumer"})

    def worker(name):
        async def handle(record):
            await asyncio.sleep(0.02)
            handled[name].append(record.value)

        return running(WorkQueue(cluster, "t", "g", handle))

    async with writing(broker) as written, worker("a"):
        await until(lambda: handled["a"])
        async with worker("b"):
            await until(lambda: handled["b"])
        goal = len(written)
        await until(lambda: set(written[:goal]) <= {*handled["a"], *handled["b"]})
    assert set(Counter(handled["a"] + handled["b"]).values()) == {1}


async def test_the_synchronous_consumer_commits_in_its_callback(broker):
    values = []

    def read():
        def on_revoked(partitions):
            consumer.commit()
            revoked.extend(partitions)

        revoked = []
        with sync.Consumer(
            broker.grpc_servers, **MEMBER, auto_commit=False, on_revoked=on_revoked
        ) as consumer:
            while not revoked or len(consumer.assignment) == PARTITIONS:
                values.extend(one.value for one in consumer.poll(timeout_ms=20))
            consumer.commit()
        return revoked

    async def handle(_, record):
        values.append(record.value)

    async with writing(broker) as written:
        reading = asyncio.create_task(asyncio.to_thread(read))
        await until(lambda: len(values) > PARTITIONS)
        async with member(broker, handle, **MEMBER):
            assert len(await reading) == 2
            goal = len(written)
            await until(lambda: set(written[:goal]) <= set(values))
    assert set(Counter(values).values()) == {1}


@pytest.mark.ci
@pytest.mark.parametrize(
    "settings", [MEMBER, CLASSIC, {"topics": ["t"]}, {"partitions": {("t", 0): 1}, "group_id": "g"}]
)
@pytest.mark.parametrize("is_same_topic", [False, pytest.param(True, marks=pytest.mark.ci)])
async def test_a_topic_that_is_created_again_during_a_reconnect_is_read_from_its_start(
    broker, settings, is_same_topic
):
    async def write(*values):
        async with broker.producer(linger_ms=0) as producer:
            for value in values:
                await producer.publish("t", value, partition=0)

    await write(b"a", b"b")
    async with Consumer(broker.grpc_servers, auto_commit=False, **settings) as consumer, asyncio.timeout(30):
        while (await anext(consumer)).value != b"b":
            pass
        with broker.faults.drop_connection("RecordService/Consume", when="before"):
            await broker.restart()
            if not is_same_topic:
                async with broker.admin() as admin:
                    await admin.delete_topic("t")
                await broker.create_topic("t")
            await write(b"c", b"d", b"e")
        assert (await anext(consumer)).value == b"c"


async def test_a_follower_fails_if_its_topic_is_created_again(broker):
    seen = []
    async with broker.producer(linger_ms=0) as producer:
        for _ in range(5):
            await producer.publish("t", b"old", partition=0)
    async with TopicFollower(Cluster(broker.grpc_servers), "t", seen.append) as follower:
        async with broker.admin() as admin:
            await admin.delete_topic("t")
        await broker.create_topic("t", partitions=PARTITIONS)
        async with broker.producer(linger_ms=0) as producer:
            await producer.publish("t", b"new", partition=0)
        await until(lambda: follower.position(("t", 0)) < 5)
        with pytest.raises(UnknownTopicError, match="created again"):
            await follower.catch_up()
    assert {one.value for one in seen} == {b"old"}
