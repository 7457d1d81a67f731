"""Answers ShareGroupHeartbeat and BatchedShareHeartbeat: what share groups add to `modern/protocol`.

A join also decides between AMQP consumers that exclude each other: the first is admitted, and a refused one changes
nothing. A member's id says whether it is exclusive, so the members' records are all that must be stored.

While a group has only AMQP consumers, each gets all partitions as it joins, and the epoch stays when one joins or
leaves. A new epoch would cost a heartbeat of every other member, and some clients start a consumer for each message.

In a queue with a single active consumer, each change of the members may make another one active (`single_active`).
"""

from __future__ import annotations

from collections.abc import Collection
from functools import cached_property
from typing import Any, Final

from odradek.common.slices import Steps, finish
from odradek.node.coordinator.result import MachineContext, Result, Token
from odradek.node.groups.commands import GroupHeartbeat, HeartbeatResult
from odradek.node.groups.consumer.protocol import Selection, SubscribingProtocol
from odradek.node.groups.group import GroupError
from odradek.node.groups.history import RebalanceCause, who
from odradek.node.groups.modern.group import JOINING, UNRESOLVED, MemberAssignment, ModernMember
from odradek.node.groups.modern.protocol import changed
from odradek.node.groups.records import MemberRecord
from odradek.node.groups.share import single_active
from odradek.node.groups.share.group import ShareGroup
from odradek.node.groups.share.member_lists import MemberLists
from odradek.node.metadata.node_bound import conflicting_members, has_ended_with_node, is_node_bound
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    BatchedShareHeartbeatRequest,
    BatchedShareHeartbeatResponse,
)

_NO_EPOCH: Final = -1
_LOST_NODES: Final = "lost nodes"
"""The timer after which a single active consumer's group drops the members that have ended with their node."""


