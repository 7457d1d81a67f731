"""The command line: `python -m odradek.jepsen run|check|canary|sweep|capabilities|outcomes`.

Exit codes: 0 valid, 1 invalid, 2 unknown or a usage error, 3 the run could not start or broke down, 130 interrupted.
An error in the harness is never reported as a verdict or as a usage error.
"""

from __future__ import annotations

import argparse
import contextlib
import datetime
import json
import os
import secrets
import shlex
import signal
import sys
import traceback
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

from odradek.jepsen.run.options import Options, OptionsError

if TYPE_CHECKING:
    from odradek.jepsen.run.record import Recorded

EXIT_USAGE, EXIT_NOT_RUN, EXIT_INTERRUPTED = 2, 3, 130
RESULTS = Path("jepsen-results")
T = TypeVar("T", int, str)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    given = list(sys.argv[1:] if arguments is None else arguments)
    options = _parser().parse_args(given)
    for ending in (signal.SIGTERM, signal.SIGHUP):  # so that the run tears its cluster down
        signal.signal(ending, signal.default_int_handler)
    try:
        return int(options.do(options, given))
    except KeyboardInterrupt:
        sys.stderr.write("odradek.jepsen: interrupted\n")
        return EXIT_INTERRUPTED
    except UsageError as error:
        sys.stderr.write(f"odradek.jepsen: {error}\n")
        return EXIT_USAGE
    except NotRun as error:
        sys.stderr.write(f"odradek.jepsen: {error}\n")
        return EXIT_NOT_RUN
    except Exception:
        traceback.print_exc()
        return EXIT_NOT_RUN


class UsageError(Exception):
    """The command line is wrong; the message says what is allowed."""


class NotRun(Exception):
    """The command is valid but cannot run on this machine; the message says why."""


@contextlib.contextmanager
def _understanding() -> Iterator[None]:
    """Turn errors in options into UsageError. The same errors elsewhere are errors of the harness."""
    from odradek.jepsen.nemesis.kinds import UnknownKindError
    from odradek.jepsen.nemesis.schedule import PlanError
    from odradek.jepsen.run.machine import CannotRun
    from odradek.jepsen.workloads.spec import UnknownWorkload

    try:
        yield
    except (OptionsError, UnknownWorkload, UnknownKindError, PlanError) as error:
        raise UsageError(str(error)) from error
    except CannotRun as error:
        raise NotRun(str(error)) from error


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m odradek.jepsen",
        description="Injects faults into a real cluster under load, and checks that it keeps its guarantees.",
    )
    commands = parser.add_subparsers(title="commands", metavar="COMMAND", required=True)
    _add_run(commands)
    _add_others(commands)
    return parser


_WORKLOAD_HELP = (
    "what the test clients exercise: queue (plain writes and reads), idempotent (retried"
    " writes), groups (consumer groups), transactions, compaction, share (queues), amqp, sqs (SQS and SNS),"
    " metadata (topic changes), or all"
)


