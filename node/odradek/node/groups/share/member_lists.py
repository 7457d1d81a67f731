"""Keeps each node's member list: the members of share groups that it runs, and keeps alive with a batched heartbeat.

A listed member has no session timer. Its list has one, and when that ends, each member gets the rest of its own
session. Only the shard's leader has the lists, and it does not store them. A new leader starts a session timer for
every member, and each node sends its list again. So a member that no node lists times out like any other. The nodes'
side is `queues/members/batched_heartbeat`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from itertools import filterfalse, islice
from typing import Final, NamedTuple

from odradek.node.coordinator.config import CoordinatorConfig
from odradek.node.coordinator.result import MachineContext
from odradek.node.groups.group import SHARE
from odradek.node.groups.share.group import ShareGroup
from odradek.node.groups.table import MEMBER_LIST, SESSION, GroupTable
from odradek.proto.kafka.messages.between_nodes import BatchedShareHeartbeatRequest

_REPORTS_MAX: Final = 100
"""The most groups that a response reports, besides those that the request names."""


class _ListedGroup(NamedTuple):
    """A node's members in one group, and the topics to which the group subscribed at its last report."""

    member_ids: Collection[str]
    topics: Collection[str] = ()


@dataclass(slots=True)
class _MemberList:
    """One node's members in this shard."""

    sequence: int
    heard_ms: int
    timeout_ms: int
    """The shortest session timeout of its groups."""
    groups: dict[str, _ListedGroup] = field(default_factory=dict)
    groups_by_topic: dict[str, set[str]] = field(default_factory=dict)
    changed: dict[str, None] = field(default_factory=dict)
    """The groups that the node has not been told about since they changed."""

    def put(self, group_id: str, listed: _ListedGroup) -> None:
        self.drop(group_id)
        self.groups[group_id] = listed
        for topic in listed.topics:
            self.groups_by_topic.setdefault(topic, set()).add(group_id)

    def drop(self, group_id: str) -> None:
        self.changed.pop(group_id, None)
        listed = self.groups.pop(group_id, None)
        if listed is None:
            return
        for topic in listed.topics:
            self.groups_by_topic[topic].remove(group_id)
            if not self.groups_by_topic[topic]:
                del self.groups_by_topic[topic]


class MemberLists:
    """The member lists that nodes have sent to this shard's leader. It sets timers, and changes no group."""

    def __init__(self, config: CoordinatorConfig, groups: GroupTable) -> None:
        self._config = config
        self._groups = groups
        self._timers = groups.timers
        self._lists: dict[str, _MemberList] = {}

    # -- changes that nodes must learn of

    def on_group_changed(self, group_id: str) -> None:
        for member_list in self._lists.values():
            if group_id in member_list.groups:
                member_list.changed[group_id] = None

    def on_topic_changed(self, topic: str) -> None:
        for member_list in self._lists.values():
            # Sorted, because the order of a set of strings differs from process to process.
            member_list.changed |= dict.fromkeys(sorted(member_list.groups_by_topic.get(topic, ())))

    def has_changes(self, sender_id: str) -> bool:
        member_list = self._lists.get(sender_id)
        return member_list is not None and bool(member_list.changed)

    # -- a node's request

    def is_next(self, request: BatchedShareHeartbeatRequest) -> bool:
        """Whether a request continues its member list or begins it anew, and has not been overtaken."""
        member_list = self._lists.get(request.sender_id)
        if request.is_first:
            return member_list is None or request.sequence > member_list.sequence
        return member_list is not None and request.sequence == member_list.sequence + 1

    def is_listed(self, sender_id: str, group_id: str, member_id: str) -> bool:
        return member_id in self.members_of(sender_id, group_id)

    def members_of(self, sender_id: str, group_id: str) -> Collection[str]:
        member_list = self._lists.get(sender_id)
        if member_list is None or group_id not in member_list.groups:
            return ()
        return member_list.groups[group_id].member_ids

    def update(self, request: BatchedShareHeartbeatRequest, now: MachineContext) -> list[str]:
        """Apply a request for which `is_next` holds, except for its leaves. Return the groups to report."""
        if request.is_first:
            self.end(request.sender_id, now)
            timeout_ms = self._session_ms("", now)
            self._lists[request.sender_id] = _MemberList(request.sequence, now.monotonic_ms, timeout_ms)
        member_list = self._lists[request.sender_id]
        member_list.sequence = request.sequence
        member_list.heard_ms = now.monotonic_ms
        reported = dict.fromkeys(islice(member_list.changed, _REPORTS_MAX))
        for one in request.groups:
            before = self.members_of(request.sender_id, one.group_id)
            member_ids = dict.fromkeys(one.member_ids)
            member_list.put(one.group_id, _ListedGroup(member_ids))
            self._release(one.group_id, filterfalse(member_ids.__contains__, before), now.monotonic_ms, now)
            if one.member_ids:
                reported[one.group_id] = None
            else:
                member_list.drop(one.group_id)
                reported.pop(one.group_id, None)
        for group_id in reported:
            self._adopt(member_list, group_id, now)
        self._timers.set((MEMBER_LIST, "", request.sender_id), now.monotonic_ms + member_list.timeout_ms)
        if not member_list.groups:
            self.end(request.sender_id, now)
        return list(reported)

    def end(self, sender_id: str, now: MachineContext) -> None:
        """Forget a member list. The sessions of its members count from its last request."""
        member_list = self._lists.pop(sender_id, None)
        if member_list is None:
            return
        self._timers.cancel((MEMBER_LIST, "", sender_id))
        for group_id, listed in member_list.groups.items():
            self._release(group_id, listed.member_ids, member_list.heard_ms, now)

    def _adopt(self, member_list: _MemberList, group_id: str, now: MachineContext) -> None:
        """Cancel the timers that heartbeats have set for a list's members, and track their group's topics."""
        member_ids = member_list.groups[group_id].member_ids
        for member_id in member_ids:
            self._timers.cancel((SESSION, group_id, member_id))
        group = self._groups.of_type(ShareGroup, group_id)
        selectors = () if group is None else group.selected
        topics = {name for selector in selectors for name in selector.names}
        member_list.put(group_id, _ListedGroup(member_ids, tuple(topics)))
        member_list.timeout_ms = min(member_list.timeout_ms, self._session_ms(group_id, now))

    def _release(self, group_id: str, member_ids: Iterable[str], heard_ms: int, now: MachineContext) -> None:
        """Start a session timer for each member that has none and is in no list. A worker may have moved to another."""
        group = self._groups.of_type(ShareGroup, group_id)
        if group is None:
            return
        for member_id in member_ids:
            key = (SESSION, group_id, member_id)
            if member_id not in group.members or self._timers.deadline_of(key) is not None:
                continue
            if not any(self.is_listed(sender_id, group_id, member_id) for sender_id in self._lists):
                self._timers.set(key, heard_ms + self._session_ms(group_id, now))

    def _session_ms(self, group_id: str, now: MachineContext) -> int:
        return self._config.of_group(now.image, SHARE, group_id).session_timeout_ms
