"""One side of a comparison: a node, and whether Odradek's own client or its peer works on it."""

import ctypes
import itertools
import pickle
import resource
import subprocess
import time
from collections import Counter

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from tests.bench.stage import PATIENCE_S, Stage
from tests.support.places import ROOT

PARTITIONS = 3
_numbers = itertools.count()


def _children_cpu_s():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def expect_same(found, expected):
    """Fails unless both have the same items equally often. Their order may differ, as it does between partitions."""
    found, expected = Counter(found), Counter(expected)
    if found != expected:
        missing, surplus = (
            list((one - other).elements()) for one, other in [(expected, found), (found, expected)]
        )
        raise AssertionError(
            f"{len(missing)} are missing, such as {missing[:1]!r:.500}."
            f" {len(surplus)} are wrong or repeated, such as {surplus[:1]!r:.500}"
        )


class Side(Stage):
    """The sides of Odradek and of a peer that is a client share one node."""

    def __init__(self, stage, is_peer):
        super().__init__(stage.cluster, stage.scale)
        self.is_peer = is_peer
        self.folder = stage.cluster.folder

    @property
    def python(self):
        """That of the checkout whose node this is."""
        return self.odradek.with_name("python")

    @property
    def odradek(self):
        return self.cluster.flavour.program

    @property
    def grpc_address(self):
        return self.server.properties["odradek.grpc.listener"]

    @property
    def http_address(self):
        return self.server.properties["odradek.http.listener"]

    def new_name(self):
        return f"bench-{next(_numbers)}"

    def topic_with(self, records):
        """A new topic with these keys and values. It stays, because a deletion would add to the node's next figure."""
        topic = self.new_name()
        self.cluster.create_topic(topic, PARTITIONS, 1)
        self.fill(topic, records)
        return topic

    def fill(self, topic, records):
        if records:
            settings = {"queue.buffering.max.messages": 0, "batch.size": 65536}
            producer = Producer({"bootstrap.servers": self.server.bootstrap, **settings})
            for key, value in records:
                producer.produce(topic, value, key)
            producer.flush(PATIENCE_S)
        self.expect_records(topic, len(records))

    def stored(self, topic):
        """The key and the value of each record, as librdkafka reads them."""
        count, found = self.records_in(topic), []
        settings = {"group.id": "unused", "fetch.wait.max.ms": 10, "fetch.queue.backoff.ms": 10}
        with Consumer({"bootstrap.servers": self.server.bootstrap, **settings}) as consumer:
            consumer.assign([TopicPartition(topic, at, OFFSET_BEGINNING) for at in range(PARTITIONS)])
            while len(found) < count:
                messages = consumer.consume(min(count - len(found), 10_000), PATIENCE_S)
                assert messages, f"{topic} has {count} records, but only {len(found)} arrived"
                found += [(message.key(), message.value()) for message in messages]
        return found

    def file_with(self, content, name="input"):
        (path := self.folder / name).write_bytes(content)
        return path

    def run(self, *command):
        """Runs a program to its end. Returns its CPU seconds, which include its start, and its output."""
        words, output = list(map(str, command)), self.folder / "output"
        with output.open("wb") as file:
            before_s = _children_cpu_s()
            done = subprocess.run(
                words,
                cwd=ROOT,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=subprocess.PIPE,
                timeout=2 * PATIENCE_S,
            )
            cpu_s = _children_cpu_s() - before_s
        assert done.returncode == 0, f"{' '.join(words)} ended with {done.returncode}: {done.stderr.decode()}"
        return cpu_s, output.read_bytes()

    def call(self, function, **arguments):
        """Calls a function of `own_programs` or `peer_programs` in a new process, and returns its result."""
        module, address = "own_programs", self.grpc_address
        if self.is_peer:
            module, address = "peer_programs", self.server.bootstrap
        job = self.file_with(pickle.dumps((function, address, arguments)))
        return pickle.loads(self.run(self.python, "-m", f"tests.bench.interfaces.{module}", job)[1])

    def node_cpu_s(self):
        """The CPU time of the node so far. `cpu_seconds` counts in ticks, which are too coarse for a small load."""
        clock = ctypes.c_int()
        error = ctypes.CDLL(None).clock_getcpuclockid(self.server.pid, ctypes.byref(clock))
        assert not error, f"the node has no clock: error {error}"
        return time.clock_gettime(clock.value)
