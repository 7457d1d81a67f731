"""A node's data path without sockets, threads or disk: MemoryDisk, a stepped flusher, timers that a test fires."""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import count, groupby
from types import SimpleNamespace

from tests.support.in_process.replication_config import replication_config

from odradek.node.api.kafka.handlers.fetch import fetch
from odradek.node.api.kafka.handlers.produce import produce
from odradek.node.config import NodeConfig
from odradek.node.dataplane.fetch import FetchService
from odradek.node.dataplane.produce import ProduceService
from odradek.node.dataplane.produce_runs import ProduceRuns
from odradek.node.metadata.image import PartitionImage
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.ports import ReplicationPorts
from odradek.node.replication.replication import Replication
from odradek.node.requests.context import RequestContext
from odradek.node.security.authorization.access import Access
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchRequest
from odradek.proto.kafka.messages.produce import ProduceRequest
from odradek.proto.kafka.record_batch import Record, build_batch, iter_headers
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.log_config import LogConfig
from odradek.storage.manager.log_dirs import LogDirs

NOW_MS = 1_700_000_000_000
CONTEXT = RequestContext("test", "User:ANONYMOUS", "PLAINTEXT", "127.0.0.1", 9092, "c", "127.0.0.1")


@dataclass(frozen=True)
class Place:
    leader: int = 1
    leader_epoch: int = 0
    isr: tuple[int, ...] = (1,)
    replicas: tuple[int, ...] = (1,)
    partition_epoch: int = 0
    eligible_leader_replicas: tuple[int, ...] = ()
    directories: tuple[bytes, ...] = ()
    adding_replicas: tuple[int, ...] = ()

    needed_in_sync = PartitionImage.needed_in_sync


@dataclass
class Topic:
    name: str
    topic_id: bytes
    partitions: list[Place] = field(default_factory=lambda: [Place(), Place()])


class Topics:
    def __init__(self):
        self.known = {"t": Topic("t", b"t" * 16), "u": Topic("u", b"u" * 16), "led": Topic("led", b"l" * 16)}
        self.known["led"].partitions = [Place(leader=2)]
        self.config = LogConfig(segment_bytes=1 << 30)  # a Fetch reads one segment
        self.brokers = {}

    def partition(self, name, index):
        return self.known[name].partitions[index]

    def topic(self, name):
        return self.known.get(name)

    def log_config(self, name):
        return self.config

    def name_of(self, topic_id):
        return next((topic.name for topic in self.known.values() if topic.topic_id == topic_id), None)


class Bell:
    """An `DeadlineTimer` whose time passes when the test says so."""

    def __init__(self, world, on_due):
        self._world = world
        self.on_due = on_due

    def monotonic_ms(self):
        return self._world.now_ms

    def schedule(self, deadline_ms):
        """The test rings, whatever was announced."""

    def cancel(self):
        """Nothing to cancel."""


class Held:
    """A lease that a test takes away."""

    def __init__(self):
        self.held = True

    def is_held(self):
        return self.held


def parts(replication, topic_name, new_timer, call_soon, partition_image=lambda topic, index: None):
    """What the handlers of records use of a node."""
    no_internal = SimpleNamespace(has=lambda *partition_image: False, topic=lambda *names: None)
    service = ProduceService(replication.replicas, lambda: NOW_MS, new_timer)
    return SimpleNamespace(
        replicas=replication.replicas,
        access=Access(NodeConfig(), lambda: None, int),
        produce=service,
        produce_runs=ProduceRuns(service, replication.replicas, call_soon),
        loaded_schema_gate=None,
        internal_topics=no_internal,
        fetch=FetchService(
            replication,
            topic_name,
            no_internal,
            1 << 24,
            100,
            1 << 30,
            count(1).__next__,
            new_timer,
            lambda: False,
        ),
        topic_name=topic_name,
        image=SimpleNamespace(partition=partition_image),
        cluster=SimpleNamespace(
            broker=lambda context, node_id: SimpleNamespace(host="h", port=node_id, rack=None)
        ),
    )


def produce_request(batches, acks=-1, timeout_ms=100):
    topics = [
        ProduceRequest.TopicProduceData(
            name=topic,
            topic_id=topic[:1].encode() * 16,
            partition_data=[ProduceRequest.PartitionProduceData(index=index, records=records)],
        )
        for topic, index, records in batches
    ]
    return ProduceRequest(acks=acks, timeout_ms=timeout_ms, topic_data=topics)


