"""Faults at the gRPC door: on servicers of the test, and under the Python client."""

import asyncio
from contextlib import suppress

import grpc.aio
import pytest
from grpc import StatusCode

from odradek.client import OdradekError, TopicPartition, UnknownTopicError
from odradek.node.api.grpc.methods import GrpcMethod, MethodType, Servicer
from odradek.node.api.grpc.refusal import StatusError
from odradek.testing import Broker
from odradek.testing.delays import Delays
from odradek.testing.faults import Faults
from odradek.testing.grpc_faults import GrpcFaults, topics_of
from odradek.v1 import log_service_pb2, queue_service_pb2, topic_service_pb2
from odradek.v1 import record_service_pb2 as pb
from odradek.v1.queue_service_pb2_grpc import QueueServiceStub
from odradek.v1.record_service_pb2_grpc import RecordServiceStub

WAIT_S = 20


class Requests:
    """`Stream` whose requests are there already."""

    def __init__(self, *requests):
        self.requests = list(requests)
        self.written = []

    async def read(self):
        return self.requests.pop(0) if self.requests else None

    async def write(self, response):
        self.written.append(response)


class Records:
    """A RecordService of the test."""

    service = "odradek.v1.RecordService"

    def __init__(self):
        self.asked = []

    def methods(self):
        return [
            GrpcMethod("Publish", self.publish, MethodType.UNARY, None),
            GrpcMethod("PublishStream", self.publish_stream, MethodType.CLIENT_STREAM, None),
            GrpcMethod("Consume", self.consume, MethodType.BIDIRECTIONAL, None),
        ]

    async def publish(self, call, request):
        self.asked.append(request)
        return pb.PublishResponse(offsets=[7])

    async def publish_stream(self, call, stream):
        while (request := await stream.read()) is not None:
            self.asked.append(request)
        return pb.PublishStreamResponse(record_count=len(self.asked))

    async def consume(self, call, stream):
        await stream.write(pb.ConsumeResponse(assigned=pb.Assigned(member_id="m")))
        for topic in ("orders", "clicks"):
            await stream.write(pb.ConsumeResponse(records=records(topic)))


def records(topic):
    return pb.Records(partitions=[pb.PartitionRecords(topic=topic)])


class Door:
    def __init__(self):
        self.faults = Faults(has_grpc=True)
        self.delays = Delays()
        self.plain = Records()
        servicer = GrpcFaults(self.faults, self.delays).servicer(
            Servicer(self.plain.service, self.plain.methods())
        )
        assert servicer.service == "odradek.v1.RecordService"
        self.methods = {method.name: method for method in servicer.methods}

    async def call(self, name, request):
        return await self.methods[name].call(None, request)


async def test_a_call_is_refused_with_the_status_of_the_error():
    door = Door()
    door.faults.fail("RecordService/Publish", error="UNKNOWN_TOPIC_OR_PARTITION", times=1, topic="orders")
    assert (await door.call("Publish", pb.PublishRequest(topic="clicks"))).offsets == [7]
    with pytest.raises(StatusError) as raised:
        await door.call("Publish", pb.PublishRequest(topic="orders"))
    assert raised.value.status is StatusCode.NOT_FOUND
    assert raised.value.reason == "UNKNOWN_TOPIC_OR_PARTITION"
    assert [request.topic for request in door.plain.asked] == ["clicks"]


@pytest.mark.parametrize(("when", "carried_out"), [("before", 0), ("after", 1)])
async def test_a_broken_connection_is_unavailable(when, carried_out):
    door = Door()
    door.faults.drop_connection("RecordService/Publish", when=when, times=1)
    with pytest.raises(StatusError) as raised:
        await door.call("Publish", pb.PublishRequest(topic="orders"))
    assert raised.value.status is StatusCode.UNAVAILABLE
    assert len(door.plain.asked) == carried_out


async def test_a_call_waits_and_a_stop_ends_that():
    door = Door()
    door.faults.delay("RecordService/Publish", seconds=0.001, times=1)
    door.faults.delay("RecordService/Publish", seconds=0.001, when="after", times=1)
    assert (await door.call("Publish", pb.PublishRequest())).offsets == [7]
    door.faults.delay("RecordService/Publish", seconds=1000)
    task = asyncio.ensure_future(door.call("Publish", pb.PublishRequest()))
    await asyncio.sleep(0)
    door.delays.end()
    with pytest.raises(StatusError, match="is stopping"):
        await asyncio.wait_for(task, 10)


