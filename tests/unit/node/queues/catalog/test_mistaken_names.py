"""The warning for a publisher that names a queue instead of its topic."""

import grpc.aio
import pytest

from odradek.client import Admin, Producer
from odradek.testing import Broker
from odradek.v1 import record_service_pb2 as pb
from odradek.v1.record_service_pb2_grpc import RecordServiceStub

WARNING = "queue cashier does not read topic cashier: to reach the queue, publish to topic events"


@pytest.fixture
async def broker():
    async with Broker() as broker, Admin(broker.grpc_servers) as admin:
        await admin.create_queue("cashier", topic="events")
        await admin.create_queue("mails")
        yield broker


def logged(caplog, package):
    return [one.getMessage() for one in caplog.records if one.name.startswith(package)]


async def test_each_producer_is_warned_once_and_the_controller_logs_the_new_topic(broker, caplog):
    for _ in range(2):
        async with Producer(broker.grpc_servers) as producer:
            for topic in "cashier", "cashier", "events", "mails", "plain":
                await producer.publish(topic, b"hello")
    assert logged(caplog, "odradek.client") == [WARNING, WARNING]
    assert logged(caplog, "odradek.node.queues") == [f"topic cashier was created, but {WARNING}"]


@pytest.mark.parametrize(("topic", "expected"), [("cashier", WARNING), ("mails", "")])
async def test_the_response_to_a_stream_has_the_warning(broker, topic, expected):
    requests = [pb.PublishStreamRequest(topic=topic, records=[{"value": b"v"}])] * 2
    async with grpc.aio.insecure_channel(broker.grpc_servers) as channel:
        assert (await RecordServiceStub(channel).PublishStream(iter(requests))).warning == expected
