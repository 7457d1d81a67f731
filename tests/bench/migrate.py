"""`make bench SUITE=migrate`: `odradek migrate` and MirrorMaker 2 take turns to copy one Kafka into Odradek."""

import argparse
import contextlib
import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path
from statistics import median

from tests.bench import machine, report
from tests.bench.report import say
from tests.bench.stage import PATIENCE_S, Stage
from tests.support.clients import wire
from tests.support.clients.large_requests import Request
from tests.support.places import CACHE
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.programs import Program, wait_for
from tests.support.processes.servers import HOST, ApacheKafka, free_port
from tests.support.waiting import wait_until

from odradek.jepsen.db.kafka_jars import maven_jars
from odradek.storage.disk.descriptors import raise_limit

FOLDER = CACHE / "bench-migrate"
LOADS = "few", "finish", "many"
TOTAL_BYTES, RECORD_BYTES, BATCH_RECORDS, GROUPS = 10**9, 1024, 15, 20
MIRROR_VERSION = "3.9.1"
_MIRROR_SETTINGS = {
    "clusters": "from,to",
    "from->to.enabled": "true",
    "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
    "heartbeats.topic.replication.factor": 1,
    "tasks.max": os.cpu_count(),
    "from.consumer.max.poll.records": 5000,
    "from.consumer.receive.buffer.bytes": -1,
    "from->to.producer.override.send.buffer.bytes": -1,
    "from->to.producer.override.batch.size": 256 << 10,
    "from->to.producer.override.max.request.size": 8 << 20,
    "from->to.producer.override.buffer.memory": 128 << 20,
    "from->to.producer.override.linger.ms": 10,
    "from->to.producer.override.enable.idempotence": "true",
    "from->to.producer.override.max.in.flight.requests.per.connection": 5,
    **{f"{name}.storage.replication.factor": 1 for name in ("config", "offset", "status")},
    **{f"emit.{name}.enabled": "false" for name in ("heartbeats", "checkpoints", "offset-syncs")},
    **{f"sync.topic.{name}.enabled": "false" for name in ("acls", "configs")},
}


class Topic:
    """A new topic of the source with about `size` bytes. Each partition ends at the offset `end`."""

    def __init__(self, source, partitions, size):
        self.source, self.name, self.partitions = (
            source.server,
            source.new_topic(partitions),
            range(partitions),
        )
        batches = max(1, round(size / partitions / BATCH_RECORDS / RECORD_BYTES))
        self.end = batches * BATCH_RECORDS
        self.records = self.end * partitions
        values, now_ms = [os.urandom(RECORD_BYTES) for _ in range(BATCH_RECORDS)], int(time.time() * 1000)
        with self.source.connect(PATIENCE_S) as connection:
            for sequence in range(0, self.end, BATCH_RECORDS):
                # With a producer id, as Java's producer writes by default. The copy must change it in each batch.
                batch = wire.record_batch(values, now_ms, wire.ProducerState(0, 0, sequence))
                for first in self.partitions[::250]:
                    wire.produce(connection, {self.name: self.partitions[first : first + 250]}, batch)
        source.expect_records(self.name, self.records)


@contextlib.contextmanager
def new_target(topic):
    """An empty node, which must have all records of the topic in the end."""
    properties = {"odradek.grpc.listener": f"{HOST}:{free_port()}", "group.initial.rebalance.delay.ms": "0"}
    with Cluster(OdradekFromFile(), FOLDER / "target", 1, properties) as cluster:
        cluster.start()
        os.sync()
        yield (target := Stage(cluster, 1))
        target.expect_records(topic.name, topic.records)
    shutil.rmtree(cluster.folder)


def peak_mb(pid):
    """The largest resident set so far, or 0 after the end. `ru_maxrss` would begin at that of this process."""
    found = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(found[1]) * 1024 / 1e6 if found else 0


def migrate(topic, target, *step):
    """Returns the seconds and the memory of the command."""
    command = [Path(sys.executable).parent / "odradek", "migrate", *step, topic.source.bootstrap]
    command += ["--topic", topic.name, "-s", target.server.properties["odradek.grpc.listener"]]
    log, began, peak = FOLDER / "migrate.log", time.monotonic(), 0
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        while process.poll() is None and time.monotonic() < began + PATIENCE_S:
            peak = max(peak, peak_mb(process.pid))
            time.sleep(0.02)
        process.kill()
    assert process.returncode == 0, log.read_text()
    return time.monotonic() - began, peak


def copy_turn(topic, target):
    seconds, peak = migrate(topic, target, "copy", "--once")
    migrate(topic, target, "finish")
    return topic.records * RECORD_BYTES / 1e6 / seconds, peak, seconds


