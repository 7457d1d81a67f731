"""The suites of `make bench` in which Odradek and its rivals take turns under a load.

The nodes of all run for a whole scenario, so Kafka is warmed up once and a round takes seconds. Only one of them has
load at a time, and a turn begins when the disk is synced and the nodes are quiet.
"""

import argparse
import contextlib
import itertools
import json
import os
import shutil
import sys
import time
import traceback
from pathlib import Path

from tests.bench import (
    amqp,
    cluster_scenarios,
    groups,
    machine,
    many_queues,
    queues,
    quotas,
    real_clients,
    report,
    scenarios,
    tls,
    transactions,
)
from tests.bench.definitions import FLUSHING, KAFKA, NATS, ODRADEK, OTHER, RABBITMQ, Runs
from tests.bench.login import LoginCluster
from tests.bench.queue_rivals import Nats, load_generator
from tests.bench.report import say
from tests.bench.stage import Stage, output_of
from tests.support.places import CACHE, ROOT
from tests.support.processes.clusters import OdradekFromFile
from tests.support.processes.rabbitmq import RabbitMq, Rival, ToolMissing
from tests.support.processes.servers import HOST, ApacheKafka, free_port

from odradek.jepsen.db.kafka_jars import JarsMissing
from odradek.storage.disk.descriptors import raise_limit

ROUNDS = 5
SUITES = {
    "node": (scenarios.SCENARIOS, [transactions.SCENARIO, tls.SCENARIO, quotas.SCENARIO]),
    "cluster": (cluster_scenarios.SCENARIOS, [transactions.SCENARIO._replace(nodes=3), real_clients.LATENCY]),
    "pauses": (cluster_scenarios.PAUSE_SCENARIOS, []),
    "groups": (groups.SCENARIOS, []),
    "queues": (
        [*queues.SCENARIOS, *amqp.SCENARIOS, *many_queues.SCENARIOS],
        [*many_queues.ON_THREE_NODES, queues.TEN_MILLION, real_clients.SHARE],
    ),
}
"""By suite: the scenarios of a whole run, and those that run only when `--only` names them."""
_SYSTEMS = {"odradek": ODRADEK, "kafka": KAFKA, "flushing": FLUSHING, "nats": NATS, "rabbitmq": RABBITMQ}
_QUEUE_RIVALS = {NATS: Nats, RABBITMQ: RabbitMq}
_WARM_SHARE, _WARM_UP_STEP_S = 0.1, 10
_LONGEST_WARM_UP_S = {1: 60, 3: 600}
"""By the number of JVMs, which share the cores."""
_QUIET_SHARE, _QUIET_S, _LONGEST_WAIT_S = 0.7, 0.2, 2


class Checkout(OdradekFromFile):
    def __init__(self, root, programs):
        self.root, self.program = root, programs / "odradek"

    def command(self, folder, port, properties):
        return [str(self.program), *super().command(folder, port, properties)[1:]]


def parse_property(text):
    name, value = text.split("=", 1)
    return name, value


def _systems(text):
    if unknown := set(text.split(",")) - _SYSTEMS.keys():
        raise argparse.ArgumentTypeError(
            f"no system is named {min(unknown)}. There are: {', '.join(_SYSTEMS)}"
        )
    return {_SYSTEMS[name] for name in text.split(",")}


def _stands_for(word, name):
    return f"{name}-".startswith(f"{word}-")


def _loads_of(scenarios):
    return [load for scenario in scenarios for load in scenario.loads]


def _rivals_of(scenarios):
    return {rival for load in _loads_of(scenarios) for rival in load.rivals}


