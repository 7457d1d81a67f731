"""`make bench SUITE=growth`: how long others wait beside large work, and how long a large node stops and starts."""

import argparse
import os
import shutil
import statistics
from collections import defaultdict

from tests.bench import machine, report
from tests.bench.growth_scenarios import SCENARIOS, Run
from tests.bench.report import say
from tests.support.places import CACHE
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.servers import ApacheKafka

from odradek.storage.disk.descriptors import raise_limit

FOLDER = CACHE / "bench-growth"
COLUMNS = {
    "takes": "takes, s",
    "wait": "others wait, ms",
    "median": "Produce, median, ms",
    "longest": "Produce, longest, ms",
    "memory": "more memory, MB",
}
_PROPERTIES = {
    "retention": {"log.retention.check.interval.ms": "1000", "log.segment.delete.delay.ms": "0"},
    "compaction": {"log.cleaner.backoff.ms": "10"},
}


def arguments():
    parser = argparse.ArgumentParser(prog="make bench SUITE=growth", description=__doc__)
    parser.add_argument(
        "--only", default=",".join(SCENARIOS), metavar="NAME,...", help="some of: %(default)s"
    )
    parser.add_argument("--scale", type=float, default=1, help="a factor for the sizes")
    parser.add_argument("--rounds", type=int, default=1, help="rounds of a scenario; the median is shown")
    parser.add_argument("--kafka", action="store_true", help="alternate with Apache Kafka, shown in brackets")
    parser.add_argument("--no-touch", action="store_true", help="do not touch the free memory first")
    options = parser.parse_args()
    if unknown := set(options.only.split(",")) - set(SCENARIOS):
        parser.error(f"unknown scenario: {', '.join(sorted(unknown))}")
    return options


def run_once(name, flavour, scale):
    scenario, nodes, _ = SCENARIOS[name]
    shutil.rmtree(FOLDER, ignore_errors=True)
    os.sync()
    try:
        with Cluster(flavour, FOLDER, nodes, _PROPERTIES.get(name)) as cluster:
            scenario(run := Run(cluster, scale))
            return run.rows
    finally:
        for log in FOLDER.glob("*/server.log"):
            say("".join(line for line in log.read_text().splitlines(True) if "long_turns" in line))
        shutil.rmtree(FOLDER, ignore_errors=True)


def cell(samples, column):
    ours, theirs = samples["odradek", column], samples["kafka", column]
    text = report.figure(statistics.median(ours)) if ours else ""
    return f"{text} ({report.figure(statistics.median(theirs))})" if theirs else text


def main():
    options, failures = arguments(), []
    raise_limit()
    if not options.no_touch:
        machine.touch_memory()
    rows = defaultdict(lambda: defaultdict(list))
    for name in options.only.split(","):
        _, _, has_rival = SCENARIOS[name]
        flavours = [OdradekFromFile()]
        if options.kafka and has_rival:
            flavours.append(ApacheKafka("1g"))
        for number in range(options.rounds):
            for flavour in flavours[:: -1 if number % 2 else 1]:
                say(f"{name}, round {number + 1}, {flavour.name}\n")
                try:
                    measured = run_once(name, flavour, options.scale)
                except Exception as error:
                    failures.append(f"FAILED: {name}, {flavour.name}: {error!r}\n")
                    continue
                for words, figures in measured.items():
                    say(f"  {words}: {' '.join(map(report.figure, figures.values()))}\n")
                    for column, value in figures.items():
                        rows[words][flavour.name, column].append(value)
    lines = [[words, *(cell(samples, column) for column in COLUMNS)] for words, samples in rows.items()]
    say(f"\n{report.table(['What', *COLUMNS.values()], lines)}{''.join(failures)}")
    return 1 if failures else 0
