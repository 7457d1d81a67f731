"""Starts, kills, pauses, replaces and stops the worker processes of a run.

A replacement is a new Jepsen process with its own history file. A worker that exited unexpectedly is reported, even if
it has been replaced since. No process outlives `close`.
"""

from __future__ import annotations

import contextlib
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from odradek.jepsen.db.network import entering
from odradek.jepsen.workloads.spec import WorkerSpec

_ENDS_WITHIN_S = 15.0
_WORDS = 1500
#: The exit statuses after SIGTERM: a clean exit, or death before the handler was installed.
_STOPPED = (0, -signal.SIGTERM)


class WorkerFailed(Exception):
    """A worker failed or timed out. The message ends with the tail of the workers' log."""


class _Running(NamedTuple):
    spec: WorkerSpec
    process: subprocess.Popen[bytes]


def worker_in(namespace: str) -> Callable[[WorkerSpec], Sequence[str]]:
    """Return a function that builds the command line of a worker in this namespace."""
    program = [sys.executable, "-m", "odradek.jepsen.workloads.worker", "--spec"]
    return lambda spec: entering(namespace, [*program, spec.to_json()])


class Workers:
    """The client processes of a run. A worker is known by the name of its first incarnation."""

    def __init__(self, log: Path, command: Callable[[WorkerSpec], Sequence[str]]) -> None:
        """Run each worker with `command`, and append the output of all to `log`."""
        self._log = log
        self._command = command
        self._running: dict[str, _Running] = {}
        self._replaced: list[_Running] = []  # paused workers that were replaced, and will resume
        self._killed: set[str] = set()  # by the name of the incarnation
        self._failures: list[str] = []

    def start(self, specs: Iterable[WorkerSpec]) -> None:
        """Start a worker for each spec. None of them may be running."""
        for spec in specs:
            assert spec.process not in self._running, f"{spec.process} runs already"
            self._running[spec.process] = self._spawn(spec)

    def _spawn(self, spec: WorkerSpec) -> _Running:
        with self._log.open("ab") as log:
            # The pipe closes when this process ends in any way, which ends the worker.
            process = subprocess.Popen(self._command(spec), stdin=subprocess.PIPE, stdout=log, stderr=log)
        return _Running(spec, process)

    # -- for nemeses

    def names(self, producers: bool = False) -> Sequence[str]:
        """Return the sorted names of the workers, or only of the producers."""
        return sorted(
            name
            for name, running in self._running.items()
            if not producers or running.spec.role.endswith("-send")
        )

    def kill(self, name: str) -> None:
        """Send SIGKILL to a worker and wait for its exit."""
        running = self._running[name]
        self._look_at(running)
        self._killed.add(running.spec.name)
        running.process.kill()
        running.process.wait()

    def pause(self, name: str) -> None:
        self._running[name].process.send_signal(signal.SIGSTOP)

    def resume(self, name: str) -> None:
        """Resume a paused worker, even if it has been replaced."""
        for running in [self._running[name], *self._replaced]:
            if running.spec.process == name:
                running.process.send_signal(signal.SIGCONT)

    def respawn(self, name: str) -> None:
        """Start the next incarnation of a worker in its place."""
        before = self._running[name]
        self._look_at(before)
        if before.process.poll() is None:
            self._replaced.append(before)
        spec = before.spec.again()
        self._running[name] = self._spawn(spec)

    def _look_at(self, running: _Running) -> None:
        """Record a failure if the worker has exited without being killed."""
        status, name = running.process.poll(), running.spec.name
        if status is not None and name not in self._killed:
            self._killed.add(name)  # so that it is reported once
            self._failures.append(f"{name} ended by itself with status {status}")

    # -- for the run

    def ended(self) -> list[str]:
        """Return the names of the workers that have exited, for any reason."""
        return [name for name, running in self._running.items() if running.process.poll() is not None]

    def await_end(self, timeout_s: float) -> None:
        """Wait until all workers exit. Raises WorkerFailed if one fails or takes too long."""
        deadline = time.monotonic() + timeout_s
        for name, running in self._running.items():
            try:
                status = running.process.wait(max(0.01, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                raise WorkerFailed(f"{name} did not end within {timeout_s} s\n{self._words()}") from None
            if status != 0:
                raise WorkerFailed(f"{name} ended with status {status}\n{self._words()}")
        self._running.clear()

    def stop(self) -> None:
        """Send SIGTERM to all workers and wait. Raises WorkerFailed if any ever exited early or with a bad status.

        A slow worker is killed, which is no failure: its operations stay open in the history. A librdkafka consumer may
        hang in `close` while it waits for a lost coordinator.
        """
        everyone = [*self._running.values(), *self._replaced]
        for running in everyone:
            self._look_at(running)
            running.process.send_signal(signal.SIGCONT)
            running.process.send_signal(signal.SIGTERM)
        deadline = time.monotonic() + _ENDS_WITHIN_S
        for running in everyone:
            name = running.spec.name
            try:
                status = running.process.wait(max(0.01, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                continue
            if name not in self._killed and status not in _STOPPED:
                self._failures.append(f"{name} ended with status {status}")
        self.close()
        failures, self._failures = self._failures, []
        if failures:
            raise WorkerFailed(f"{'; '.join(failures)}\n{self._words()}")

    def close(self) -> None:
        """Kill all remaining workers."""
        for running in [*self._running.values(), *self._replaced]:
            running.process.kill()
            running.process.wait()
            if running.process.stdin is not None:
                running.process.stdin.close()
        self._running.clear()
        self._replaced.clear()

    def _words(self) -> str:
        with contextlib.suppress(FileNotFoundError):
            return self._log.read_bytes()[-_WORDS:].decode(errors="replace")
        return ""
