"""`make bench SUITE=machines`: the gap in acknowledged writes when a machine vanishes, or a link is cut.

Odradek, Kafka and RabbitMQ take turns. In a turn, one cluster of three hosts goes through all faults, each with a new
topic or queue. After a fault the cluster is mended, and must have every write that it has acknowledged.
"""

import argparse
import contextlib
import os
import shutil
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from statistics import median
from typing import NamedTuple

from tests.bench import machine, report
from tests.bench.definitions import KAFKA, ODRADEK, RABBITMQ
from tests.bench.host_writers import HostWriter, QueueWriter, TopicWriter
from tests.bench.hosts import Hosts, RabbitHosts, own_network
from tests.bench.report import say
from tests.bench.stage import PATIENCE_S
from tests.support.places import CACHE
from tests.support.processes.clusters import OdradekFromFile
from tests.support.processes.rabbitmq import RabbitMq, ToolMissing
from tests.support.processes.servers import ApacheKafka, Flavour
from tests.support.waiting import wait_until

from odradek.jepsen.db.kafka_jars import JarsMissing

FOLDER = CACHE / "bench" / "machines"


class System(NamedTuple):
    column: str
    flavour: Callable[[], Flavour]
    hosts: type[Hosts]
    writers: list[type[HostWriter]]


class Fault(NamedTuple):
    """It hits the leader of the data, and lasts for `shortest_s`, and then until writes are steady again."""

    words: str
    shortest_s: float
    hits_controller: bool = False
    is_link: bool = False


SYSTEMS = {
    "odradek": System(ODRADEK, OdradekFromFile, Hosts, [TopicWriter, QueueWriter]),
    "kafka": System(KAFKA, lambda: ApacheKafka(alone=False), Hosts, [TopicWriter]),
    "rabbitmq": System(
        RABBITMQ, lambda: RabbitMq(settings=["loopback_users = none"]), RabbitHosts, [QueueWriter]
    ),
}
FAULTS = {
    "leader": Fault("a leader's machine vanishes", 5),
    "controller": Fault("the active controller's machine vanishes", 5, hits_controller=True),
    "link": Fault("the link between a leader and a follower is cut", 30, is_link=True),
}

Samples = dict[str, dict[str, list[float]]]
"""The gap of each round, by row and column."""


def _row(writer: type[HostWriter], fault: Fault) -> str:
    return f"{writer.protocol}: {fault.words}"


def _gaps(system: System, hosts: Hosts, name: str) -> list[float]:
    """Causes the fault of that name, and returns the gap of each of the system's writers."""
    fault = FAULTS[name]
    controller = hosts.controller()
    others = [node for node in hosts.nodes if node != controller]
    leader = controller if fault.hits_controller else others[0]
    with contextlib.ExitStack() as stack:
        writers = [stack.enter_context(kind(hosts, name, leader)) for kind in system.writers]

        def await_steady() -> None:
            wait_until(lambda: all(writer.is_steady() for writer in writers), PATIENCE_S, "steady writes")

        await_steady()
        assert hosts.controller() == controller, "the active controller has changed without a fault"
        began = time.monotonic()
        if fault.is_link:
            hosts.cut(*others)
        else:
            hosts.vanish(leader)
        time.sleep(fault.shortest_s)
        await_steady()
        gaps = [writer.gap_since(began) for writer in writers]
    hosts.mend()
    for writer in writers:
        writer.expect_nothing_lost()
    return gaps


def _turn(system: System, faults: list[str]) -> Iterator[tuple[str, float]]:
    """Yields each row with its gap. After a failure, the nodes' logs stay in `FOLDER`."""
    shutil.rmtree(FOLDER, ignore_errors=True)
    with own_network(FOLDER) as plan, system.hosts(system.flavour(), FOLDER, plan) as hosts:
        hosts.start()
        for name in faults:
            for writer, gap in zip(system.writers, _gaps(system, hosts, name), strict=True):
                yield _row(writer, FAULTS[name]), gap
    shutil.rmtree(FOLDER)


def _times_better(gaps: dict[str, float], rival: str) -> float | None:
    return gaps[rival] / gaps[ODRADEK] if rival in gaps and ODRADEK in gaps else None


def table(samples: Samples, aligned: bool) -> str:
    """Odradek is compared with the rival that has the row's protocol."""
    rows = []
    for words, rounds in samples.items():
        gaps = {column: median(values) for column, values in rounds.items()}
        figures = [gaps.get(column) for column in (RABBITMQ, KAFKA, ODRADEK)]
        figures += [_times_better(gaps, rival) for rival in (RABBITMQ, KAFKA)]
        if gaps:
            rows.append([words, "s", *map(report.figure, figures)])
    header = ["What", "unit", RABBITMQ, KAFKA, ODRADEK, "× RabbitMQ", "× Kafka"]
    return report.table(header, rows, aligned)


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="make bench SUITE=machines", description=__doc__)
    parser.add_argument("--rounds", type=int, default=1, help="the median is shown; default: %(default)s")
    for option, known in ("--systems", SYSTEMS), ("--only", FAULTS):
        parser.add_argument(option, type=lambda text: text.split(","), default=[*known], help=",".join(known))
    options = parser.parse_args()
    if unknown := ({*options.systems} - SYSTEMS.keys()) | ({*options.only} - FAULTS.keys()):
        parser.error(f"no system or fault is named {min(unknown)}")
    if options.rounds < 1:
        parser.error("--rounds must be above 0")
    if os.geteuid() != 0 or not all(map(shutil.which, ["ip", "nft", "nsenter"])):
        parser.error("this suite needs root, and the packages iproute2, nftables and util-linux")
    return options


def _facts(systems: list[str]) -> dict[str, str]:
    """Also fetches Kafka, which is out of reach from the namespaces. Exits if a rival is missing."""
    try:
        facts = machine.facts() if "kafka" in systems else machine.own_facts()
        if "rabbitmq" in systems:
            facts[RABBITMQ] = RabbitMq().version
    except (JarsMissing, ToolMissing, FileNotFoundError) as error:
        sys.exit(f"A rival cannot run: {error}. --systems chooses among {','.join(SYSTEMS)}.")
    facts.pop("librdkafka", None)
    return facts


def main() -> None:
    options = _arguments()
    is_for_page = {*options.systems} == SYSTEMS.keys() and {*options.only} == FAULTS.keys()
    if is_for_page:
        machine.refuse_without_pgo()
    facts = _facts(options.systems)
    samples: Samples = {
        _row(writer, fault): defaultdict(list)
        for writer in (TopicWriter, QueueWriter)
        for fault in FAULTS.values()
    }
    began = time.monotonic()
    for number in range(options.rounds):
        for name in options.systems[:: -1 if number % 2 else 1]:
            system = SYSTEMS[name]
            for row, gap in _turn(system, options.only):
                samples[row][system.column].append(gap)
                say(f"[{time.monotonic() - began:3.0f} s] {system.column}, {row}: {report.figure(gap)} s\n")
    say(f"\n{table(samples, aligned=True)}")
    if is_for_page:
        rounds = (
            "from one round" if options.rounds == 1 else f"medians of {options.rounds} alternating rounds"
        )
        report.write_tables("machines", facts, rounds, table(samples, aligned=False))
