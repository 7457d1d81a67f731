"""`python -m tests.sim SEED` runs one seed and tells its story; `python -m tests.sim --seeds N` runs many.

A run is a function of its seed alone: hashes of strings are pinned (the program starts itself again where they are
not), and `--twice` runs each seed twice and compares the digests of everything that happened. A seed that fails is
printed with the command that repeats it. Unless options narrow the runs, every fifth seed adds a run of `sick`.
"""

from __future__ import annotations

import argparse
import gc
import logging
import multiprocessing
import os
import sys
import time
import traceback
import warnings
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from tests.sim.conditions import names
from tests.sim.journal import Journal
from tests.sim.month.month import Month
from tests.sim.queues.discards import DiscardWatch
from tests.sim.sick.sicknesses import SICKNESSES
from tests.sim.sick.world import SickWorld
from tests.sim.simulation import Simulation
from tests.sim.small_steps import shrink
from tests.sim.world import World

REGRESSIONS = Path(__file__).with_name("regressions.txt")
SMALL_STEPS_EVERY = 3
CHAOS_S = 10.0
SEEDS_PER_SICK_RUN = 5


@dataclass(frozen=True, slots=True)
class Outcome:
    """Of one seed. `failure` is None when every invariant held."""

    seed: int
    failure: str | None
    trace: str
    turns: int
    virtual_s: float
    real_s: float
    counts: Counter[str]
    converged_s: float = 0.0
    log: list[str] = field(default_factory=list)


def say(text: str) -> None:
    sys.stdout.write(text + "\n")
    sys.stdout.flush()


def play(
    seed: int,
    chaos_s: float = CHAOS_S,
    size: int | None = None,
    conditions: Collection[str] = (),
    *,
    without: Collection[str] = (),
    echo: bool = False,
) -> Outcome:
    """Run one seed in this process, under `conditions` and those that it draws, but `without` some of the latter."""
    world = World(seed, size)
    if seed % SMALL_STEPS_EVERY == 0:
        shrink(world.patches)
        world.verdict.count("with small steps")
    return _play(world, partial(world.play, chaos_s, conditions, without), echo)


def play_month(seed: int, days: int, *, echo: bool = False) -> Outcome:
    """Run one seed of `month` in this process."""
    month = Month(seed)
    return _play(month, partial(month.play, days), echo)


def play_sick(seed: int, sickness: str = "", *, echo: bool = False) -> Outcome:
    """Run one seed of `sick` in this process, with the sickness of this name or with its own."""
    world = SickWorld(seed, next((one for one in SICKNESSES if one.__name__ == sickness), None))
    return _play(world, world.play, echo)


def _play(world: Simulation, run: Callable[[], None], echo: bool) -> Outcome:
    # Why: a process that was killed leaves coroutines behind, which say at the end what they cannot do any more.
    sys.unraisablehook = lambda _: None
    warnings.filterwarnings("ignore", message="coroutine .* was never awaited", category=RuntimeWarning)
    logging.disable()
    gc.collect()  # the last world is one large cycle
    logging.disable(logging.NOTSET)
    DiscardWatch(world.patches, world.verdict)
    began = time.perf_counter()
    failure: str | None = None
    with Journal(world.scheduler, sys.stdout if echo else None) as journal:
        try:
            run()
        except AssertionError as error:
            failure = str(error) or repr(error)
        except Exception:  # a bug of the simulator, or of a node where it is asked: also a seed that failed
            failure = traceback.format_exc()
        finally:
            world.scheduler.end()
            world.patches.undo()
    world.verdict.count("cold reads", sum(node.disk.cold_reads for node in world.cluster.nodes))
    scheduler = world.scheduler
    return Outcome(
        world.seed,
        failure,
        scheduler.trace,
        scheduler.turns,
        scheduler.now_us / 1e6,
        time.perf_counter() - began,
        world.verdict.counts,
        world.converged_s,
        list(journal.lines) if failure else [],
    )


def play_twice(work: Callable[[int], Outcome], seed: int) -> Outcome:
    """Run one seed twice; that the two differ is a failure of its own."""
    first, second = work(seed), work(seed)
    if first.failure is None and (first.trace, first.turns) != (second.trace, second.turns):
        text = f"not the same twice: {first.trace} ({first.turns} turns), {second.trace} ({second.turns})"
        return Outcome(seed, text, first.trace, first.turns, first.virtual_s, first.real_s, first.counts)
    return first


def play_many(work: Callable[[int], Outcome], seeds: Iterable[int], jobs: int, args: str) -> list[Outcome]:
    """All seeds, in several processes; says so when one fails. `args` ends the command that repeats it."""
    outcomes: list[Outcome] = []
    context = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(jobs, mp_context=context) as pool:
        for outcome in pool.map(work, seeds):
            outcomes.append(outcome)
            if outcome.failure is not None:
                say(f"seed {outcome.seed}: {outcome.failure}\n    make sim SEED={outcome.seed}{args}")
    return outcomes


