"""Keeps the rosters of a shard's leader: the members of share groups that each node runs, and keeps alive together.

A listed member has no session timer. Its roster has one, and when that ends, each member gets the rest of its own
session. Rosters are not stored. A new leader starts a session timer for every member, and each node sends its roster
again. So a member that no node lists times out like any other. The nodes' side is `queues/members/roster`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from itertools import islice
from typing import Final, NamedTuple

from odradek.node.coordinator.config import CoordinatorConfig
from odradek.node.coordinator.result import MachineContext
from odradek.node.groups.group import SHARE
from odradek.node.groups.share.group import ShareGroup
from odradek.node.groups.table import ROSTER, SESSION, GroupTable
from odradek.proto.kafka.messages.between_nodes import ShareRosterRequest

_REPORTS_MAX: Final = 100
"""The most groups that a response reports, besides those that the request names."""


class _ListedGroup(NamedTuple):
    """A node's members in one group, and the topics to which the group subscribed at its last report."""

    member_ids: Collection[str]
    topics: Collection[str] = ()


@dataclass(slots=True)
class _KnownRoster:
    """One node's members in this shard."""

    sequence: int
    heard_ms: int
    timeout_ms: int
    """The shortest session timeout of its groups."""
    groups: dict[str, _ListedGroup] = field(default_factory=dict)
    groups_by_topic: dict[str, set[str]] = field(default_factory=dict)
    changed: dict[str, None] = field(default_factory=dict)
    """The groups that the node has yet to hear of."""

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


class KnownRosters:
    """The rosters that nodes have sent to this shard's leader. It sets timers, and changes no group."""

    def __init__(self, config: CoordinatorConfig, groups: GroupTable) -> None:
        self._config = config
        self._groups = groups
        self._timers = groups.timers
        self._rosters: dict[str, _KnownRoster] = {}

    # -- changes that nodes must hear of

    def on_group_changed(self, group_id: str) -> None:
        for roster in self._rosters.values():
            if group_id in roster.groups:
                roster.changed[group_id] = None

    def on_topic_changed(self, topic: str) -> None:
        for roster in self._rosters.values():
            # Sorted, because the order of a set of strings differs from process to process.
            roster.changed |= dict.fromkeys(sorted(roster.groups_by_topic.get(topic, ())))

    def has_changes(self, roster_id: str) -> bool:
        roster = self._rosters.get(roster_id)
        return roster is not None and bool(roster.changed)

    # -- a node's request

    def is_next(self, request: ShareRosterRequest) -> bool:
        """Whether a request continues its roster or begins it anew, and has not been overtaken."""
        roster = self._rosters.get(request.roster_id)
        if request.is_first:
            return roster is None or request.sequence > roster.sequence
        return roster is not None and request.sequence == roster.sequence + 1

    def is_listed(self, roster_id: str, group_id: str, member_id: str) -> bool:
        return member_id in self.members_of(roster_id, group_id)

    def members_of(self, roster_id: str, group_id: str) -> Collection[str]:
        roster = self._rosters.get(roster_id)
        if roster is None or group_id not in roster.groups:
            return ()
        return roster.groups[group_id].member_ids

    def update(self, request: ShareRosterRequest, now: MachineContext) -> list[str]:
        """Take a request for which `is_next` holds, except for its leaves. Return the groups to report."""
        if request.is_first:
            self.end(request.roster_id, now)
            timeout_ms = self._session_ms("", now)
            self._rosters[request.roster_id] = _KnownRoster(request.sequence, now.monotonic_ms, timeout_ms)
        roster = self._rosters[request.roster_id]
        roster.sequence = request.sequence
        roster.heard_ms = now.monotonic_ms
        reported = dict.fromkeys(islice(roster.changed, _REPORTS_MAX))
        for one in request.groups:
            before = self.members_of(request.roster_id, one.group_id)
            roster.put(one.group_id, _ListedGroup(dict.fromkeys(one.member_ids)))
            self._release(one.group_id, before, now.monotonic_ms, now)
            if one.member_ids:
                reported[one.group_id] = None
            else:
                roster.drop(one.group_id)
                reported.pop(one.group_id, None)
        for group_id in reported:
            self._adopt(roster, group_id, now)
        self._timers.set((ROSTER, "", request.roster_id), now.monotonic_ms + roster.timeout_ms)
        if not roster.groups:
            self.end(request.roster_id, now)
        return list(reported)

    def end(self, roster_id: str, now: MachineContext) -> None:
        """Forget a roster. The sessions of its members count from its last request."""
        roster = self._rosters.pop(roster_id, None)
        if roster is None:
            return
        self._timers.cancel((ROSTER, "", roster_id))
        for group_id, listed in roster.groups.items():
            self._release(group_id, listed.member_ids, roster.heard_ms, now)

    def _adopt(self, roster: _KnownRoster, group_id: str, now: MachineContext) -> None:
        """Cancel the timers that heartbeats have set for a roster's members, and watch their group's topics."""
        member_ids = roster.groups[group_id].member_ids
        for member_id in member_ids:
            self._timers.cancel((SESSION, group_id, member_id))
        group = self._groups.of_type(ShareGroup, group_id)
        selectors = () if group is None else group.selected
        topics = {name for selector in selectors for name in selector.names}
        roster.put(group_id, _ListedGroup(member_ids, tuple(topics)))
        roster.timeout_ms = min(roster.timeout_ms, self._session_ms(group_id, now))

    def _release(self, group_id: str, member_ids: Iterable[str], heard_ms: int, now: MachineContext) -> None:
        """Give each member a session timer that has none and is in no roster. A worker may have moved to another."""
        group = self._groups.of_type(ShareGroup, group_id)
        if group is None:
            return
        for member_id in member_ids:
            key = (SESSION, group_id, member_id)
            if member_id not in group.members or self._timers.deadline_of(key) is not None:
                continue
            if not any(self.is_listed(roster_id, group_id, member_id) for roster_id in self._rosters):
                self._timers.set(key, heard_ms + self._session_ms(group_id, now))

    def _session_ms(self, group_id: str, now: MachineContext) -> int:
        return self._config.of_group(now.image, SHARE, group_id).session_timeout_ms
