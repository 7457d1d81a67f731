"""`make bench SUITE=instructions`: how many instructions the nodes execute for one small operation. Needs valgrind.

The loads are those of `tests/calls`. The counts are of user space, and hardly depend on the machine's load. They leave
out the clients and the cost of an empty turn of the loop, and include the stepped clock and its timers.
"""

import argparse
import ctypes
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.calls.cluster import Cluster
from tests.calls.loads import LOADS, load_name

_DEFAULT_LOADS = ("poll", "poll-50", "delivery", "record", "record-3", "produce", "produce-6", "heartbeat")
_UNCOUNTED = "ffi_call"
"""callgrind does not count what is called through ctypes. Nodes make only system calls that way."""


class InstructionMeter:
    """Has callgrind write three counts: before the load, of the load, and of as many empty turns."""

    def __init__(self):
        signature = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.py_object)
        self._call_uncounted = signature(("PyObject_CallNoArgs", ctypes.pythonapi))
        self._turns = 0
        self._empty_step = None

    def switch_on(self):
        """Imports and the nodes' start run without instrumentation, which is much faster."""
        command = ["vgdb", f"--pid={os.getpid()}", "--max-invoke-ms=0", "instrumentation", "on"]
        switch = subprocess.Popen(command, stderr=subprocess.DEVNULL)
        while switch.poll() is None:
            pass  # valgrind reads commands only while its program computes
        assert switch.returncode == 0, f"{command} failed"

    def start(self):
        self._turns = 0
        _write_count()

    def stop(self):
        _write_count()

    def note(self, text):
        """There is no trace."""

    def between_turns(self, step):
        self._turns += 1
        self._call_uncounted(self._empty_step or step)

    def count_empty_turns(self, loop):
        last = 2 * self._turns
        self._empty_step = lambda: self._turns == last and loop.stop()
        loop.run_forever()
        _write_count()


def _write_count():
    os.getloadavg()  # see --dump-before


def _run(load, folder):
    meter = InstructionMeter()

    def prepare(cluster):
        one_round = yield from load.prepare(cluster)
        meter.switch_on()
        return one_round

    cluster = Cluster(load._replace(prepare=prepare), folder, meter)
    cluster.run(load.rounds)
    meter.count_empty_turns(cluster.loop)
    os._exit(0)  # the nodes still run


def _count(name, python):
    with tempfile.TemporaryDirectory() as folder:
        command = ["valgrind", "-q", "--tool=callgrind", "--instr-atstart=no", "--dump-before=getloadavg"]
        command += [f"--toggle-collect={_UNCOUNTED}", "--collect-atstart=yes"]
        command += [f"--callgrind-out-file={folder}/count", python, "-m", "tests.bench", "instructions"]
        subprocess.run(
            [*command, name, "--run", folder], check=True, env=os.environ | {"PYTHONHASHSEED": "0"}
        )
        dumps = [Path(folder, f"count.{number}").read_text() for number in (2, 3)]
    loaded, empty = (int(re.search(r"^totals: (\d+)", dump, re.MULTILINE)[1]) for dump in dumps)
    return (loaded - empty) // (LOADS[name].rounds * LOADS[name].operations_per_round)


def main():
    parser = argparse.ArgumentParser(description="Count the instructions of small operations.")
    parser.add_argument("names", nargs="*", type=load_name, metavar="NAME", help="loads of tests/calls")
    parser.add_argument(
        "--python", default=sys.executable, help="of the checkout to measure; default: this one"
    )
    parser.add_argument("--run", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.run:
        _run(LOADS[options.names[0]], options.run)
    if shutil.which("valgrind") is None:
        sys.exit("valgrind is not on the PATH: install it, for example with `apt-get install valgrind`")
    for name in options.names or _DEFAULT_LOADS:
        count = round(_count(name, options.python), -2)
        sys.stdout.write(f"{name:25}{count:>10,} instructions  {LOADS[name].operation}\n")