def arguments(suite, argv):
    """The options, with the chosen loads in `scenarios` and their columns in `systems`."""
    whole, on_request = SUITES[suite]
    parser = _parser(suite, whole + on_request)
    options = parser.parse_args(argv)
    options.scenarios = named_scenarios(parser, whole + on_request, options.only) if options.only else whole
    if options.rounds < 1 or options.scale <= 0:
        parser.error("--rounds and --scale must be above 0")
    if options.beside:
        check_checkout(parser, options.beside)
    options.systems = _chosen_systems(options)
    if options.login:
        options.scenarios = _with_login(parser, options.scenarios)
    options.is_for_page = _is_for_page(options)
    if options.amend and not options.is_for_page:
        parser.error(
            f"--amend needs all rivals of its loads and {report.FEWEST_ROUNDS} rounds or more,"
            " and goes with no --scale, --login or property"
        )
    if options.is_for_page:
        machine.refuse_without_pgo()
    return options


def _parser(suite, scenarios):
    names = ", ".join(load.name for load in _loads_of(scenarios))
    parser = argparse.ArgumentParser(
        f"make bench SUITE={suite}", description=__doc__, epilog=f"Loads: {names}"
    )
    add = parser.add_argument
    add("--only", metavar="LOAD,...", help="a name also stands for those that begin with it and a hyphen")
    add("--rounds", type=int, default=ROUNDS, help="the median is shown; default: %(default)s")
    add("--scale", type=float, default=1, help="a factor for all durations and sizes")
    add("--systems", type=_systems, help=f"of {','.join(_SYSTEMS)}; default: all, but no rival with --beside")
    add("--no-kafka", action="store_true", help="leave Apache Kafka out")
    add("--beside", type=Path, metavar="CHECKOUT", help="another checkout with a .venv of the same Python")
    add("--login", action="store_true", help="the clients log in with SASL/PLAIN, and the nodes check ACLs")
    add("--amend", action="store_true", help="put the chosen loads into the saved results for the page")
    for name in "odradek", "kafka":
        add(f"--{name}-set", type=parse_property, action="append", default=[], metavar="NAME=VALUE")
    return parser


def named_scenarios(parser, scenarios, only):
    """The scenarios that have a load which `--only` names, each with just those loads."""
    words = set(only.split(","))
    names = [load.name for load in _loads_of(scenarios)]
    if unknown := {word for word in words if not any(_stands_for(word, name) for name in names)}:
        parser.error(f"no load is named {', '.join(sorted(unknown))}. There are: {', '.join(names)}")
    chosen = []
    for scenario in scenarios:
        loads = [load for load in scenario.loads if any(_stands_for(word, load.name) for word in words)]
        if loads:
            chosen.append(scenario._replace(loads=loads))
    return chosen


def _chosen_systems(options):
    possible = {ODRADEK, *_rivals_of(options.scenarios)}
    default = {ODRADEK} if options.beside else possible
    systems = (options.systems or default) & possible
    if options.no_kafka:
        systems -= {KAFKA, FLUSHING}
    if options.login:
        systems -= _QUEUE_RIVALS.keys()
    if options.beside:
        systems |= {ODRADEK, OTHER}
    return systems


def _with_login(parser, scenarios):
    if unable := [load.name for load in _loads_of(scenarios) if not load.can_log_in]:
        parser.error(f"these loads cannot log in: {', '.join(unable)}. Choose others with --only")
    return [scenario._replace(cluster=LoginCluster) for scenario in scenarios]


def _is_for_page(options):
    if options.odradek_set or options.kafka_set or options.login or options.scale != 1:
        return False
    if options.only and not options.amend:
        return False
    has_all_systems = options.systems >= {ODRADEK, *_rivals_of(options.scenarios)}
    return has_all_systems and options.rounds >= report.FEWEST_ROUNDS


def check_checkout(parser, root):
    if not (root / ".venv/bin/odradek").exists():
        parser.error(f"{root} has no .venv/bin/odradek: install that checkout first")
    theirs = output_of(root / ".venv/bin/python", "-c", "import sys; print(sys.version)").strip()
    if theirs != sys.version.strip():
        parser.error(
            f"both checkouts need the same Python, but {root} has {theirs}, and this one {sys.version}"
        )


