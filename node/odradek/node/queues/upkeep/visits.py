"""Runs the visits of many queues on one timer, and only a few at a time."""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final

from odradek.node.runtime.deadline_timer import NewTimer
from odradek.node.runtime.deadlines import Deadlines
from odradek.storage.log.retention import NEVER

SOON_MS: Final = 50
"""The least time between two visits of a queue, so that one visit serves many changes."""
_VISITS_AT_ONCE: Final = 32
PAUSE_MS: Final = 3_000
"""Enough for a listing of 10,000 queues, also if the coordinator shards must load first."""


class VisitSchedule:
    """Has at most one deadline for each queue, and none for a queue that has not asked for a visit.

    `visit` takes a queue's name, and returns the ms until its next visit, or NEVER."""

    def __init__(self, new_timer: NewTimer, visit: Callable[[str], Coroutine[Any, Any, int]]) -> None:
        self._visit = visit
        self._timer = new_timer(self._on_due)
        self._deadlines: Deadlines[str] = Deadlines()
        self._due: OrderedDict[str, None] = OrderedDict()
        """The queues whose deadline has passed, and that wait for their turn."""
        self._running: dict[str, asyncio.Task[int]] = {}
        self._paused_until_ms = -NEVER

    def now_ms(self) -> int:
        return self._timer.monotonic_ms()

    def add(self, name: str, wait_ms: int) -> None:
        """Visit a queue after this time, unless it has an earlier deadline."""
        if wait_ms >= NEVER or name in self._due:
            return
        due_ms = self._timer.monotonic_ms() + wait_ms
        if self._deadlines.advance(name, due_ms):
            self._timer.schedule(self._deadlines.next_deadline_ms())

    def remove(self, name: str) -> None:
        """Forget a queue's deadline, and cancel its visit."""
        self._deadlines.discard(name)
        self._due.pop(name, None)
        if (running := self._running.get(name)) is not None:
            running.cancel()

    def pause(self) -> None:
        """Begin no visit for `PAUSE_MS`. Between two pauses, the visits get at least as long."""
        now_ms = self.now_ms()
        if now_ms >= self._paused_until_ms + PAUSE_MS:
            self._paused_until_ms = now_ms + PAUSE_MS
            self._timer.schedule(self._paused_until_ms)

    def stop(self) -> None:
        self._timer.cancel()

    def _on_due(self, now_ms: int) -> int | None:
        if now_ms < self._paused_until_ms:
            return self._paused_until_ms
        self._due.update(dict.fromkeys(self._deadlines.pop_due(now_ms)))
        self._begin_visits()
        return self._deadlines.next_deadline_ms()

    def _begin_visits(self) -> None:
        while self._due and len(self._running) < _VISITS_AT_ONCE:
            name, _ = self._due.popitem(last=False)
            if name in self._running:
                self.add(name, SOON_MS)
                continue
            task = asyncio.create_task(self._visit(name))
            task.add_done_callback(partial(self._on_visited, name))
            self._running[name] = task

    def _on_visited(self, name: str, task: asyncio.Task[int]) -> None:
        del self._running[name]
        if self.now_ms() >= self._paused_until_ms:
            self._begin_visits()
        if not task.cancelled():
            self.add(name, max(task.result(), SOON_MS))
