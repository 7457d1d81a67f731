"""Real clients read a compacted topic to its end: long gaps, rewritten batches of each codec, and a gap at the end."""

from __future__ import annotations

import asyncio
import re
import sys
import time
from pathlib import Path
from types import SimpleNamespace
from urllib.request import urlopen

import pytest
from aiokafka import AIOKafkaConsumer
from aiokafka import TopicPartition as AioPartition
from kafka import KafkaConsumer, TopicPartition
from tests.support.clients import confluent, toolchains
from tests.support.clients.compacted import configure, put, read_table
from tests.support.processes.clusters import make_topic
from tests.support.processes.presets import PROPERTIES, flavour
from tests.support.processes.servers import Odradek, Server, free_port
from tests.support.waiting import wait_until

from odradek.client import Consumer
from odradek.testing import BrokerThread

TOPIC = "table"
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
GRPC = f"127.0.0.1:{free_port()}"


def _written(codec):
    return [(b"hot", b"old")] * 1000 + [(codec.encode(), b"kept"), (b"hot", b"old"), (b"gone", b"soon")]


WRITTEN = [pair for codec in CODECS for pair in _written(codec)] + [(b"gone", None), (b"hot", None)]
WANTED = [(offset, key, value) for offset, (key, value) in enumerate(WRITTEN) if value == b"kept"]
END = len(WRITTEN)


@pytest.fixture(scope="module")
def compacted(tmp_path_factory):
    settings = PROPERTIES | {"log.cleaner.backoff.ms": "20", "odradek.grpc.listener": GRPC}
    with Server(flavour(), tmp_path_factory.mktemp("compacted"), settings) as node:
        node.start()
        with node.connect() as connection:
            make_topic(connection, TOPIC, 1, 1, {"internal.segment.bytes": "8000"})
        for codec in CODECS:
            put(node, TOPIC, _written(codec), compression_type=codec, enable_idempotence=codec == "lz4")
        put(node, TOPIC, WRITTEN[-2:])
        configure(
            node,
            TOPIC,
            {"cleanup.policy": "compact", "max.compaction.lag.ms": "50", "delete.retention.ms": "50"},
        )
        wait_until(lambda: read_table(node, TOPIC) == WANTED, 30, node.log_tail)
        yield node


@pytest.mark.ci
def test_librdkafka_reads_the_same_after_a_kill(compacted):
    compacted.kill()
    compacted.start()
    assert read_table(compacted, TOPIC) == WANTED


@pytest.mark.ci
@pytest.mark.parametrize(
    ("topic", "limit"),
    [
        pytest.param("keys", {"cleanup.policy": "compact"}, marks=pytest.mark.ci),
        ("bytes", {"retention.bytes": str(1 << 20)}),
    ],
)
def test_a_topic_without_a_segment_size_stays_small(compacted, topic, limit):
    value = bytes(50_000)
    with compacted.connect() as connection:
        make_topic(connection, topic, 1, 1, limit)
    put(compacted, topic, [(b"key", value)] * 200)
    wait_until(lambda: len(read_table(compacted, topic)) <= 80, 30, compacted.log_tail)
    assert read_table(compacted, topic)[-1] == (199, b"key", value)


def test_kafka_python(compacted):
    consumer, place, found = (
        KafkaConsumer(bootstrap_servers=compacted.bootstrap),
        TopicPartition(TOPIC, 0),
        [],
    )
    consumer.assign([place])
    consumer.seek(place, 500)
    deadline = time.monotonic() + 20
    while consumer.position(place) < END:
        assert time.monotonic() < deadline, consumer.position(place)
        found += consumer.poll(100).get(place, [])
    consumer.close()
    assert [(one.offset, one.key, one.value) for one in found] == WANTED


