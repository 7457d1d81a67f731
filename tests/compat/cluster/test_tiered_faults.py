"""Three nodes on MinIO write ten times their disks under transactions, while nodes and the store fail.

Needs root, mkfs.ext4, MinIO and a JDK. The nodes have their default settings for retention and deletion.
"""

import os
import random
import subprocess
import time
import zlib
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest
from confluent_kafka import ElectionType, TopicPartition
from tests.support.clients import confluent, wire
from tests.support.clients.kafka_messages import ask
from tests.support.clients.toolchains import java_with, kafka_tool
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.minio import Minio
from tests.support.processes.presets import on_kafka
from tests.support.processes.servers import HOST, free_port
from tests.support.small_disks import DISK_BYTES, small_disk
from tests.support.waiting import wait_until

from odradek.client.sync import Consumer
from odradek.jepsen.db.kafka_jars import kafka_classpath
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.record_batch import build_batch
from odradek.proto.kafka.records import Record

pytestmark = [
    pytest.mark.long,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(on_kafka(), reason="Apache Kafka needs a plug-in for S3"),
]

TOPIC = "events"
NODES = (1, 2, 3)
PARTITIONS = range(3)
TIERED = {"remote.storage.enable": "true", "local.retention.bytes": str(8 << 20), "retention.ms": "-1"}
LATEST, EARLIEST_LOCAL, LATEST_TIERED = -1, -4, -5
VALUE_BYTES = 10_000
RECORDS_PER_TRANSACTION = 300
#: The writer pauses while more records of a partition than this wait for their upload: a store that is slower than the
#: writer fills any disk.
BACKLOG_MAX = 600
PATIENCE_S = 180


def offset_of(cluster, partition, timestamp):
    """Asks the partition's leader, again if that changes meanwhile."""

    def look():
        leader = cluster.nodes[cluster.leader_of(TOPIC, partition)]
        topics = [{"name": TOPIC, "partitions": [{"partition_index": partition, "timestamp": timestamp}]}]
        try:
            (listed,) = ask(leader, ApiKey.LIST_OFFSETS, 9, replica_id=-1, topics=topics).topics[0].partitions
        except (OSError, wire.Closed):
            return None
        return None if listed.error_code else listed.offset

    return wait_until(look, PATIENCE_S, cluster.log_tails)


def await_uploads(cluster):
    def has_kept_up():
        return all(
            offset_of(cluster, partition, LATEST) - offset_of(cluster, partition, LATEST_TIERED)
            <= BACKLOG_MAX
            for partition in PARTITIONS
        )

    wait_until(has_kept_up, PATIENCE_S, lambda: f"the uploads\n{cluster.log_tails()}")


