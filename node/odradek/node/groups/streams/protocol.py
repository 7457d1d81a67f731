"""Answers StreamsGroupHeartbeat: the parts of `modern/protocol` that are particular to streams groups.

As in Kafka 4.4, there are no warm-up tasks, no placement by rack, no updates of the topology and no online migration.
"""

from __future__ import annotations

import zlib
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from odradek.common.slices import Steps
from odradek.node.coordinator.config import GroupSettings
from odradek.node.coordinator.result import MachineContext, Result, Token
from odradek.node.groups.assignors.sticky import StreamsMemberSpec, assign_sticky
from odradek.node.groups.classic.group import ClassicGroup
from odradek.node.groups.commands import GroupHeartbeat, HeartbeatResult, StreamsReport, Unit
from odradek.node.groups.group import GroupError
from odradek.node.groups.modern.group import HASH_MASK, JOINING, UNRESOLVED, MemberAssignment, ModernMember
from odradek.node.groups.modern.protocol import ModernProtocol
from odradek.node.groups.records import ACTIVE, STANDBY, MemberRecord, Topology
from odradek.node.groups.streams.group import StreamsGroup, as_unit, tasks_in
from odradek.proto.kafka.errors import ErrorCode

DELAY: Final = "delay"
STALE_TOPOLOGY: Final = 0
SHUTDOWN_APPLICATION: Final = 4
ASSIGNMENT_DELAYED: Final = 5
MISSING_CLIENT_TAGS: Final = 6