async def test_a_stream_of_requests_meets_faults_at_its_start_at_each_and_at_its_end():
    door = Door()
    requests = [pb.PublishStreamRequest(topic=topic) for topic in ("clicks", "orders")]
    door.faults.fail("RecordService/PublishStream", error="NOT_ENOUGH_REPLICAS", times=1)
    with pytest.raises(StatusError, match="NOT_ENOUGH_REPLICAS"):
        await door.call("PublishStream", Requests(*requests))
    assert door.plain.asked == []
    door.faults.fail("RecordService/PublishStream", error="NOT_ENOUGH_REPLICAS", times=1, topic="orders")
    with pytest.raises(StatusError, match="NOT_ENOUGH_REPLICAS"):
        await door.call("PublishStream", Requests(*requests))
    assert [request.topic for request in door.plain.asked] == ["clicks"]
    door.faults.drop_connection("RecordService/PublishStream", when="after", times=1, topic="orders")
    with pytest.raises(StatusError, match="breaks after"):
        await door.call("PublishStream", Requests(*requests))
    assert len(door.plain.asked) == 3


async def test_a_stream_of_records_is_cut_where_they_are_the_topics():
    door = Door()
    stream = Requests()
    door.faults.drop_connection("RecordService/Consume", when="after", times=1, topic="clicks")
    with pytest.raises(StatusError, match="breaks after"):
        await door.call("Consume", stream)
    assert [response.WhichOneof("event") for response in stream.written] == ["assigned", "records"]


async def test_a_stream_that_begins_has_no_answer_to_lose_but_its_records():
    door = Door()
    stream = Requests()
    fault = door.faults.drop_connection("RecordService/Consume", when="after", times=1)
    with pytest.raises(StatusError, match="breaks after"):
        await door.call("Consume", stream)
    assert len(stream.written) == 1 and fault.fired == 1
    door.faults.drop_connection("RecordService/Consume", when="before", times=1)
    with pytest.raises(StatusError, match="breaks before"):
        await door.call("Consume", stream)
    assert len(stream.written) == 1


def test_topics_are_found_at_any_depth():
    assert set(topics_of(None)) == set()
    assert set(topics_of(pb.ConsumeResponse(records=records("orders")))) == {"orders"}
    part = log_service_pb2.ProducePartition
    request = log_service_pb2.ProduceRequest(partitions=[part(topic="a"), part(topic="b")])
    assert set(topics_of(request)) == {"a", "b"}
    assert set(topics_of(pb.ConsumeRequest(subscribe=pb.Subscribe(topics=["c", "d"])))) == {"c", "d"}
    assert set(topics_of(topic_service_pb2.ListTopicsRequest())) == set()


# -- under the client


@pytest.fixture
async def broker():
    async with Broker() as broker:
        yield broker


async def test_a_producer_writes_once_what_was_carried_out_and_not_answered(broker):
    await broker.create_topic("orders")
    lost = broker.faults.drop_connection("LogService/Produce", when="after", times=1)
    refused = broker.faults.fail(
        "LogService/Produce", error="NOT_LEADER_OR_FOLLOWER", times=1, topic="orders"
    )
    async with broker.producer(linger_ms=0) as producer:
        offsets = [(await producer.publish("orders", b"%d" % number)).offset for number in range(3)]
    assert offsets == [0, 1, 2]
    assert (lost.fired, refused.fired) == (1, 1)
    part = {TopicPartition("orders", 0): 0}
    async with broker.consumer(partitions=part) as consumer:
        values = [(await asyncio.wait_for(anext(aiter(consumer)), WAIT_S)).value for _ in range(3)]
    assert values == [b"0", b"1", b"2"]


async def test_a_consumer_goes_on_behind_a_stream_that_is_cut(broker):
    await broker.create_topic("orders")
    cut = broker.faults.drop_connection("RecordService/Consume", when="after", times=2)
    async with broker.consumer("orders", group_id="readers") as consumer, broker.producer() as producer:
        for number in range(3):
            await producer.publish("orders", b"%d" % number)
        values = [(await asyncio.wait_for(anext(aiter(consumer)), WAIT_S)).value for _ in range(3)]
    assert values == [b"0", b"1", b"2"] and cut.fired == 2


async def test_an_admin_is_told_the_error(broker):
    async with broker.admin() as admin:
        with (
            broker.faults.fail("TopicService/GetTopic", error="UNKNOWN_TOPIC_OR_PARTITION"),
            pytest.raises(UnknownTopicError),
        ):
            await admin.get_topic("orders")
        assert broker.faults.fired == {"TopicService/GetTopic": 1}


async def test_the_clients_check_of_a_new_connection_meets_no_fault(broker):
    with broker.faults.fail("ClusterService/GetCluster", error="UNKNOWN_SERVER_ERROR") as fault:
        async with broker.admin() as admin:
            await admin.create_topic("new")
            assert fault.fired == 0
            with pytest.raises(OdradekError, match="set by the test"):
                await admin.get_cluster()


