"""Loads of Java's client, librdkafka and franz-go with their default settings. They run only on request.

In the queue loads each message is a batch of its own, because a poll is rounded up to whole batches by default. The
default linger is a large part of the latency, so the latency loads have a second pass without it.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

from confluent_kafka import Consumer, Producer, ShareConsumer, TopicPartition
from tests.bench import login, queues
from tests.bench.definitions import Line, Load, Scenario
from tests.bench.kafka_load import BULK_PROPERTIES, in_warm_jvm, p50_and_p99
from tests.bench.stage import PARTITIONS

_RATE, _LATENCY_S, _PATIENCE_S = 1000, 2, 60


def _java(stage, load, topic, count, settings):
    settings = login.client_settings(stage, login.JAVA) | settings
    pairs = (f"{name}={value}" for name, value in settings.items())
    return [float(word) for word in in_warm_jvm("ClientLoads.java", load, topic, count, *pairs).split()]


def _one_a_poll(queue):
    return {"group.id": queue, "max.poll.records": 1}


def _java_share(stage, queue, messages):
    return _java(stage, "share", queue, messages, _one_a_poll(queue))


def _librdkafka_share(stage, queue, messages):
    times, end = [], time.monotonic() + _PATIENCE_S
    with ShareConsumer(login.client_settings(stage, login.LIBRDKAFKA) | _one_a_poll(queue)) as consumer:
        consumer.subscribe([queue])
        while len(times) < messages and time.monotonic() < end:
            times += [time.monotonic() for one in consumer.poll(1) if not one.error()]
        consumer.commit_sync()
    return times


def _after_lead_in(times_ms):
    return p50_and_p99(times_ms[len(times_ms) // 5 :])


def _java_latency(stage, topic, records, linger):
    return _after_lead_in(_java(stage, "latency", topic, records, linger))


def _librdkafka_latency(stage, topic, records, linger):
    settings = login.client_settings(stage, login.LIBRDKAFKA)
    producer = Producer(settings | linger)
    producer.list_topics(topic, _PATIENCE_S)

    def receive():
        record = consumer.poll(_PATIENCE_S)
        assert record and not record.error(), "a record is missing"
        return (time.monotonic() - float(record.value())) * 1000

    with closing(Consumer(settings | {"group.id": topic})) as consumer, ThreadPoolExecutor() as pool:
        consumer.assign([TopicPartition(topic, at, 0) for at in range(PARTITIONS)])
        for at in range(PARTITIONS):  # librdkafka takes up to a second to begin fetching
            producer.produce(topic, b"0", partition=at)
            receive()
        count = records - PARTITIONS
        times_ms, began = pool.submit(lambda: [receive() for _ in range(count)]), time.monotonic()
        for number in range(count):
            due = began + number / _RATE
            time.sleep(max(0, due - time.monotonic()))
            producer.produce(topic, f"{due:100f}", str(number))
        assert producer.flush(_PATIENCE_S) == 0
        return _after_lead_in(times_ms.result())


def _franz_latency(stage, topic, records, linger):
    return queues.generate(stage, "latency", topic, protocol="log", messages=records, nolinger=bool(linger))


def _end_to_end(stage, client):
    values, records = [], max(100, stage.scaled(_RATE * _LATENCY_S))
    for linger in {}, {"linger.ms": 0}:
        topic = stage.new_topic()
        time.sleep(stage.scale)  # Kafka's followers take up to a second to fetch a new partition
        values += client(stage, topic, records, linger)
        stage.expect_records(topic, records)
        stage.delete(topic)
    return values


def _latency_load(name, client):
    p99 = Line("Latency, p99", "ms")
    lines = Line(f"End to end with {name}, p50", "ms"), p99, Line("Without linger, p50", "ms"), p99
    return Load(f"clients-{name.lower()}", partial(_end_to_end, client=client), lines, can_log_in=True)


def _share_load(name, client):
    # By default a poll is rounded up to whole batches.
    turn = partial(queues.drain_with, client=client, backlog=1500, in_a_batch=1)
    lines = [Line(f"Share consumer of {name}, 1 a poll", "messages/s")]
    return Load(f"clients-{name.lower()}", turn, lines, can_log_in=True)


SHARE = Scenario(
    "Real share consumers",
    [_share_load("Java", _java_share), _share_load("librdkafka", _librdkafka_share)],
    properties=queues.PROPERTIES,
)
LATENCY = Scenario(
    "Real clients on three nodes",
    [
        _latency_load("Java", _java_latency),
        _latency_load("librdkafka", _librdkafka_latency),
        _latency_load("franz-go", _franz_latency),
    ],
    3,
    BULK_PROPERTIES,
)
