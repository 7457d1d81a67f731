"""Keeps the member of a cancelled AMQP consumer for a moment, so that the next consumer of its connection can have it.

Some clients start a consumer for each message, and a join and a leave each cost a write to Raft. So once a connection
has cancelled a consumer, its plain consumers get *reusable* members, which their ids show. Such a member is a *spare*
while it has no consumer.

Invariant: a spare never counts as a queue's consumer, and keeps none away. Before the coordinator describes a group
with reusable members, or refuses a join because of them, it has their nodes `release` the spares
(`api/kafka/handlers/spare_members`). A coordinator of 0.6.0 would not do that, and no data level tells the two apart.
So there are spares only on the host of a cluster's only voter.

The lists of all groups, and the metrics of groups, wait for no other process. They show a spare as a member.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, Final

from odradek.node.queues.members.member import QueueMember

KEPT_S: Final = 1.0
"""How long a spare waits for its next consumer."""


class SpareMembers:
    """The spares of one process. A connection has at most one in each group."""

    def __init__(
        self, is_allowed: Callable[[], bool], spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]]
    ) -> None:
        self.is_allowed = is_allowed
        """Whether each node that can coordinate a group has this release."""
        self._spawn = spawn
        self._kept: dict[str, dict[str, tuple[QueueMember, asyncio.TimerHandle]]] = {}
        """By group and connection, with the timer that ends it."""
        self._leaving: dict[asyncio.Task[None], str] = {}
        """The leaves of former spares, each with its group."""

    def keep(self, member: QueueMember, connection_id: str) -> bool:
        """Take over a reusable member whose consumer has ended. False if the caller must have it leave."""
        if connection_id in self._kept.get(member.group_id, ()) or not self.is_allowed():
            return False
        member.stay(_ignore_change)
        timer = asyncio.get_running_loop().call_later(KEPT_S, self._end, member.group_id, connection_id)
        self._kept.setdefault(member.group_id, {})[connection_id] = member, timer
        return True

    def take(self, group_id: str, connection_id: str, session_s: float) -> QueueMember | None:
        """Return the connection's spare, if it has one that is still in its group."""
        if connection_id not in self._kept.get(group_id, ()):
            return None
        member = self._remove(group_id, connection_id)
        if member.is_in_session(session_s):
            return member
        self._begin_leave(member)
        return None

    async def release(self, group_ids: Iterable[str]) -> None:
        """Have the spares of these groups leave, and wait for that."""
        released = dict.fromkeys(group_ids)
        self._end_all(released)
        if leaves := [task for task, group_id in self._leaving.items() if group_id in released]:
            await asyncio.wait(leaves)

    def stop(self) -> None:
        """Begin the leave of all spares."""
        self._end_all(list(self._kept))

    def _end_all(self, group_ids: Iterable[str]) -> None:
        for group_id in group_ids:
            for connection_id in list(self._kept.get(group_id, ())):
                self._end(group_id, connection_id)

    def _end(self, group_id: str, connection_id: str) -> None:
        self._begin_leave(self._remove(group_id, connection_id))

    def _remove(self, group_id: str, connection_id: str) -> QueueMember:
        member, timer = self._kept[group_id].pop(connection_id)
        timer.cancel()
        if not self._kept[group_id]:
            del self._kept[group_id]
        return member

    def _begin_leave(self, member: QueueMember) -> None:
        task = self._spawn(_leave(member))
        self._leaving[task] = member.group_id
        task.add_done_callback(self._leaving.pop)


async def _leave(member: QueueMember) -> None:
    await member.leave()


def _ignore_change() -> None:
    """A spare's state is checked when it is taken."""
