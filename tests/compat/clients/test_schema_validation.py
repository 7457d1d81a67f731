"""What the producers of four libraries do when a topic refuses a record without a schema id."""

import confluent_kafka
import kafka
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from tests.support.clients import toolchains
from tests.support.waiting import wait_until

from odradek.client import InvalidRecordError
from odradek.client.errors import SendFailedError
from odradek.testing import BrokerThread

JSON = b'{"item": "spool"}'


@pytest.fixture(scope="module")
def broker():
    with BrokerThread(grpc=True) as broker:
        yield broker


@pytest.fixture
def topic(broker, request):
    name = request.node.name.replace("[", "-").rstrip("]")
    with broker.admin() as admin:
        admin.create_topic(name, partition_count=1, configs={"confluent.value.schema.validation": "true"})
    return name


def serialized(broker, topic, headers=None):
    conf = None if headers is None else {"schema.id.serializer": header_schema_id_serializer}
    with SchemaRegistryClient({"url": broker.schema_registry_url}) as registry:
        serializer = AvroSerializer(registry, '"string"', conf=conf)
        return serializer("spool", SerializationContext(topic, MessageField.VALUE, headers))


def values(broker, topic):
    return [one.value for one in broker.records(topic, committed=True)]


def test_librdkafka_reports_the_invalid_record_and_goes_on(broker, topic):
    settings = {
        "enable.idempotence": True,
        "batch.num.messages": 1,
        "compression.type": "lz4",
        "log_level": 0,
    }
    producer = confluent_kafka.Producer(settings | {"bootstrap.servers": broker.bootstrap_servers})
    headers = []
    prefixed = serialized(broker, topic)
    bare = serialized(broker, topic, headers)
    errors = []
    for value, its_headers in (prefixed, []), (bare, []), (bare, headers), (prefixed, []):
        producer.produce(topic, value, headers=its_headers, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(30) == 0
    assert [one.code() for one in errors if one] == [confluent_kafka.KafkaError.INVALID_RECORD]
    assert values(broker, topic) == [prefixed, bare, prefixed]


@pytest.mark.ci
def test_librdkafka_commits_the_transaction_after_one_that_was_refused(broker, topic):
    settings = {"transactional.id": "refused", "batch.num.messages": 1, "log_level": 0}
    producer = confluent_kafka.Producer(settings | {"bootstrap.servers": broker.bootstrap_servers})
    good = serialized(broker, topic)

    def commit(*sent):
        producer.begin_transaction()
        for value in sent:
            producer.produce(topic, value)
        producer.commit_transaction(30)

    producer.init_transactions(30)
    with pytest.raises(confluent_kafka.KafkaException, match="INVALID_RECORD"):
        commit(good, JSON, good, good)
    producer.abort_transaction(30)
    commit(good)
    wait_until(lambda: values(broker, topic), 30, "the marker, which follows the response to the commit")
    assert values(broker, topic) == [good]


@pytest.mark.ci
def test_kafka_python_goes_on_after_a_refusal(broker, topic):
    producer = kafka.KafkaProducer(bootstrap_servers=broker.bootstrap_servers, enable_idempotence=True)
    good = serialized(broker, topic)
    producer.send(topic, good).get(30)
    with pytest.raises(kafka.errors.KafkaError, match="does not begin with a schema id"):
        producer.send(topic, JSON).get(30)
    producer.send(topic, good).get(30)
    producer.close()
    assert values(broker, topic) == [good, good]


@pytest.mark.ci
def test_the_python_client_fails_only_the_invalid_records_of_a_batch(broker, topic):
    good = serialized(broker, topic)
    with broker.producer(linger_ms=60_000) as producer:
        first = producer.send(topic, good + b"1")
        listed = producer.send_many(topic, [JSON, good + b"2", bytes(5), good + b"3"])
        alone = producer.send(topic, JSON)
        with pytest.raises(InvalidRecordError):
            producer.flush()
        only_invalid = producer.send_many(topic, [JSON] * 1500)
        last = producer.send(topic, good + b"4")
        with pytest.raises(SendFailedError):
            producer.flush()
    with pytest.raises(InvalidRecordError, match=f"subject '{topic}-value', and it does not begin"):
        alone.result()
    with pytest.raises(SendFailedError) as raised:
        listed.result()
    assert sorted(raised.value.failed) == [0, 2] and "id 0 is not in the registry" in str(
        raised.value.failed[2]
    )
    assert len(only_invalid.exception().failed) == 1500
    assert [first.result().offset, last.result().offset] == [0, 3]
    assert values(broker, topic) == [good + b"%d" % number for number in (1, 2, 3, 4)]


@pytest.mark.long
def test_javas_producer_goes_on_after_a_refusal(broker, topic):
    prefix = serialized(broker, topic)[:5]
    first, last = (
        prefix + letter * 100 for letter in (b"a", b"b")
    )  # too long to share the invalid one's batch
    toolchains.kafka_tool(
        "org.apache.kafka.tools.ConsoleProducer",
        *("--bootstrap-server", broker.bootstrap_servers, "--topic", topic, "--batch-size", "0"),
        stdin="".join(f"{one.decode()}\n" for one in (first, JSON, last)),
    )
    assert values(broker, topic) == [first, last]
