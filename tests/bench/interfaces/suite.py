"""`make bench SUITE=interfaces`: Odradek's own client, command and APIs, beside what people would use instead.

Start reading at `loads`, which lists what is compared and the targets. The modules named `*_loads` prepare and check
the work of a `side`. The timed code is in `own_programs`, `peer_programs`, `peer_script`, `broker_tests` and
`go_client`.
"""

import argparse
import json
import os
import shutil
import sys
from pathlib import Path

import confluent_kafka
import pika
from tests.bench import machine, report, run
from tests.bench.definitions import ODRADEK, OTHER, RABBITMQ
from tests.bench.interfaces import go_loads, loads
from tests.bench.interfaces.loads import COMPARISONS, PEER
from tests.bench.interfaces.side import Side
from tests.bench.report import figure, say
from tests.bench.stage import output_of
from tests.support.places import CACHE, ROOT
from tests.support.processes.rabbitmq import RabbitMq, ToolMissing

from odradek.storage.disk.descriptors import raise_limit

_FOLDER = CACHE / "bench" / "interfaces"


def arguments(argv):
    """The options, with the chosen loads in `scenarios` and their columns in `systems`."""
    parser = argparse.ArgumentParser(
        "make bench SUITE=interfaces",
        description=__doc__.partition("\n")[0],
        epilog=f"Loads: {', '.join(COMPARISONS)}",
    )
    add = parser.add_argument
    add("--only", metavar="LOAD,...", help="a name also stands for those that begin with it and a hyphen")
    add("--rounds", type=int, default=report.FEWEST_ROUNDS, help="the median is shown; default: %(default)s")
    add("--scale", type=float, default=1, help="a factor for the numbers of records and calls")
    add("--beside", type=Path, metavar="CHECKOUT", help="another checkout with a .venv of the same Python")
    add("--odradek-set", type=run.parse_property, action="append", default=[], metavar="NAME=VALUE")
    parser.set_defaults(kafka_set=[])
    options = parser.parse_args(argv)
    if options.rounds < 1 or options.scale <= 0:
        parser.error("--rounds and --scale must be above 0")
    options.scenarios = loads.scenarios(options.scale)
    if options.only:
        options.scenarios = run.named_scenarios(parser, options.scenarios, options.only)
    options.systems = {ODRADEK, PEER, RABBITMQ}
    if options.beside:
        run.check_checkout(parser, options.beside)
        options.systems.add(OTHER)

    is_changed = options.only or options.odradek_set or options.scale != 1
    options.is_for_page = options.rounds >= report.FEWEST_ROUNDS and not is_changed
    if options.is_for_page:
        machine.refuse_without_pgo()
    return options


def _program(name):
    if not shutil.which(name):
        raise ToolMissing(f"{name} is not on the PATH")
    return name


def _facts(scenarios):
    """Return the versions that the page names. Raises ToolMissing, before anything is measured."""
    peers = {COMPARISONS[load.name].peer for scenario in scenarios for load in scenario.loads}
    versions = [f"confluent-kafka {confluent_kafka.version()}", f"pika {pika.__version__}"]
    if loads.KCAT in peers:
        versions.append("kcat " + output_of(_program("kcat"), "-V").partition("Version ")[2].split()[0])
    if loads.FRANZ in peers:
        modules = output_of(_program("go"), "version", "-m", go_loads.go_client())
        versions.append("franz-go " + modules.partition("/franz-go\tv")[2].split()[0])
    facts = machine.own_facts() | {"Peers": ", ".join(versions)}
    return facts | ({RABBITMQ: RabbitMq().version} if RABBITMQ in peers else {})


def measure(scenario, options, folder):
    with run.started(scenario, options, folder) as stages:
        sides = {column: Side(stage, is_peer=column == RABBITMQ) for column, stage in stages.items()}
        turns = run.Turns(sides | {PEER: Side(stages[ODRADEK], is_peer=True)}, options)
        turns.run(scenario.loads)
    return turns


def _page_cells(comparison, row):
    return {
        "What": row.line.words,
        "unit": row.line.unit,
        PEER: comparison.peer,
        "Its figure": figure(row.values.get(comparison.column)),
        ODRADEK: figure(row.values.get(ODRADEK)),
        "× peer": figure(row.times_better(comparison.column)),
    }


def _judged_cells(comparison, row):
    """With the other checkout, and with the cost as a multiple of the peer's, in which the targets are given."""
    times_better, target = row.times_better(comparison.column), comparison.target
    cost = times_better and 1 / times_better
    return _page_cells(comparison, row) | {
        OTHER: figure(row.values.get(OTHER)),
        "× other": figure(row.times_better(OTHER)),
        "cost": figure(cost),
        "targets reached": f"cost ≤ {target:g}: {'yes' if cost <= target else 'NO'}"
        if cost and target
        else "",
    }


def tables(scenarios, samples, is_judged):
    cells_of, text = _judged_cells if is_judged else _page_cells, ""
    for scenario in scenarios:
        cells = [
            cells_of(COMPARISONS[load.name], row)
            for load in scenario.loads
            for row in report.rows_of([load], samples)
        ]
        text += report.titled_table(scenario.title, cells, aligned=is_judged)
    return text


def write_section(results):
    """Exits if a load has not run in full."""
    scenarios = loads.scenarios(1)
    rounds = report.rounds_in_words({"interfaces": scenarios}, {"interfaces": results})
    body = tables(scenarios, results["samples"], is_judged=False)
    report.write_tables("interfaces", results["facts"], rounds, body)


def main():
    options = arguments(sys.argv[1:])
    raise_limit()
    say(f"Load average {os.getloadavg()[0]:.2f}, Odradek on {machine.PYTHON}, {machine.CORE}\n")
    try:
        results = {"facts": _facts(options.scenarios), "samples": {}}
    except ToolMissing as error:
        sys.exit(f"A peer cannot run: {error}. --only chooses loads that do not need it.")
    machine.touch_memory(0.2 * min(options.scale, 1))
    file = report.results_file("interfaces" if options.is_for_page else "last")
    file.parent.mkdir(parents=True, exist_ok=True)

    failures = []
    for scenario in options.scenarios:
        turns = measure(scenario, options, _FOLDER)
        failures += turns.failures
        results["samples"] |= turns.samples
        file.write_text(json.dumps(results) + "\n")

    say(f"\n{tables(options.scenarios, results['samples'], is_judged=True)}")
    say(f"Every round is in {file.relative_to(ROOT)}.\n" + "".join(f"FAILED: {one}\n" for one in failures))
    if options.is_for_page and not failures:
        write_section(results)
    return 1 if failures else 0
