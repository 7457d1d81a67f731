"""Runs `odradek migrate` between two real nodes. The source is read only by Kafka's protocol."""

import asyncio
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from confluent_kafka import KafkaError, TopicPartition
from tests.support.clients import confluent
from tests.support.processes.servers import HOST, Odradek, Server, free_port

from odradek.client.connection.cluster import ClusterConnection
from odradek.client.connection.rpc import rpc_of
from odradek.node.cli import main
from odradek.proto.kafka.record_batch import iter_headers
from odradek.v1.backup_service_pb2 import GetSnapshotRequest
from odradek.v1.log_service_pb2 import FetchRequest
from odradek.v1.topic_service_pb2 import DeleteRecordsRequest

QUICK = {
    "log.cleaner.backoff.ms": "100",
    "log.retention.check.interval.ms": "100",
    "group.initial.rebalance.delay.ms": "0",
}
COMPACTED = "-c cleanup.policy=compact -c max.compaction.lag.ms=1 -c min.cleanable.dirty.ratio=0"


class Side(Server):
    def __init__(self, folder, properties=None):
        self.grpc = f"{HOST}:{free_port()}"
        self.http = f"{HOST}:{free_port()}"
        super().__init__(
            Odradek(),
            folder,
            QUICK
            | {"odradek.grpc.listener": self.grpc, "odradek.http.listener": self.http}
            | (properties or {}),
        )

    def run(self, line, code=0):
        assert main([*line.split(), "-s", self.grpc]) == code

    def call(self, request):
        async def send():
            async with ClusterConnection(self.grpc) as connection:
                return await connection.call_at(self.grpc, rpc_of(type(request)), request, timeout_ms=30_000)

        return asyncio.run(send())

    def snapshot(self):
        return self.call(GetSnapshotRequest()).snapshot

    def offsets(self, topic):
        """The start and the end of partition 0, if the topic exists."""
        found = (one.partitions[0] for one in self.snapshot().topics if one.name == topic)
        return next(((one.log_start_offset, one.high_watermark) for one in found), None)

    def first_batch(self, topic):
        request = FetchRequest(
            partitions=[{"topic": topic}], isolation_level="ISOLATION_LEVEL_READ_UNCOMMITTED"
        )
        (found,) = self.call(request).partitions
        return next(
            (one.base_offset for _, one in iter_headers(found.record_batches) if one.record_count), None
        )

    def trim(self, topic, offset):
        self.call(DeleteRecordsRequest(before=[{"topic": topic, "offset": offset}]))

    def write(self, topic, *pairs, by=None, **fields):
        """Writes a batch for each `key=value`. Without a value it is a tombstone."""
        client = by if by is not None else confluent.producer(self, enable_idempotence=True)
        client.list_topics(topic)
        for key, _, value in (one.partition("=") for one in pairs):
            client.produce(topic, value or None, key, **{"partition": 0, **fields})
            assert not client.flush(30)

    def begin(self, name):
        client = confluent.producer(self, transactional_id=name)
        client.list_topics()
        client.init_transactions()
        client.begin_transaction()
        return client

    def read(self, topic, level="read_committed", partition=0):
        found = []
        with confluent.consumer(
            self,
            "reader",
            isolation_level=level,
            enable_partition_eof=True,
            check_crcs=True,
            fetch_wait_max_ms=5,
        ) as client:
            confluent.assign(client, topic, [partition])
            while not (one := client.poll(30)).error():
                found.append((one.offset(), one.key(), one.value(), one.headers(), one.timestamp()))
        assert one.error().code() == KafkaError._PARTITION_EOF
        return found

    def keys(self, topic, level="read_committed"):
        return b" ".join(key for _, key, *_ in self.read(topic, level)).decode()

    def commit(self, group, topic, offset, **fields):
        with confluent.consumer(self, group) as client:
            client.commit(offsets=[TopicPartition(topic, 0, offset, **fields)], asynchronous=False)

    def committed(self, group, topic):
        with confluent.consumer(self, group) as client:
            return client.committed([TopicPartition(topic, 0)], 30)[0]


class Move:
    """The migration of the topics that begin with `topic`."""

    def __init__(self, source, target, topic, capsys):
        self.source, self.target, self.topic, self._capsys = source, target, topic, capsys

    def __call__(self, verb, code=0):
        """Returns what the command has printed."""
        self._capsys.readouterr()
        self.target.run(f"migrate {verb} {self.source.bootstrap} --topic {self.topic}*", code)
        return "".join(self._capsys.readouterr())

    @contextmanager
    def following(self):
        program = Path(sys.executable).parent / "odradek"
        words = f"migrate copy {self.source.bootstrap} --topic {self.topic}* -s {self.target.grpc}".split()
        with subprocess.Popen([program, *words], stderr=subprocess.PIPE, text=True) as process:
            try:
                yield process
            finally:
                process.kill()

    def assert_equal(self, topic=None, partition=0):
        for level in ("read_committed", "read_uncommitted"):
            ours, theirs = (
                one.read(topic or self.topic, level, partition) for one in (self.target, self.source)
            )
            assert ours == theirs != []
