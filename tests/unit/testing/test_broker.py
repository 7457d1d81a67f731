"""A broker on the test's event loop: what it is made of, that it restarts, and that nothing of it is left."""

import asyncio
import logging
import signal
import weakref

import pytest
from tests.support.processes.servers import HOST, quiet_ports
from tests.unit.testing.leftovers import NOTHING, WAIT_S, held_at_rest, left_since

from odradek.client import (
    InvalidRequestError,
    NodeUnavailableError,
    TopicExistsError,
    TopicPartition,
)
from odradek.proto.kafka.api import ApiKey, request_class
from odradek.proto.kafka.headers import RequestHeader, encode_request_frame
from odradek.proto.kafka.messages.classic_group import HeartbeatRequest
from odradek.proto.kafka.messages.fetch import FetchRequest
from odradek.testing import Broker
from odradek.testing.broker import DEFAULTS, settings_as_text


async def ask(broker, request, version):
    assert broker._interceptor is not None
    return await broker._interceptor.ask(request, version)


async def topics(broker):
    """The number of partitions by topic."""
    response = await ask(broker, request_class(ApiKey.METADATA)(topics=None), 12)
    return {topic.name: len(topic.partitions) for topic in response.topics}


async def setting(broker, kind, name, key):
    describe = request_class(ApiKey.DESCRIBE_CONFIGS)
    resource = describe.DescribeConfigsResource(
        resource_type=kind, resource_name=name, configuration_keys=[key]
    )
    response = await ask(broker, describe(resources=[resource]), 4)
    return response.results[0].configs[0].value


async def read(broker, topic, count):
    async with broker.consumer(partitions={TopicPartition(topic, 0): 0}) as consumer:
        return [(await asyncio.wait_for(anext(aiter(consumer)), WAIT_S)).value for _ in range(count)]


# -- what it is


async def test_topics_are_made_as_asked_and_can_be_used_at_once():
    async with Broker(grpc=False) as broker:
        broker.faults.fail("CreateTopics", error="POLICY_VIOLATION")  # for clients only
        assert (
            await broker.create_topic("orders", partitions=3, configs={"cleanup.policy": "compact"})
            == "orders"
        )
        assert await topics(broker) == {"orders": 3}
        assert await setting(broker, 2, "orders", "cleanup.policy") == "compact"
        with pytest.raises(TopicExistsError):
            await broker.create_topic("orders")
        with pytest.raises(InvalidRequestError):
            await broker.create_topic("no spaces")


async def test_settings_have_effect_and_defaults_suit_tests():
    settings = {"num.partitions": 3, "log.retention.ms": 1000, "auto.create.topics.enable": False}
    async with Broker(grpc=False, settings=settings) as broker:
        await broker.create_topic("orders", partitions=-1)
        assert await topics(broker) == {"orders": 3}
        for name, value in {**DEFAULTS, **settings_as_text(settings)}.items():
            assert await setting(broker, 4, "1", name) == value
        assert await setting(broker, 4, "1", "auto.create.topics.enable") == "false"


@pytest.mark.parametrize(
    ("settings", "hint"),
    [
        (
            {"num.partition": 3},
            "num.partition is not a known setting; did you mean num.partitions",
        ),
        ({"num.partitions": "many"}, "num.partitions"),
        ({"listeners": "PLAINTEXT://127.0.0.1:1"}, "use the arguments port"),
        ({"odradek.amqp.listener": "127.0.0.1:1"}, "use the argument amqp_port"),
        ({"log.dirs": "data"}, "cannot be set here"),
        ({"retention.ms": 1}, "retention.ms is not a known setting; did you mean log.retention.ms"),
    ],
)
def test_wrong_settings_are_refused_before_anything_starts(settings, hint):
    with pytest.raises(ValueError, match=hint):
        Broker(settings=settings, grpc=False)


async def test_a_wrong_use_is_explained():
    broker = Broker(grpc=False)
    with pytest.raises(RuntimeError, match="before it is started"):
        _ = broker.bootstrap_servers
    with pytest.raises(RuntimeError, match="is not running"):
        await broker.create_topic("orders")
    await broker.stop()
    async with broker:
        with pytest.raises(RuntimeError, match="already running"):
            await broker.start()
        with pytest.raises(RuntimeError, match="grpc=True"):
            broker.producer()


# -- its data


async def test_a_restart_keeps_data_in_memory_addresses_and_faults():
    async with Broker() as broker:
        await broker.create_topic("orders")
        async with broker.producer() as producer:
            await producer.publish("orders", b"one")
            addresses = broker.bootstrap_servers, broker.grpc_servers
            broker.faults.fail("Fetch", error="UNKNOWN_SERVER_ERROR")
            await broker.restart()
            assert addresses == (broker.bootstrap_servers, broker.grpc_servers)
            assert broker.faults.is_armed("Fetch")
            await producer.publish("orders", b"two")
        broker.faults.clear()
        assert await read(broker, "orders", 2) == [b"one", b"two"]


