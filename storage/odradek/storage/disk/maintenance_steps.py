"""Lets log maintenance run in steps on the event loop (`slices`), and hand its blocking disk calls to a worker.

An fsync takes as long as a journal commit, and to unlink a full segment takes hundreds of milliseconds. So a node runs
such a call in the directory's worker, and resumes the work afterwards.
"""

from __future__ import annotations

from collections.abc import Generator
from dataclasses import dataclass

from odradek.common.slices import Steps, finish


@dataclass(slots=True)
class BlockingJob:
    """Blocking disk work that maintenance yields, for a `Worker`. The runner stores any exception in `error`."""

    directory: str
    job: Steps[None]
    error: Exception | None = None


MaintenanceSteps = Generator[BlockingJob | None, None, None]


def in_worker(directory: str, job: Steps[None]) -> MaintenanceSteps:
    """Pause until `job` has run in the worker of the log directory. Raises what it raised."""
    blocking = BlockingJob(directory, job)
    yield blocking
    if blocking.error is not None:
        raise blocking.error


def do_now(steps: MaintenanceSteps) -> None:
    """Run maintenance steps and their blocking jobs to the end in this thread, without a pause."""
    for blocking in filter(None, steps):
        try:
            finish(blocking.job)
        except Exception as error:
            blocking.error = error