class Writer:
    """Writes transactions to all partitions, and aborts a fifth of them."""

    def __init__(self, cluster):
        self._cluster = cluster
        self._random = random.Random(1)
        self._producer = confluent.producer(
            cluster, transactional_id="writer", transaction_timeout_ms=600_000
        )
        self._producer.init_transactions(PATIENCE_S)
        self._sent = 0
        self.aborts = 0
        #: The key and the value's checksum of each committed record, by partition.
        self.committed = {partition: [] for partition in PARTITIONS}
        self.committed_bytes = 0

    def write(self, size):
        """Commits that many bytes, no faster than the store takes them."""
        goal = self.committed_bytes + size
        while self.committed_bytes < goal:
            await_uploads(self._cluster)
            self.transact()

    def transact(self, midway=lambda: None):
        """Writes one transaction, and calls `midway` while some of its records are on their way."""
        self._producer.begin_transaction()
        records = self._send(RECORDS_PER_TRANSACTION // 2)
        assert self._producer.flush(PATIENCE_S) == 0, self._cluster.log_tails()
        records += self._send(RECORDS_PER_TRANSACTION // 2)
        midway()
        assert self._producer.flush(PATIENCE_S) == 0, self._cluster.log_tails()
        if self._random.random() < 0.2:
            self._producer.abort_transaction(PATIENCE_S)
            self.aborts += 1
            return
        self._producer.commit_transaction(PATIENCE_S)
        for partition, key, crc in records:
            self.committed[partition].append((key, crc))
            self.committed_bytes += VALUE_BYTES

    def _send(self, count):
        records = []
        for number in range(self._sent, self._sent + count):
            partition = number % len(PARTITIONS)
            value = self._random.randbytes(VALUE_BYTES)
            self._producer.produce(TOPIC, value, str(number), partition)
            records.append((partition, str(number), zlib.crc32(value)))
        self._sent += count
        return records


class QuietProducer:
    """An idempotent producer that has one batch for each partition, and can send it again."""

    RECORD = "quiet", zlib.crc32(b"once")

    def __init__(self, cluster):
        self._cluster = cluster

        def producer_id():
            response = ask(cluster.nodes[1], ApiKey.INIT_PRODUCER_ID, 4, transactional_id=None)
            return None if response.error_code else response.producer_id

        records = [Record(0, int(1000 * time.time()), b"quiet", b"once")]
        self._batch = build_batch(
            records, producer_id=wait_until(producer_id), producer_epoch=0, base_sequence=0
        )

    def send(self, node, partition):
        """Returns the offset that the node acknowledges."""
        topics = [{"name": TOPIC, "partition_data": [{"index": partition, "records": self._batch}]}]

        def attempt():
            server = self._cluster.nodes[node]
            response = ask(server, ApiKey.PRODUCE, 9, acks=-1, timeout_ms=5000, topic_data=topics)
            (result,) = response.responses[0].partition_responses
            return None if result.error_code else result.base_offset

        return wait_until(attempt, PATIENCE_S, self._cluster.log_tails)


def await_in_sync(cluster):
    cluster.await_serving(PATIENCE_S)
    cluster.await_in_sync({TOPIC: len(PARTITIONS)}, len(NODES), PATIENCE_S)


def kill_and_restart(cluster, writer, node):
    writer.transact(midway=lambda: cluster.kill(node))
    writer.write(DISK_BYTES // 2)  # the others delete what follows the node's log
    cluster.nodes[node].spawn()
    writer.write(DISK_BYTES // 2)
    await_in_sync(cluster)


def replace(cluster, writer, node, disk):
    """Gives a node an empty disk under load, and checks that it copies only the tail."""
    writer.transact(midway=lambda: cluster.kill(node))
    disk.close()
    data = cluster.nodes[node].folder / "data"
    disk.enter_context(small_disk(data))
    local_starts = [offset_of(cluster, partition, EARLIEST_LOCAL) for partition in PARTITIONS]
    cluster.nodes[node].spawn()
    writer.write(DISK_BYTES // 4)
    await_in_sync(cluster)

    for partition, local_start in zip(PARTITIONS, local_starts):
        first_offset = min(int(path.stem) for path in data.glob(f"{TOPIC}-{partition}/*.log"))
        assert first_offset >= local_start > 0
    counters = dict(
        line.split(": ") for line in Path(f"/proc/{cluster.nodes[node].pid}/io").read_text().splitlines()
    )
    assert int(counters["write_bytes"]) < writer.committed_bytes // 2


def make_leader(cluster, node):
    """Returns the partition whose preferred leader is the node, once it leads."""
    (partition,) = (one.partition for one in cluster.view([TOPIC]).topics[TOPIC] if one.replicas[0] == node)
    admin = confluent.admin(cluster)

    def leads():
        admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition(TOPIC, partition)]).result()
        return cluster.leader_of(TOPIC, partition) == node

    wait_until(leads, PATIENCE_S, cluster.log_tails)
    return partition


def check_offset_shell(cluster):
    def listed(which):
        arguments = "--bootstrap-server", cluster.bootstrap, "--topic", TOPIC, "--time", which
        lines = kafka_tool("org.apache.kafka.tools.GetOffsetShell", *arguments, timeout_s=PATIENCE_S).split()
        return [int(line.rpartition(":")[2]) for line in sorted(lines)]

    await_uploads(cluster)
    assert listed("earliest") == [0] * len(PARTITIONS)
    offsets = zip(PARTITIONS, listed("earliest-local"), listed("latest-tiered"), strict=True)
    for partition, local_start, last_tiered in offsets:
        end = offset_of(cluster, partition, LATEST)
        assert end - DISK_BYTES // VALUE_BYTES // len(PARTITIONS) < local_start <= last_tiered + 1
        assert end - BACKLOG_MAX <= last_tiered < end


def check_service_without_store(cluster, writer):
    """A leader is killed and starts again, and a consumer reads what is written meanwhile."""
    ends = [offset_of(cluster, partition, LATEST) for partition in PARTITIONS]
    known = sum(map(len, writer.committed.values()))
    leader = cluster.leader_of(TOPIC, 0)
    writer.transact(midway=lambda: cluster.kill(leader))
    assert cluster.leader_of(TOPIC, 0) != leader
    cluster.start([leader])
    await_in_sync(cluster)
    make_leader(cluster, leader)
    for _ in range(4):
        writer.transact()

    count = sum(map(len, writer.committed.values())) - known
    settings = {"isolation_level": "read_committed", "auto_offset_reset": "error"}
    with closing(confluent.consumer(cluster, "tail", **settings)) as consumer:
        consumer.assign([TopicPartition(TOPIC, partition, end) for partition, end in enumerate(ends)])
        assert len(confluent.poll(consumer, count, PATIENCE_S)) == count > 0


@contextmanager
def java_replay(cluster, folder):
    """Runs a Java consumer from offset 0. Yields its process and the file with its output."""
    folder.mkdir()
    command = [*java_with("Replay.java", folder, kafka_classpath()), "Replay", cluster.bootstrap, TOPIC]
    output = folder / "records"
    with (
        output.open("w") as records,
        (folder / "log").open("w") as log,
        subprocess.Popen(command, stdout=records, stderr=log) as process,
    ):
        try:
            yield process, output
        finally:
            process.kill()


def check_that_java_waits(cluster, java, output):
    """The consumer gets no record and does not fail, also after the nodes have given up their first reads."""

    def has_given_up():
        logs = (server.log.read_text() for server in cluster.nodes.values())
        return any("cannot read old records from the store" in log for log in logs)

    wait_until(lambda: java.poll() is not None or has_given_up(), PATIENCE_S, cluster.log_tails)
    polls = output.read_text().count("waiting")
    wait_until(lambda: java.poll() is not None or output.read_text().count("waiting") > polls + 5, PATIENCE_S)
    assert java.poll() is None, output.with_name("log").read_text()[-3000:]
    assert set(output.read_text().split()) == {"waiting"}


def replayed(output):
    found = {partition: [] for partition in PARTITIONS}
    for line in output.read_text().splitlines():
        if line != "waiting":
            partition, key, crc = line.split()
            found[int(partition)].append((key, int(crc)))
    return found


def read_with_python(address, count):
    """Reads until that many records have come, and then none for a while."""
    found = {partition: [] for partition in PARTITIONS}
    with Consumer(address, topics=[TOPIC], isolation_level="read_committed") as consumer:
        while records := consumer.poll(timeout_ms=1000 * (PATIENCE_S if count > 0 else 2)):
            count -= len(records)
            for record in records:
                found[record.partition].append((record.key.decode(), zlib.crc32(record.value)))
    return found


def test_three_nodes_write_ten_times_their_disks_and_every_committed_record_is_read_once(
    tmp_path, monkeypatch
):
    settings = {"odradek.remote.storage.url": "s3://backups/tiers", "min.insync.replicas": "2"}
    own = {node: {"odradek.grpc.listener": f"{HOST}:{free_port()}"} for node in NODES}
    cluster = Cluster(OdradekFromFile(), tmp_path, len(NODES), settings, own)
    with ExitStack() as exits:
        store = exits.enter_context(Minio(tmp_path / "s3"))
        store.start()
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            monkeypatch.delenv(name)
        for name, value in store.variables.items():
            monkeypatch.setenv(name, value)
        disks = {node: exits.enter_context(ExitStack()) for node in NODES}
        for node, disk in disks.items():
            disk.enter_context(small_disk(cluster.nodes[node].folder / "data"))
        exits.enter_context(cluster).start()
        cluster.create_topic(TOPIC, len(PARTITIONS), len(NODES), TIERED)
        await_in_sync(cluster)

        writer = Writer(cluster)
        quiet = QuietProducer(cluster)
        for partition in PARTITIONS:
            assert quiet.send(cluster.leader_of(TOPIC, partition), partition) == 0
            writer.committed[partition].append(quiet.RECORD)
        writer.write(2 * DISK_BYTES)
        for partition in PARTITIONS:
            kill_and_restart(cluster, writer, cluster.leader_of(TOPIC, partition))
        kill_and_restart(cluster, writer, cluster.controller())

        replaced = cluster.leader_of(TOPIC, 0)
        replace(cluster, writer, replaced, disks[replaced])
        assert quiet.send(replaced, make_leader(cluster, replaced)) == 0
        writer.write(10 * DISK_BYTES - writer.committed_bytes)
        assert writer.aborts
        check_offset_shell(cluster)

        store.kill()
        check_service_without_store(cluster, writer)
        with java_replay(cluster, tmp_path / "java") as (java, output):
            check_that_java_waits(cluster, java, output)
            store.start()
            assert java.wait(5 * PATIENCE_S) == 0, output.with_name("log").read_text()[-3000:]
        assert replayed(output) == writer.committed
        count = sum(map(len, writer.committed.values()))
        assert read_with_python(own[1]["odradek.grpc.listener"], count) == writer.committed
        await_uploads(cluster)

    for node, server in cluster.nodes.items():
        lines = server.log.read_text().splitlines()
        assert [line for line in lines if "is full" in line or "Traceback" in line] == [], f"node {node}"