def _find_tools(suite, options):
    """Returns the facts of the run, and the reason for each rival that is missing. It takes those out of `options`."""
    facts, missing = machine.own_facts(), {}
    if options.systems & {KAFKA, FLUSHING}:
        try:
            facts = machine.facts()
        except (JarsMissing, FileNotFoundError) as error:
            if suite != "queues":
                sys.exit(f"Apache Kafka cannot run: {error}. --no-kafka measures Odradek alone.")
            missing[KAFKA] = f"{error}. Install Java 17 or newer, and Maven"
            options.systems -= {KAFKA, FLUSHING}
    if suite == "queues":
        facts.pop("librdkafka", None)
        try:
            load_generator()
        except ToolMissing as error:
            sys.exit(f"The load generator cannot be built: {error}.")
    for column in sorted(options.systems & _QUEUE_RIVALS.keys()):
        try:
            facts[column] = _QUEUE_RIVALS[column]().version
        except ToolMissing as error:
            missing[column] = error
            options.systems.remove(column)
    options.is_for_page &= not missing
    return facts, "".join(f"MISSING: {column}: {reason}.\n" for column, reason in missing.items())


@contextlib.contextmanager
def started(scenario, options, folder=CACHE / "bench" / "nodes"):
    """The stages of a scenario by column. Their data is on the disk of the repository, never in a tmpfs."""
    rivals = options.systems & _rivals_of([scenario])
    flavours = {column: kind() for column, kind in _QUEUE_RIVALS.items() if column in rivals}
    if ODRADEK in options.systems:
        flavours[ODRADEK] = Checkout(ROOT, Path(sys.executable).parent)
    if options.beside and (scenario.cluster is not amqp.AmqpCluster or amqp.is_served_by(options.beside)):
        flavours[OTHER] = Checkout(options.beside, options.beside.resolve() / ".venv/bin")
    if rivals & {KAFKA, FLUSHING}:
        flavours[KAFKA] = ApacheKafka("1g" if scenario.nodes == 1 else "512m", alone=scenario.nodes == 1)
    stages = {}
    shutil.rmtree(folder, ignore_errors=True)
    with contextlib.ExitStack() as held:
        held.callback(shutil.rmtree, folder, ignore_errors=True)
        for column, flavour in flavours.items():
            given = dict(options.kafka_set if column == KAFKA else options.odradek_set)
            (own := folder / column.split()[0]).mkdir(parents=True)
            kind = Rival if column in _QUEUE_RIVALS else scenario.cluster
            cluster = kind(flavour, own, scenario.nodes, {**scenario.properties, **given})
            for server in cluster.nodes.values() if scenario.has_http else ():
                server.configure({"odradek.http.listener": f"{HOST}:{free_port()}"})
            stages[column] = Stage(held.enter_context(cluster), options.scale)
            if column in (ODRADEK, OTHER):
                for node in getattr(cluster, "brokers", cluster.nodes):
                    cluster.nodes[node].configure({"odradek.grpc.listener": f"{HOST}:{free_port()}", **given})
            cluster.start()
        yield stages


