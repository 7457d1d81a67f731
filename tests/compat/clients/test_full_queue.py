"""What the producers of three libraries do when a queue is full, and when it has room again."""

import confluent_kafka
import grpc
import kafka
import pytest

from odradek.client.errors import QueueFullError, SendFailedError
from odradek.client.sync import Admin, Producer
from odradek.testing import BrokerThread
from odradek.v1 import record_pb2, record_service_pb2, record_service_pb2_grpc

pytestmark = pytest.mark.ci

LIMIT = 10


@pytest.fixture(scope="module")
def broker():
    with BrokerThread(grpc=True) as broker:
        yield broker


def with_confluent(broker, topic):
    settings = {"enable.idempotence": True, "batch.num.messages": 2, "linger.ms": 0}
    producer = confluent_kafka.Producer(settings | {"bootstrap.servers": broker.bootstrap_servers})

    def send(values):
        errors = {}
        for value in values:
            producer.produce(topic, value, on_delivery=lambda error, one: errors.update({one.value(): error}))
        assert producer.flush(30) == 0
        failures = {error.code() for error in errors.values() if error}
        assert failures <= {confluent_kafka.KafkaError.POLICY_VIOLATION}
        return [value for value in values if errors[value] is None]

    yield send


def with_kafka_python(broker, topic):
    producer = kafka.KafkaProducer(
        bootstrap_servers=broker.bootstrap_servers, enable_idempotence=True, batch_size=100
    )

    def send(values):
        results = {value: producer.send(topic, value) for value in values}
        producer.flush(30)
        failures = [one.exception for one in results.values() if not one.succeeded()]
        assert all(f"the queue '{topic}' is full" in str(one) for one in failures), failures
        return [value for value in values if results[value].succeeded()]

    yield send
    producer.close()


def with_odradek(broker, topic):
    def send(values):
        with pytest.raises(
            SendFailedError, match=f"'{topic}' is full: its limit is {LIMIT} messages"
        ) as raised:
            producer.send_many(topic, values).result()
        assert all(isinstance(one, QueueFullError) for one in raised.value.failed.values())
        assert sorted(raised.value.failed) == list(range(LIMIT, len(values)))
        return values[:LIMIT]

    with Producer(broker.grpc_servers) as producer:
        yield send


@pytest.mark.parametrize("sender", [with_confluent, with_kafka_python, with_odradek])
def test_a_producer_reports_each_refused_message_and_goes_on_when_there_is_room(broker, sender):
    name = sender.__name__
    with Admin(broker.grpc_servers) as admin:
        admin.create_queue(name, max_length=LIMIT)
        for send in sender(broker, name):
            for burst in range(3):
                values = [b"%d-%d" % (burst, number) for number in range(4 * LIMIT)]
                stored = send(values)
                assert LIMIT // 2 < len(stored) <= LIMIT
                assert [one.record.value for one in admin.peek_queue(name, limit=100)] == stored
                admin.purge_queue(name)


def test_a_publish_request_that_does_not_fit_is_told_the_room_and_writes_nothing(broker):
    with Admin(broker.grpc_servers) as admin, grpc.insecure_channel(broker.grpc_servers) as channel:
        admin.create_queue("published", max_length=LIMIT)
        service = record_service_pb2_grpc.RecordServiceStub(channel)

        def publish(count):
            records = [record_pb2.Record(value=b"v")] * count
            request = record_service_pb2.PublishRequest(topic="published", records=records, producer_name="p")
            return service.Publish(request).offsets

        with pytest.raises(grpc.RpcError, match=f"it has room for {LIMIT} of these {LIMIT + 1} records"):
            publish(LIMIT + 1)
        assert publish(LIMIT) == list(range(LIMIT))


def test_librdkafka_commits_the_transaction_after_one_that_was_refused(broker):
    settings = {"transactional.id": "refused", "batch.num.messages": 4, "log_level": 0}
    producer = confluent_kafka.Producer(settings | {"bootstrap.servers": broker.bootstrap_servers})

    def commit(count):
        producer.begin_transaction()
        for _ in range(count):
            producer.produce("committed", b"v")
        producer.commit_transaction(30)

    with Admin(broker.grpc_servers) as admin:
        admin.create_queue("committed", max_length=LIMIT)
        producer.init_transactions(30)
        with pytest.raises(confluent_kafka.KafkaException, match="POLICY_VIOLATION"):
            commit(LIMIT + 3)
        producer.abort_transaction(30)
        commit(2)
        assert len(admin.peek_queue("committed")) == 2