def _add_run(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    run = commands.add_parser(
        "run", help="run clients against a cluster while injecting faults, and check the results"
    )

    def add(name: str, default: int | float | str, metavar: str, text: str) -> None:
        text += f" (default: {default})" if default else ""
        run.add_argument(name, type=type(default), default=default, metavar=metavar, help=text)

    add("--nodes", 3, "N", "size of the cluster")
    add(
        "--controllers",
        0,
        "N",
        "run N nodes only as controllers, and the rest only as brokers; with 0, each node has both roles",
    )
    add("--processes", 1, "N", "run N processes on each broker, as `odradek start --processes` does")
    add("--workload", "queue", "W,...", _WORKLOAD_HELP)
    add(
        "--nemesis",
        "all",
        "N,...",
        "the faults to inject, such as kill (kill nodes), power (cut their power),"
        " sick (one node or link fails for long, and the others must serve) or none;"
        " jepsen-lite/README.md lists all names",
    )
    add("--seconds", 60, "S", "how long faults are injected")
    run.add_argument(
        "--seed",
        type=int,
        metavar="K",
        help="the random seed; reuse it to repeat a run's plan of faults and clients (default: random)",
    )
    add("--cluster", "odradek", "odradek|kafka", "the broker to test")
    add(
        "--at-least",
        "",
        "KIND=N,...",
        "report the run as inconclusive if it injected fewer than N faults of this kind, as in"
        " kill=3; all=N counts faults of every kind",
    )
    add(
        "--acknowledged",
        1,
        "N",
        "report the run as inconclusive (`unknown`) if fewer than N records were acknowledged",
    )
    add("--rate", 1_000, "N", "records that the producers send per second")
    add(
        "--interval",
        "15-30",
        "LO-HI",
        "a run is divided into periods with or without faults, each lasting LO to HI seconds",
    )
    add("--spacing", "3-9", "LO-HI", "during a period with faults, wait LO to HI seconds between faults")
    add("--quiet", 0.25, "P", "fraction of periods without faults, 0 to 1")
    add("--command", "", "COMMAND", "the command that starts a node, instead of odradek")
    add("--image-mib", 256, "N", "size of each node's disk in MiB")
    run.add_argument(
        "--secure",
        action="store_true",
        help="enable TLS, SCRAM and ACLs on all listeners, and add a workload that tests access control",
    )
    run.add_argument(
        "--tiers",
        action="store_true",
        help="give one topic of the workloads queue, idempotent, groups and transactions tiered storage in a folder",
    )
    for name, text in (
        ("--set", "a setting for every node of the test cluster"),
        ("--topic-config", "a setting of every topic"),
    ):
        run.add_argument(name, action="append", default=[], metavar="NAME=VALUE", help=f"{text}; repeatable")
    run.add_argument(
        "--folder", type=Path, metavar="DIR", help=f"a new directory for the results (default: {RESULTS}/...)"
    )
    run.set_defaults(do=_run)


def _add_others(commands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    again = commands.add_parser(
        "check", help="search the saved results of a test run again for broken guarantees"
    )
    again.add_argument(
        "folder",
        type=Path,
        help="a run's results directory, or any directory with the *.jsonl files in which a run"
        " recorded its operations",
    )
    again.set_defaults(do=_check)
    canary = commands.add_parser(
        "canary",
        help="verify that the fault tests notice data loss: simulate a power cut in a cluster that"
        " skips fsync, and exit with 0 if the loss is detected",
    )
    canary.add_argument("--seed", type=int, default=1, metavar="K", help="the random seed (default: 1)")
    canary.add_argument("--folder", type=Path, metavar="DIR", help="a new directory for the results")
    canary.set_defaults(do=_canary)
    sweep = commands.add_parser(
        "sweep",
        help="remove the processes, network namespaces and virtual disks left by interrupted test runs",
    )
    sweep.set_defaults(do=_sweep)
    capabilities = commands.add_parser(
        "capabilities", help="show which faults this machine can and cannot inject"
    )
    capabilities.set_defaults(do=_capabilities)
    outcomes = commands.add_parser(
        "outcomes",
        help="print a Markdown table that says for each client error whether the request may have taken effect",
    )
    outcomes.set_defaults(do=_outcomes)


def _run(given: argparse.Namespace, arguments: Sequence[str]) -> int:
    from odradek.jepsen.db.capabilities import probe
    from odradek.jepsen.run.machine import survey
    from odradek.jepsen.run.session import perform, steps_of

    with _understanding():
        options = options_of(given)
        machine = survey(options, probe())
        steps_of(options, machine.able)  # rejects an impossible plan before anything is set up
    for line in machine.lines:
        say(line)
    options.folder.mkdir(parents=True)
    command = _command(arguments, options.seed)
    say(f"{command}\nresults in {options.folder}")
    verdict = perform(options, command, machine, say)
    for line in verdict.lines():
        say(line)
    say(f"report: {options.folder / 'report.html'}")
    return verdict.exit_code


#: A run that must lose records: its topics are never synced, and all nodes lose power.
_CANARY = (
    "run --workload queue --nemesis power-all --at-least power-all=2 --seconds 20 --interval 8-10 --quiet 0 "
    "--topic-config flush.messages=9223372036854775807"
)
_LOSSES = frozenset({"lost-write", "unseen", "replica-missing-record"})


def _canary(given: argparse.Namespace, arguments: Sequence[str]) -> int:
    own = [*_CANARY.split(), "--seed", str(given.seed)]
    own += ["--folder", str(given.folder)] if given.folder else []
    parsed = _parser().parse_args(own)
    folder = parsed.folder = parsed.folder or _folder_of("canary", given.seed)
    _run(parsed, own)
    found = json.loads((folder / "verdict.json").read_text())["counts"]
    losses = {kind: count for kind, count in found.items() if kind in _LOSSES}
    if not losses:
        say(
            "FAILED: no loss was found, although the topics are not synced. Power cuts do not work on this machine."
        )
        return 1
    say(f"PASSED: the checkers found the expected losses: {losses}")
    return 0


def _check(given: argparse.Namespace, arguments: Sequence[str]) -> int:
    """Run the checkers on a results folder, except `replicas`: the disks were removed when the run ended."""
    from odradek.jepsen.checkers import liveness
    from odradek.jepsen.checkers.analysis import Analysis
    from odradek.jepsen.checkers.verdict import GAVE_UP, Policy, judged_lines
    from odradek.jepsen.history import join
    from odradek.jepsen.run.checking import check_again

    inside = given.folder / "history"
    paths = sorted((inside if inside.is_dir() else given.folder).glob("*.jsonl"))
    if not paths:
        raise UsageError(f"{given.folder} has no *.jsonl files: name the results of a run")
    recorded = _recorded(given.folder)
    recorded.logs = _logs_in(given.folder)
    analysis = Analysis.of(join(paths))
    results = check_again(analysis, recorded)
    fatal = unknown = 0
    for checker, anomalies in results.items():
        say(f"{checker}: {len(anomalies)} anomalies")
        for anomaly in anomalies:
            fatal += Policy().is_fatal(anomaly)
            unknown += anomaly.kind == GAVE_UP
            say(f"  {anomaly.kind}: {anomaly.detail}")
    for line in judged_lines(liveness.measure(analysis.events)):
        say(line)
    return _beside_verdict(given.folder, 1 if fatal else 2 if unknown else 0)


def _recorded(folder: Path) -> Recorded:
    from odradek.jepsen.run import record

    try:
        return record.load(folder)
    except FileNotFoundError:
        say(f"{folder} has no {record.FILE}: checking the history alone")
        return record.Recorded()
    except ValueError as damaged:
        raise NotRun(str(damaged)) from damaged


def _logs_in(folder: Path) -> dict[int, Path]:
    """Return the path of each node's server log."""
    found = {}
    for path in folder.glob("node*/server.log"):
        number = path.parent.name.removeprefix("node")
        if number.isdecimal():
            found[int(number)] = path
    return found


def _beside_verdict(folder: Path, code: int) -> int:
    """Return the exit code of a check. If it found nothing, that is the run's own, which saw the replicas too."""
    verdict = folder / "verdict.json"
    if code or not verdict.exists():
        return code
    valid = json.loads(verdict.read_text())["valid"]
    if valid is True:
        return 0
    say(f"this check found nothing, but the run itself did: {verdict} says valid: {json.dumps(valid)}")
    return 1 if valid is False else 2


def options_of(given: argparse.Namespace) -> Options:
    """Build the options of a run from parsed arguments. Raises OptionsError and UnknownWorkload."""
    seed = secrets.randbelow(1_000_000) if given.seed is None else given.seed
    folder = given.folder or _folder_of(given.cluster, seed)
    if folder.exists():
        raise OptionsError(f"--folder {folder}: the folder already exists, name a new one")
    return Options(
        seed=seed,
        folder=folder,
        nodes=given.nodes,
        controllers=given.controllers,
        processes=given.processes,
        workloads=_workloads(given.workload, given.secure, given.cluster),
        nemeses=tuple(_split(given.nemesis)),
        seconds=given.seconds,
        flavour=given.cluster,
        at_least=pairs("--at-least", given.at_least.split(",") if given.at_least else [], int),
        acknowledged=given.acknowledged,
        interval_s=_range("--interval", given.interval),
        spacing_s=_range("--spacing", given.spacing),
        quiet=given.quiet,
        rate=given.rate,
        command=_words(given.command),
        properties=pairs("--set", given.set, str),
        topic_configs=pairs("--topic-config", given.topic_config, str),
        image_mib=given.image_mib,
        secure=given.secure,
        tiers=given.tiers,
    )


def _folder_of(name: str, seed: int) -> Path:
    moment = datetime.datetime.now().astimezone()
    return RESULTS / f"{moment:%Y%m%d-%H%M%S}-{name}-{seed}"


def _workloads(given: str, secure: bool, cluster: str) -> tuple[str, ...]:
    from odradek.jepsen.workloads.spec import ACCESS, AMQP, SHARE, SQS, topics_for, workloads

    left_out = [ACCESS, SHARE, AMQP, SQS] if cluster == "kafka" else [ACCESS]
    if secure:
        left_out.append(SQS)
    names = [name for name in workloads() if name not in left_out] if given == "all" else _split(given)
    if cluster == "kafka" and SHARE in names:
        raise OptionsError(f"--workload {SHARE} uses delays, bindings and redrive, which Apache Kafka lacks")
    if cluster == "kafka" and AMQP in names:
        raise OptionsError(f"--workload {AMQP} needs an AMQP listener, which Apache Kafka lacks")
    if SQS in names and SQS in left_out:
        raise OptionsError(f"--workload {SQS} needs a cluster of Odradek without --secure")
    if secure and ACCESS not in names:
        names.append(ACCESS)
    for name in names:
        topics_for(name)
    return tuple(names)


def _split(given: str) -> list[str]:
    return [name.strip() for name in given.split(",") if name.strip()]


def pairs(option: str, given: Sequence[str], of: Callable[[str], T]) -> dict[str, T]:
    """Parse NAME=VALUE arguments, converting each value with `of`. Raises OptionsError."""
    found = {}
    for pair in given:
        name, equals, value = pair.partition("=")
        try:
            found[name.strip()] = of(value.strip())
        except ValueError:
            equals = ""
        if not equals or not name.strip():
            expected = "a whole number" if of is int else "VALUE"
            raise OptionsError(f"{option} {pair}: expected NAME={expected}")
    return found


def _words(command: str) -> tuple[str, ...]:
    try:
        return tuple(shlex.split(command))
    except ValueError as error:
        raise OptionsError(f"--command {command}: {error}") from None


def _range(option: str, given: str) -> tuple[float, float]:
    low, dash, high = given.partition("-")
    try:
        return float(low), float(high if dash else low)
    except ValueError:
        raise OptionsError(f"{option} {given}: expected LO-HI in seconds, for example 15-30") from None


def _command(arguments: Sequence[str], seed: int) -> str:
    """Return the command that repeats a run: with its seed, and without its folder, which must be new."""
    options = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    options.add_argument("--folder")
    _, again = options.parse_known_args(arguments)
    if not any(argument.startswith("--seed") for argument in again):
        again += ["--seed", str(seed)]
    return shlex.join(["python", "-m", "odradek.jepsen", *again])


def _sweep(given: argparse.Namespace, arguments: Sequence[str]) -> int:
    from odradek.jepsen.db import control_groups, leftovers
    from odradek.jepsen.db.image import restore_writeback
    from odradek.jepsen.nemesis import clocks

    if os.geteuid() != 0:
        raise NotRun("sweep needs root")
    swept = [
        f"removed the processes, namespaces, mounts and images of run {tag}" for tag in leftovers.sweep()
    ]
    swept += [f"removed control group {name}" for name in control_groups.sweep()]
    swept += [f"removed shared memory {name}" for name in clocks.sweep()]
    swept += ["restored the writeback settings of the kernel"] if restore_writeback() else []
    for line in swept or ["nothing to remove"]:
        say(line)
    return 0


def _capabilities(given: argparse.Namespace, arguments: Sequence[str]) -> int:
    from odradek.jepsen.db.capabilities import probe
    from odradek.jepsen.nemesis.kinds import KINDS

    for line in probe().lines({kind.name: kind.needs for kind in KINDS.values()}):
        say(line)
    return 0


def _outcomes(given: argparse.Namespace, arguments: Sequence[str]) -> int:
    from odradek.jepsen.outcomes import markdown

    say(markdown())
    return 0


def say(line: str) -> None:
    """Print a line and flush it."""
    sys.stdout.write(line + "\n")
    sys.stdout.flush()
