"""What TLS costs a broker: its CPU time for each GB that librdkafka produces or fetches, in batches of 1 MB."""

import os

from confluent_kafka import Consumer, Producer, TopicPartition
from tests.bench.definitions import KAFKA, Line, Load, Scenario
from tests.bench.kafka_load import BULK_PROPERTIES
from tests.support.processes.tls_cluster import TlsCluster

RECORD = os.urandom(50_000)
RECORDS = 12_000


def produce(settings: dict, topic: str, records: int) -> None:
    producer = Producer(settings | {"linger.ms": 100, "queue.buffering.max.kbytes": 32_000})
    for _ in range(records):
        while len(producer) >= 500:
            producer.poll(0.01)
        producer.produce(topic, RECORD)
    assert producer.flush(60) == 0


def fetch(settings: dict, topic: str, records: int) -> None:
    consumer = Consumer(
        settings | {"group.id": "none", "enable.auto.commit": False, "fetch.queue.backoff.ms": 1}
    )
    consumer.assign([TopicPartition(topic, 0, 0)])
    while records:
        messages = consumer.consume(min(records, 100), 30)
        assert messages and not messages[-1].error(), f"{records} records are missing"
        records -= len(messages)
    consumer.close()


def _cpu_per_gigabyte(stage, settings):
    topic, records, values = stage.new_topic(1), stage.scaled(RECORDS), []
    for load, repeats in (produce, 1), (fetch, 2):
        before = stage.cpu_seconds()
        for _ in range(repeats):
            load(settings, topic, records)
        values.append((stage.cpu_seconds() - before) / (repeats * records * len(RECORD) / 1e9))
    stage.delete(topic)
    return values


def _turn(stage):
    plain = _cpu_per_gigabyte(stage, {"bootstrap.servers": stage.server.bootstrap})
    secure = _cpu_per_gigabyte(stage, stage.cluster.librdkafka)
    return [value for without, tls in zip(plain, secure) for value in (tls, tls / without)]


_LINES = [
    line
    for api in ("Produce", "Fetch")
    for line in (Line(f"Broker CPU, {api} over TLS", "s/GB"), Line("The same", "× plain text", bound=1.5))
]
SCENARIO = Scenario("TLS", [Load("tls", _turn, _LINES, [KAFKA])], 1, BULK_PROPERTIES, TlsCluster)
