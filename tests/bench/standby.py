"""`make bench SUITE=standby`: backups of a busy node go to MinIO, a standby follows them, and is then promoted."""

import argparse
import contextlib
import math
import os
import shutil
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
from tests.bench import machine, report
from tests.bench.migrate import peak_mb
from tests.bench.report import say
from tests.bench.stage import PATIENCE_S
from tests.support.clients import wire
from tests.support.places import CACHE
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.minio import s3_server
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

from odradek.client import sync
from odradek.v1.backup_service_pb2 import GetSnapshotRequest
from odradek.v1.backup_service_pb2_grpc import BackupServiceStub

FOLDER = CACHE / "bench-standby"
LOCATION = "s3://backups/first-site"
QUEUE = "jobs"
PARTITIONS = {"events": range(80), QUEUE: range(20)}
RECORD_BYTES = 1024
FILLING_RECORDS = 100
BUSY_RECORDS = 10
GIGABYTES = "1,10"
INTERVAL_S = 30
MEASURED_INTERVALS = 6
COPY_PATIENCE_S = 1800


class Site:
    """One node."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.server = cluster.nodes[1]
        self.grpc = self.server.properties["odradek.grpc.listener"]

    def lowest_end(self):
        """The least end offset of any partition. Kafka's clients do not see the topics of a standby."""
        with grpc.insecure_channel(self.grpc) as channel:
            request = GetSnapshotRequest(allow_offline=True)
            topics = BackupServiceStub(channel).GetSnapshot(request, timeout=PATIENCE_S).snapshot.topics
        ends = [
            one.high_watermark for topic in topics if topic.name in PARTITIONS for one in topic.partitions
        ]
        return min(ends) if len(ends) == sum(map(len, PARTITIONS.values())) else 0


@contextlib.contextmanager
def new_site(name):
    properties = {"odradek.grpc.listener": f"{HOST}:{free_port()}"}
    with Cluster(OdradekFromFile(), FOLDER / name, 1, properties) as cluster:
        cluster.start()
        yield Site(cluster)
    shutil.rmtree(cluster.folder)


class Writer:
    """Adds the same number of records to each partition, and notes when each end offset was acknowledged."""

    def __init__(self, site):
        self._site = site
        self._end = 0
        self.acknowledged = []

    def add(self, count):
        with self._site.server.connect(PATIENCE_S) as connection:
            for topic, partitions in PARTITIONS.items():
                for index in partitions:  # equal partitions would share their files in the backup
                    values = [os.urandom(RECORD_BYTES) for _ in range(count)]
                    batch = wire.record_batch(values, state=wire.ProducerState(0, 0, self._end))
                    (answer,) = wire.produce(connection, {topic: [index]}, batch)
                    assert not answer.error, answer
        self._end += count
        self.acknowledged.append((self._end, time.monotonic()))

    def fill(self, size_bytes):
        round_bytes = FILLING_RECORDS * RECORD_BYTES * sum(map(len, PARTITIONS.values()))
        for _ in range(math.ceil(size_bytes / round_bytes)):
            self.add(FILLING_RECORDS)

    @contextlib.contextmanager
    def busy(self):
        def write():
            due_s = time.monotonic()
            while not is_over.wait(due_s - time.monotonic()):
                self.add(BUSY_RECORDS)
                due_s += 1

        is_over = threading.Event()
        with ThreadPoolExecutor() as pool:
            writing = pool.submit(write)
            try:
                yield
            finally:
                is_over.set()
                writing.result()

    def lag_s(self, standby):
        """The age of the oldest acknowledged record that the standby lacks."""
        end = standby.lowest_end()
        now_s = time.monotonic()
        return next((now_s - then_s for offset, then_s in self.acknowledged if offset > end), 0)


