"""`make bench-quotas`: how much a client that tries ten times its quota delays the requests of others."""

import argparse
import multiprocessing
import shutil
import statistics
import struct
import sys
import time
from contextlib import contextmanager
from typing import NamedTuple

from tests.bench import bystander, machine, report
from tests.bench.run import say
from tests.support.clients import wire
from tests.support.clients.quotas import set_quota
from tests.support.places import CACHE
from tests.support.processes.presets import create_topic
from tests.support.processes.servers import HOST, ApacheKafka, Odradek, Server

FOLDER = CACHE / "bench-quotas"
OFFENDER = "offender"
BATCH = wire.record_batch([bytes(1000)] * 16)
HEADER = ["Quota", "Broker", "Produce p99, ms", "ApiVersions p99, ms", "Offender, × quota"]
NOTE = " Latencies are those of other clients: alone → beside the offender."


class Offence(NamedTuple):
    """`frame` is sent `per_s` times a second if the broker lets it. A request uses `size` of the quota."""

    quota: str
    limit: float
    frame: bytes
    per_s: float
    size: float


def offences(server):
    """Makes the topics that they need."""
    written, read = create_topic(server), create_topic(server, 50)
    produce = wire.request(wire.PRODUCE, 3, 0, wire.produce_body({written: [0]}, BATCH, acks=1), OFFENDER)
    fetch = wire.request(wire.FETCH, 4, 0, wire.fetch_body(read, 0, 0), OFFENDER)
    partitions = wire.array([struct.pack(">iq", index, wire.LATEST) for index in range(50)])
    body = struct.pack(">ib", -1, 0) + wire.array([wire.string(read) + partitions])
    list_offsets = wire.request(wire.LIST_OFFSETS, 2, 0, body, OFFENDER)
    with server.connect() as connection:
        wire.create_topics(connection, {bystander.TOPIC: 1})
        for _ in range(64):
            wire.produce(connection, {read: [0]}, BATCH)
        for _ in range(2):  # the first pass warms a JVM up
            began = server.cpu_seconds()
            for _ in range(3000):
                connection.send(list_offsets)
                connection.receive()
        percent = 100 * (server.cpu_seconds() - began) / 3000
    return [
        Offence("producer_byte_rate", 1e6, produce, 1e7 / len(produce), len(produce)),
        Offence("consumer_byte_rate", 1e6, fetch, 1e7 / 2**20, 0),
        Offence("request_percentage", 2, list_offsets, 20 / percent, percent),
    ]


def _offend(port, offence, ready, used):
    """Ignores the throttle time, so that the broker has to enforce it."""
    connection, due = wire.Connection(HOST, port, 60), time.monotonic()
    ready.set()
    while True:
        connection.send(offence.frame)
        size = len(connection.receive())
        used.value += offence.size or size
        due += (1 if offence.size else size / 2**20) / offence.per_s
        due = max(due, time.monotonic() - 0.1)  # it does not make up for its pauses
        time.sleep(max(0, due - time.monotonic()))


@contextmanager
def offending(server, offence, rates):
    """Appends the rate that it achieved to `rates`, in multiples of the quota."""
    spawn = multiprocessing.get_context("spawn")
    ready, used = spawn.Event(), spawn.RawValue("d")
    process = spawn.Process(target=_offend, args=(server.port, offence, ready, used), daemon=True)
    process.start()
    assert ready.wait(30), "the offender did not connect"
    began = time.monotonic()
    yield
    assert process.is_alive(), "the offender failed"
    rates.append(used.value / (time.monotonic() - began) / offence.limit)
    process.kill()  # it may be in a long pause
    process.join()


def watch(server, seconds, samples):
    with bystander.Bystander(server) as others:
        time.sleep(seconds)
    samples.append(
        [statistics.quantiles(ms, n=100)[98] for ms in (others.produce_ms, others.api_versions_ms)]
    )


def measure(server, offence, options):
    """The cells of one row. In its first second the offender spends what it has saved, which counts in its rate."""
    alone, beside, rates = [], [], []
    set_quota(server, {"client-id": OFFENDER}, offence.quota, offence.limit)
    for _ in range(options.rounds):
        watch(server, options.seconds, alone)
        with offending(server, offence, rates):
            time.sleep(1)
            watch(server, options.seconds, beside)
    set_quota(server, {"client-id": OFFENDER}, offence.quota, None)
    cells = []
    for column in range(2):
        before, after = (statistics.median(one[column] for one in side) for side in (alone, beside))
        cells.append(f"{before:.2f} → {after:.2f} ({after / before - 1:+.0%})")
    return [*cells, f"{statistics.median(rates):.1f}"]


def main():
    parser = argparse.ArgumentParser(prog="make bench-quotas", description=__doc__)
    parser.add_argument(
        "--rounds", type=int, default=3, help="without and with the offender; the median is shown"
    )
    parser.add_argument("--seconds", type=float, default=2.5, help="of each half of a round")
    parser.add_argument("--no-kafka", action="store_true", help="leave Apache Kafka out")
    parser.add_argument("--write", action="store_true", help=f"put the table into {report.PAGE.name}")
    options, rows = parser.parse_args(), []
    for flavour in [Odradek()] if options.no_kafka else [Odradek(), ApacheKafka("1g")]:
        shutil.rmtree(FOLDER, ignore_errors=True)
        with Server(flavour, FOLDER) as server:
            server.start(120)
            for offence in offences(server):
                rows.append([f"`{offence.quota}`", flavour.name, *measure(server, offence, options)])
                say(f"{' | '.join(rows[-1])}\n")
    shutil.rmtree(FOLDER, ignore_errors=True)
    table = report.section(report.markdown_table(sorted(rows), HEADER), machine.facts(), options.rounds, NOTE)
    say(f"\n{table}")
    if options.write:
        report.write("bench-quotas", table)


if __name__ == "__main__":
    sys.exit(main())