class ShareProtocol(SubscribingProtocol[ShareGroup]):
    """Serves the share groups of a coordinator shard."""

    GROUP = ShareGroup

    @cached_property
    def member_lists(self) -> MemberLists:
        return MemberLists(self._config, self._groups)

    @cached_property
    def _single_active_groups(self) -> dict[str, None]:
        """The ids of the groups that have an active member, or may need one."""
        return {}

    def create(self, group_id: str, now: MachineContext, out: Result[object]) -> None:
        """Add a group without members, unless the id is in use."""
        if group_id not in self._groups:
            self._install(group := self._empty_group(group_id, now), now, out)
            self.conclude(group, now, out)

    def _new_group(self, command: GroupHeartbeat, prepared: object, now: MachineContext) -> ShareGroup:
        if command.group_id in self._groups:  # even an empty classic group, whose offsets would be of no use
            raise GroupError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {command.group_id} is not a share group.")
        if command.only_existing:
            raise GroupError(ErrorCode.GROUP_ID_NOT_FOUND, f"Share group {command.group_id} not found.")
        return self._empty_group(command.group_id, now)

    def _heartbeat(
        self,
        group: ShareGroup,
        command: GroupHeartbeat,
        prepared: object,
        token: Token,
        now: MachineContext,
        out: Result[object],
    ) -> None:
        is_new = command.epoch == JOINING and command.member_id not in group.members
        conflicting = (
            conflicting_members(command.member_id, group.members)
            if is_new and is_node_bound(command.member_id)
            else []
        )
        if not all(has_ended_with_node(now.image, one) for one in conflicting):
            raise GroupError(ErrorCode.UNRELEASED_INSTANCE_ID, f"Queue {group.group_id} is in exclusive use.")
        out.is_frozen = True
        super()._heartbeat(group, command, prepared, token, now, out)
        if conflicting:  # they would count again if their node were unfenced
            gone = [group.members[one] for one in conflicting]
            self.remove(group, gone, RebalanceCause.MEMBER_LEFT, "ended with its node", now, out)

    def _response(
        self,
        group: ShareGroup,
        member: ModernMember,
        before: MemberAssignment,
        command: GroupHeartbeat,
        now: MachineContext,
    ) -> HeartbeatResult:
        if member.profile.activation:  # a response with an assignment waits until the term is committed
            return HeartbeatResult(
                assigned=member.current.assigned,
                active_term=member.profile.active_term,
                must_yield=single_active.must_yield(group, member, now.image),
            )
        if command.epoch != before.epoch:  # it has missed the response with its assignment
            return HeartbeatResult(assigned=member.current.assigned)
        return super()._response(group, member, before, command, now)

    def conclude(self, group: ShareGroup, now: MachineContext, out: Result[object]) -> None:
        super().conclude(group, now, out)
        self.member_lists.on_group_changed(group.group_id)

    # Joining and leaving

    def enroll(
        self,
        group: ShareGroup,
        member: ModernMember | None,
        profile: MemberRecord,
        prepared: Any,
        now: MachineContext,
        out: Result[object],
    ) -> ModernMember:
        if member is None and not group.needs_new_epoch_for(profile):
            self._history.begin(group, RebalanceCause.MEMBER_JOINED, f"{who(profile)} joined", now)
            return _add_in_this_epoch(group, profile, prepared, out)
        is_changed = member is None or profile is not member.profile
        member = super().enroll(group, member, profile, prepared, now, out)
        if profile.activation and is_changed:
            if profile.active_term and profile.active_term == profile.yielded_term:
                _set_term(group, member, 0, out)
            self._choose_active(group, now, out, asking=member)
        return member

    def remove(
        self,
        group: ShareGroup,
        members: Collection[ModernMember],
        cause: RebalanceCause,
        reason: str,
        now: MachineContext,
        out: Result[object],
    ) -> None:
        super().remove(group, members, cause, reason, now, out)
        if group.group_id in self._single_active_groups:
            self._choose_active(group, now, out, asking=None)

    def _remove_leaving(
        self, leave: BatchedShareHeartbeatRequest.Leave, now: MachineContext, out: Result[object]
    ) -> None:
        group = self._groups.of_type(ShareGroup, leave.group_id)
        if group is None or (member := group.members.get(leave.member_id)) is None:
            return
        if group.needs_new_epoch_for(member.profile):
            self.remove(group, [member], RebalanceCause.MEMBER_LEFT, "left", now, out)
        else:
            self._history.begin(group, RebalanceCause.MEMBER_LEFT, f"{who(member.profile)} left", now)
            self._drop(group, member, out)
            _store_topics_hash(group, out)
        self.conclude(group, now, out)

    # A single active consumer

    def _choose_active(
        self, group: ShareGroup, now: MachineContext, out: Result[object], asking: ModernMember | None
    ) -> None:
        """Begin a term if no member is active. Wake the active one, unless it is `asking` and so gets a response."""
        if not group.members:
            self._single_active_groups.pop(group.group_id, None)
            return
        self._single_active_groups[group.group_id] = None
        active = single_active.active_member(group) or single_active.next_active(group, now.image)
        if active is None:
            return
        if not active.profile.active_term:
            reason = f"{who(active.profile)} became the active consumer"
            self._history.begin(group, RebalanceCause.MEMBER_CHANGED, reason, now)
            self._raise_epoch(group, now, out)  # a batched heartbeat reports it, if the wake gets lost
            _set_term(group, active, group.epoch, out)
        if active is not asking:
            out.then.append(single_active.ActiveChanged(group.group_id, active.profile.member_id))

    def on_brokers_changed(self, now: MachineContext) -> None:
        for group_id in self._single_active_groups:
            self._timers.set((_LOST_NODES, group_id, ""), now.monotonic_ms)

    def start_timers(self, group: ShareGroup, now: MachineContext) -> Steps[None]:
        yield from super().start_timers(group, now)
        if any(one.profile.activation for one in group.members.values()):
            self._single_active_groups[group.group_id] = None
            self._timers.set((_LOST_NODES, group.group_id, ""), now.monotonic_ms)

    def on_deadline(
        self, group: ShareGroup, kind: str, member_id: str, now: MachineContext, out: Result[object]
    ) -> None:
        if kind != _LOST_NODES:
            super().on_deadline(group, kind, member_id, now, out)
            return
        gone = [
            one for one in group.members.values() if has_ended_with_node(now.image, one.profile.member_id)
        ]
        if gone:
            self.remove(group, gone, RebalanceCause.MEMBER_LEFT, "ended with its node", now, out)
        elif single_active.active_member(group) is None:  # all waiting ones were on nodes that are back
            self._choose_active(group, now, out, asking=None)
        self.conclude(group, now, out)

    # Batched heartbeats

    def batched_heartbeat(
        self, request: BatchedShareHeartbeatRequest, token: Token, now: MachineContext
    ) -> Result[BatchedShareHeartbeatResponse]:
        """Keep a node's members alive, remove those that leave, and report the groups that have changed."""
        out: Result[BatchedShareHeartbeatResponse] = Result()
        if not self.member_lists.is_next(request):
            out.reply(token, BatchedShareHeartbeatResponse(error_code=ErrorCode.SHARE_SESSION_NOT_FOUND))
            return out
        out.is_frozen = True
        group_ids = self.member_lists.update(request, now)
        response = BatchedShareHeartbeatResponse(has_more=self.member_lists.has_changes(request.sender_id))
        for leave in request.leaves:
            # A worker may have opened its next stream at the same node since.
            if not self.member_lists.is_listed(request.sender_id, leave.group_id, leave.member_id):
                self._remove_leaving(leave, now, out)
        response.groups = [self._report(request.sender_id, group_id, now) for group_id in group_ids]
        out.reply(token, response)
        return out

    def _report(
        self, sender_id: str, group_id: str, now: MachineContext
    ) -> BatchedShareHeartbeatResponse.GroupReport:
        report = BatchedShareHeartbeatResponse.GroupReport(group_id=group_id, epoch=_NO_EPOCH)
        member_ids = self.member_lists.members_of(sender_id, group_id)
        group = self._groups.of_type(ShareGroup, group_id)
        if group is None:
            report.missing_members = list(member_ids)
            return report
        report.missing_members = [one for one in member_ids if one not in group.members]
        if group.resolved_index < self.topics_index:
            finish(group.resolve(now.image, self._ports))
        if group.topics_hash == group.metadata_hash:  # else the next heartbeat raises the epoch
            report.epoch = group.epoch
        return report


def _add_in_this_epoch(
    group: ShareGroup, profile: MemberRecord, prepared: Selection, out: Result[object]
) -> ModernMember:
    """Add a member that has all partitions of its topics, in the group's current assignment."""
    member = ModernMember(profile)
    group.add(member)
    if prepared is not None:
        group.take([prepared])
    topics = group.topics_of(member)
    assert topics.as_of != UNRESOLVED, profile
    member.target = {
        (topic_id, index): None for topic_id, count in topics.counts.items() for index in range(count)
    }
    epoch = group.assignment_epoch
    group.assign(member, MemberAssignment(epoch, JOINING, dict.fromkeys(member.target, epoch)))
    out.records += member.records()
    _store_topics_hash(group, out)
    return member


def _store_topics_hash(group: ShareGroup, out: Result[object]) -> None:
    """Each member has a part in the hash, and the next heartbeat would take a new hash for a change of the topics."""
    group.metadata_hash = group.topics_hash
    out.records.append(group.epoch_record())


def _set_term(group: ShareGroup, member: ModernMember, term: int, out: Result[object]) -> None:
    profile = changed(member.profile, group.group_id, member.profile.member_id, {"active_term": term})
    group.update(member, profile)
    out.records.append(profile)
