"""`python -m tests.calls [NAME ...]`: how many Python calls the nodes make for one operation."""

import argparse
import multiprocessing
import sys
import tempfile

from tests.calls.cluster import Cluster
from tests.calls.loads import LOADS, load_name
from tests.calls.meter import CallMeter

from odradek.storage.disk import io_uring


def _report(name, folder, options):
    load, meter = LOADS[name], CallMeter()
    rounds = options.trace or load.rounds
    Cluster(load, folder, meter).run(rounds)
    operations, functions = rounds * load.operations_per_round, meter.functions()
    lines = meter.trace() if options.trace else []
    calls, turns = functions.total() / operations, meter.turns() / operations
    lines.append(f"{name:25}{calls:7.1f} calls {turns:5.1f} turns  {load.operation}")
    if options.functions:
        lines += [f"{count / operations:8.2f}  {function}" for function, count in functions.most_common()]
    sys.stdout.write("\n".join(lines) + "\n")


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.calls", description=__doc__)
    parser.add_argument(
        "names", nargs="*", type=load_name, metavar="NAME", help=f"default: all of {', '.join(LOADS)}"
    )
    parser.add_argument("--functions", action="store_true", help="list the calls of each function")
    parser.add_argument(
        "--trace",
        nargs="?",
        const=1,
        type=int,
        metavar="ROUNDS",
        help="print the call tree of one round, or of more",
    )
    parser.add_argument("--threads", action="store_true", help="sync as on a system without io_uring")
    options = parser.parse_args()
    if options.threads:
        io_uring.is_supported = lambda: False
    for name in options.names or LOADS:
        with tempfile.TemporaryDirectory() as folder:
            process = multiprocessing.get_context("fork").Process(
                target=_report, args=(name, folder, options)
            )
            process.start()
            process.join()
        if process.exitcode:
            sys.exit(f"{name} has failed")


main()
