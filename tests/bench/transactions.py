"""Transactions of one producer, one after the other. Each deals records of 100 B to all partitions.

Java uses protocol V2, and librdkafka V1. The commit time is that of the client's call. It includes sending buffered
records, and any wait for the end of the previous transaction.
"""

import json
import time
from functools import partial
from pathlib import Path

from confluent_kafka import Producer
from tests.bench.definitions import KAFKA, Line, Load, Scenario
from tests.bench.kafka_load import TOOL_HEAP, p50_and_p99
from tests.bench.stage import PARTITIONS, PATIENCE_S, output_of
from tests.support.processes.servers import java
from tests.support.waiting import wait_until

SIZES = (10, 1000)
PASS_S = 2.5


def _java(bootstrap, topic, passes):
    program = java([Path(__file__).with_name("TransactionLoad.java")], TOOL_HEAP)
    output = output_of(
        *program, bootstrap, topic, PARTITIONS, *(f"{size}:{seconds}" for size, seconds in passes)
    )
    return map(json.loads, output.splitlines())


def _librdkafka(bootstrap, topic, passes):
    """Yields the seconds of each pass, and the ms of its commits."""
    settings = {"transactional.id": "librdkafka", "linger.ms": 10, "batch.size": 131072}
    producer, value = Producer({"bootstrap.servers": bootstrap, **settings}), bytes(100)
    producer.init_transactions(PATIENCE_S)
    # Otherwise librdkafka looks the topic up only at its next timer, up to a second after the first record.
    producer.list_topics(topic, PATIENCE_S)
    for size, seconds in passes:
        began, commits_ms = time.monotonic(), []
        while (took := time.monotonic() - began) < seconds:
            producer.begin_transaction()
            for number in range(size):
                producer.produce(topic, value, None, number % PARTITIONS)
            asked = time.monotonic()
            producer.commit_transaction(PATIENCE_S)
            commits_ms.append((time.monotonic() - asked) * 1000)
        yield took, commits_ms


def _turn(stage, client):
    """Each size runs twice, and the first pass warms the client up."""
    topic, passes = stage.new_topic(), [(size, PASS_S * stage.scale) for size in SIZES * 2]
    values, offsets = {}, 0
    for (size, _), (seconds, commits_ms) in zip(
        passes, client(stage.cluster.bootstrap, topic, passes), strict=True
    ):
        offsets += len(commits_ms) * (size + PARTITIONS)  # a marker in each partition
        values[size] = len(commits_ms) * size / seconds, *p50_and_p99(commits_ms)
    wait_until(lambda: stage.records_in(topic) == offsets, 30, f"{offsets} records and markers in {topic}")
    return [value for size in SIZES for value in values[size]]


def _load(name, words, client):
    lines = [
        line
        for size in SIZES
        for line in (
            Line(f"{words}, transactions of {size:,} records", "records/s", 1),
            Line("Commit, p50", "ms"),
            Line("Commit, p99", "ms", 1),
        )
    ]
    return Load(f"transactions-{name}", partial(_turn, client=client), lines, [KAFKA])


SCENARIO = Scenario(
    "Transactions", [_load("java", "Java (V2)", _java), _load("librdkafka", "librdkafka (V1)", _librdkafka)]
)
