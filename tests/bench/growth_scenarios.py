"""The loads of `make bench SUITE=growth`. A scenario gets a `Run` with fresh nodes, and measures one row at a time.

Requests are encoded before a row begins. Responses are checked after it ends.

The targets are a stop in under 3 s and a start in under 2 s. Other clients should wait at most 50 ms, or 20 ms beside
pure CPU work.
"""

import contextlib
import socket
import statistics
import time

from tests.bench.bystander import TOPIC, Bystander
from tests.bench.compaction import SEGMENT_BYTES, batches
from tests.support.clients import wire
from tests.support.clients.large_requests import (
    PATIENCE_S,
    Request,
    _topics,
    fetch,
    list_offsets,
    produce,
)
from tests.support.processes.servers import HOST
from tests.support.waiting import wait_until

from odradek.storage.disk.os_disk import OsDisk
from odradek.storage.log.cleaner_checkpoint import read_cleaner_checkpoint

AFTERMATH_S = 0.5
"""A row also watches what the node does after the response, such as freeing memory."""
_TOPIC_RESOURCE = 2
_FETCHED_OFFSET_BYTES = 20


class Run:
    """Node 1 leads the partitions of `create`. `rows` has the figures by the words of their row and by column."""

    def __init__(self, cluster, scale):
        self.cluster, self.server, self._scale = cluster, cluster.nodes[1], scale
        self.rows = {}
        self.size = "one node" if len(cluster.nodes) == 1 else "three nodes"
        cluster.start()
        self.create(TOPIC, 1)

    def scaled(self, size):
        return max(1, round(size * self._scale))

    def create(self, name, partitions, configs=()):
        places = [{"partition_index": at, "broker_ids": list(self.cluster.nodes)} for at in range(partitions)]
        topic = {"name": name, "num_partitions": -1, "replication_factor": -1, "assignments": places}
        topic["configs"] = [{"name": key, "value": str(value)} for key, value in dict(configs).items()]
        self.ask(Request("CREATE_TOPICS", topics=[topic], timeout_ms=60_000))
        self.insist(list_offsets({name: range(partitions)}))

    def configure(self, topic, name, value):
        configs = [{"name": name, "value": value}]
        resource = {"resource_type": _TOPIC_RESOURCE, "resource_name": topic, "configs": configs}
        self.ask(Request("INCREMENTAL_ALTER_CONFIGS", resources=[resource]))

    def ask(self, request):
        return request.send(self.server).checked()

    def insist(self, request):
        wait_until(lambda: not request.send(self.server).errors(), PATIENCE_S, "a response without errors")

    @contextlib.contextmanager
    def row(self, words):
        figures = self.rows[words] = {}
        with Bystander(self.server) as others:
            began = time.monotonic()
            yield figures
            figures.setdefault("takes", time.monotonic() - began)
            time.sleep(AFTERMATH_S)
        figures["wait"] = max(others.api_versions_ms)
        figures["median"], figures["longest"] = statistics.median(others.produce_ms), max(others.produce_ms)
        figures["memory"] = round(max(others.resident_mb) - others.resident_mb[0])

    def measure(self, words, *requests):
        with self.row(words):
            for request in requests:
                request.send(self.server)
        return [request.checked() for request in requests][-1]

    def restart(self, words, topic):
        """The start lasts until the first partition of `topic` answers."""
        began = time.monotonic()
        self.server.stop(PATIENCE_S)
        self.rows[f"Clean stop with {words}"] = {"takes": time.monotonic() - began}
        for row in "Start after it", "Start after `kill -9`":
            self.server.kill()
            began = time.monotonic()
            self.server.start(PATIENCE_S)
            self.insist(list_offsets({topic: [0]}))
            self.rows[f"{row}, with {words}"] = {"takes": time.monotonic() - began}


def idle(run):
    with run.row(f"No load, {run.size}"):
        time.sleep(5)


