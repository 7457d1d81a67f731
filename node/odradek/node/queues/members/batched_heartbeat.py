"""Keeps all members that a node has in one coordinator shard alive, with one BatchedShareHeartbeat per interval.

A request names only the groups whose members have changed since the last one, and the members that leave. The response
reports the groups that have changed at the coordinator (`groups/share/member_lists`). So while nothing changes, both
are empty, however many members there are. After a failure or a change of the coordinator, all are listed again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from itertools import chain, islice
from typing import Final, NamedTuple, Protocol

from odradek.node.calls.call import CallPorts
from odradek.node.calls.consuming import REQUEST_TIMEOUT_S
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import MetadataImage, ResourceType
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    BatchedShareHeartbeatRequest,
    BatchedShareHeartbeatResponse,
)

RETRY_PAUSE_S: Final = 0.5
ITEMS_PER_REQUEST: Final = 100
"""The most groups, and the most leaves, in one request. The coordinator handles it without a pause."""
_HEARTBEATS_AT_ONCE: Final = 8


class ListedMember(Protocol):
    """A member as its batcher sees it, which `member` implements."""

    group_id: str
    member_id: str

    def on_report(self, report: BatchedShareHeartbeatResponse.GroupReport) -> None: ...
    def heartbeat_within(self, seconds: float) -> None: ...
    def withdraw(self) -> None: ...


class Leave(NamedTuple):
    """The removal of a member from its group. `tried` is set after the first attempt."""

    member: ListedMember
    tried: asyncio.Event
    done: asyncio.Event


class HeartbeatBatcher:
    """Sends the heartbeats of this node's members whose groups are in one coordinator shard, one request at a time."""

    def __init__(self, ports: CallPorts, sender_id: str, shard: int) -> None:
        self.router = ports.router
        self.image = ports.image
        self.loop = asyncio.get_running_loop()
        self.heartbeat_slots = asyncio.Semaphore(_HEARTBEATS_AT_ONCE)
        self.confirmed_s = 0.0
        """When the last request was sent after which the coordinator knew all members. It renewed their sessions."""
        self.groups: dict[str, dict[ListedMember, None]] = {}
        self._id = sender_id
        self._shard = shard
        self._sequence = 0
        self._is_known = False
        """Whether the coordinator has this node's member list, except for the groups in `_changed`."""
        self._changed: dict[str, None] = {}
        self._leaves: list[Leave] = []
        self._interval_s: float | None = None
        """The shortest heartbeat interval that a member was given."""
        self._timer: asyncio.TimerHandle | None = None
        self._due_s = 0.0
        self._sending: asyncio.Task[None] | None = None
        self._is_stopped = False

    # -- the members' calls

    def add(self, member: ListedMember) -> None:
        """List a member before it joins, so that every request that is sent after its join stands for it."""
        self.groups.setdefault(member.group_id, {})[member] = None
        self._note_change(member.group_id)

    def remove(self, member: ListedMember) -> None:
        members = self.groups[member.group_id]
        del members[member]
        if not members:
            del self.groups[member.group_id]
        self._note_change(member.group_id)

    def _note_change(self, group_id: str) -> None:
        if self._is_known:
            self._changed[group_id] = None

    def send_every(self, interval_s: float) -> None:
        """Send requests at least so often, for as long as there are members."""
        if self._interval_s is None or interval_s < self._interval_s:
            self._interval_s = interval_s
            self._send_within(interval_s)

    def leave(self, member: ListedMember) -> Leave:
        """Have a member removed from its group. The batcher repeats that until it succeeds."""
        leave = Leave(member, asyncio.Event(), asyncio.Event())
        self._leaves.append(leave)
        self._send_within(0)
        if self._is_stopped:
            leave.tried.set()
        return leave

    def stop(self) -> None:
        self._is_stopped = True
        if self._timer is not None:
            self._timer.cancel()
        if self._sending is not None:
            self._sending.cancel()
        for members in list(self.groups.values()):
            for member in list(members):
                member.withdraw()
        self._release_leavers()

    # -- requests

    def _send_within(self, seconds: float) -> None:
        if self._is_stopped or self._sending is not None:  # that task plans the next request when it ends
            return
        if self._timer is not None:
            if self._due_s <= after(seconds):
                return
            self._timer.cancel()
        self._due_s = after(seconds)
        self._timer = self.loop.call_later(seconds, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        self._sending = self.loop.create_task(self._send())

    async def _send(self) -> None:
        pause_s = await self._send_request()
        self._sending = None
        if pause_s is not None:
            self._send_within(pause_s)
        elif self._leaves:
            self._send_within(0)
        elif self._interval_s is not None and (self.groups or self._changed):
            self._send_within(self._interval_s)
        else:  # the coordinator forgets an empty member list
            self._is_known = False
            self._interval_s = None

    async def _send_request(self) -> float | None:
        """Send one request. Return the pause before the next one, if this one has left something to do."""
        leaves = self._leaves[:ITEMS_PER_REQUEST]
        request = self._request(leaves)
        is_complete = not self._changed
        sent_s = after(0)
        response = await self.router.send(self.router.own, request, after(REQUEST_TIMEOUT_S))
        if response.error_code:
            self._is_known = False
            if response.error_code == ErrorCode.SHARE_SESSION_NOT_FOUND:
                return 0
            self._release_leavers()
            return RETRY_PAUSE_S
        self._finish(leaves)
        for report in response.groups:
            for member in self.groups.get(report.group_id, ()):
                member.on_report(report)
        if is_complete:
            self.confirmed_s = sent_s
        return None if is_complete and not response.has_more else 0

    def _request(self, leaves: list[Leave]) -> BatchedShareHeartbeatRequest:
        self._sequence += 1
        request = BatchedShareHeartbeatRequest(
            shard=self._shard, sender_id=self._id, sequence=self._sequence, is_first=not self._is_known
        )
        if request.is_first:
            self._changed = dict.fromkeys(self.groups)
            self._is_known = True
        # These come first, because the coordinator ignores the leave of a member that is still listed.
        left = [leave.member.group_id for leave in leaves if leave.member.group_id in self._changed]
        for group_id in dict.fromkeys(islice(chain(left, self._changed), ITEMS_PER_REQUEST)):
            del self._changed[group_id]
            member_ids = [member.member_id for member in self.groups.get(group_id, ())]
            request.groups.append(request.ListedGroup(group_id=group_id, member_ids=member_ids))
        for leave in leaves:
            member = leave.member
            request.leaves.append(request.Leave(group_id=member.group_id, member_id=member.member_id))
        return request

    def _finish(self, leaves: list[Leave]) -> None:
        del self._leaves[: len(leaves)]
        for leave in leaves:
            leave.tried.set()
            leave.done.set()

    def _release_leavers(self) -> None:
        """Wake the members that wait for the first attempt of their leave."""
        for leave in self._leaves:
            leave.tried.set()


class HeartbeatBatchers:
    """The batchers of a node, one for each coordinator shard. `sender_id` must differ for each start of each node."""

    def __init__(self, ports: CallPorts, sender_id: str) -> None:
        self._ports = ports
        self._id = sender_id
        self._by_shard: dict[int, HeartbeatBatcher] = {}

    def of(self, group_id: str) -> HeartbeatBatcher:
        shard = self._ports.coordinators.shard(group_id).index
        if shard not in self._by_shard:
            self._by_shard[shard] = HeartbeatBatcher(self._ports, self._id, shard)
        return self._by_shard[shard]

    def wake(self, group_id: str, member_id: str) -> None:
        for member in self.of(group_id).groups.get(group_id, ()):
            if member.member_id == member_id:
                member.heartbeat_within(0)

    def on_image(self, delta: MetadataDelta, image: MetadataImage) -> None:
        """Have members send a heartbeat if their settings or permissions may have changed."""
        for member in self._affected(delta, image):
            member.heartbeat_within(RETRY_PAUSE_S)

    def _affected(self, delta: MetadataDelta, image: MetadataImage) -> Iterator[ListedMember]:
        has_node_settings = any(kind == ResourceType.BROKER for kind, _ in delta.changed_configs)
        changed_groups = [name for kind, name in delta.changed_configs if kind == ResourceType.GROUP]
        is_for_all = has_node_settings or image.acls is not delta.before.acls
        for batcher in self._by_shard.values():
            group_ids = batcher.groups if is_for_all else changed_groups
            for group_id in group_ids:
                yield from batcher.groups.get(group_id, ())

    def stop(self) -> None:
        for batcher in self._by_shard.values():
            batcher.stop()
