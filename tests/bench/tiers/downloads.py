"""What readers of a wide topic download from the bucket. Unlike rates, the counts do not depend on the machine."""

import http.client
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import confluent_kafka
from tests.bench.kafka_load import in_warm_jvm
from tests.bench.stage import PATIENCE_S, output_of
from tests.bench.tiers.history import DELAY_S, MEMORY_LIMIT_BYTES
from tests.bench.tiers.nodes import MIB, TieredStage
from tests.bench.tiers.writes import RECORD_BYTES
from tests.support.clients import wire
from tests.support.processes.servers import HOST

PARTITIONS = 400
SETTINGS = {"queued.max.request.bytes": str(MEMORY_LIMIT_BYTES // 2)}
"""The cache then has 32 MiB, as in a container of 512 MiB."""
_SEGMENT_BYTES = 2 * MIB
_BATCH_RECORDS = 15
_STOPPED_GROUPS = 3


class WideTopic(NamedTuple):
    """A topic of which each partition has one segment in the store, and one batch on the disk."""

    name: str
    partitions: int
    records: int
    stored_bytes: int


Reader = Callable[[TieredStage, WideTopic], None]


@cache
def _filled(stage: TieredStage) -> WideTopic:
    configs = {
        "segment.bytes": str(_SEGMENT_BYTES),
        "remote.storage.enable": "true",
        "retention.ms": "-1",
    }
    partitions = stage.scaled(PARTITIONS)
    topic = stage.new_topic(partitions, configs)
    batch = wire.record_batch([os.urandom(RECORD_BYTES) for _ in range(_BATCH_RECORDS)])
    batches = _SEGMENT_BYTES // len(batch)
    with stage.server.connect(PATIENCE_S) as connection:
        for _ in range(batches + 1):
            answers = wire.produce(connection, {topic: range(partitions)}, batch)
            assert not any(one.error for one in answers), answers
    stage.offload(topic, partitions, len(batch))
    records = partitions * (batches + 1) * _BATCH_RECORDS
    return WideTopic(topic, partitions, records, partitions * batches * len(batch))


def _start_cold(stage: TieredStage, topic: WideTopic) -> None:
    """Restarts the node, so that its cache is empty, and waits until its checks of the store have ended."""
    assert stage.link is not None, "the store is a folder"
    stage.link.delay_s = 0
    stage.cluster.stop()
    stage.cluster.start()
    stage.records_in(topic.name)
    _await_silence(stage)
    stage.link.delay_s = DELAY_S


def _await_silence(stage: TieredStage) -> None:
    assert stage.link is not None, "the store is a folder"
    before = None
    while before != stage.link.requests:
        before = stage.link.requests
        time.sleep(2)


def one_pass(stage: TieredStage, read: Reader, readers: int = 1) -> list[float]:
    """For each reader: the downloads as a multiple of the data, the requests for each MB of it, and MB a second."""
    assert stage.link is not None, "the store is a folder"
    topic = _filled(stage)
    _start_cold(stage, topic)
    received, requests, began_s = stage.link.received_bytes, stage.link.requests, time.monotonic()
    with ThreadPoolExecutor(readers) as pool:
        list(pool.map(lambda _: read(stage, topic), range(readers)))
    seconds = time.monotonic() - began_s
    read_bytes = readers * topic.stored_bytes
    return [
        (stage.link.received_bytes - received) / read_bytes,
        (stage.link.requests - requests) / read_bytes * 1e6,
        topic.stored_bytes / seconds / 1e6,
    ]


def _consumer(stage: TieredStage, group: str, **settings: int) -> confluent_kafka.Consumer:
    own = {name.replace("_", "."): value for name, value in settings.items()}
    common = {"bootstrap.servers": stage.cluster.bootstrap, "group.id": group, "enable.auto.commit": False}
    return confluent_kafka.Consumer(common | own)


def with_librdkafka(stage: TieredStage, topic: WideTopic, **settings: int) -> None:
    with closing(_consumer(stage, "reader", **settings)) as consumer:
        consumer.assign(
            [confluent_kafka.TopicPartition(topic.name, one, 0) for one in range(topic.partitions)]
        )
        left = topic.records
        while left:
            messages = consumer.consume(min(left, 1000), PATIENCE_S)
            assert messages and not any(one.error() for one in messages), f"{left} records are missing"
            left -= len(messages)


def with_java(stage: TieredStage, topic: WideTopic) -> None:
    options = ["--bootstrap-server", stage.cluster.bootstrap, "--topic", topic.name, "--timeout", 60_000]
    line = in_warm_jvm("WarmTools.java", "ConsumerPerformance", *options, "--num-records", topic.records)
    assert int(line.split(", ")[4]) == topic.records, f"ConsumerPerformance reported {line!r}"


def _command(stage: TieredStage, *words: object) -> str:
    return output_of(Path(sys.executable).parent / "odradek", *words, "-s", f"{HOST}:{stage.grpc_port}")


def with_the_command(stage: TieredStage, topic: WideTopic) -> None:
    printed = _command(stage, "consume", topic.name, "--exit", "--format", "%o\\n")
    count = printed.count("\n")
    assert count == topic.records, f"{count} of {topic.records} records"


def with_a_backup(stage: TieredStage, topic: WideTopic) -> None:
    with TemporaryDirectory(dir=stage.cluster.folder) as folder:
        _command(stage, "backup", "create", folder)


def _scrape(stage: TieredStage) -> int:
    """Returns the bytes that the node downloads for it."""
    assert stage.link is not None, "the store is a folder"
    before = stage.link.received_bytes
    with closing(http.client.HTTPConnection(HOST, stage.http_port, timeout=PATIENCE_S)) as connection:
        connection.request("GET", "/metrics")
        assert connection.getresponse().status == 200
    _await_silence(stage)
    return stage.link.received_bytes - before


def scrapes(stage: TieredStage) -> list[float]:
    """The MB of the first ten scrapes beside groups that have stopped in the store, and of the next ten."""
    topic = _filled(stage)
    for number in range(_STOPPED_GROUPS):
        offset = number * topic.records // topic.partitions // _STOPPED_GROUPS
        offsets = [confluent_kafka.TopicPartition(topic.name, one, offset) for one in range(topic.partitions)]
        with closing(_consumer(stage, f"stopped-{number}")) as consumer:
            consumer.commit(offsets=offsets, asynchronous=False)
    _start_cold(stage, topic)
    return [sum(_scrape(stage) for _ in range(10)) / 1e6 for _ in range(2)]