class StreamsProtocol(ModernProtocol[StreamsGroup]):
    """Serves the streams groups of a coordinator shard."""

    GROUP = StreamsGroup

    def _prepare(self, command: GroupHeartbeat, now: MachineContext) -> Steps[StreamsGroup | None]:
        """Build the group that a join would create."""
        if command.topology is None or self._groups.of_type(StreamsGroup, command.group_id) is not None:
            return None
        group = StreamsGroup(command.group_id, now.wall_ms, command.topology)
        yield from group.resolve(now.image, self._ports)
        return group

    def _new_group(
        self, command: GroupHeartbeat, prepared: StreamsGroup, now: MachineContext
    ) -> StreamsGroup:
        old = self._groups.of_type(ClassicGroup, command.group_id)
        if old is not None and not old.is_empty:
            raise GroupError(
                ErrorCode.GROUP_ID_NOT_FOUND, f"Group {command.group_id} is not a streams group."
            )
        return prepared

    def _check(self, group: StreamsGroup, command: GroupHeartbeat) -> None:
        topology = command.topology
        if topology and topology.epoch >= group.topology.epoch and _parts(topology) != _parts(group.topology):
            message = (
                "Topology updates are not supported yet. Delete the group, or use another application.id."
            )
            raise GroupError(ErrorCode.INVALID_REQUEST, message)
        counts = group.configured.tasks
        for scope, number in command.owned or () if counts else ():
            if not 0 <= number < counts.get(name := scope[1:].decode(), 0):
                raise GroupError(ErrorCode.INVALID_REQUEST, f"The topology has no task {name}_{number}.")

    def _update(
        self,
        group: StreamsGroup,
        member: ModernMember,
        profile: MemberRecord,
        prepared: object,
        now: MachineContext,
    ) -> bool:
        old = member.profile
        delay_ms = self.settings(group, now).initial_rebalance_delay_ms
        if (
            group.size == 1
            and old.topology_epoch < 0
            and group.delayed_until_ms <= now.monotonic_ms
            and delay_ms
        ):
            group.delayed_until_ms = now.monotonic_ms + delay_ms
            self._timers.set((DELAY, group.group_id, ""), group.delayed_until_ms)
        group.update(member, profile)
        if (old.endpoint_host, old.endpoint_port) != (profile.endpoint_host, profile.endpoint_port):
            group.note_endpoint_change(member)
        return profile.instance_id is None or _for_assignor(old) != _for_assignor(profile)

    def _metadata_hash(self, group: StreamsGroup, settings: GroupSettings) -> int:
        inputs = repr((settings.num_standby_replicas, settings.rack_aware_assignment_tags))
        return (group.topics_hash + zlib.crc32(inputs.encode())) & HASH_MASK

    def _raise_epoch(self, group: StreamsGroup, now: MachineContext, out: Result[object]) -> None:
        if group.resolved_index != UNRESOLVED:
            group.is_ready = group.configured.status is None
        super()._raise_epoch(group, now, out)

    def _is_delayed(self, group: StreamsGroup, now: MachineContext) -> bool:
        return now.monotonic_ms < group.delayed_until_ms or super()._is_delayed(group, now)

    def on_deadline(
        self, group: StreamsGroup, kind: str, member_id: str, now: MachineContext, out: Result[object]
    ) -> None:
        if kind != DELAY:
            super().on_deadline(group, kind, member_id, now, out)
        elif group.resolved_index != UNRESOLVED:
            self.assign_if_due(group, lambda now, out: None, now, out)
            self.conclude(group, now, out)

    def _assign(
        self, group: StreamsGroup, settings: GroupSettings, now: MachineContext
    ) -> Steps[Sequence[Collection[Unit]]]:
        members = [
            (one.profile, one.target, group.task_offsets.get(one, {})) for one in group.members.values()
        ]
        stateful = {
            part.subtopology_id for part in group.topology.subtopologies if part.state_changelog_topics
        }
        counts = group.configured.tasks

        def assign() -> Steps[Sequence[Collection[Unit]]]:
            specs, targets = [], []
            for profile, target, offsets in members:
                previous = tasks_in(ACTIVE, target), tasks_in(STANDBY, target)
                specs.append(StreamsMemberSpec(profile.member_id, profile.process_id, *previous, offsets))
                yield
            for active, standby in (
                yield from assign_sticky(specs, counts, stateful, settings.num_standby_replicas)
            ):
                targets.append(
                    [as_unit(ACTIVE, one) for one in active] + [as_unit(STANDBY, one) for one in standby]
                )
                yield
            return targets

        return assign()

    def _leave(
        self,
        group: StreamsGroup,
        command: GroupHeartbeat,
        token: Token,
        now: MachineContext,
        out: Result[object],
    ) -> None:
        super()._leave(group, command, token, now, out)
        if command.shutdown and group.members:
            group.shutdown_by = group.shutdown_by or command.member_id

    def _response(
        self,
        group: StreamsGroup,
        member: ModernMember,
        before: MemberAssignment,
        command: GroupHeartbeat,
        now: MachineContext,
    ) -> HeartbeatResult:
        if command.shutdown:
            group.shutdown_by = group.shutdown_by or command.member_id
        if command.task_offsets is not None:
            group.task_offsets[member] = command.task_offsets
        if command.task_end_offsets is not None:
            group.task_end_offsets[member] = command.task_end_offsets
        assigned, is_first = member.current.assigned, member.heartbeats == 1
        is_changed = assigned is not before.assigned and assigned.keys() != before.assigned.keys()
        if is_changed and member.profile.endpoint_host is not None:
            group.note_endpoint_change(member)
        # After a lost response, the client says what it owns, just as in an acknowledgement. Even if that equals its
        # assignment, it may be about to start a task that the lost response withdrew. Kafka repeats nothing then.
        may_be_behind = command.owned is not None
        needs_tasks = is_first or is_changed or may_be_behind or command.epoch == JOINING
        # The epoch of the endpoints starts anew with each coordinator, so a member's may be equal by chance.
        endpoints = None
        if command.endpoints_epoch != group.endpoints_epoch or (is_first and command.epoch != JOINING):
            endpoints = group.endpoints(now.image)
        statuses = list(self._statuses(group, member.profile, now))
        return HeartbeatResult(
            assigned=assigned if needs_tasks else None,
            streams=StreamsReport(statuses, group.endpoints_epoch, endpoints, group.configured.missing),
        )

    def _statuses(
        self, group: StreamsGroup, profile: MemberRecord, now: MachineContext
    ) -> Iterator[tuple[int, str]]:
        if (own := profile.topology_epoch) < (latest := group.topology.epoch):
            yield (
                STALE_TOPOLOGY,
                f"The member's topology epoch {own} is behind the group's topology epoch {latest}.",
            )
        if group.epoch > group.assignment_epoch:
            setting = (
                "initial rebalance delay"
                if now.monotonic_ms < group.delayed_until_ms
                else "assignment interval"
            )
            yield ASSIGNMENT_DELAYED, f"Assignment delayed due to the configured {setting}."
        if group.configured.status is not None:
            yield group.configured.status
        if group.shutdown_by is not None:
            yield (
                SHUTDOWN_APPLICATION,
                f"Member {group.shutdown_by[:200]} has asked the whole application to shut down.",
            )
        required = self.settings(group, now).rack_aware_assignment_tags
        if missing := [name for name in required if all(tag.key != name for tag in profile.tags)]:
            yield (
                MISSING_CLIENT_TAGS,
                f"Missing required client tags: set client.tag.KEY for {', '.join(missing)}.",
            )


def _parts(topology: Topology) -> object:
    return topology.epoch, {part.subtopology_id: part for part in topology.subtopologies}


def _for_assignor(profile: MemberRecord) -> object:
    """Return what needs a new assignment if a static member comes back with another value."""
    return profile.topology_epoch, profile.rack_id, profile.tags, profile.process_id