async def test_data_in_a_directory_outlives_the_broker(tmp_path):
    async with Broker(data=tmp_path) as broker:
        await broker.create_topic("orders")
        async with broker.producer() as producer:
            await producer.publish("orders", b"one")
    async with Broker(data=str(tmp_path)) as broker:
        assert await read(broker, "orders", 1) == [b"one"]
        with pytest.raises(ValueError, match="in use"):
            await Broker(data=tmp_path, grpc=False).start()


# -- its end


async def use(broker):
    await broker.create_topic("orders")
    async with broker.producer() as producer, broker.consumer("orders", group_id="readers") as consumer:
        await producer.publish("orders", b"one")
        await asyncio.wait_for(anext(aiter(consumer)), WAIT_S)


@pytest.mark.parametrize("on_disk", [False, pytest.param(True, marks=pytest.mark.ci)])
async def test_nothing_is_left_when_it_ends(tmp_path, on_disk):
    async with Broker() as broker:  # what is made once for the process
        await use(broker)
    handlers = [signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)]
    logged = logging.root.handlers[:], logging.root.level, logging.getLogger("odradek").handlers[:]
    before = await held_at_rest()
    nodes = []
    for number in range(2):
        data = tmp_path / str(number) if on_disk else None
        port, grpc_port = quiet_ports(2)  # nobody takes them while the broker is down
        async with Broker(data=data, port=port, grpc_port=grpc_port) as broker:
            await use(broker)
            _, writer = await asyncio.open_connection(HOST, port)
            broker.faults.delay("RecordService/Publish", seconds=1000)
            nodes.append(weakref.ref(broker._server))
            await broker.restart()
        writer.close()
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection(HOST, port)
    assert await left_since(before) == NOTHING
    assert [node() for node in nodes] == [None] * 2
    assert handlers == [signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)]
    assert logged == (logging.root.handlers, logging.root.level, logging.getLogger("odradek").handlers)


async def test_nothing_is_left_of_a_start_that_fails():
    async with Broker(grpc=False) as broker:
        port = int(broker.bootstrap_servers.rpartition(":")[2])
        before = await held_at_rest()
        with pytest.raises(ValueError, match="cannot listen"):
            await Broker(grpc=False, port=port).start()
        assert await left_since(before) == NOTHING


async def test_a_call_that_waits_for_a_fault_does_not_hold_up_the_end():
    async with Broker() as broker:
        await broker.create_topic("orders")
        broker.faults.delay("TopicService/GetTopic", seconds=1000)
        async with broker.admin() as admin:
            asking = asyncio.ensure_future(admin.get_topic("orders"))
            async with asyncio.timeout(WAIT_S):
                while not broker.faults.fired:
                    assert not asking.done()
                    await asyncio.sleep(0.001)
                await broker.stop()
            asking.cancel()
            with pytest.raises((NodeUnavailableError, asyncio.CancelledError)):
                await asking


async def test_a_request_that_waits_for_a_fault_leaves_no_task():
    async with Broker(grpc=False) as broker:
        broker.faults.delay("Heartbeat", seconds=1000)
        host, _, port = broker.bootstrap_servers.rpartition(":")
        reader, writer = await asyncio.open_connection(host, int(port))
        before = asyncio.all_tasks()
        writer.writelines(
            encode_request_frame(RequestHeader(ApiKey.HEARTBEAT, 4, 1, "test"), HeartbeatRequest())
        )
        async with asyncio.timeout(WAIT_S):
            while not broker.faults.fired:
                assert not reader.at_eof()
                await asyncio.sleep(0.001)
        assert len(asyncio.all_tasks()) == len(before) + 1
        await broker.stop()
        assert asyncio.all_tasks() == {asyncio.current_task()}
        assert await reader.read() == b""
        writer.close()


@pytest.mark.ci
async def test_a_peer_that_does_not_read_does_not_hold_up_the_end():
    async with Broker() as broker:
        await broker.create_topic("orders", configs={"segment.bytes": 1 << 30})  # a Fetch reads one segment
        async with broker.producer() as producer:
            for _ in range(20):
                await producer.publish("orders", bytes(900_000))
        host, _, port = broker.bootstrap_servers.rpartition(":")
        _, writer = await asyncio.open_connection(host, int(port))
        writer.transport.pause_reading()  # asyncio's own transport has it
        part = FetchRequest.FetchPartition(partition=0, partition_max_bytes=50_000_000)
        fetch = FetchRequest(
            max_wait_ms=10_000,
            min_bytes=15_000_000,
            max_bytes=50_000_000,
            topics=[FetchRequest.FetchTopic(topic="orders", partitions=[part])],
        )
        writer.writelines(encode_request_frame(RequestHeader(ApiKey.FETCH, 11, 1, "test"), fetch))
        assert broker._server is not None
        listener = broker._server._listeners[0]
        async with asyncio.timeout(WAIT_S):
            while not any(connection._out.choked for connection in listener._connections):
                await asyncio.sleep(0.001)
                assert listener.connection_count == 1
            await broker.stop()
        assert listener.connection_count == 0
        writer.transport.abort()
