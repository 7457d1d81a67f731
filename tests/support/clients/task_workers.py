"""Worker processes of Celery and Dramatiq, and the journal in which their tasks note each run."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

from tests.support.places import ROOT
from tests.support.waiting import wait_until


class Run(NamedTuple):
    """One run of a task."""

    label: str | int
    worker: str
    at: float


def note(label):
    """Adds a run to the journal. Tasks call this in a worker."""
    with open(os.environ["JOURNAL"], "a") as journal:
        journal.write(json.dumps(Run(label, os.environ["WORKER"], time.time())) + "\n")


class Worker:
    """A worker with the processes of its pool."""

    def __init__(self, arguments, environment, log):
        self.log = log
        with log.open("wb") as output:
            self.process = subprocess.Popen(
                [sys.executable, "-m", *arguments],
                env=os.environ | environment,
                cwd=ROOT,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                process_group=0,
            )

    def await_log(self, text):
        def found():
            assert self.process.poll() is None, "the worker has ended"
            return text in self.log.read_text()

        wait_until(found, 60, f"{text!r} in {self.log}")

    def stop(self):
        """A warm shutdown, in which running tasks finish."""
        self.process.terminate()
        assert self.process.wait(60) == 0

    def kill(self):
        if self.process.returncode is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()

    def resident_bytes(self):
        pages = int(Path(f"/proc/{self.process.pid}/statm").read_text().split()[1])
        return pages * os.sysconf("SC_PAGE_SIZE")


class Workers(contextlib.ExitStack):
    """Workers that share a journal. On exit they are killed, and their logs go to the report of a failed test."""

    def __init__(self, folder, environment):
        super().__init__()
        self._folder, self._journal = folder, folder / "journal"
        self._environment = environment | {"JOURNAL": str(self._journal)}
        self._journal.touch()

    def spawn(self, name, *arguments, **variables):
        environment = self._environment | variables | {"WORKER": name}
        worker = Worker(arguments, environment, self._folder / f"{name}.log")
        self.callback(lambda: sys.stdout.write(f"--- {name}\n{worker.log.read_text()[-4000:]}"))
        self.callback(worker.kill)
        return worker

    def runs(self, at_least=0, timeout_s=30):
        """All runs so far, once there are that many."""

        def read():
            return [Run(*json.loads(line)) for line in self._journal.read_text().split("\n")[:-1]]

        wait_until(lambda: len(read()) >= at_least, timeout_s, lambda: f"{at_least} runs: {read()[-20:]}")
        return read()

    def labels(self, at_least=0, timeout_s=30):
        return [run.label for run in self.runs(at_least, timeout_s)]