async def test_aiokafka(compacted):
    place, found = AioPartition(TOPIC, 0), []
    async with AIOKafkaConsumer(bootstrap_servers=compacted.bootstrap) as consumer, asyncio.timeout(20):
        consumer.assign([place])
        consumer.seek(place, 500)
        while await consumer.position(place) < END:
            found += (await consumer.getmany(timeout_ms=100)).get(place, [])
    assert [(one.offset, one.key, one.value) for one in found] == WANTED


async def test_the_python_client_over_grpc(compacted):
    place, found = (TOPIC, 0), []
    async with Consumer(GRPC, partitions={place: 500}) as consumer, asyncio.timeout(20):
        while not found or consumer.position(place) < END:
            found += await consumer.poll(timeout_ms=100)
    assert [(one.offset, one.key, one.value) for one in found] == WANTED


def test_the_command_ends_at_the_end(compacted):
    command = [str(Path(sys.executable).parent / "odradek"), "consume", TOPIC, "--server", GRPC]
    assert toolchains.run([*command, "--exit"], timeout_s=20).split() == ["kept"] * 5


@pytest.mark.long
def test_java(compacted):
    shown = toolchains.kafka_tool(
        "org.apache.kafka.tools.consumer.ConsoleConsumer",
        *("--bootstrap-server", compacted.bootstrap, "--topic", TOPIC, "--partition", "0", "--offset", "500"),
        *("--max-messages", str(len(WANTED)), "--formatter-property", "print.key=true"),
    )
    assert [line for line in shown.splitlines() if "\t" in line] == [f"{codec}\tkept" for codec in CODECS]


@pytest.mark.long
@pytest.mark.timeout(900)
def test_franz_go_sarama_and_kafka_go(compacted):
    program = toolchains.go_program("table", "./table")
    shown = toolchains.run([str(program), compacted.bootstrap, TOPIC, str(len(WANTED))])
    assert shown.splitlines() == [f"[{' '.join(str(offset) for offset, _, _ in WANTED)}]"] * 3


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("value_bytes", [10, 60_000], ids=["copied", "from the file"])
def test_go_clients_pass_the_emptied_batches_of_many_producers(compacted, value_bytes):
    topic = f"producers-{value_bytes}"
    with compacted.connect() as connection:
        make_topic(connection, topic, 1, 1)
    put(compacted, topic, [(b"hot", b"old")] * 500)
    for number in range(12):
        pairs = [(b"%d" % number, b"v" * value_bytes)] + [(b"hot", b"old")] * 60
        put(compacted, topic, pairs, enable_idempotence=True)
    put(compacted, topic, [(b"hot", None)])
    configure(
        compacted,
        topic,
        {"cleanup.policy": "compact", "max.compaction.lag.ms": "50", "delete.retention.ms": "50"},
    )
    wanted = list(range(500, 500 + 12 * 61, 61))
    wait_until(
        lambda: [offset for offset, _, _ in read_table(compacted, topic)] == wanted, 30, compacted.log_tail
    )
    shown = toolchains.run([str(toolchains.go_program("table", "./table")), compacted.bootstrap, topic, "12"])
    assert shown.splitlines() == [f"[{' '.join(map(str, wanted))}]"] * 3


KAFKAJS = """
const { Kafka } = require("kafkajs");
const kafka = new Kafka({ brokers: [process.argv[1]], logLevel: 0 });
const consumer = kafka.consumer({ groupId: "js", maxBytesPerPartition: 1000 });
let fetches = 0;
consumer.on(consumer.events.FETCH, () => fetches++);
consumer.subscribe({ topics: ["sparse"], fromBeginning: true }).then(() =>
  consumer.run({ eachMessage: async ({ message }) => { console.log(message.offset, fetches); process.exit(0); } }));
"""


