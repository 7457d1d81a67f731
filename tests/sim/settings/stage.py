"""A simulated cluster without faults, and a Kafka client whose calls return when their response has arrived."""

from collections.abc import Callable
from contextlib import suppress
from random import Random
from typing import NamedTuple

from tests.sim.client import Client, Unanswered
from tests.sim.cluster import Cluster
from tests.sim.loop import HostLoop, Scheduler
from tests.sim.network import Network
from tests.support.clients.kafka_messages import build

from odradek.node.metadata.image import ResourceType
from odradek.proto.kafka.api import ApiKey, request_class, response_class, versions
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import Record, build_batch, iter_headers, iter_records

SETTINGS = {
    "odradek.coordinator.shards": "1",
    "group.initial.rebalance.delay.ms": "0",
    "log.retention.check.interval.ms": "1000",
    "log.cleaner.backoff.ms": "1000",
}


class Effect(NamedTuple):
    """What a setting does: `probe(stage, name)` observes `without` by default, and `with_it` if it has `value`.

    A probe is a generator. It uses the topic and the group `name`, yields while the setting changes, and then yields
    what it observes. `topic` and `group` are their other configs, and `file` has settings of the nodes' files."""

    value: object
    probe: Callable
    without: object
    with_it: object
    topic: dict = {}
    group: dict = {}
    file: dict = {}
    brokers: int = 1


