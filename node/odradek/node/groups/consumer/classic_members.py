"""Serves JoinGroup, SyncGroup, Heartbeat and LeaveGroup in a consumer group, while its members migrate.

A classic member reconciles as any other, with its member epoch as the generation. JoinGroup says what it owns,
SyncGroup brings its assignment, and REBALANCE_IN_PROGRESS makes it join again when it has a step to take. No member is
the leader.

Source: the online migration of KIP-848; behaviour compared with Kafka 4.4's `GroupMetadataManager`.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from functools import partial

from odradek.common.slices import finish
from odradek.node.coordinator.config import CoordinatorConfig
from odradek.node.coordinator.result import MachineContext, Result, Token
from odradek.node.groups.commands import (
    NO_MEMBER_ID,
    JoinGroup,
    JoinResult,
    LeaveGroup,
    LeaveResult,
    LeftMember,
    MemberHeartbeat,
    SyncGroup,
    SyncResult,
    Unit,
)
from odradek.node.groups.consumer.conversion import (
    CONVERTED_BYTES_MAX,
    classic_assignment,
    classic_profile,
    partitions_of,
    read_subscription,
    to_classic_group,
)
from odradek.node.groups.consumer.group import ConsumerGroup, TopicSelector, select
from odradek.node.groups.consumer.protocol import ConsumerProtocol
from odradek.node.groups.group import CONSUMER, GroupError
from odradek.node.groups.history import RebalanceCause, RebalanceHistory, who
from odradek.node.groups.modern.group import ModernMember
from odradek.node.groups.modern.protocol import changed
from odradek.node.groups.ports import GroupPorts
from odradek.node.groups.records import MemberRecord
from odradek.node.groups.table import JOIN, SESSION, SYNC, GroupTable
from odradek.proto.kafka.errors import ErrorCode


class ClassicMembers:
    """Serves the classic members of all consumer groups of a coordinator shard."""

    def __init__(
        self,
        config: CoordinatorConfig,
        groups: GroupTable,
        protocol: ConsumerProtocol,
        history: RebalanceHistory,
        ports: GroupPorts,
        new_member_id: Callable[[str], str],
    ) -> None:
        self._config = config
        self._timers = groups.timers
        self._protocol = protocol
        self._history = history
        self._ports = ports
        self._new_member_id = new_member_id

    def join(
        self, group: ConsumerGroup, command: JoinGroup, token: Token, now: MachineContext, out: Result[object]
    ) -> None:
        """Answer a JoinGroup, or turn the group into a classic group, which must then answer it."""
        try:
            self._join(group, command, token, now, out)
        except GroupError as refusal:
            out.reply(token, JoinResult(refusal.error, NO_MEMBER_ID))
        self._protocol.conclude(group, now, out)

    def _join(
        self, group: ConsumerGroup, command: JoinGroup, token: Token, now: MachineContext, out: Result[object]
    ) -> None:
        protocol, instance_id = self._protocol, command.instance_id
        member_id = command.member_id or self._new_member_id(instance_id or command.client_id)
        if command.member_id and instance_id is not None:
            group.member(member_id, instance_id)
        member = protocol.joining(group, member_id, instance_id, protocol.settings(group, now))
        # One entry may hold the member's record twice, and that has the topics twice.
        if sum(len(name) + len(data) for name, data in command.protocols) > CONVERTED_BYTES_MAX // 2:
            raise GroupError(ErrorCode.INVALID_REQUEST)
        is_shared = any(
            group.classic_protocols[name] == group.classic_members for name, _ in command.protocols
        )
        try:
            if (
                self._config.migration_policy == "disabled"
                or command.protocol_type != CONSUMER
                or not is_shared
            ):
                raise ValueError
            subscription = read_subscription(command.protocols[0].metadata)
        except ValueError:
            raise GroupError(ErrorCode.INCONSISTENT_GROUP_PROTOCOL) from None
        if not command.member_id and instance_id is None and command.known_member_id_required:
            out.reply(token, JoinResult(ErrorCode.MEMBER_ID_REQUIRED, member_id))
            return
        before = None if member is None else member.profile
        profile = changed(before, group.group_id, member_id, classic_profile(command, subscription))
        if member and instance_id is not None and not member.is_classic and protocol.may_downgrade(group, 1):
            self._downgrade(group, member, profile, command, now, out)
            return
        if group.classic_members == group.size and group.resolved_index < protocol.topics_index:
            finish(group.resolve(now.image, self._ports))  # no ConsumerGroupHeartbeat will do it
        selector = TopicSelector.of(profile)
        selection = (
            None
            if selector in group.selected
            else (selector, finish(select(selector, now.image, self._ports, {})))
        )
        if member is not None and not member.is_classic:
            out.records.append(member.assignment_record())  # a classic member's epoch is always stored
        member = protocol.enroll(group, member, profile, selection, now, out)
        member.heartbeats += 1
        self._timers.cancel((JOIN, group.group_id, member_id))
        self._extend_session(member, now.monotonic_ms)
        owned = set(partitions_of(subscription.owned_partitions, now, self._ports))
        protocol.assign_if_due(
            group, partial(self._joined, group, member, member.heartbeats, owned, token), now, out
        )

    def _downgrade(
        self,
        group: ConsumerGroup,
        replaced: ModernMember,
        profile: MemberRecord,
        command: JoinGroup,
        now: MachineContext,
        out: Result[object],
    ) -> None:
        """Make the group classic as its last other member is replaced. It rebalances unless all get their targets."""
        keeps_targets = (
            TopicSelector.of(profile) == TopicSelector.of(replaced.profile)
            and group.epoch == group.assignment_epoch
            and all(member is replaced or self._will_sync(group, member) for member in group.unsettled)
        )
        if keeps_targets:
            for member in list(group.unsettled):
                group.assign(
                    member, member.current._replace(assigned=dict.fromkeys(member.target, group.epoch))
                )
            self._history.end(group, group.epoch, now, out)
        else:
            reason = f"{who(profile)} came back as a classic member"
            self._history.begin(group, RebalanceCause.MEMBER_JOINED, reason, now)
        classic = to_classic_group(group, group.epoch, now, command)
        self._protocol.downgrade(group, classic, not keeps_targets, now, out)

    def _will_sync(self, group: ConsumerGroup, member: ModernMember) -> bool:
        """Whether a member has joined at the group epoch, has nothing to give up, and has yet to send SyncGroup."""
        deadline = self._timers.deadline_of((SYNC, group.group_id, member.profile.member_id))
        return deadline is not None and member.current.epoch == group.epoch and not member.current.revoking

    def _joined(
        self,
        group: ConsumerGroup,
        member: ModernMember,
        number: int,
        owned: Set[Unit],
        token: Token,
        now: MachineContext,
        out: Result[object],
    ) -> None:
        profile = member.profile
        if not self._protocol.is_current(group, member, number):
            out.reply(token, JoinResult(ErrorCode.REBALANCE_IN_PROGRESS, NO_MEMBER_ID))
            return
        self._protocol.reconcile(group, member, owned, now, out)
        self._protocol.expect(member, SYNC, now.monotonic_ms)
        result = JoinResult(
            ErrorCode.NONE, profile.member_id, member.current.epoch, CONSUMER, profile.protocols[0].name
        )
        self._protocol.reply(group, token, result, out)

    def sync(
        self, group: ConsumerGroup, command: SyncGroup, token: Token, now: MachineContext, out: Result[object]
    ) -> None:
        try:
            member = _member(group, command)
        except GroupError as refusal:
            out.reply(token, SyncResult(refusal.error))
            return
        first, current = member.profile.protocols[0], member.current
        if command.protocol_type not in (None, CONSUMER) or command.protocol_name not in (None, first.name):
            out.reply(token, SyncResult(ErrorCode.INCONSISTENT_GROUP_PROTOCOL))
            return
        self._timers.cancel((SYNC, group.group_id, command.member_id))
        self._extend_session(member, now.monotonic_ms)
        if current.epoch < group.assignment_epoch and not current.revoking:
            out.reply(token, SyncResult(self._ask_to_join(member, now.monotonic_ms)))
            return
        assignment = classic_assignment(current.assigned, first.metadata, now)
        self._protocol.reply(group, token, SyncResult(ErrorCode.NONE, assignment, CONSUMER, first.name), out)

    def heartbeat(self, group: ConsumerGroup, command: MemberHeartbeat, now_ms: int) -> ErrorCode:
        try:
            member = _member(group, command)
        except GroupError as refusal:
            return refusal.error
        self._extend_session(member, now_ms)
        current = member.current
        # Only a join computes the targets if no member sends ConsumerGroupHeartbeat.
        epoch = group.epoch if group.classic_members == group.size else group.assignment_epoch
        can_take = current.is_waiting and all(group.is_free(member, unit) for unit in member.target)
        return (
            self._ask_to_join(member, now_ms)
            if current.epoch < epoch or current.revoking or can_take
            else ErrorCode.NONE
        )

    def leave(
        self,
        group: ConsumerGroup,
        command: LeaveGroup,
        token: Token,
        now: MachineContext,
        out: Result[object],
    ) -> None:
        """Remove members of either protocol: an administrator removes static members in this way."""
        left, members = [], dict[ModernMember, None]()
        for member_id, instance_id, _ in command.members:
            holder, error = group.static_members.get(instance_id or ""), ErrorCode.NONE
            try:
                members[holder if holder and not member_id else group.member(member_id, instance_id)] = None
            except GroupError as refusal:
                error = refusal.error
            left.append(LeftMember(member_id, instance_id, error))
        if members:
            self._protocol.remove(
                group, members, RebalanceCause.MEMBER_LEFT, command.members[0].left, now, out
            )
            self._protocol.conclude(group, now, out)
        out.reply(token, LeaveResult(ErrorCode.NONE, tuple(left)))

    def _extend_session(self, member: ModernMember, now_ms: int) -> None:
        profile = member.profile
        self._timers.set((SESSION, profile.group_id, profile.member_id), now_ms + profile.session_timeout_ms)

    def _ask_to_join(self, member: ModernMember, now_ms: int) -> ErrorCode:
        if self._timers.deadline_of((JOIN, member.profile.group_id, member.profile.member_id)) is None:
            self._protocol.expect(member, JOIN, now_ms)
        return ErrorCode.REBALANCE_IN_PROGRESS


def _member(group: ConsumerGroup, command: SyncGroup | MemberHeartbeat) -> ModernMember:
    member = group.member(command.member_id, command.instance_id)
    if not member.is_classic:
        raise GroupError(ErrorCode.UNKNOWN_MEMBER_ID)
    if command.generation != member.current.epoch:
        raise GroupError(ErrorCode.ILLEGAL_GENERATION)
    return member
