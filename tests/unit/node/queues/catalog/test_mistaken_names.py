"""A publisher that names a queue instead of its topic is refused."""

import grpc.aio
import pytest

from odradek.client import Admin, OdradekError, Producer
from odradek.testing import Broker
from odradek.v1 import record_service_pb2 as pb
from odradek.v1.record_service_pb2_grpc import RecordServiceStub

REFUSAL = "'cashier' is a queue that reads no topic of that name: to reach it, publish to topic 'events'"


@pytest.fixture
async def broker():
    async with Broker() as broker:
        await broker.create_queue("cashier", topic="events")
        yield broker


@pytest.fixture
async def admin(broker):
    async with Admin(broker.grpc_servers) as admin:
        yield admin


async def publish(broker, topic):
    async with grpc.aio.insecure_channel(broker.grpc_servers) as channel:
        await RecordServiceStub(channel).Publish(pb.PublishRequest(topic=topic, records=[{"value": b"v"}]))


async def test_the_topic_is_not_created_until_the_queue_reads_it(broker, admin):
    with pytest.raises(grpc.aio.AioRpcError, match=REFUSAL):
        await publish(broker, "cashier")
    with pytest.raises(OdradekError, match=REFUSAL):
        await admin.create_topic("cashier")
    changed = await admin.create_queue("cashier", topic="cashier")
    assert (changed.created, changed.topic_added) == (False, True)
    await publish(broker, "cashier")
    assert (await admin.describe_queue("cashier")).counts.ready == 1


@pytest.mark.parametrize("has_topic", [False, True])
async def test_a_producer_is_refused_also_if_the_topic_is_older_than_the_rule(
    broker, admin, monkeypatch, has_topic
):
    if has_topic:
        with monkeypatch.context() as patch:
            patch.setattr("odradek.node.api.kafka.handlers.topics.may_be_mistaken", lambda *_: False)
            await admin.create_topic("cashier")
    async with Producer(broker.grpc_servers) as producer:
        with pytest.raises(OdradekError, match=REFUSAL):
            await producer.publish("cashier", b"v")
    with pytest.raises(grpc.aio.AioRpcError, match=REFUSAL):
        await publish(broker, "cashier")


async def test_a_new_queue_may_not_pass_over_the_topic_of_its_name(admin):
    await admin.create_topic("mails")
    with pytest.raises(OdradekError, match="give the queue another name"):
        await admin.create_queue("mails", topic="events")


async def test_the_deleted_topic_of_a_queue_comes_back(broker, admin):
    await admin.create_queue("cashier", topic="cashier")
    await admin.delete_topic("cashier")
    await publish(broker, "cashier")


@pytest.mark.parametrize(
    ("section", "meant"),
    [("queues", "topic 'amqp.jobs'"), ("sqs_queues", "topic 'sqs.jobs'"), ("sns_topics", "an SNS topic")],
)
async def test_a_publisher_creates_no_topic_with_a_name_of_another_protocol(section, meant):
    async with (
        Broker(definitions={section: [{"name": "jobs"}]}) as broker,
        Admin(broker.grpc_servers) as admin,
        Producer(broker.grpc_servers) as producer,
    ):
        with pytest.raises(grpc.aio.AioRpcError, match=meant):
            await publish(broker, "jobs")
        with pytest.raises(OdradekError, match=meant):
            await producer.publish("jobs", b"v")
        await producer.publish("others", b"v")
        await admin.create_topic("jobs")
        await producer.publish("jobs", b"v")