class World:
    """`disk` is that of an earlier world, or an empty one."""

    def __init__(self, disk=None, paths=("d",), **config):
        self.now_ms = 1000
        self.disk = disk or MemoryDisk()
        self.topics = Topics()
        self.flushers = []
        self._soon = []
        self._bells = []
        self.dirs = LogDirs(
            self.disk, paths, self._soon.append, flusher=self._flusher, on_log_dir_failure=self._failed
        )
        self.dirs.start(NOW_MS)
        self.lease = Held()
        ports = ReplicationPorts(
            image=lambda: self.topics,
            log_config=self.topics.log_config,
            clock=lambda: NOW_MS,
            monotonic=lambda: self.now_ms,
            call_soon=self._soon.append,
            new_timer=self._bell,
            is_lease_held=self.lease.is_held,
            broker_epoch=lambda: 1,
            directory_ids=dict,
            **dict.fromkeys(
                (
                    "throttle_rates",
                    "peers",
                    "memory",
                    "alter_partition",
                    "on_leader_unreachable",
                    "report_directory",
                )
            ),
        )
        self.replication = Replication(1, self.dirs, replication_config(**config), ports)
        self.replicas = self.replication.replicas
        self.node = parts(
            self.replication, self.topics.name_of, self._bell, self._soon.append, self.topics.partition
        )

    def _flusher(self, name, post, on_failure):
        self.flusher = SteppedFlusher(name, None, on_failure)
        return self.flusher

    def _bell(self, on_due):
        self._bells.append(Bell(self, on_due))
        return self._bells[-1]

    def _failed(self, log_dir, error):
        self.replicas.on_log_dir_failure(self.dirs.logs_in(log_dir))

    def flush(self):
        """One round of the group commit, and what the loop does next."""
        self.turn()
        self.flusher.step()
        self.turn()

    def turn(self):
        while self._soon:
            self._soon.pop(0)()

    def pass_time(self, ms):
        self.now_ms += ms
        for bell in self._bells:
            bell.on_due(self.now_ms)

    def partition(self, topic="t", index=0):
        found = self.replicas.find(topic, index)
        assert isinstance(found, LocalPartition)
        return found

    def produce(self, *batches, version=9, **fields):
        return Outcome(produce(self.node, CONTEXT, produce_request(batches, **fields), version))

    def fetch(self, *asked, version=12, **fields):
        return Outcome(fetch(self.node, CONTEXT, fetch_request(asked, **fields), version))


class Outcome:
    """Of a Produce or a Fetch."""

    def __init__(self, deferred):
        self.deferred = deferred

    @property
    def done(self):
        return self.deferred.done

    @property
    def response(self):
        return self.deferred.value

    @property
    def partitions(self):
        topics = self.response.responses
        return [
            one for topic in topics for one in getattr(topic, "partitions", None) or topic.partition_responses
        ]

    @property
    def errors(self):
        return [ErrorCode(one.error_code).name for one in self.partitions]

    @property
    def base_offsets(self):
        return [one.base_offset for one in self.partitions]

    @property
    def batches(self):
        """The base offsets of what was fetched, by partition."""
        return {
            one.partition_index: [header.base_offset for _, header in iter_headers(one.records)]
            for one in self.partitions
        }


def batch(count=1, value=b"v", producer_id=-1, sequence=-1, timestamp=NOW_MS, codec=0):
    records = [Record(index, timestamp, b"k", value, ()) for index in range(count)]
    epoch = 0 if producer_id >= 0 else -1
    return build_batch(
        records, codec=codec, producer_id=producer_id, producer_epoch=epoch, base_sequence=sequence
    )


def at(offset, index=0, topic="t", max_bytes=1 << 20, epoch=-1, last_epoch=-1):
    return topic, FetchRequest.FetchPartition(
        partition=index,
        fetch_offset=offset,
        partition_max_bytes=max_bytes,
        current_leader_epoch=epoch,
        last_fetched_epoch=last_epoch,
    )


def fetch_request(asked, session=(0, -1), **fields):
    topics = [
        FetchRequest.FetchTopic(
            topic=name, topic_id=name[:1].encode() * 16, partitions=[one for _, one in same]
        )
        for name, same in groupby(asked, lambda one: one[0])
    ]
    fields = {"min_bytes": 1, "max_wait_ms": 500} | fields
    return FetchRequest(topics=topics, session_id=session[0], session_epoch=session[1], **fields)
