"""Answers ConsumerGroupHeartbeat: what `modern/protocol` needs for subscriptions, and for consumer groups."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import partial
from typing import Final, TypeVar

from odradek.common.slices import Steps, finish
from odradek.node.coordinator.config import GroupSettings
from odradek.node.coordinator.result import MachineContext, Result
from odradek.node.groups.assignors.range import assign_range
from odradek.node.groups.assignors.simple import assign_simple
from odradek.node.groups.assignors.spec import MemberSpec
from odradek.node.groups.assignors.uniform import assign_uniform
from odradek.node.groups.classic.group import ClassicGroup
from odradek.node.groups.commands import GroupHeartbeat, HeartbeatResult, Unit
from odradek.node.groups.consumer.conversion import CONVERTED_BYTES_MAX, to_classic_group, to_consumer_group
from odradek.node.groups.consumer.group import (
    ConsumerGroup,
    SelectedTopics,
    SubscribingGroup,
    TopicSelector,
    select,
)
from odradek.node.groups.group import GroupError
from odradek.node.groups.history import RebalanceCause
from odradek.node.groups.modern.group import JOINING, UNRESOLVED, MemberAssignment, ModernMember
from odradek.node.groups.modern.protocol import ModernProtocol, changed
from odradek.node.groups.records import MemberRecord
from odradek.node.groups.stored import group_record
from odradek.node.metadata.image import MetadataImage
from odradek.proto.kafka.errors import ErrorCode

S = TypeVar("S", bound=SubscribingGroup)

_ASSIGNORS: Final = {"uniform": assign_uniform, "range": assign_range, "simple": assign_simple}

Selection = tuple[TopicSelector, SelectedTopics] | None
"""A subscription with its topics, if the group does not know it yet."""


class SubscribingProtocol(ModernProtocol[S]):
    """Assigns the partitions of the topics to which members subscribe, for consumer groups and share groups."""

    def _prepare(self, command: GroupHeartbeat, now: MachineContext) -> Steps[Selection]:
        """Look up the subscription that the member will have, if the group does not know it yet."""
        while True:
            before = self._selector(command)
            if before is None:
                return None
            topics = yield from select(before, now.image, self._ports, {})
            if self._selector(command) in (before, None):
                return before, topics

    def _selector(self, command: GroupHeartbeat) -> TopicSelector | None:
        group, old = self._groups.of_type(self.GROUP, command.group_id), None
        if group is not None:
            member = group.static_members.get(command.instance_id or "") or group.members.get(
                command.member_id
            )
            old = None if member is None else member.profile
        profile = changed(old, command.group_id, command.member_id, command.changes)
        if profile is old or (old is None and command.epoch != JOINING):
            return None
        selector = TopicSelector.of(profile)
        return None if group is not None and selector in group.selected else selector

    def _update(
        self,
        group: S,
        member: ModernMember,
        profile: MemberRecord,
        prepared: Selection,
        now: MachineContext,
    ) -> bool:
        offered = self.settings(group, now).assignors
        before = member.profile.topics, group.topics_of(member).digest, group.assignor(offered)
        group.update(member, profile)
        if prepared is not None:
            group.take([prepared])
        if group.topics_of(member).as_of == UNRESOLVED:
            # A member of a group that was converted just now has inherited fields that `_prepare` did not see.
            selector = TopicSelector.of(profile)
            group.take([(selector, finish(select(selector, now.image, self._ports, {})))])
        return before != (profile.topics, group.topics_of(member).digest, group.assignor(offered))

    def _metadata_hash(self, group: S, settings: GroupSettings) -> int:
        return group.topics_hash

    def _assign(
        self, group: S, settings: GroupSettings, now: MachineContext
    ) -> Steps[Sequence[Collection[Unit]]]:
        assignor = _ASSIGNORS[group.assignor(settings.assignors)]
        members = [(one.profile, one.target) for one in group.members.values()]
        selected = group.selected.copy()

        def assign() -> Steps[Sequence[Collection[Unit]]]:
            specs = []
            for profile, target in members:
                counts = selected[TopicSelector.of(profile)].counts
                specs.append(
                    MemberSpec(profile.member_id, profile.instance_id, profile.rack_id, counts, target)
                )
                if len(specs) % 50 == 0:
                    yield
            return (yield from assignor(specs, partial(_racks, now.image)))

        return assign()

    def _response(
        self,
        group: S,
        member: ModernMember,
        before: MemberAssignment,
        command: GroupHeartbeat,
        now: MachineContext,
    ) -> HeartbeatResult:
        # The last response of the previous coordinator may have been lost, so a member's first has the assignment.
        assigned = member.current.assigned
        is_told = member.heartbeats > 1 and (
            assigned is before.assigned or assigned.keys() == before.assigned.keys()
        )
        return HeartbeatResult(assigned=None if is_told and not command.is_full else assigned)

    def _empty_group(self, group_id: str, now: MachineContext) -> S:
        group = self.GROUP(group_id, now.wall_ms)
        group.resolved_index = now.image.applied_index
        return group


class ConsumerProtocol(SubscribingProtocol[ConsumerGroup]):
    """Serves the consumer groups of a coordinator shard, and converts them from and to classic groups."""

    GROUP = ConsumerGroup

    def _interval_ms(self, group: ConsumerGroup, member: ModernMember, settings: GroupSettings) -> int:
        """Halve the interval of the few members for which the others would wait.

        It is not shortened further, because librdkafka uses it as the timeout of its next heartbeat."""
        # The next assignment will take much from a member with twice the average.
        has_much = len(member.current.assigned) * group.size >= 2 * len(group.holders) > 0
        will_lose_much = has_much and group.epoch > group.assignment_epoch
        # A member that just misses the assignment being computed would be the last to hear of it.
        is_hurried = will_lose_much or group.is_assigning
        return (settings.heartbeat_interval_ms + 1) // 2 if is_hurried else settings.heartbeat_interval_ms

    # Migration

    def _new_group(self, command: GroupHeartbeat, prepared: Selection, now: MachineContext) -> ConsumerGroup:
        old = self._groups.of_type(ClassicGroup, command.group_id)
        if old is None or old.is_empty:
            return self._empty_group(command.group_id, now)
        try:
            if self._config.migration_policy not in ("upgrade", "bidirectional"):
                raise ValueError("online upgrade is disabled")
            if old.size > self._config.of_group(now.image, ConsumerGroup.TYPE, old.group_id).max_size:
                raise ValueError("the group size exceeds the consumer group maximum size")
            group = to_consumer_group(old, now, self._ports)
        except ValueError as error:
            message = f"Cannot upgrade classic group {old.group_id} to consumer group because {error}."
            raise GroupError(ErrorCode.GROUP_ID_NOT_FOUND, message) from None
        return group

    def remove(
        self,
        group: ConsumerGroup,
        members: Collection[ModernMember],
        cause: RebalanceCause,
        reason: str,
        now: MachineContext,
        out: Result[object],
    ) -> None:
        """Remove members. If only classic members are left, the group becomes a classic group."""
        generation = group.epoch
        super().remove(group, members, cause, reason, now, out)
        if group.members and self.may_downgrade(group, 0):
            self.downgrade(group, to_classic_group(group, generation, now), True, now, out)

    def may_downgrade(self, group: ConsumerGroup, replaced: int) -> bool:
        """Whether the group can become a classic group once classic members have replaced so many others."""
        is_allowed = self._config.migration_policy in ("downgrade", "bidirectional")
        return (
            is_allowed
            and group.classic_members + replaced == group.size <= self._config.max_size
            and sum(_classic_bytes(one.profile) for one in group.members.values()) <= CONVERTED_BYTES_MAX
        )

    def downgrade(
        self,
        old: ConsumerGroup,
        group: ClassicGroup,
        rebalances: bool,
        now: MachineContext,
        out: Result[object],
    ) -> None:
        for member in old.members.values():
            self._cancel_timers(member.profile)
        self._groups.add(group, now)
        record = group_record(group)
        record.needs_rebalance = rebalances
        out.records.append(record)
        for one in group.members.values():
            self._rebalances.extend_session(group, one, now.monotonic_ms)
        if rebalances:
            self._rebalances.prepare(group, now, out)


def _classic_bytes(profile: MemberRecord) -> int:
    """Return the size of what a member has sent that the record of a classic group stores."""
    texts = profile.member_id, profile.instance_id or "", profile.client_id
    protocols = sum(len(one.name.encode()) + len(one.metadata) for one in profile.protocols)
    return protocols + sum(len(text.encode()) for text in texts)


def _racks(image: MetadataImage, partition: Unit) -> list[str]:
    topic = image.topics_by_id.get(partition[0])
    replicas = (
        topic.partitions[partition[1]].replicas if topic and partition[1] < len(topic.partitions) else ()
    )
    return [broker.rack for broker in map(image.brokers.get, replicas) if broker and broker.rack]