class Command:
    """The `odradek` command as a process, which is ended at the end of the block."""

    def __init__(self, site, keys, *words):
        self._log = FOLDER / f"{words[0]}-{words[1]}.log"
        program = Path(sys.executable).parent / "odradek"
        with self._log.open("w") as output:
            self._process = subprocess.Popen(
                [program, *words, LOCATION, "-s", site.grpc],
                env=os.environ | keys,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._process.kill()
        self._process.wait()

    def check_running(self):
        assert self._process.poll() is None, self._log.read_text()

    def peak_mb(self):
        self.check_running()
        return peak_mb(self._process.pid)

    def finish(self):
        """Waits for the command's end, and returns its peak memory."""
        peak = 0
        give_up_s = time.monotonic() + COPY_PATIENCE_S
        while self._process.poll() is None and time.monotonic() < give_up_s:
            peak = max(peak, peak_mb(self._process.pid))
            time.sleep(0.02)
        assert self._process.returncode == 0, self._log.read_text()
        return peak


def follow_busy_site(first, second, keys, size_bytes, interval_s):
    """Runs both services until the first site is killed. Returns the figures, and an offset that the standby has."""
    first.cluster.create_topic("events", len(PARTITIONS["events"]), 1)
    with sync.Admin(first.grpc) as admin:
        admin.create_queue(QUEUE, partition_count=len(PARTITIONS[QUEUE]))
    writer = Writer(first)
    writer.fill(size_bytes)
    filled_end, _ = writer.acknowledged[-1]
    began_s = time.monotonic()
    with (
        Command(first, keys, "backup", "create", "--every", f"{interval_s}s") as backups,
        Command(second, keys, "standby", "follow") as follower,
    ):

        def lag_s():
            time.sleep(1)
            backups.check_running()
            follower.check_running()
            return writer.lag_s(second)

        def has_caught_up():
            return lag_s() < interval_s and second.lowest_end() >= filled_end

        with writer.busy():
            wait_until(has_caught_up, COPY_PATIENCE_S, "a standby that has caught up")
            caught_up_s = time.monotonic()
            lags = []
            while time.monotonic() < caught_up_s + MEASURED_INTERVALS * interval_s:
                lags.append(lag_s())
        figures = {
            ("From the start of both commands until the standby has caught up", "s"): caught_up_s - began_s,
            ("The standby's greatest lag afterwards", "s"): max(lags),
            ("Peak memory of `backup create --every`", "MB"): backups.peak_mb(),
            ("Peak memory of `standby follow`", "MB"): follower.peak_mb(),
        }
        first.server.kill()
        return figures | opening(second, keys, "standby", "promote")


def opening(site, keys, *words):
    """Times a command that opens the topics, until applications can use them."""
    least_end = site.lowest_end()
    began_s = time.monotonic()
    with Command(site, keys, *words) as command:
        peak = command.finish()
    with site.server.connect(PATIENCE_S) as connection:
        answers = wire.produce(connection, PARTITIONS, wire.record_batch([b"after"]))
    assert all(not one.error and one.offset >= max(1, least_end) for one in answers), answers
    with sync.QueueConsumer(site.grpc, QUEUE) as worker:
        assert worker.receive(PATIENCE_S * 1000) is not None
    name = " ".join(words)
    return {(f"`{name}`", "s"): time.monotonic() - began_s, (f"Peak memory of `{name}`", "MB"): peak}


def measure(size_bytes, interval_s):
    """Returns the figures of one run, by their words and unit."""
    shutil.rmtree(FOLDER, ignore_errors=True)
    try:
        with s3_server(FOLDER / "minio") as keys:
            with new_site("first") as first, new_site("second") as second:
                figures = follow_busy_site(first, second, keys, size_bytes, interval_s)
            with new_site("third") as third:
                return figures | opening(third, keys, "backup", "restore")
    finally:
        shutil.rmtree(FOLDER, ignore_errors=True)


def main():
    parser = argparse.ArgumentParser(prog="make bench SUITE=standby", description=__doc__)
    parser.add_argument("--gigabytes", default=GIGABYTES, metavar="N,...", help="default: %(default)s")
    parser.add_argument(
        "--every", type=int, default=INTERVAL_S, metavar="SECONDS", help="default: %(default)s"
    )
    options = parser.parse_args()
    is_for_page = options.gigabytes == GIGABYTES and options.every == INTERVAL_S
    if is_for_page:
        machine.refuse_without_pgo()
    say(f"Load average {os.getloadavg()[0]:.2f}, Odradek on {machine.PYTHON}, {machine.CORE}\n")
    runs = {}
    for size in options.gigabytes.split(","):
        figures = measure(float(size) * 10**9, options.every)
        runs[f"{size} GB"] = figures
        say(f"{size} GB: {'; '.join(map(report.figure, figures.values()))}\n")
    rows = [[*line, *(report.figure(one[line]) for one in runs.values())] for line in figures]
    table = report.table(["What", "unit", *runs], rows, aligned=False)
    say(f"\n{table}")
    if is_for_page:
        report.write_tables("standby", machine.own_facts(), 1, table)
