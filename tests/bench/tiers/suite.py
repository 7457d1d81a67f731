"""`make bench SUITE=tiers`: tiered storage, beside Kafka with the plug-in of its own tests.

Start reading at `loads`, which lists what is measured and the targets. `writes`, `history`, `downloads` and
`many_objects` have the loads, which run on the brokers of `nodes`.
"""

import argparse
import json
import os
import shutil
import sys
from collections.abc import Mapping
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

from tests.bench import machine, report, run
from tests.bench.definitions import KAFKA, ODRADEK, Scenario
from tests.bench.report import say
from tests.bench.tiers import loads, nodes
from tests.support.places import CACHE, ROOT

from odradek.jepsen.db.kafka_jars import JarsMissing
from odradek.storage.disk.descriptors import raise_limit

_FOLDER = CACHE / "bench" / "tiers"
SMALLEST_SCALE = 0.02
"""Below it, the writes would not fill a segment of Kafka's smallest size."""


def arguments(argv: list[str]) -> argparse.Namespace:
    """The options, with the chosen loads in `scenarios` and their columns in `systems`."""
    names = ", ".join(load.name for scenario in loads.SCENARIOS for load in scenario.loads)
    description = __doc__.partition("\n")[0]
    parser = argparse.ArgumentParser(
        "make bench SUITE=tiers", description=description, epilog=f"Loads: {names}"
    )
    add = parser.add_argument
    add("--only", metavar="LOAD,...", help="a name also stands for those that begin with it and a hyphen")
    add("--rounds", type=int, default=report.FEWEST_ROUNDS, help="the median is shown; default: %(default)s")
    add("--scale", type=float, default=1, help="a factor for the sizes of the data and of segments")
    add("--no-kafka", action="store_true", help="leave Apache Kafka out")
    add("--odradek-set", type=run.parse_property, action="append", default=[], metavar="NAME=VALUE")
    options = parser.parse_args(argv)
    if options.rounds < 1 or options.scale < SMALLEST_SCALE:
        parser.error(f"--rounds must be at least 1, and --scale at least {SMALLEST_SCALE}")
    options.scenarios = loads.SCENARIOS
    if options.only:
        options.scenarios = run.named_scenarios(parser, loads.SCENARIOS, options.only)
    has_kafka = not options.no_kafka and any(map(_has_rival, options.scenarios))
    options.systems = [ODRADEK, KAFKA] if has_kafka else [ODRADEK]

    is_changed = options.only or options.no_kafka or options.odradek_set or options.scale != 1
    options.is_for_page = options.rounds >= report.FEWEST_ROUNDS and not is_changed
    if options.is_for_page:
        machine.refuse_without_pgo()
    return options


def _has_rival(scenario: Scenario) -> bool:
    return any(load.rivals for load in scenario.loads)


def _needs_minio(scenario: Scenario) -> bool:
    return scenario.title in (loads.MINIO.title, loads.DOWNLOADS.title)


def _facts(options: argparse.Namespace) -> dict[str, str]:
    """Exits if a program is missing, before anything is measured."""
    if any(map(_needs_minio, options.scenarios)) and not shutil.which("minio"):
        sys.exit("minio is not on the PATH. --only writes,folder,memory,start measures without it.")
    try:
        facts = machine.facts() if KAFKA in options.systems else machine.own_facts()
    except (JarsMissing, FileNotFoundError) as error:
        sys.exit(f"Apache Kafka cannot run: {error}. --no-kafka --only writes,memory,start needs no Java.")
    facts.pop("librdkafka", None)
    return facts


def _started(
    scenario: Scenario, options: argparse.Namespace, folder: Path
) -> AbstractContextManager[dict[str, nodes.TieredStage]]:
    settings = {**scenario.properties, **dict(options.odradek_set)}
    if _needs_minio(scenario):
        return nodes.on_minio(folder, settings, options.scale)
    columns = options.systems if _has_rival(scenario) else [ODRADEK]
    return nodes.on_folders(folder, columns, settings, options.scale)


def measure(scenario: Scenario, options: argparse.Namespace, folder: Path) -> run.Turns:
    with _started(scenario, options, folder) as stages:
        turns = run.Turns(stages, options)
        turns.run(scenario.loads)
    return turns


def write_section(results: Mapping[str, Any]) -> None:
    """Exits if a load has not run in full."""
    rounds = report.rounds_in_words({"tiers": loads.SCENARIOS}, {"tiers": results})
    tables = ""
    for scenario in loads.SCENARIOS:
        rows = report.rows_of(scenario.loads, results["samples"])
        tables += report.titled_table(scenario.title, [row.cells([KAFKA, ODRADEK], [KAFKA]) for row in rows])
    report.write_tables("tiers", results["facts"], rounds, tables)


def main() -> int:
    options = arguments(sys.argv[1:])
    raise_limit()
    say(f"Load average {os.getloadavg()[0]:.2f}, Odradek on {machine.PYTHON}, {machine.CORE}\n")
    results: dict[str, Any] = {"facts": _facts(options), "samples": {}}
    machine.touch_memory(0.5 * min(options.scale, 1))
    file = report.results_file("tiers" if options.is_for_page else "last")
    file.parent.mkdir(parents=True, exist_ok=True)

    failures = []
    for scenario in options.scenarios:
        turns = measure(scenario, options, _FOLDER)
        failures += turns.failures
        results["samples"] |= turns.samples
        file.write_text(json.dumps(results) + "\n")

    say(f"\n{report.judged_tables(options.scenarios, results['samples'])}")
    say(f"Every round is in {file.relative_to(ROOT)}.\n" + "".join(f"FAILED: {one}\n" for one in failures))
    if options.is_for_page and not failures:
        write_section(results)
    return 1 if failures else 0