class Stage:
    """Node 1 gets all requests. With more than one broker, a further node is the controller, unless
    `has_controller` is False: then each broker is one. Stages with one `scheduler` share their time."""

    def __init__(self, settings=(), brokers=1, *, has_controller=True, scheduler=None, new_random=Random):
        self.scheduler = scheduler or Scheduler(Random(0))
        network = Network(self.scheduler, Random(0))
        settings = SETTINGS | {name: str(value) for name, value in dict(settings).items()}
        self.cluster = Cluster(self.scheduler, network, new_random, brokers, settings, lateness_us=1)
        self.cluster.on_node_failure = lambda node, reason: self.scheduler.problems.append(repr(reason))
        if brokers > 1 and has_controller:
            self.cluster.add_controllers(1)
        self.node, self.other = self.cluster.brokers[0], self.cluster.brokers[-1]
        loop = HostLoop(self.scheduler, "client", random=Random(0))
        network.add("client").boot(loop)
        self.client = Client(loop, [self.node.address], Random(0))
        self.now_ms = self.node.clock.now_ms
        self.topic_ids = {}

    def __enter__(self):
        self.start(*self.cluster.nodes)
        return self

    def __exit__(self, *_):
        self.scheduler.end()
        assert not self.scheduler.problems

    # Time and nodes

    def wait(self, seconds):
        self.scheduler.run(self.scheduler.now_us + int(seconds * 1e6))

    def until(self, condition):
        self.scheduler.run_while(lambda: not condition(), self.scheduler.now_us + 60_000_000)
        assert condition()

    def start(self, *nodes):
        for node in nodes:
            node.start()
        self.until(lambda: all(node.is_started for node in nodes))
        self.wait(1)

    def stop(self, node):
        node.stop()
        self.until(lambda: not node.is_running)

    def restart(self):
        for node in self.cluster.nodes:
            self.stop(node)
        self.start(*self.cluster.nodes)

    def files(self, topic, suffix):
        """Return the sizes of node 1's files of a topic."""
        disk = self.node.disk
        return [
            disk.size(one) for one in sorted(disk.files()) if f"/{topic}-" in one and one.endswith(suffix)
        ]

    # Requests

    def ask(self, api, version=None, *, to=None, connection="", **fields):
        key = ApiKey[api]
        request, version = build(request_class(key), fields), version or versions(key)[1]
        asking = self.client.ask(
            (to or self.node).address, request, version, response_class(key), purpose=connection
        )
        task = self.client.loop.create_task(asking)
        self.until(task.done)
        return task.result()

    def can_connect(self, connection):
        with suppress(Unanswered):
            return self.ask("API_VERSIONS", 1, connection=connection) is not None
        return False

    def configure(self, kind, name, configs):
        """Change configs of a TOPIC, GROUP or BROKER. None deletes one."""
        changes = [
            {"name": key, "config_operation": 1, "value": None}
            if value is None
            else {"name": key, "value": str(value)}
            for key, value in configs.items()
        ]
        resource = {"resource_type": ResourceType[kind], "resource_name": name, "configs": changes}
        (answer,) = self.ask("INCREMENTAL_ALTER_CONFIGS", resources=[resource]).responses
        assert not answer.error_code, answer
        self.wait(0.05)

    def create(self, name, configs=(), replicas=(1,)):
        topic = {"name": name, "num_partitions": -1, "replication_factor": -1}
        topic["assignments"] = [{"broker_ids": list(replicas)}]
        topic["configs"] = [{"name": key, "value": str(value)} for key, value in dict(configs).items()]
        (answer,) = self.ask("CREATE_TOPICS", topics=[topic], timeout_ms=3000).topics
        assert not answer.error_code, answer
        self.topic_ids[name] = answer.topic_id
        self.wait(0.05)

    def partition(self, topic):
        return self.ask("METADATA", topics=[{"name": topic}]).topics[0].partitions[0]

    def reassign(self, topic, *replicas):
        """Move the partition, and have the first of its new replicas lead if it is in sync after a second."""
        topics = [{"name": topic, "partitions": [{"replicas": list(replicas)}]}]
        answer = self.ask("ALTER_PARTITION_REASSIGNMENTS", topics=topics).responses[0].partitions[0]
        assert not answer.error_code, answer
        self.wait(1)
        self.ask("ELECT_LEADERS", topic_partitions=[{"topic": topic, "partitions": [0]}])
        self.wait(0.1)

    def new_producer(self, transactional_id=None):
        answer = self.ask(
            "INIT_PRODUCER_ID", 4, transactional_id=transactional_id, transaction_timeout_ms=60_000
        )
        assert not answer.error_code, answer
        return {"producer_id": answer.producer_id, "producer_epoch": answer.producer_epoch}

    def send(
        self,
        topic,
        value=b"v",
        *,
        index=0,
        keys=(b"k",),
        age_ms=0,
        headers=(),
        to=None,
        txn=None,
        version=12,
        **batch,
    ):
        """Produce one batch, and return the name of its error code."""
        records = [Record(at, self.now_ms() - age_ms, key, value, headers) for at, key in enumerate(keys)]
        data = [
            {"name": topic, "partition_data": [{"index": index, "records": build_batch(records, **batch)}]}
        ]
        response = self.ask(
            "PRODUCE", version, to=to, transactional_id=txn, acks=-1, timeout_ms=2000, topic_data=data
        )
        return ErrorCode(response.responses[0].partition_responses[0].error_code).name

    def write(self, topic, value=b"v", times=1, **fields):
        for _ in range(times):
            assert self.send(topic, value, **fields) == "NONE"

    def batches(self, topic):
        """Return header and records of each batch that a consumer gets."""
        topics = [{"name": topic, "partitions": [{"timestamp": -2}]}]
        offset = self.ask("LIST_OFFSETS", 7, replica_id=-1, topics=topics).topics[0].partitions[0].offset
        found = []
        while True:
            topics = [
                {"topic": topic, "partitions": [{"fetch_offset": offset, "partition_max_bytes": 1 << 22}]}
            ]
            answer = self.ask("FETCH", 12, topics=topics).responses[0].partitions[0]
            assert not answer.error_code, answer
            if not answer.records:
                return found
            found += [
                (header, iter_records(answer.records, at)) for at, header in iter_headers(answer.records)
            ]
            offset = found[-1][0].last_offset + 1

    def values(self, topic):
        return [
            one.value for header, records in self.batches(topic) if not header.is_control for one in records
        ]
