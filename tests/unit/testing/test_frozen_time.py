"""The client and the test broker keep the real time while a test has frozen or moved its own."""

import subprocess
import sys
import time
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial

import boto3
import confluent_kafka
import freezegun
import pika
import pytest
import time_machine
from tests.support.security.pki import Authority
from tests.support.security.secured import secured, token

from odradek.client import Admin, DeliveryTimeoutError, OdradekError, Security
from odradek.client.patterns import RetryPolicy, WorkQueue, running
from odradek.common.clock import monotonic, wall_ms
from odradek.testing import Broker

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated:DeprecationWarning")

WAIT_MS = 20_000
PAST = datetime(2001, 2, 3, tzinfo=UTC)
FUTURE = datetime(2101, 2, 3, tzinfo=UTC)

IMPORTED_WHILE_FROZEN = """
from freezegun import freeze_time
with freeze_time("2001-02-03"):
    from odradek.testing import BrokerThread
    broker = BrokerThread(grpc=True)
    broker.start()
    broker.create_queue("mails")
    producer = broker.producer(linger_ms=5)
    producer.publish("mails", b"frozen", ttl=3600)
producer.publish("mails", b"thawed")
with broker.queue_consumer("mails") as consumer:
    for _ in range(2):
        message = consumer.receive(timeout_ms=20_000)
        consumer.accept(message)
        print(message.value.decode())
producer.close()
broker.stop()
"""


@pytest.fixture(
    params=[
        pytest.param(partial(freezegun.freeze_time, PAST), id="freezegun-past"),
        pytest.param(partial(freezegun.freeze_time, FUTURE, tick=True), id="freezegun-future-ticking"),
        pytest.param(partial(time_machine.travel, PAST), id="time-machine-past-ticking"),
        pytest.param(partial(time_machine.travel, FUTURE, tick=False), id="time-machine-future"),
    ]
)
def frozen(request):
    return request.param


@contextmanager
def real_interval():
    """Yield a list that afterwards holds the real times in ms at which the block began and ended."""
    times = [int(time.time() * 1000)]
    yield times
    times.append(int(time.time() * 1000) + 1)


@pytest.mark.ci
def test_a_program_may_import_and_start_everything_while_frozen():
    program = [sys.executable, "-c", IMPORTED_WHILE_FROZEN]
    ended = subprocess.run(program, capture_output=True, text=True, timeout=60)
    assert (ended.stdout, ended.stderr) == ("frozen\nthawed\n", "")


@pytest.mark.odradek(grpc=True)
def test_a_travel_to_the_future_neither_expires_nor_delivers_a_message(odradek_broker):
    odradek_broker.create_queue("mails")
    with odradek_broker.producer() as producer:
        producer.publish("mails", b"later", delay=3600)
        producer.publish("mails", b"now", ttl=3600)
    with time_machine.travel(FUTURE), odradek_broker.queue_consumer("mails") as consumer:
        assert consumer.receive(timeout_ms=WAIT_MS).value == b"now"
        assert consumer.receive(timeout_ms=50) is None


@pytest.mark.ci
def test_the_clocks_are_real(frozen):
    before_s = time.perf_counter()
    with real_interval() as times, frozen():
        now_ms, began_s = wall_ms(), monotonic()
        time.sleep(0.002)
        assert monotonic() > began_s
    assert times[0] <= now_ms <= times[1]
    assert before_s <= began_s <= time.perf_counter()


@pytest.mark.ci
@pytest.mark.odradek(grpc=True)
def test_synchronous_clients_of_a_queue(odradek_broker, frozen):
    odradek_broker.create_queue("mails")
    with odradek_broker.producer(linger_ms=5) as producer, odradek_broker.queue_consumer("mails") as consumer:
        with real_interval() as times, frozen() as clock:
            producer.publish("mails", b"later", delay=3600)
            producer.publish("mails", b"soon", delay=0.05, ttl=600)
            message = consumer.receive(timeout_ms=WAIT_MS)
            clock.move_to(datetime(2201, 1, 1, tzinfo=UTC))
            assert consumer.receive(timeout_ms=50) is None
        assert message.value == b"soon" and times[0] <= message.timestamp_ms <= times[1]
        assert consumer.accept(message)
        with frozen():
            odradek_broker.advance_clock(3600)
            assert consumer.receive(timeout_ms=WAIT_MS).value == b"later"