@pytest.mark.long
@pytest.mark.timeout(600)
def test_kafkajs_passes_a_gap_before_a_large_batch_at_once(compacted):
    with compacted.connect() as connection:
        make_topic(
            connection, "sparse", 1, 1, {"internal.segment.bytes": "4000", "cleanup.policy": "compact"}
        )
    put(compacted, "sparse", [(b"hot", b"old")] * 1000)
    put(compacted, "sparse", [(b"hot", b"v" * 3900)])  # with other records, its batch would exceed a segment
    configure(compacted, "sparse", {"max.compaction.lag.ms": "50"})
    wait_until(lambda: len(read_table(compacted, "sparse")) == 1, 30, compacted.log_tail)
    shown = toolchains.run(["node", "-e", KAFKAJS, compacted.bootstrap], cwd=toolchains.kafkajs())
    offset, fetches = map(int, shown.split())
    assert offset == 1000 and fetches < 5


def test_an_aborted_transaction_goes_and_an_open_one_holds_compaction_back(compacted):
    with compacted.connect() as connection:
        make_topic(connection, "txn", 1, 1, {"cleanup.policy": "compact", "max.compaction.lag.ms": "20"})

    def everything():
        return [value for _, _, value in read_table(compacted, "txn", isolation_level="read_uncommitted")]

    producer = confluent.producer(compacted, transactional_id="writer")
    producer.init_transactions(30)
    for value, end in ((b"old", "commit"), (b"new", "commit"), (b"aborted", "abort"), (b"open", None)):
        producer.begin_transaction()
        producer.produce("txn", value, b"key")
        assert producer.flush(30) == 0
        if end:
            getattr(producer, f"{end}_transaction")(30)
        if end == "abort":
            wait_until(lambda: everything() == [b"new"], 30, compacted.log_tail)
    assert [value for _, _, value in read_table(compacted, "txn")] == [b"new"]
    producer.commit_transaction(30)
    wait_until(lambda: everything() == [b"open"], 30, compacted.log_tail)


def test_the_test_broker_compacts():
    with BrokerThread(settings={"log.cleaner.backoff.ms": 10}) as broker:
        broker.create_topic(TOPIC, configs={"cleanup.policy": "compact", "max.compaction.lag.ms": "1"})
        put(SimpleNamespace(bootstrap=broker.bootstrap_servers), TOPIC, [(b"key", b"1"), (b"key", b"2")])
        wait_until(lambda: [record.value for record in broker.records(TOPIC)] == [b"2"], 30, "one record")


@pytest.mark.long
def test_the_settings_of_the_cleaner_count_and_its_metrics_show_it(tmp_path):
    port = free_port()
    settings = {
        "log.cleaner.enable": "false",
        "log.cleaner.backoff.ms": "10",
        "odradek.http.listener": f"127.0.0.1:{port}",
    }

    def metric(name):
        with urlopen(f"http://127.0.0.1:{port}/metrics") as page:
            return float(re.search(rf"^odradek_compaction_{name} (.*)", page.read().decode(), re.M)[1])

    with Server(Odradek(), tmp_path, settings) as node:
        node.start()
        with node.connect() as connection:
            make_topic(connection, TOPIC, 1, 1, {"cleanup.policy": "compact", "max.compaction.lag.ms": "1"})
        put(node, TOPIC, [(b"key", b"v" * 100)] * 3000)
        assert len(read_table(node, TOPIC)) == 3000 and metric("read_bytes_total") == 0
        node.stop()
        node.configure({"log.cleaner.enable": "true", "log.cleaner.io.max.bytes.per.second": "1"})
        node.start()
        assert len(read_table(node, TOPIC)) == 3000
        wait_until(lambda: metric("read_bytes_total") > 0, 30, node.log_tail)
        assert metric("max_dirty_ratio") == 1 and len(read_table(node, TOPIC)) == 3000
        assert node.stop() == 0
        node.configure({"log.cleaner.io.max.bytes.per.second": "1e9"})
        node.start()
        wait_until(lambda: metric("runs_total") == 1, 30, node.log_tail)  # although no client uses the log
        assert len(read_table(node, TOPIC)) == 1
