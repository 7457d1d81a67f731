"""The test broker in memory, with each of its protocols."""

import asyncio
import json
import urllib.request

import confluent_kafka
import grpc
import pika
import pytest

from odradek.client import Producer
from odradek.common.windows import IS_WINDOWS
from odradek.testing import Broker, BrokerThread

pytestmark = pytest.mark.long  # CI runs them through `test_imitated`

LARGE = bytes(range(256)) * 3000


def use_kafka(broker):
    producer = confluent_kafka.Producer({"bootstrap.servers": broker.bootstrap_servers})
    with broker.faults.fail("Produce", error="NOT_ENOUGH_REPLICAS", times=1):
        for value in (b"small", LARGE) * 3:
            producer.produce("orders", value)
        assert producer.flush(60) == 0
    assert broker.faults.fired["Produce"] == 1


def use_amqp(broker):
    with pika.BlockingConnection(pika.URLParameters(broker.amqp_url)) as connection:
        channel = connection.channel()
        channel.queue_declare("mails")
        for _ in range(3):
            channel.basic_publish("", "mails", LARGE)
        assert next(channel.consume("mails", auto_ack=True))[2] == LARGE


def use_registry(broker):
    imported = 'syntax = "proto3"; import "google/type/date.proto"; message A { google.type.Date a = 1; }'
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for number, (kind, schema) in enumerate([("AVRO", '"string"'), ("PROTOBUF", imported)], 1):
        request = urllib.request.Request(
            f"{broker.schema_registry_url}/subjects/{kind}/versions",
            json.dumps({"schemaType": kind, "schema": schema}).encode(),
            {"content-type": "application/json"},
        )
        with direct.open(request) as response:
            assert json.load(response)["id"] == number


async def test_a_broker_on_the_default_event_loop_serves_each_protocol():
    async with Broker() as broker:
        await broker.create_topic("orders")
        for use in use_kafka, use_amqp, use_registry:
            await asyncio.to_thread(use, broker)
        await broker.restart()
        async with broker.consumer("orders", group_id="readers") as consumer:
            records = aiter(consumer)
            values = [(await anext(records)).value for _ in range(6)]
        assert (values.count(b"small"), values.count(LARGE)) == (3, 3)


def test_the_fixture_serves_kafka_and_amqp(odradek_broker):
    use_kafka(odradek_broker)
    use_amqp(odradek_broker)
    assert len(odradek_broker.records("orders")) == 6


def test_grpc_goes_on_after_a_loop_has_closed_with_a_call_in_flight(broker):
    topic = broker.create_topic("in-flight")

    async def publish():
        async with Producer(broker.grpc_servers) as producer:
            await producer.publish(topic, b"one")

    async def leave_a_call():
        await publish()
        channel = grpc.aio.insecure_channel(broker.grpc_servers)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(channel.wait_for_state_change(grpc.ChannelConnectivity.IDLE), 0.05)
        return channel

    channel = asyncio.run(leave_a_call())
    channel.get_state(try_to_connect=True)  # ends that call
    asyncio.run(publish())
    assert len(broker.records(topic)) == 2


def test_a_port_that_is_in_use_is_refused(broker):
    with pytest.raises(ValueError, match="Address already in use"):
        BrokerThread(port=int(broker.bootstrap_servers.rpartition(":")[2])).start()


def test_data_on_disk_works_or_is_refused_with_the_reason(tmp_path):
    if IS_WINDOWS:
        with pytest.raises(ValueError, match=r"on Windows .* only in memory"):
            BrokerThread(data=tmp_path)
        return
    with BrokerThread(data=tmp_path) as broker:
        broker.create_topic("orders")
        use_kafka(broker)
    with BrokerThread(data=tmp_path) as broker:
        assert len(broker.records("orders")) == 6