def regressions() -> list[int]:
    """Seeds that failed once: they are run always. A line is a seed and what it found."""
    lines = REGRESSIONS.read_text(encoding="utf-8").splitlines()
    return [int(line.split()[0]) for line in lines if line.strip() and not line.startswith("#")]


def _report(outcomes: Sequence[Outcome], began: float) -> int:
    failed = [outcome.seed for outcome in outcomes if outcome.failure is not None]
    counts: Counter[str] = Counter()
    for outcome in outcomes:
        counts.update(outcome.counts)
    virtual_s = sum(outcome.virtual_s for outcome in outcomes)
    say(
        f"{len(outcomes)} seeds, {virtual_s / 60:.0f} minutes of virtual time in {time.monotonic() - began:.0f} s,"
        f" {sum(outcome.turns for outcome in outcomes)} turns; failed: {failed or 'none'}"
    )
    slowest = max(outcomes, key=lambda outcome: outcome.converged_s)
    if slowest.converged_s:
        say(
            f"    slowest to converge: seed {slowest.seed}, {slowest.converged_s:.1f} s after the faults ended"
        )
    for what, times in sorted(counts.items()):
        say(f"    {what:<32}{times:>9}")
    return 1 if failed else 0


def _repeating_arguments(options: argparse.Namespace) -> str:
    """The end of the `make` command that repeats a seed of this run."""
    words = [f"--with {name}" for name in options.conditions]
    if options.nodes:
        words.append(f"--nodes {options.nodes}")
    if options.chaos != CHAOS_S:
        words.append(f"--chaos {options.chaos}")
    return f' ARGS="{" ".join(words)}"' if words else ""


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.sim", description=__doc__)
    parser.add_argument("seed", type=int, nargs="?", help="run this one, and show what its nodes log")
    parser.add_argument("--seeds", type=int, help="run this many seeds, and those that failed once")
    parser.add_argument("--first", type=int, default=1, help="the first of them")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="processes")
    parser.add_argument("--nodes", type=int, help="as many nodes, instead of a number drawn from the seed")
    parser.add_argument("--chaos", type=float, default=CHAOS_S, metavar="S", help="virtual seconds of faults")
    parser.add_argument("--twice", action="store_true", help="run each seed twice and compare")
    parser.add_argument(
        "--with", dest="conditions", action="append", default=[], choices=sorted(names()), help="a condition"
    )
    parser.add_argument(
        "--month",
        type=int,
        nargs="?",
        const=31,
        metavar="DAYS",
        help="ordinary life on three nodes, instead of faults",
    )
    parser.add_argument(
        "--sick",
        nargs="?",
        const="",
        choices=["", *(one.__name__ for one in SICKNESSES)],
        metavar="FAULT",
        help="one lasting fault of a node or link, instead of random faults",
    )
    options = parser.parse_args(argv)
    began = time.monotonic()
    if options.month:
        work, always, args = partial(play_month, days=options.month), [], f' ARGS="--month {options.month}"'
    elif options.sick is not None:
        work = partial(play_sick, sickness=options.sick)
        always = []
        args = f' ARGS="--sick {options.sick}"' if options.sick else " ARGS=--sick"
    else:
        work = partial(play, chaos_s=options.chaos, size=options.nodes, conditions=options.conditions)
        always = regressions()
        args = _repeating_arguments(options)
    work = partial(play_twice, work) if options.twice else partial(work, echo=options.seed is not None)
    if options.seed is not None:
        outcome = work(options.seed)
        say(f"seed {outcome.seed}: {outcome.failure or 'every invariant held'}; trace {outcome.trace}")
        return _report([outcome], began)
    seeds = dict.fromkeys([*always, *range(options.first, options.first + (options.seeds or 20))])
    outcomes = play_many(work, seeds, options.jobs, args)
    if not (options.month or options.conditions or options.nodes or options.sick is not None):
        first = 1 + options.first // SEEDS_PER_SICK_RUN
        sick_seeds = range(first, first + (options.seeds or 20) // SEEDS_PER_SICK_RUN)
        outcomes += play_many(play_sick, sick_seeds, options.jobs, " ARGS=--sick")
    return _report(outcomes, began)


def pin_hashes(module: str) -> None:
    """Start again as a process whose string hashes do not change from run to run, unless this is one."""
    if os.environ.get("PYTHONHASHSEED") != "0":
        os.execve(
            sys.executable,
            [sys.executable, "-m", module, *sys.argv[1:]],
            {**os.environ, "PYTHONHASHSEED": "0"},
        )
