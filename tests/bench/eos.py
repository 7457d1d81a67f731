"""`make bench-eos`: transactions on Odradek beside Apache Kafka, alternating, on one node and on three.

Decides: loads, order of the runs, the rows. Does not decide: how a client runs transactions (`eos_load.py`,
`TransactionLoad.java`). Invariants: one cluster runs at a time; each run has a fresh folder on the disk of the
repository, removed and synced afterwards.
"""

from __future__ import annotations

import argparse
import itertools
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Sequence

from tests.bench import machine, report
from tests.bench.run import Samples, say
from tests.bench.scenarios import PARTITIONS, TOPIC
from tests.bench.tools import ToolFailed, transactions
from tests.support.clients import wire
from tests.support.places import CACHE
from tests.support.processes.clusters import Cluster, OdradekFromFile, until
from tests.support.processes.servers import ApacheKafka, ServerFailed

from odradek.jepsen.db.kafka_jars import JarsMissing, kafka_classpath

FOLDER = CACHE / "bench-eos"
NODES = {1: "One node", 3: "Three nodes"}
CLIENTS = {"java": "Java (V2)", "librdkafka": "librdkafka (V1)"}
SIZES = (10, 1000)
METRICS = {
    f"{nodes}_{client}_{size}{ending}": metric
    for nodes, client, size in itertools.product(NODES, CLIENTS, SIZES)
    for ending, metric in {
        "": report.Metric(f"{NODES[nodes]}, {CLIENTS[client]}, {size:,} records", "records/s", True, "ahead"),
        "_p50": report.Metric("Commit, p50", "ms"),
        "_p99": report.Metric("Commit, p99", "ms", aim="lower"),
    }.items()
}


def arguments(argv: Sequence[str] | None = None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.eos", description="Transactions beside Apache Kafka."
    )
    parser.add_argument("--rounds", type=int, default=2, help="rounds; the median is shown")
    parser.add_argument("--nodes", type=int, choices=NODES, help="only the cluster of this size")
    parser.add_argument(
        "--warmup", type=float, default=24, help="seconds of load before the first measurement"
    )
    parser.add_argument("--seconds", type=float, default=5, help="length of a measurement")
    parser.add_argument("--no-kafka", action="store_true", help="measure Odradek alone")
    parser.add_argument("--no-odradek", action="store_true", help="measure Apache Kafka alone")
    parser.add_argument("--no-touch", action="store_true", help="do not touch the free memory first")
    parser.add_argument("--write", action="store_true", help=f"put the table into {report.PAGE.name}")
    for server in ("kafka", "odradek"):
        parser.add_argument(
            f"--{server}-set",
            action="append",
            default=[],
            metavar="NAME=VALUE",
            help=f"property for {server}",
        )
    return parser.parse_args(argv)


def written(cluster: Cluster) -> int:
    """The sum of the end offsets of the topic."""
    total = 0
    for partition in range(PARTITIONS):
        with cluster.nodes[cluster.leader_of(TOPIC, partition)].connect() as connection:
            total += wire.list_offsets(connection, {TOPIC: [partition]})[0].offset
    return total


def load(cluster: Cluster, options: argparse.Namespace) -> dict[str, float]:
    """Each client warms up with both sizes, then measures them. The second one finds a server that is warm."""
    nodes = len(cluster.nodes)
    cluster.start()
    cluster.create_topic(TOPIC, PARTITIONS, nodes)
    cluster.await_in_sync({TOPIC: PARTITIONS}, nodes)
    values: dict[str, float] = {}
    offsets = 0
    for client, warmup in zip(CLIENTS, (options.warmup, options.warmup / 6)):
        # Both sizes twice: the JVM compiles again when a load takes other branches.
        passes = [(size, warmup / 4) for size in SIZES * 2] + [(size, options.seconds) for size in SIZES]
        results = transactions(client, cluster, TOPIC, PARTITIONS, passes)
        for (size, _), (seconds, commits) in zip(passes, results, strict=True):
            offsets += len(commits) * (size + PARTITIONS)  # a marker in each partition
            name = f"{nodes}_{client}_{size}"
            values[name] = len(commits) * size / seconds  # the last pass of a size stays
            for percent in (50, 99):
                values[f"{name}_p{percent}"] = sorted(commits)[len(commits) * percent // 100]
    until(
        lambda: written(cluster) == offsets, 30, lambda: f"{offsets} records and markers: {written(cluster)}"
    )
    return values


def run_once(server: str, nodes: int, options: argparse.Namespace) -> dict[str, float]:
    """On a fresh cluster; the folder is gone and the disk quiet when this returns."""
    kafka = ApacheKafka("1g" if nodes == 1 else "512m", alone=nodes == 1)
    properties = dict(item.split("=", 1) for item in getattr(options, f"{server}_set"))
    folder = FOLDER / "run"
    shutil.rmtree(folder, ignore_errors=True)
    os.sync()
    try:
        with Cluster(kafka if server == "kafka" else OdradekFromFile(), folder, nodes, properties) as cluster:
            return load(cluster, options)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
        os.sync()


def measure(options: argparse.Namespace) -> tuple[Samples, list[str]]:
    """All rounds; the samples, and a line for every run that failed."""
    servers = [server for server in ("kafka", "odradek") if not getattr(options, f"no_{server}")]
    samples: Samples = {server: {} for server in servers}
    failures = []
    for nodes, number in itertools.product(
        [options.nodes] if options.nodes else NODES, range(options.rounds)
    ):
        for server in servers if number % 2 == 0 else servers[::-1]:
            run = f"{NODES[nodes].lower()}, round {number + 1}, {server}: "
            say(run)
            try:
                values = run_once(server, nodes, options)
            except (
                ToolFailed,
                ServerFailed,
                AssertionError,
                OSError,
                wire.Closed,
                subprocess.TimeoutExpired,
            ) as error:
                failures.append(f"{run}{error}")
                say(f"FAILED: {error}\n")
                continue
            for name, value in values.items():
                samples[server].setdefault(name, []).append(value)
            say(", ".join(f"{name} {report.figure(value)}" for name, value in values.items()) + "\n")
    return samples, failures


def main(argv: Sequence[str] | None = None) -> int:
    options = arguments(argv)
    FOLDER.mkdir(parents=True, exist_ok=True)
    try:
        kafka_classpath()
    except JarsMissing as error:
        say(f"cannot measure: {error}\n")
        return 2
    facts = machine.facts()
    for name, value in facts.items():
        say(f"{name}: {value}\n")
    if not options.no_touch:
        say(f"touched {machine.touch_memory() / (1 << 30):.1f} GiB of memory\n")
    samples, failures = measure(options)
    (FOLDER / "results.json").write_text(json.dumps({"facts": facts, "samples": samples}, indent=1) + "\n")
    lines = report.rows(samples, metrics=METRICS)
    say("\n" + report.text_table(lines))
    if options.write:
        report.write("bench-eos", report.section(report.markdown_table(lines), facts, options.rounds))
    for failure in failures:
        say(f"FAILED: {failure}\n")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
