"""Runs a `WorkQueue` with its handler in child processes, and replaces those that end.

The queue's credit is the number of processes that have loaded the program, so no message waits for one that starts.

A process is killed together with its process group. The third failure to load the program ends a worker that is
starting. A running worker keeps trying, at most 10 s apart. All children use the main process's store of an
`IdempotentHandler`.
"""

from __future__ import annotations

import asyncio
import logging
import sys
from collections.abc import Callable
from typing import Any, Final

from odradek.client import tracing
from odradek.client.cli import exits
from odradek.client.cli.processes.channel import ChildSetup, HandlerJob
from odradek.client.cli.processes.process import HandlerProcess, ProcessDiedError, ProcessLauncher
from odradek.client.patterns.service import Service
from odradek.client.patterns.worker.work_queue import SplitWorkQueue, WorkQueue
from odradek.client.records import ConsumerRecord

_FIRST_STARTS: Final = 3
"""After so many failed starts of a process, a worker that has not begun gives up. One that has begun keeps trying."""
_PAUSE_MAX_S: Final = 10

log = logging.getLogger(__name__)


def in_processes(
    target: str, load: Callable[[], Any], launcher: ProcessLauncher, count: int, services: list[Service]
) -> list[Service]:
    """Give each `WorkQueue` among the services `count` processes. Raises CommandError if there is none."""
    queues = [SplitWorkQueue(one) for one in services if isinstance(one, WorkQueue)]
    others = [one for one in services if not isinstance(one, WorkQueue)]
    kinds = ", ".join(type(one).__name__ for one in others)
    if not queues:
        raise exits.usage(f"--processes needs a WorkQueue, and {target} gives only: {kinds}")
    if others:
        log.warning("--processes applies only to a WorkQueue; these run in the main process: %s", kinds)
    names = [one.name for one in queues]
    setups = [ChildSetup(target, load, sys.argv, names, position) for position in range(len(queues))]
    return [*(HandlerPool(queues, setup, count, launcher) for setup in setups), *others]


class HandlerPool:
    """The service that stands for one `WorkQueue`, which begins when all its processes have loaded the program."""

    def __init__(
        self, queues: list[SplitWorkQueue], setup: ChildSetup, count: int, launcher: ProcessLauncher
    ) -> None:
        self._queues = queues
        self._queue = queues[setup.position]
        self._setup = setup
        self._count = count
        self._launcher = launcher
        self._loaded: list[HandlerProcess] = []
        self._changed = asyncio.Event()
        self._ready = asyncio.Event()
        self._may_begin = asyncio.Event()
        self._is_failing = False
        self._queue.delegate(self._handle, count)

    async def run(self) -> None:
        log.info("%s: starting %d processes, each for one message at a time", self._queue.name, self._count)
        async with asyncio.TaskGroup() as group:
            keepers = [group.create_task(self._keep(number + 1)) for number in range(self._count)]
            await self._may_begin.wait()
            readiness = group.create_task(self._note_ready())
            try:
                await self._queue.service.run()
            finally:
                readiness.cancel()  # a queue that has failed is "ready" too
            for keeper in keepers:
                keeper.cancel()

    async def ready(self) -> None:
        await self._ready.wait()

    def problem(self) -> str | None:
        """Return why the pool takes no messages, for the health check."""
        if self._loaded:
            return None
        return f"no handler process of {self._queue.name} has loaded {self._setup.target}"

    async def _note_ready(self) -> None:
        await self._queue.service.ready()
        self._ready.set()

    def stop(self) -> None:
        self._queue.service.stop()
        self._ready.set()
        self._may_begin.set()
        self._changed.set()

    async def _keep(self, number: int) -> None:
        """Keep one process running, with growing pauses while they end without having had a job."""
        failures = 0
        while True:
            try:
                async with self._launcher.launched(number) as process:
                    await process.load(self._setup)
                    self._is_failing = False
                    self._loaded.append(process)
                    self._on_change()
                    how = await asyncio.shield(process.ended)
                    self._on_change()
                failures = 0 if process.has_worked else failures + 1
            except (ProcessDiedError, OSError) as error:
                how = f"{self._setup.target} could not be loaded: {error}"
                failures, self._is_failing = failures + 1, True
                self._on_change()
            if failures >= _FIRST_STARTS and not self._may_begin.is_set():
                raise exits.CommandError(how, exits.FAILED)
            log.warning("%s; starting another", how)
            await asyncio.sleep(min(failures, _PAUSE_MAX_S))

    def _on_change(self) -> None:
        self._loaded = [one for one in self._loaded if not one.ended.done()]
        self._queue.set_credit(len(self._loaded))
        self._changed.set()
        if len(self._loaded) == self._count:
            self._may_begin.set()

    async def _handle(self, record: ConsumerRecord, attempt: int) -> Exception | None:
        report = None
        while report is None:
            process = await self._idle_process()
            job = HandlerJob(record, attempt, self._queue.service.counts)
            try:
                with tracing.span_if_lost(record, self._queue.queue_or_group, attempt):
                    report = await process.call(job, self._queue.timeout_ms)
            finally:
                self._on_change()  # before the settlement, which would bring the next message
        for position in report.stopped:
            self._queues[position].service.stop()
        if report.error is None:
            return None
        if report.is_unreadable:
            return report.error.unpack()
        raise report.error.unpack()

    async def _idle_process(self) -> HandlerProcess:
        while (process := next((one for one in self._loaded if one.is_idle), None)) is None:
            if self._queue.is_stopping and self._is_failing and not self._loaded:
                raise ProcessDiedError("the worker has stopped, and could start no handler process")
            self._changed.clear()
            await self._changed.wait()
        return process
