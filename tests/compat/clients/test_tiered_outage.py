"""Real clients outlast an outage of the store, on the test broker with a folder."""

import asyncio
import os
import threading
from contextlib import closing
from unittest.mock import patch

import aiokafka
import confluent_kafka
import kafka
import pytest
from tests.support.waiting import wait_until

from odradek.client import Position
from odradek.client.patterns.log_access import Cluster
from odradek.client.patterns.topic_follower import TopicFollower
from odradek.common.object_store.folder import Folder
from odradek.common.object_store.store import StoreUnavailableError
from odradek.node.api.kafka.handlers import partitions
from odradek.node.cli import main
from odradek.testing import BrokerThread

pytestmark = pytest.mark.ci

TIERED = {"remote.storage.enable": "true", "internal.segment.bytes": 200, "local.retention.bytes": 0}
FIRST_MS = 1_700_000_000_000
COUNT = 8


@pytest.fixture
def broker(tmp_path):
    settings = {"odradek.remote.storage.url": str(tmp_path), "log.retention.check.interval.ms": 100}
    with BrokerThread(settings=settings, grpc=True) as broker:
        broker.create_topic("events", 1, configs=TIERED | {"retention.ms": -1})
        with broker.producer() as producer:
            for number in range(COUNT):
                producer.publish("events", b"value", timestamp_ms=FIRST_MS + number)
        log = broker.broker._server._node.replicas.find_log("events", 0)
        wait_until(lambda: log.log_start_offset > 3, 30, "the uploads")
        yield broker


@pytest.fixture
def failing_store():
    """The first read of each object fails."""
    read_part = Folder.read_part
    failed = set()

    def read(folder, name, position, size):
        if name not in failed:
            failed.add(name)
            raise StoreUnavailableError("the store is away")
        return read_part(folder, name, position, size)

    with patch.object(Folder, "read_part", read):
        yield
    assert failed


def with_librdkafka(broker, capfd):
    settings = {"bootstrap.servers": broker.bootstrap_servers, "group.id": "g", "auto.offset.reset": "error"}
    with closing(confluent_kafka.Consumer(settings)) as consumer:
        consumer.assign([confluent_kafka.TopicPartition("events", 0, 2)])
        return [one.error() or one.offset() for one in consumer.consume(COUNT - 2, 30)]


def with_kafka_python(broker, capfd):
    events = kafka.TopicPartition("events", 0)
    settings = {"bootstrap_servers": broker.bootstrap_servers, "auto_offset_reset": "none"}
    with closing(kafka.KafkaConsumer(**settings)) as consumer:
        consumer.assign([events])
        consumer.seek(events, consumer.offsets_for_times({events: FIRST_MS + 2})[events].offset)
        return [next(consumer).offset for _ in range(2, COUNT)]


def with_aiokafka(broker, capfd):
    events = aiokafka.TopicPartition("events", 0)
    settings = {"bootstrap_servers": broker.bootstrap_servers, "auto_offset_reset": "none"}

    async def read():
        async with aiokafka.AIOKafkaConsumer(**settings) as consumer:
            consumer.assign([events])
            found = await consumer.offsets_for_times({events: FIRST_MS + 2})
            consumer.seek(events, found[events].offset)
            return [(await consumer.getone()).offset for _ in range(2, COUNT)]

    return asyncio.run(read())


def with_a_pattern(broker, capfd):
    offsets = []

    async def replay():
        log = Cluster(broker.grpc_servers)
        start = Position.at_time(FIRST_MS + 2)
        async with TopicFollower(log, "events", lambda record: offsets.append(record.offset), start=start):
            pass

    asyncio.run(replay())
    return offsets


def with_the_command(broker, capfd):
    line = ["consume", "events", "-o", f"@{FIRST_MS + 2}", "--exit", "-f", "%o ", "-s", broker.grpc_servers]
    with patch.dict(os.environ, ODRADEK_CONFIG=os.devnull):
        assert main(line) == 0
    return list(map(int, capfd.readouterr().out.split()))


@pytest.mark.parametrize(
    "read", [with_librdkafka, with_kafka_python, with_aiokafka, with_a_pattern, with_the_command]
)
def test_a_client_gets_each_record_once_although_reads_of_the_store_fail(broker, failing_store, capfd, read):
    assert read(broker, capfd) == list(range(2, COUNT))


def test_librdkafka_does_not_take_a_search_that_has_timed_out_for_the_end(broker):
    is_back = threading.Event()
    read_part = Folder.read_part
    completed = partitions._completed

    def hanging_read(*arguments):
        is_back.wait()
        return read_part(*arguments)

    async def time_out_once(node, response, in_view, searches, wait_s):
        response = await completed(node, response, in_view, searches, wait_s if is_back.is_set() else 0.01)
        is_back.set()
        return response

    settings = {"bootstrap.servers": broker.bootstrap_servers, "group.id": "g"}
    asked = [confluent_kafka.TopicPartition("events", 0, FIRST_MS + 2)]
    with (
        patch.object(Folder, "read_part", hanging_read),
        patch.object(partitions, "_completed", time_out_once),
        closing(confluent_kafka.Consumer(settings)) as consumer,
    ):
        with pytest.raises(confluent_kafka.KafkaException, match="KAFKA_STORAGE_ERROR"):
            consumer.offsets_for_times(asked, 30)
        assert consumer.offsets_for_times(asked, 30)[0].offset == 2


def test_a_share_consumer_stops_and_the_node_logs_the_cause(broker, caplog):
    settings = {"bootstrap.servers": broker.bootstrap_servers, "group.id": "workers"}
    with closing(confluent_kafka.ShareConsumer(settings)) as member:
        member.subscribe(["events"])
        with pytest.raises(confluent_kafka.KafkaException, match="FATAL,code=INVALID_REQUEST"):
            member.poll(30)
    assert "topic 'events' has tiered storage" in caplog.text
