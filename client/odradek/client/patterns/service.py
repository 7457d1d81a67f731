"""The life cycle that all long-running patterns share (`run`, `ready`, `stop`), and `running`, which manages it.

    async with running(queue, subscriber):
        ...             # both are ready; an error in one of them cancels this block and is raised
    ...                 # both have finished the records that they had begun

If the service is the whole program, `await queue.run()` is enough, with `stop` as the signal handler.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Protocol

from odradek.client.patterns.argument_checks import check_like


class Service(Protocol):
    """An object that consumes records until it is stopped, such as a `WorkQueue` or a `Subscriber`."""

    async def run(self) -> None:
        """Process records until `stop` is called. Cancelling this call leaves the current records to be redelivered."""

    async def ready(self) -> None:
        """Wait until the service is consuming or has stopped. Once it is consuming, the service misses no record that
        you publish."""

    def stop(self) -> None:
        """Take no new records. You can call `stop` before `run`."""


@asynccontextmanager
async def running(*services: Service) -> AsyncIterator[None]:
    """Run services, such as a `WorkQueue`, in the background during an `async with` block, and stop them gracefully
    when the block ends.

    The block starts when all services are ready. If a service fails, `running` cancels the block and raises the error.
    A service waits for a node without a time limit. After the block you can run it again, also on another event loop.
    """
    for service in services:
        check_like("each argument of running", service, "WorkQueue(...)", "run", "ready", "stop")
    try:
        async with asyncio.TaskGroup() as group:
            runs = [group.create_task(service.run()) for service in services]
            try:
                for service in services:
                    await service.ready()
                yield
            finally:
                for service, run in zip(services, runs, strict=True):
                    if not _has_failed(run):  # or its next run would take this `stop` for its own
                        service.stop()
    except BaseExceptionGroup as failed:
        raise first_of(failed) from None


def _has_failed(run: asyncio.Task[None]) -> bool:
    return run.done() and not run.cancelled() and run.exception() is not None


def first_of(failed: BaseExceptionGroup[BaseException]) -> BaseException:
    error: BaseException = failed
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error