class Turns:
    """Runs the loads of a scenario. `samples` has the values of each round, by load and column.

    A broker takes no further turn in the scenario once one has failed, because its state is then unknown.
    """

    def __init__(self, stages, options):
        self._stages, self._options = stages, options
        self.samples, self.failures = {}, []

    def run(self, loads):
        unwarmed = [load for load in loads if load.runs is Runs.WARM]
        for load in loads:
            if load in unwarmed:
                self._warm_up(unwarmed)
                unwarmed = []
            for number in range(1 if load.runs is Runs.ONCE else self._options.rounds):
                for column in self._columns(load)[:: -1 if number % 2 else 1]:
                    if values := self._turn(load, column, f"round {number + 1}"):
                        self.samples.setdefault(load.name, {}).setdefault(column, []).append(values)

    def _columns(self, load):
        return [column for column in (ODRADEK, OTHER, *load.rivals) if column in self._options.systems]

    def _warm_up(self, loads):
        """All loads come before the first is measured, because a JVM compiles again when a load takes new branches."""
        for load in loads:
            for column in self._columns(load):
                if column != KAFKA:
                    self._turn(load, column, "warm-up")
        of_kafka = [load for load in loads if {KAFKA, FLUSHING} & {*self._columns(load)}]
        if of_kafka and KAFKA in self._stages:
            self._warm_kafka_up(self._stages[KAFKA], of_kafka)

    def _warm_kafka_up(self, stage, loads):
        """Repeats the loads until the JIT compilers have little left to do, or the time is up."""
        turns = itertools.cycle(loads)
        end = time.monotonic() + _LONGEST_WARM_UP_S[len(stage.cluster.nodes)] * stage.scale
        while True:
            compiling, total, began = stage.compiler_seconds(), stage.cpu_seconds(), time.monotonic()
            for count, load in enumerate(turns, 1):
                if not self._turn(load, KAFKA, "warm-up", settle=False):
                    return
                if count >= len(loads) and time.monotonic() - began > _WARM_UP_STEP_S * stage.scale:
                    break
            share = (stage.compiler_seconds() - compiling) / max(stage.cpu_seconds() - total, 0.01)
            say(f"Kafka spent {share:.0%} of its CPU time compiling\n")
            if share < _WARM_SHARE or time.monotonic() > end:
                return

    def _turn(self, load, column, words, settle=True):
        owner = KAFKA if column == FLUSHING else column
        if (stage := self._stages.get(owner)) is None:
            return None
        label, began = f"{load.name}, {words}, {column}", time.monotonic()
        try:
            if KAFKA in self._stages:  # three idle JVMs use up to half a core
                self._stages[KAFKA].set_waiting(owner != KAFKA)
            stage.set_flushing(column == FLUSHING)
            if settle:
                self._settle()
            values = load.turn(stage)
        except Exception:
            self.failures.append(label)
            say(f"{label}: FAILED\n{traceback.format_exc()}{stage.cluster.log_tails()}\n")
            self._stages.pop(owner).cluster.kill_all()
            self.samples.get(load.name, {}).pop(column, None)
            return None
        say(f"{label}: {'; '.join(map(report.figure, values))} (in {time.monotonic() - began:.1f} s)\n")
        return values

    def _settle(self):
        """Waits, so that a turn pays neither for the dirty pages nor for the compiler threads of the one before."""
        os.sync()
        for _ in range(round(_LONGEST_WAIT_S * min(self._options.scale, 1) / _QUIET_S)):
            before = sum(stage.cpu_seconds() for stage in self._stages.values())
            time.sleep(_QUIET_S)
            if sum(stage.cpu_seconds() for stage in self._stages.values()) - before < _QUIET_SHARE * _QUIET_S:
                return


def main(suite, *argv):
    options, failures = arguments(suite, argv), []
    results = {"began": time.time(), "samples": {}}
    raise_limit()
    say(f"Load average {os.getloadavg()[0]:.2f}, Odradek on {machine.PYTHON}, {machine.CORE}\n")
    results["facts"], missing = _find_tools(suite, options)
    say(missing)
    if options.systems - {ODRADEK, OTHER}:
        machine.touch_memory(0.6 * min(options.scale, 1))
    if options.amend and report.results_file(suite).exists():
        saved = json.loads(report.results_file(suite).read_text())
        report.refuse_unless_comparable([saved, results])
        results = saved | {"facts": saved["facts"] | results["facts"]}
    file = report.results_file(suite if options.is_for_page else "last")
    for scenario in options.scenarios:
        with started(scenario, options) as stages:
            turns = Turns(stages, options)
            turns.run(scenario.loads)
        failures += turns.failures
        results["samples"] |= {load.name: turns.samples.get(load.name, {}) for load in scenario.loads}
        file.write_text(json.dumps(results) + "\n")
    say(f"\n{report.judged_tables(options.scenarios, results['samples'])}")
    say(f"Every round is in {file.relative_to(ROOT)}.\n" + "".join(f"FAILED: {one}\n" for one in failures))
    say(missing)
    titles = {scenario.title for scenario in options.scenarios}
    for section, (_, _, own) in report.OWN_SECTIONS.items():
        if options.is_for_page and any(scenario.title in titles for scenario in own):
            report.write_section(section, results)
    return 1 if failures else 0
