"""`make bench SUITE=scale`: what more cores and more brokers give, beside release 0.5.0.

Start reading at `loads`, which lists what is measured. A load's clients (`amqp_load`, `sqs_load`, `write_load`,
`coordinator_loads`) run on a `rig`: the `model`, which gives each node a core of its own in virtual time, or `real`
processes. `rivals` has the loads beside RabbitMQ and Kafka.
"""

import argparse
import json
import os
import shutil
import sys
import time
import traceback
from collections.abc import Mapping
from typing import Any

from tests.bench import machine, report, run
from tests.bench.definitions import KAFKA, ODRADEK, OTHER, RABBITMQ, Load
from tests.bench.report import say
from tests.bench.scale import core_speed, rivals, tables
from tests.bench.scale.loads import OWN_SETTINGS
from tests.bench.scale.real import FOLDER
from tests.bench.scale.turns import Turn
from tests.bench.scale.versions import RELEASE, Version, earlier_release
from tests.support.places import ROOT
from tests.support.processes.rabbitmq import RabbitMq, ToolMissing

from odradek.jepsen.db.kafka_jars import JarsMissing
from odradek.storage.disk.descriptors import raise_limit

Samples = dict[str, list[list[float]]]
"""The values of one load: by column, then by round, then by line."""


def arguments(argv: list[str]) -> argparse.Namespace:
    """The options, with the chosen loads in `loads`."""
    names = ", ".join(load.name for scenario in tables.SCENARIOS for load in scenario.loads)
    description = __doc__.partition("\n")[0]
    parser = argparse.ArgumentParser(
        "make bench SUITE=scale", description=description, epilog=f"Loads: {names}"
    )
    add = parser.add_argument
    add("--only", metavar="LOAD,...", help="a name also stands for those that begin with it and a hyphen")
    add("--rounds", type=int, default=report.FEWEST_ROUNDS, help="the median is shown; default: %(default)s")
    add("--scale", type=float, default=1, help="a factor for the numbers of operations")
    add("--alone", action="store_true", help=f"leave release {RELEASE} and the rivals out")
    add("--amend", action="store_true", help="put the chosen loads into the saved results for the page")
    add("--odradek-set", type=run.parse_property, action="append", default=[], metavar="NAME=VALUE")
    options = parser.parse_args(argv)
    if options.rounds < 1 or options.scale <= 0:
        parser.error("--rounds and --scale must be above 0")
    chosen = run.named_scenarios(parser, tables.SCENARIOS, options.only) if options.only else tables.SCENARIOS
    options.loads = [load for scenario in chosen for load in scenario.loads]

    is_changed = options.alone or options.odradek_set or options.scale != 1
    counts = options.rounds >= report.FEWEST_ROUNDS and not is_changed
    if options.amend and not counts:
        parser.error(
            f"--amend needs {report.FEWEST_ROUNDS} rounds or more, and goes with no --scale, --alone or property"
        )
    options.is_for_page = counts and (options.amend or not options.only)
    if options.is_for_page:
        machine.refuse_without_pgo()
    return options


def _facts(options: argparse.Namespace) -> dict[str, str]:
    """Exits if a rival is missing, before anything is measured."""
    needed = set() if options.alone else {rival for load in options.loads for rival in load.rivals}
    try:
        facts = machine.facts() if KAFKA in needed else machine.own_facts()
        if RABBITMQ in needed:
            facts[RABBITMQ] = RabbitMq().version
    except (JarsMissing, FileNotFoundError, ToolMissing) as error:
        sys.exit(f"A rival cannot run: {error}. --only model,real measures without them.")
    facts.pop("librdkafka", None)
    # Until the next release, a checkout has the number of the release that it is compared with.
    facts[ODRADEK] = f"the code after release {RELEASE}, on {machine.PYTHON}, {machine.CORE}"
    return facts


def _beside_release(load: Load, versions: Mapping[str, Version], options: argparse.Namespace) -> Samples:
    settings = {OTHER: {}, ODRADEK: OWN_SETTINGS.get(load.name, {}) | dict(options.odradek_set)}
    samples: Samples = {column: [] for column in versions}
    for number in range(1, options.rounds + 1):
        for column in versions if number % 2 else reversed(versions):
            began = time.monotonic()
            values = load.turn(Turn(versions[column], settings[column], options.scale, seed=number))
            samples[column].append(values)
            who = RELEASE if column == OTHER else column
            figures = "; ".join(map(report.figure, values))
            say(f"{load.name}, round {number}, {who}: {figures} (in {time.monotonic() - began:.1f} s)\n")
    return samples


def _beside_rivals(load: Load, options: argparse.Namespace) -> Samples:
    systems = {ODRADEK, OTHER} if options.alone else {ODRADEK, OTHER, *load.rivals}
    machine.touch_memory(0.3 * min(options.scale, 1))
    with rivals.started(systems, dict(options.odradek_set), options.scale) as stages:
        turns = run.Turns(
            stages, argparse.Namespace(systems=systems, rounds=options.rounds, scale=options.scale)
        )
        turns.run([load])
    assert not turns.failures, turns.failures
    return turns.samples[load.name]


def _first_results(options: argparse.Namespace) -> dict[str, Any]:
    """Results without samples, or with the saved ones for `--amend`."""
    results = {"began": time.time(), "facts": _facts(options), "samples": {}}
    if options.amend and report.results_file("scale").exists():
        saved = json.loads(report.results_file("scale").read_text())
        report.refuse_unless_comparable([saved, results])
        results = saved | {"facts": saved["facts"] | results["facts"]}
    return results | {"model_core": f"{core_speed.slowdown():.2g} times as slow as one of this machine"}


def main() -> int:
    options = arguments(sys.argv[1:])
    raise_limit()
    say(f"Load average {os.getloadavg()[0]:.2f}, Odradek on {machine.PYTHON}, {machine.CORE}\n")
    results = _first_results(options)
    versions = {ODRADEK: Version(ROOT)}
    if not options.alone:
        versions[OTHER] = earlier_release()
    file = report.results_file("scale" if options.is_for_page else "last")
    file.parent.mkdir(parents=True, exist_ok=True)

    failures = []
    for load in options.loads:
        shutil.rmtree(FOLDER, ignore_errors=True)
        try:
            samples = (
                _beside_rivals(load, options) if load.rivals else _beside_release(load, versions, options)
            )
        except Exception:
            say(f"{load.name}: FAILED\n{traceback.format_exc()}\n")
            failures.append(load.name)
            samples = {}
        results["samples"][load.name] = samples
        file.write_text(json.dumps(results) + "\n")

    say(f"\n{tables.tables(results['samples'], for_terminal=True)}")
    say(f"Every round is in {file.relative_to(ROOT)}.\n" + "".join(f"FAILED: {one}\n" for one in failures))
    if options.is_for_page:
        tables.write_section(results)
    return 1 if failures else 0