def mirror_turn(topic, target):
    """Runs MirrorMaker in a new JVM, without heartbeats, checkpoints or offset syncs. Its topic exists already."""
    artifacts = ["org.apache.kafka:connect-mirror", "org.slf4j:slf4j-simple:1.7.36"]
    jars = maven_jars("mirror-maker", MIRROR_VERSION, artifacts)
    settings = _MIRROR_SETTINGS | {
        "from.bootstrap.servers": topic.source.bootstrap,
        "to.bootstrap.servers": target.server.bootstrap,
        "from->to.topics": topic.name,
    }
    (file := FOLDER / "mirror.properties").write_text(
        "".join(f"{name}={value}\n" for name, value in settings.items())
    )
    command = [
        "java",
        "-Xms1g",
        "-Xmx2g",
        "-XX:+UseParallelGC",
        "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
    ]
    command += ["-cp", f"{jars}/*", "org.apache.kafka.connect.mirror.MirrorMaker", str(file)]
    target.cluster.create_topic(topic.name, len(topic.partitions), 1)
    left = list(topic.partitions)

    def is_done():
        """Asks for few partitions at a time, so that the polling takes no CPU time from the copy."""
        while left and all(
            one.offset >= topic.end for one in wire.list_offsets(connection, {topic.name: left[:50]})
        ):
            del left[:50]
        return not left

    with Program(command, FOLDER / "mirror.log") as mirror, target.server.connect(PATIENCE_S) as connection:
        started = time.monotonic()
        mirror.start()
        wait_for(lambda: target.records_in(topic.name) > topic.records / 10, "the first tenth", mirror)
        rest, began = topic.records - target.records_in(topic.name), time.monotonic()
        wait_for(is_done, "all records", mirror)
        ended = time.monotonic()
        return rest * RECORD_BYTES / 1e6 / (ended - began), peak_mb(mirror.pid), ended - started


def commit_offsets(topic):
    offsets = [{"partition_index": index, "committed_offset": 1} for index in topic.partitions]
    with topic.source.connect(PATIENCE_S) as connection:
        wait_until(lambda: wire.coordinator(connection, "group-0") > 0, PATIENCE_S)
    for number in range(GROUPS):
        commit = Request(
            "OFFSET_COMMIT", group_id=f"group-{number}", topics=[{"name": topic.name, "partitions": offsets}]
        )
        wait_until(lambda commit=commit: not commit.send(topic.source).errors(), PATIENCE_S)


def finish_turn(topic, target):
    """Times `migrate finish` after a copy of 1,000 partitions, in each of which 20 groups have an offset."""
    migrate(topic, target, "copy", "--once")
    values = migrate(topic, target, "finish")
    asked = [{"group_id": f"group-{number}", "topics": None} for number in range(GROUPS)]
    for group in target.ask("OFFSET_FETCH", groups=asked).groups:
        assert [one.committed_offset for one in group.topics[0].partitions] == [1] * len(topic.partitions)
    return values


def measure(source, load, rounds):
    """Returns the rows of the load."""
    if load == "finish":
        commit_offsets(topic := Topic(source, source.scaled(1000), 0))
        words, unit, samples = f"Finish with {GROUPS} groups", "s", {finish_turn: []}
    else:
        topic = Topic(source, 6 if load == "few" else source.scaled(5000), source.scaled(TOTAL_BYTES))
        words, unit, samples = "Copy", "MB/s", {copy_turn: [], mirror_turn: []}
        with new_target(topic) as target:
            copy_turn(topic, target)  # warms Kafka's JVM up
    for number in range(rounds):
        for turn in list(samples)[:: -1 if number % 2 else 1]:
            with new_target(topic) as target:
                samples[turn].append(values := turn(topic, target))
            say(f"{load}, round {number + 1}, {turn.__name__}: {'; '.join(map(report.figure, values))}\n")
    lines = (f"{words}, {len(topic.partitions):,} partitions", unit, median), ("Peak memory", "MB", max)
    if load != "finish":
        lines += (("From its start to the last record", "s", median),)
    return [
        [*line, *(report.figure(summary(one[index] for one in turns)) for turns in samples.values()), ""]
        for index, (*line, summary) in enumerate(lines)
    ]


def main():
    parser = argparse.ArgumentParser(prog="make bench SUITE=migrate", description=__doc__)
    parser.add_argument("--only", default=",".join(LOADS), metavar="LOAD,...", help="some of: %(default)s")
    parser.add_argument("--scale", type=float, default=1, help="a factor for the sizes")
    parser.add_argument("--rounds", type=int, default=3, help="the median is shown; default: %(default)s")
    options = parser.parse_args()
    if unknown := set(options.only.split(",")) - set(LOADS):
        parser.error(f"no load is named {min(unknown)}. There are: {', '.join(LOADS)}")
    is_for_page = (
        options.only == ",".join(LOADS) and options.scale == 1 and options.rounds >= report.FEWEST_ROUNDS
    )
    if is_for_page:
        machine.refuse_without_pgo()
    raise_limit()
    say(f"Load average {os.getloadavg()[0]:.2f}, Odradek on {machine.PYTHON}, {machine.CORE}\n")
    machine.touch_memory(0.6 * min(options.scale, 1))
    shutil.rmtree(FOLDER, ignore_errors=True)
    try:
        with Cluster(ApacheKafka("1g"), FOLDER / "source", 1) as kafka:
            kafka.start()
            source = Stage(kafka, options.scale)
            rows = [row for load in options.only.split(",") for row in measure(source, load, options.rounds)]
    finally:
        shutil.rmtree(FOLDER, ignore_errors=True)
    table = report.table(
        ["What", "unit", "odradek migrate", f"MirrorMaker {MIRROR_VERSION}"], rows, aligned=False
    )
    say(f"\n{table}")
    if is_for_page:
        report.write_tables("migrate", machine.own_facts(), options.rounds, table)
