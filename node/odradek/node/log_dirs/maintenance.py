"""Runs the periodic work of logs, such as retention, at the times that `storage/manager/log_schedule` computes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps, Wait
from odradek.node.runtime.deadline_timer import FAILED_MS, NewTimer
from odradek.storage.directory.log_dir import LogDirectory
from odradek.storage.disk.maintenance_steps import BlockingJob, MaintenanceSteps
from odradek.storage.disk.port import DiskSyncError
from odradek.storage.disk.sync_queue import SyncWait
from odradek.storage.manager.log_schedule import LogSchedule

_HANG_CHECK_S: Final = 1.0


class LogMaintenance:
    """Runs the periodic work of logs, such as retention, in a background task whenever their next deadline is due."""

    def __init__(
        self,
        logs: LogSchedule,
        clock: Callable[[], int],
        new_timer: NewTimer,
    ) -> None:
        self._logs = logs
        self._clock = clock
        self._timer = new_timer(self._on_due)
        self._task: asyncio.Task[None] | None = None
        self._is_stopped = False

    def schedule(self, due_ms: int) -> None:
        """Run the maintenance at the wall-clock time `due_ms`, or earlier."""
        self._timer.schedule(self._monotonic(due_ms))

    def start(self) -> None:
        self._timer.schedule(self._monotonic(self._logs.next_deadline_ms()))

    def stop(self) -> None:
        self._is_stopped = True
        self._timer.cancel()
        if self._task is not None:
            self._task.cancel()

    def _monotonic(self, due_ms: int) -> int:
        return self._timer.monotonic_ms() + max(0, due_ms - self._clock())

    def _on_due(self, now_ms: int) -> None:
        if self._task is None and not self._is_stopped:
            self._task = asyncio.get_running_loop().create_task(self._run())
            self._task.add_done_callback(partial(self._on_done, now_ms))

    def _on_done(self, began_ms: int, task: asyncio.Task[None]) -> None:
        self._task = None
        if not task.cancelled() and not self._is_stopped:
            # A deadline in the past must not become a busy loop.
            earliest_ms = began_ms + (FAILED_MS if task.exception() else 1)
            self._timer.schedule(max(self._monotonic(self._logs.next_deadline_ms()), earliest_ms))
            task.result()

    async def _run(self) -> None:
        steps = self._logs.maintain(self._clock())
        while (blocking := await slices.run(self._until_blocking(steps))) is not None:
            await wait_for_disk(
                next(log_dir for log_dir in self._logs.dirs if log_dir.path == blocking.directory), blocking
            )

    @staticmethod
    def _until_blocking(steps: MaintenanceSteps) -> Steps[BlockingJob | SyncWait | None]:
        for job in steps:
            if isinstance(job, BlockingJob | SyncWait):
                return job
            yield job
        return None


async def wait_for_disk(log_dir: LogDirectory, work: BlockingJob | Wait) -> None:
    """Wait for syncs, or for a job in the directory's worker. Stop waiting if that disk hangs, to serve the others."""
    ended = asyncio.get_running_loop().create_future()

    def on_done(blocking: BlockingJob, error: Exception | None) -> None:
        blocking.error = error
        ended.set_result(None)
        if isinstance(error, DiskSyncError):  # even if the caller has stopped waiting
            log_dir.fail(error)

    if isinstance(work, Wait):
        work.then(partial(ended.set_result, None))
    else:
        log_dir.worker.run(work.job, partial(on_done, work))
    while not ended.done() and log_dir.responds:
        await asyncio.wait([ended], timeout=_HANG_CHECK_S)
