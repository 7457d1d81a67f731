"""`make bench-compare ARGS=PATH`: this checkout beside another one, which has its own `.venv`. About three minutes.

The two take turns, each time on fresh nodes and in the opposite order, so that a change in the machine's speed hits
both. The load generators are those of `make bench`, which are written in C and leave the cores to the nodes.
"""

import argparse
import os
import statistics
import sys
import tempfile
from pathlib import Path

from tests.bench.run import say
from tests.bench.tools import Tools
from tests.support.places import CACHE
from tests.support.processes.clusters import Cluster, OdradekFromFile

PARTITIONS = 6
CONNECTIONS = 50
RECORDS_PER_S = 1000


class Checkout(OdradekFromFile):
    def __init__(self, name, program):
        self.name = name
        self.program = program

    def command(self, folder, port, properties):
        return [str(self.program), *super().command(folder, port, properties)[1:]]


def leader_of_new_topic(cluster, topic, partitions):
    cluster.create_topic(topic, partitions, replication=len(cluster.nodes))
    cluster.await_in_sync({topic: partitions}, len(cluster.nodes))
    return cluster.nodes[cluster.leader_of(topic, 0)]


def measure(checkout, nodes, tools, seconds):
    """The figures of one run, by name."""
    os.sync()
    with tempfile.TemporaryDirectory(dir=CACHE) as folder, Cluster(checkout, Path(folder), nodes) as cluster:
        cluster.start()
        leader = leader_of_new_topic(cluster, "latency", 1)
        latency = tools.latency(leader, "latency", 0, RECORDS_PER_S, warmup=1, seconds=seconds)
        figures = {f"e2e p50 in ms, cluster of {nodes}": latency["end_to_end_ms"]["p50"]}
        if nodes == 1:
            for partitions in (PARTITIONS, 1):
                topic = f"requests-{partitions}"
                leader = leader_of_new_topic(cluster, topic, partitions)
                found = tools.requests(leader, topic, partitions, CONNECTIONS, warmup=1, seconds=seconds)
                figures[f"requests/s, {CONNECTIONS} connections, partitions: {partitions}"] = found[
                    "requests_per_s"
                ]
        return figures


def main():
    parser = argparse.ArgumentParser(description="Measure this checkout beside another.")
    parser.add_argument("other", type=Path, help="a checkout with a .venv")
    parser.add_argument("--rounds", type=int, default=4, help="the median of the rounds is shown")
    parser.add_argument("--seconds", type=float, default=3, help="of each measurement")
    options = parser.parse_args()
    other = Checkout("other", options.other.resolve() / ".venv/bin/odradek")
    this = Checkout("this", Path(sys.executable).parent / "odradek")
    if not other.program.exists():
        sys.exit(f"{other.program} does not exist: install that checkout first")
    tools = Tools(CACHE / "bench-compare")
    samples = {}
    for number in range(options.rounds):
        for nodes in (1, 3):
            for checkout in (this, other) if number % 2 else (other, this):
                for name, value in measure(checkout, nodes, tools, options.seconds).items():
                    say(f"round {number + 1}, {checkout.name}: {name}: {value:g}\n")
                    samples.setdefault(name, {other: [], this: []})[checkout].append(value)
    say(f"\n{'':44}{'other':>10}{'this':>10}{'ratio':>8}\n")
    for name, values in samples.items():
        theirs, ours = statistics.median(values[other]), statistics.median(values[this])
        say(f"{name:44}{theirs:>10.5g}{ours:>10.5g}{ours / theirs:>8.2f}\n")


if __name__ == "__main__":
    main()
