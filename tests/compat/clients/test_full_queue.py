"""What the producers of three libraries do when a queue is full, and when it has room again."""

import confluent_kafka
import kafka
import pytest

from odradek.client.errors import QueueFullError
from odradek.client.sync import Admin, Producer
from odradek.testing import BrokerThread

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
    def is_stored(value):
        try:
            producer.publish(topic, value)
        except QueueFullError as error:
            assert f"the queue '{topic}' is full: its limit is {LIMIT} messages" in str(error)
            return False
        return True

    with Producer(broker.grpc_servers) as producer:
        yield lambda values: list(filter(is_stored, values))


@pytest.mark.parametrize("sender", [with_confluent, with_kafka_python, with_odradek])
def test_a_producer_reports_each_refused_message_and_goes_on_when_there_is_room(broker, sender):
    name = sender.__name__
    with Admin(broker.grpc_servers) as admin:
        admin.create_queue(name, max_length=LIMIT)
        for send in sender(broker, name):
            for burst in range(3):
                values = [b"%d-%d" % (burst, number) for number in range(4 * LIMIT)]
                stored = send(values)
                assert LIMIT <= len(stored) < 2 * LIMIT
                assert [one.record.value for one in admin.peek_queue(name, limit=100)] == stored
                admin.purge_queue(name)