@pytest.mark.ci
async def test_a_broker_a_worker_and_a_consumer_on_the_loop_of_the_test(frozen):
    async def refuse(record):
        raise ConnectionError

    with frozen():
        async with Broker() as broker:
            retry = RetryPolicy(max_attempts=2, first_delay_ms=10)
            worker = WorkQueue(broker.grpc_servers, queue="mails", handler=refuse, retry=retry)
            async with running(worker), broker.producer(linger_ms=5) as producer:
                await producer.publish("mails", b"one")
                await broker.wait_for_records("dlq.mails", timeout_ms=WAIT_MS)
            async with broker.consumer("dlq.mails", group_id="readers") as consumer:
                assert (await anext(aiter(consumer))).value == b"one"
                assert not await consumer.poll(timeout_ms=20)
                await consumer.commit()


@pytest.mark.ci
@pytest.mark.odradek(grpc=True)
async def test_the_timeouts_of_an_asyncio_client_end(odradek_broker, frozen):
    odradek_broker.create_topic("orders")
    odradek_broker.faults.delay("TopicService/GetTopic", seconds=1000)
    odradek_broker.faults.delay("Produce", seconds=1000)
    with frozen():
        async with odradek_broker.broker.producer(delivery_timeout_ms=100) as producer:
            with pytest.raises(DeliveryTimeoutError):
                await producer.publish("orders", b"one")
        async with Admin(odradek_broker.grpc_servers, timeout_ms=100) as admin:
            with pytest.raises(OdradekError, match=r"DEADLINE_EXCEEDED|UNAVAILABLE"):
                await admin.get_topic("orders")


@pytest.mark.ci
async def test_certificates_and_tokens_are_checked_against_the_real_date(frozen, tmp_path):
    authority = Authority(tmp_path)
    settings, security = secured(authority), Security(tls_ca=authority.file, token=token("root"))
    with frozen():
        async with Broker(settings=settings) as broker, broker.producer(security=security) as producer:
            await broker.create_topic("orders")
            assert (await producer.publish("orders", b"one")).offset == 0


@pytest.mark.ci
def test_kafka_sqs_and_amqp_keep_their_messages_and_end_their_waits(odradek_broker, frozen):
    keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test", "region_name": "us-east-1"}
    sqs = boto3.client("sqs", endpoint_url=odradek_broker.aws_endpoint_url, **keys)
    url = sqs.create_queue(QueueName="mails")["QueueUrl"]
    producer = confluent_kafka.Producer({"bootstrap.servers": odradek_broker.bootstrap_servers})
    odradek_broker.create_topic("orders")
    with pika.BlockingConnection(pika.URLParameters(odradek_broker.amqp_url)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("work", arguments={"x-message-ttl": 600_000, "x-expires": 600_000})
        channel.basic_publish("", "work", b"before")
        sqs.send_message(QueueUrl=url, MessageBody="before")
        with real_interval() as times, frozen():
            producer.produce("orders", b"one")
            assert producer.flush(WAIT_MS / 1000) == 0
            channel.basic_publish("", "work", b"during")
            assert sqs.receive_message(QueueUrl=url, VisibilityTimeout=600)["Messages"][0]["Body"] == "before"
            sqs.send_message(QueueUrl=url, MessageBody="during")
        assert [channel.basic_get("work", auto_ack=True)[2] for _ in range(2)] == [b"before", b"during"]
    (message,) = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=2, AttributeNames=["All"])["Messages"]
    assert message["Body"] == "during" and times[0] <= int(message["Attributes"]["SentTimestamp"]) <= times[1]
    assert len(odradek_broker.records("orders")) == 1
