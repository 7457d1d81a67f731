"""Lets a restore set the offsets of a group whose members run.

No topic is assigned while it is being restored. But a member may still have the deleted topic of that name. It would
keep its position, which can be beyond the restored records, and skip new ones. So the restore waits until it has let
go. Classic members may not look at the metadata for minutes, so they are made to rebalance, then and at the end.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Set
from contextlib import suppress

from odradek.common.slices import Steps
from odradek.node.coordinator.result import MachineContext, Result
from odradek.node.groups.classic.consumer_protocol import MalformedAssignmentError, decode_assignment
from odradek.node.groups.classic.group import ClassicGroup, ClassicMember
from odradek.node.groups.classic.rebalance import STABLE, Rebalances
from odradek.node.groups.commands import CommitOffsets
from odradek.node.groups.consumer.conversion import read_subscription
from odradek.node.groups.group import STREAMS
from odradek.node.groups.history import RebalanceCause, RebalanceHistory
from odradek.node.groups.modern.group import ModernGroup
from odradek.node.groups.table import GroupTable


class RunningGroups:
    """Takes the groups of one shard off the topics that are being restored, and back to them."""

    def __init__(self, groups: GroupTable, rebalances: Rebalances, history: RebalanceHistory) -> None:
        self._groups = groups
        self._rebalances = rebalances
        self._history = history
        self._waiting: defaultdict[str, dict[str, int]] = defaultdict(dict)
        """By topic, the classic groups that get offsets in it, with their generations at the first attempt."""

    def release(self, command: CommitOffsets, now: MachineContext, out: Result[object]) -> Steps[bool]:
        """Return whether no member has a position in the topics of a restore's commit. Else ask them to let go."""
        group, topics = self._groups.get(command.group_id), {one.topic for one in command.offsets}
        if isinstance(group, ModernGroup):
            return not (yield from _modern_holds(group, topics, now))
        if not (isinstance(group, ClassicGroup) and group.has_subscriptions):
            return True
        generation, is_held, clinging = group.generation, False, []
        for member in list(group.members.values()):
            is_assigned, was_owned = yield from _classic_holds(member, topics)
            is_held |= is_assigned or was_owned
            clinging += [member.member_id] * (is_assigned and was_owned)
            yield
        asked_in = [self._waiting[topic].setdefault(group.group_id, generation) for topic in topics]
        is_same = group.generation == generation and not group.is_dead
        if is_held and is_same and self._rebalance(group.group_id, "a topic is being restored", now, out):
            # librdkafka's cooperative leader leaves a member the partitions of an unknown topic, for minutes.
            for member_id in clinging if min(asked_in) < generation else ():
                self._rebalances.drop(group, member_id, out)
            self._rebalances.after_removal(group, now, out)
        return not is_held

    def resume(self, topics: Iterable[str], now: MachineContext, out: Result[object]) -> None:
        """Have the groups take these topics, whose restore has ended."""
        for topic in sorted(topics):
            for group_id in sorted(self._waiting.pop(topic, ())):
                self._rebalance(group_id, f"the restore of {topic} has ended", now, out)

    def _rebalance(self, group_id: str, reason: str, now: MachineContext, out: Result[object]) -> bool:
        if not (isinstance(group := self._groups.get(group_id), ClassicGroup) and group.is_in(STABLE)):
            return False
        self._history.begin(group, RebalanceCause.METADATA_CHANGED, reason, now)
        self._rebalances.prepare(group, now, out)
        return True


def _classic_holds(member: ClassicMember, topics: Set[str]) -> Steps[tuple[bool, bool]]:
    """Return whether a member is assigned one of the topics, and whether it kept one when it last joined."""
    is_assigned = was_owned = False
    with suppress(MalformedAssignmentError, ValueError):
        assigned = yield from decode_assignment(member.assignment)
        is_assigned = any(map(assigned.get, topics))
        owned = read_subscription(member.protocols[0].metadata).owned_partitions
        was_owned = any(one.partitions for one in owned if one.topic in topics)
    return is_assigned, was_owned


def _modern_holds(group: ModernGroup, topics: Set[str], now: MachineContext) -> Steps[bool]:
    yield from group.read_subscriptions()
    loses_all_tasks = group.TYPE == STREAMS and any(map(group.is_subscribed_to, topics))
    for member in list(group.members.values()):
        for topic_id, _ in (*member.current.assigned, *member.current.revoking):
            if loses_all_tasks or now.deleted_topics.get(topic_id) in topics:
                return True
            yield
    return False