def slow_consumers(run):
    run.create("t", 50)
    run.ask(produce("t", range(50), 1_000_000))
    count, request = run.scaled(30), fetch({"t": range(50)})
    with contextlib.ExitStack() as held:
        consumers = [held.enter_context(run.server.connect(PATIENCE_S)) for _ in range(count)]
        with run.row(f"{count} consumers ask for 50 MB each and do not read"):
            for consumer in consumers:
                consumer.send(request.frame)
            time.sleep(3)
        assert all(len(consumer.receive()) > 50_000_000 for consumer in consumers)


def connections(run):
    count, frame = run.scaled(1000), wire.request(wire.API_VERSIONS, 0, 0, b"")
    with contextlib.ExitStack() as held, run.row(f"{count:,} connections at once, until each has a response"):
        clients = [held.enter_context(socket.socket()) for _ in range(count)]
        for client in clients:
            client.setblocking(False)
            client.connect_ex((HOST, run.server.port))
        for client in clients:
            client.settimeout(PATIENCE_S)
            client.sendall(frame)
        assert all(client.recv(4096) for client in clients)


def large_records(run):
    total = run.scaled(10) * 50
    for size in 1, 50:
        run.create(f"t{size}", 1, {"max.message.bytes": 60_000_000})
        request = produce(f"t{size}", [0], size * 1_000_000)
        with run.row(f"Produce {total:,} MB in records of {size} MB"):
            for _ in range(total // size):
                run.ask(request)
    response = run.measure("Fetch a record of 50 MB", fetch({"t50": [0]}))
    assert len(response.responses[0].partitions[0].records) > 50_000_000


def retention(run):
    count = run.scaled(3000)
    run.create("t", 1, {"segment.ms": 1})
    with run.server.connect(PATIENCE_S) as connection:
        for at in range(count):
            wire.produce(
                connection, {"t": [0]}, wire.record_batch([b"v"], int(time.time() * 1000) - 2 * (count - at))
            )
    assert len(list(run.server.folder.glob("data/t-0/*.log"))) == count
    with run.row(f"Retention of {count:,} segments"):
        run.configure("t", "retention.ms", "1")
        wait_until(
            lambda: len(list((run.server.folder / "data/t-0").iterdir())) < 20, PATIENCE_S, "retention"
        )


def compaction(run):
    run.create("t", 1, {"segment.bytes": SEGMENT_BYTES})
    with run.server.connect(PATIENCE_S) as connection:
        for batch in batches(run.scaled(100) * 10**6, 100, 150, "none"):
            assert not wire.produce(connection, {"t": [0]}, bytes(batch))[0].error
    folder = run.server.folder / "data/t-0"
    end = max(int(path.stem) for path in folder.glob("*.log"))
    with run.row(f"Compaction of {run.scaled(100)} MB"):
        run.configure("t", "cleanup.policy", "compact")
        wait_until(
            lambda: read_cleaner_checkpoint(OsDisk(), str(folder)).first_dirty >= end,
            PATIENCE_S,
            "compaction",
        )


def first_records(run):
    count, is_alone = run.scaled(10), len(run.cluster.nodes) == 1
    for number in range(count):
        run.create(f"t{number}", 500)
    words = f"First records to {count * 500:,} partitions, 500 a request, {run.size}"
    run.measure(words, *(produce(f"t{number}", range(500), 100) for number in range(count)))
    if is_alone:
        run.restart(f"{count * 500:,} written partitions", "t0")


def returning_node(run):
    count = run.scaled(1000)
    run.create("t", 5)
    run.cluster.stop(3)
    request = produce("t", range(5), 1_000_000)
    for _ in range(count):
        run.ask(request)
    with run.row(f"A node returns after {count / 200:g} GB were written, until it is in sync"):
        run.cluster.start([3])
        run.cluster.await_in_sync({"t": 5}, 3, PATIENCE_S)


def many_topics(run):
    nodes, topics = len(run.cluster.nodes), {f"t{number}": range(5) for number in range(run.scaled(10_000))}
    new = [{"name": name, "num_partitions": 5, "replication_factor": nodes} for name in topics]
    creations = (
        Request("CREATE_TOPICS", topics=new[at : at + 1000], timeout_ms=60_000)
        for at in range(0, len(new), 1000)
    )
    run.measure(f"CreateTopics of {len(topics):,} topics, 1,000 a request, {run.size}", *creations)
    return topics


def large_cluster(run):
    topics, cluster = many_topics(run), run.cluster
    some = dict.fromkeys(list(topics)[::100], 5)
    with run.row(f"Clean stop of one of three nodes with {5 * len(topics):,} partitions"):
        cluster.stop(3)
    with run.row("Its start, until all nodes name it as a live broker") as figures:
        figures["takes"] = cluster.start([3])
        cluster.await_in_sync(some, 3, PATIENCE_S)


def everything(run):
    topics = many_topics(run)
    of_topics, of_partitions = f"of {len(topics):,} topics", f"of {5 * len(topics):,} partitions"
    assert len(run.measure(f"Metadata {of_topics}", Request("METADATA", topics=None)).topics) > len(topics)
    run.measure(f"ListOffsets {of_partitions}", list_offsets(topics))
    assert len(run.measure(f"First Fetch {of_partitions}", fetch(topics)).responses) == len(topics)
    run.measure(f"DescribeLogDirs {of_partitions}", Request("DESCRIBE_LOG_DIRS", topics=None))
    resources = [{"resource_type": _TOPIC_RESOURCE, "resource_name": name} for name in topics]
    run.measure(f"DescribeConfigs {of_topics}", Request("DESCRIBE_CONFIGS", resources=resources))

    groups, offsets = [f"g{number}" for number in range(20)], _topics(topics, committed_offset=7)
    count = len(groups) * 5 * len(topics)
    commits = [Request("OFFSET_COMMIT", group_id=group, topics=offsets) for group in groups]
    run.measure(f"Commit {count:,} offsets of 20 groups, with snapshots", *commits)
    assert len(list(run.server.folder.glob("data/*/snapshots/*.snap"))) > 1 or count < 1_000_000
    run.restart("these topics and offsets", "t0")
    probe = [{"name": "t0", "partition_indexes": [0]}]
    with run.row("Load the groups after that start"):
        run.insist(Request("OFFSET_FETCH", groups=[{"group_id": one, "topics": probe} for one in groups]))
    everyone = [{"group_id": one, "topics": None} for one in groups]
    request = Request("OFFSET_FETCH", groups=everyone)
    with run.row(f"OffsetFetch of {count:,} offsets"):
        request.send(run.server)
    # The decoder rejects a response with millions of elements.
    assert len(request.received) > _FETCHED_OFFSET_BYTES * count
    (found,) = run.ask(Request("OFFSET_FETCH", groups=everyone[-1:])).groups
    assert sum(at.committed_offset == 7 for topic in found.topics for at in topic.partitions) == 5 * len(
        topics
    )
    run.measure(
        f"DeleteTopics {of_topics}", Request("DELETE_TOPICS", topic_names=list(topics), timeout_ms=60_000)
    )


SCENARIOS = {
    "idle": (idle, 1, True),
    "slow-consumers": (slow_consumers, 1, True),
    "connections": (connections, 1, True),
    "large-records": (large_records, 1, True),
    "retention": (retention, 1, False),
    "compaction": (compaction, 1, False),
    "first-records": (first_records, 1, False),
    "everything": (everything, 1, False),
    "idle-3": (idle, 3, False),
    "first-records-3": (first_records, 3, False),
    "returning-node": (returning_node, 3, False),
    "large-cluster": (large_cluster, 3, False),
}
"""Function, nodes, and whether Apache Kafka runs it too."""