async def test_a_receive_stream_is_cut_at_its_messages(broker):
    async with grpc.aio.insecure_channel(broker.grpc_servers) as channel, broker.producer() as producer:
        queues = QueueServiceStub(channel)
        await queues.CreateQueue(queue_service_pb2.CreateQueueRequest(queue="mails"))
        stream = queues.Receive()
        await stream.write(queue_service_pb2.ReceiveRequest(join={"queue": "mails"}, credit=1))
        assert (await stream.read()).HasField("joined")
        broker.faults.drop_connection("QueueService/Receive", when="before", times=1, topic="mails")
        await stream.write(queue_service_pb2.ReceiveRequest(credit=2))
        assert (await stream.read()).credit == 2
        await producer.publish("mails", b"one")
        with pytest.raises(grpc.aio.AioRpcError, match="breaks before"):
            await stream.read()


# -- by Kafka's names


async def test_produce_is_each_message_of_a_stream_once():
    door = Door()
    fault = door.faults.delay("Produce", seconds=0.001)
    await door.call("Publish", pb.PublishRequest(topic="orders"))
    await door.call("PublishStream", Requests(*[pb.PublishStreamRequest(topic="orders")] * 2))
    assert fault.fired == 3 and door.faults.fired == {"Produce": 3}


async def test_a_call_that_meets_a_fault_of_its_own_name_is_spared_that_of_kafkas():
    door = Door()
    door.faults.delay("Produce", seconds=0.001)
    door.faults.delay("RecordService/Publish", seconds=0.001, topic="orders")
    for topic in ("orders", "orders", "clicks"):
        await door.call("Publish", pb.PublishRequest(topic=topic))
    assert door.faults.fired == {"RecordService/Publish": 2, "Produce": 1}


async def test_produce_and_fetch_reach_the_python_client(broker):
    await broker.create_topic("orders")
    broker.faults.fail("Produce", error="NOT_ENOUGH_REPLICAS", times=1)
    broker.faults.delay("Produce", seconds=0.001)
    broker.faults.drop_connection("Fetch", when="after", times=1)
    async with broker.producer() as producer, broker.consumer("orders") as consumer:
        await producer.publish("orders", b"one")
        assert (await asyncio.wait_for(anext(aiter(consumer)), WAIT_S)).value == b"one"
    assert broker.faults.fired == {"Produce": 2, "Fetch": 1}


async def test_an_error_for_one_topic_spares_the_others_of_the_call(broker):
    topics = ("audit", "orders", "clicks")
    async with broker.producer(linger_ms=60_000) as producer:
        for topic in topics:
            await producer.send(await broker.create_topic(topic), b"first")
        await producer.flush()
        broker.faults.fail("Produce", error="TOPIC_AUTHORIZATION_FAILED", topic="orders")
        sent = [await producer.send(topic, b"second") for topic in topics]
        with suppress(OdradekError):
            await producer.flush()
        audit, orders, clicks = await asyncio.gather(*sent, return_exceptions=True)
    assert (audit.offset, orders.reason, clicks.offset) == (1, "TOPIC_AUTHORIZATION_FAILED", 1)
    assert len(await broker.records("orders")) == 1


async def test_create_topics_reaches_the_admin_for_one_topic(broker):
    broker.faults.fail("CreateTopics", error="POLICY_VIOLATION", topic="orders")
    async with broker.admin() as admin:
        await admin.create_topic("clicks")
        with pytest.raises(OdradekError, match="set by the test"):
            await admin.create_topic("orders")


@pytest.mark.parametrize("when", ["after", pytest.param("before", marks=pytest.mark.ci)])
async def test_a_commit_and_a_settlement_in_a_stream_have_kafkas_names(broker, when):
    await broker.create_queue("mails")
    async with broker.producer() as producer:
        await producer.publish("mails", b"one")
    async with grpc.aio.insecure_channel(broker.grpc_servers) as channel:
        broker.faults.drop_connection("OffsetCommit", when=when)
        stream = RecordServiceStub(channel).Consume()
        await stream.write(
            pb.ConsumeRequest(subscribe={"topics": ["mails"], "group_id": "readers"}, credit=1)
        )
        assert (await stream.read()).HasField("assigned")
        await stream.write(pb.ConsumeRequest(commit={"offsets": [{"topic": "mails"}], "request_id": 1}))
        with pytest.raises(grpc.aio.AioRpcError, match=f"breaks {when} OffsetCommit"):
            while True:
                assert not (await stream.read()).HasField("committed")
    async with broker.queue_consumer("mails") as consumer:
        fault = broker.faults.drop_connection("ShareAcknowledge", when=when, times=1)
        await consumer.accept(await consumer.receive(timeout_ms=WAIT_S * 1000))
        assert fault.fired == 1
