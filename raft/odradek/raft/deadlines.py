"""Runs the election and heartbeat deadlines of all Raft groups of a node on one timer."""

import asyncio
from collections.abc import Callable, Mapping
from heapq import heappop, heappush

from odradek.raft.group import RaftGroup


class GroupDeadlines:
    """Keeps a timer set for the earliest deadline of all Raft groups, and none while no group has a deadline."""

    def __init__(
        self,
        groups: Mapping[int, RaftGroup],
        now_ms: Callable[[], int],
        call_later: Callable[[float, Callable[[], None]], asyncio.TimerHandle],
    ) -> None:
        self._groups = groups
        self._now_ms = now_ms
        self._call_later = call_later
        self._deadlines: list[tuple[int, int]] = []
        self._timer: asyncio.TimerHandle | None = None
        self._timer_ms = 0

    def schedule(self, group: RaftGroup) -> None:
        """Call the group's `on_timer` at its next deadline. A postponed deadline is noticed when the old one fires."""
        deadline = group.raft.next_deadline
        if deadline is None or (group.scheduled_ms is not None and group.scheduled_ms <= deadline):
            return
        group.scheduled_ms = deadline
        heappush(self._deadlines, (deadline, group.group_id))
        self._arm()

    def cancel(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _arm(self) -> None:
        deadline = self._deadlines[0][0]
        if self._timer is not None:
            if self._timer_ms <= deadline:
                return
            self._timer.cancel()
        self._timer_ms = deadline
        # One more millisecond, because a clock that is rounded down would wake up just before the deadline.
        seconds = max(deadline - self._now_ms(), 0) / 1000 + 0.001
        self._timer = self._call_later(seconds, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        now_ms = self._now_ms()
        while self._deadlines and self._deadlines[0][0] <= now_ms:
            deadline, group_id = heappop(self._deadlines)
            group = self._groups[group_id]
            if group.scheduled_ms == deadline:
                group.scheduled_ms = None
                group.on_timer()
        if self._deadlines:
            self._arm()
