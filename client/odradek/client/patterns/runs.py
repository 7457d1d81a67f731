"""The runs of one service, which a program may start again, also on another event loop.

Invariant: a run has events, tasks and clients of its own, so it uses nothing of an earlier event loop or cluster.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from enum import Enum, auto

from odradek.client.patterns.log_access import Cluster, Log


class _RunStage(Enum):
    """How far the latest run has come."""

    NEW = auto()
    RUNNING = auto()
    ENDED = auto()
    FAILED = auto()


class ServiceRuns:
    """Begins each run of a service. `prepare` gives the service the state of one that has not run yet.

    The service passes its `run` to `run`, and calls `before_ready` and `before_stop` first in `ready` and `stop`."""

    def __init__(self, log: Log, prepare: Callable[[], None]) -> None:
        self._log = log
        self._prepare = prepare
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stage = _RunStage.NEW
        self._stopping = asyncio.Event()

    async def run(self, work: Callable[[], Awaitable[None]]) -> None:
        """Wait for a node, and then await `work`. Returns without that if the service is stopped first."""
        self._follow_loop()
        if self._loop is not asyncio.get_running_loop():
            raise RuntimeError(
                "this service still runs on another event loop: stop it there, and await its run()"
            )
        # A program that starts a failed service again must not lose a signal that came in between.
        is_stop_pending = self._stage is _RunStage.FAILED and self._stopping.is_set()
        if self._stage in (_RunStage.ENDED, _RunStage.FAILED) and not is_stop_pending:
            self._renew()
        self._stage = _RunStage.RUNNING
        outcome = _RunStage.ENDED
        try:
            await self._wait_for_node()
            if not self._stopping.is_set():
                await work()
        except Exception:
            outcome = _RunStage.FAILED
            raise
        finally:
            self._stage = outcome

    async def before_ready(self) -> None:
        self._follow_loop()
        if self._stage in (_RunStage.ENDED, _RunStage.FAILED):
            await asyncio.sleep(0)  # the task of the next run may not have begun

    def before_stop(self) -> None:
        self._follow_loop()
        self._stopping.set()

    def _follow_loop(self) -> None:
        """Start afresh on another event loop, unless a run is under way."""
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:  # `stop` needs none
            return
        if self._loop is not None and self._loop is not loop:
            if self._stage is _RunStage.RUNNING and not self._loop.is_closed():
                return
            self._renew()
        self._loop = loop

    def _renew(self) -> None:
        self._prepare()
        self._stage = _RunStage.NEW
        self._stopping = asyncio.Event()

    async def _wait_for_node(self) -> None:
        if type(self._log) is not Cluster or self._stopping.is_set():  # another log may need no node
            return
        contact = asyncio.create_task(self._log._wait_for_node())
        stop = asyncio.create_task(self._stopping.wait())
        try:
            await asyncio.wait([contact, stop], return_when=asyncio.FIRST_COMPLETED)
        finally:
            contact.cancel()
            stop.cancel()
            await asyncio.wait([contact, stop])
        if not contact.cancelled():
            contact.result()
