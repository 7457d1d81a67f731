"""Answers the heartbeats of consumer, share and streams groups, computes targets, and removes members that time out.

Invariants:
 1. A request that is refused changes nothing.
 2. A member learns an epoch or an assignment only after a record with it is committed.
 3. A heartbeat that changes nothing, or only its member's epoch, writes nothing.

The leader changes its memory first. If the log rejects a record, the shard reloads, so no change needs a rollback. The
protocol cannot push an assignment, so a member for which others would wait gets a shorter heartbeat interval.

Source: KIP-848, KIP-1071, KIP-1263 (assignment interval); behaviour compared with Kafka 4.4's `GroupMetadataManager`.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence, Set
from copy import copy
from functools import partial
from typing import Any, Final, Generic, NamedTuple, TypeVar

from odradek.common.slices import Steps, finish
from odradek.node.coordinator.config import CoordinatorConfig, GroupSettings
from odradek.node.coordinator.result import MachineContext, Result, Token, TokenReply
from odradek.node.groups.classic.group import ClassicGroup
from odradek.node.groups.classic.rebalance import Rebalances
from odradek.node.groups.commands import GroupHeartbeat, HeartbeatResult, Unit
from odradek.node.groups.group import CONSUMER, SHARE, GroupError
from odradek.node.groups.history import RebalanceCause, RebalanceHistory, seconds, who
from odradek.node.groups.jobs import Jobs
from odradek.node.groups.modern.group import (
    AWAY,
    JOINING,
    LEAVING,
    UNRESOLVED,
    MemberAssignment,
    ModernGroup,
    ModernMember,
    packed,
)
from odradek.node.groups.ports import GroupPorts
from odradek.node.groups.records import MemberRecord, MemberTargetRecord, MemberTombstone
from odradek.node.groups.table import JOIN, SESSION, SYNC, GroupTable
from odradek.node.metadata import guards
from odradek.proto.kafka.errors import ErrorCode

G = TypeVar("G", bound=ModernGroup)

REVOKE: Final = "revoke"
_MISSED: Final = {REVOKE: "give up its partitions", JOIN: "join again", SYNC: "send SyncGroup"}
"""The timers of a member that end after its rebalance timeout, with what it has to do until then."""
_BURST_MS: Final = 50
"""While changes are closer together than this, an assignment would be outdated at once. It waits one more interval."""
_STEP_MEMBERS: Final = 25
_TARGETS_BYTES: Final = 1 << 20
"""Roughly how much one entry of the log gets of an assignment. An entry has at most 8 MiB."""

_NewTargets = deque[tuple[ModernMember, dict[Unit, None], MemberTargetRecord]]


class GroupStored(NamedTuple):
    """Tells the shard that a change of a consumer, share or streams group is committed."""

    group: ModernGroup


class KeptAlive(NamedTuple):
    """The response to a heartbeat that needed no record and no assignment."""

    epoch: int
    interval_ms: int


class ModernProtocol(ABC, Generic[G]):
    """Serves all groups of one type in a coordinator shard."""

    GROUP: type[G]

    def __init__(
        self,
        config: CoordinatorConfig,
        groups: GroupTable,
        jobs: Jobs,
        history: RebalanceHistory,
        ports: GroupPorts,
        rebalances: Rebalances,
    ) -> None:
        self._config = config
        self._groups = groups
        self._timers = groups.timers
        self._jobs = jobs
        self._history = history
        self._ports = ports
        self._rebalances = rebalances
        self.topics_index = 0
        """The index of the last change of the metadata that may affect which partitions a group has."""

    # What depends on the type

    @abstractmethod
    def _prepare(self, command: GroupHeartbeat, now: MachineContext) -> Steps[Any]:
        """Do the long work for a heartbeat, without changing a group. `_new_group` and `_update` get the result."""

    @abstractmethod
    def _new_group(self, command: GroupHeartbeat, prepared: Any, now: MachineContext) -> G:
        """Build a group to take the place of none, or of a classic group. Raises GroupError."""

    def _check(self, group: G, command: GroupHeartbeat) -> None:
        """Raise GroupError if the request does not fit the group."""

    @abstractmethod
    def _update(
        self, group: G, member: ModernMember, profile: MemberRecord, prepared: Any, now: MachineContext
    ) -> bool:
        """Give a member its new profile, and return whether that needs a new assignment."""

    @abstractmethod
    def _metadata_hash(self, group: G, settings: GroupSettings) -> int:
        """Return a hash of all that the assignment depends on, besides the members."""

    @abstractmethod
    def _assign(
        self, group: G, settings: GroupSettings, now: MachineContext
    ) -> Steps[Sequence[Collection[Unit]]]:
        """Return a computation of the targets, in the order of the members as they are at this call."""

    @abstractmethod
    def _response(
        self,
        group: G,
        member: ModernMember,
        before: MemberAssignment,
        command: GroupHeartbeat,
        now: MachineContext,
    ) -> HeartbeatResult:
        """Return the response, without the member's id, epoch and heartbeat interval."""

    def _install(self, group: G, now: MachineContext, out: Result[object]) -> None:
        if (old := self._groups.of_type(ClassicGroup, group.group_id)) is not None:
            self._rebalances.dissolve(old, out)
        self._groups.add(group, now)
        out.records += group.records()
        finish(self.start_timers(group, now))

    # Heartbeats

    def heartbeat(
        self, command: GroupHeartbeat, token: Token, now: MachineContext
    ) -> Steps[Result[HeartbeatResult]]:
        out: Result[HeartbeatResult] = Result()
        try:
            prepared = None
            if command.epoch >= JOINING:
                yield from self._resolve(command.group_id, now)
                prepared = yield from self._prepare(command, now)
            if command.admit is not None and not command.admit():
                raise GroupError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
            group = self._group(command, prepared, now)
            if command.epoch >= JOINING:
                self._heartbeat(group, command, prepared, token, now, out)
            else:
                self._leave(group, command, token, now, out)
            self.conclude(group, now, out)
        except GroupError as refusal:
            assert not out.records, f"{refusal.error.name} after a change of {command.group_id}"
            out.reply(token, HeartbeatResult(refusal.error, refusal.message))
        return out

    def _resolve(self, group_id: str, now: MachineContext) -> Steps[None]:
        """Look a group's topics up again if topics or ACLs have changed. Other heartbeats do not wait for it."""
        group = self._groups.of_type(self.GROUP, group_id)
        if group is None or group.resolved_index >= self.topics_index:
            return
        if group.resolved_index != UNRESOLVED and (
            group.is_resolving or now.monotonic_ms < group.next_resolve_ms
        ):
            return
        group.is_resolving = True
        try:
            yield from group.resolve(now.image, self._ports)
        finally:
            group.is_resolving = False
        # A pattern is matched with all topics, which must not keep a node busy while many are created.
        group.next_resolve_ms = now.monotonic_ms + len(now.image.topics_by_id) // 10

    def _group(self, command: GroupHeartbeat, prepared: Any, now: MachineContext) -> G:
        group, kind = self._groups.get(command.group_id), self.GROUP.TYPE
        if isinstance(group, self.GROUP):
            return group
        if (
            group is None
            and kind != SHARE
            and guards.is_reserved_for_share_group(now.image, command.group_id)
        ):
            raise GroupError(
                ErrorCode.GROUP_ID_NOT_FOUND, f"Group {command.group_id} is an AMQP or SQS queue."
            )
        if command.epoch == JOINING and (group is None or isinstance(group, ClassicGroup)):
            return self._new_group(command, prepared, now)
        if group is None:
            raise GroupError(
                ErrorCode.GROUP_ID_NOT_FOUND, f"{kind.title()} group {command.group_id} not found."
            )
        raise GroupError(ErrorCode.GROUP_ID_NOT_FOUND, f"Group {command.group_id} is not a {kind} group.")

    def _heartbeat(
        self,
        group: G,
        command: GroupHeartbeat,
        prepared: Any,
        token: Token,
        now: MachineContext,
        out: Result[object],
    ) -> None:
        settings = self.settings(group, now)
        if command.epoch == JOINING:
            member = self.joining(group, command.member_id, command.instance_id, settings)
            _check_released(member, command)
        else:
            if group.TYPE == CONSUMER and command.instance_id not in group.static_members:
                self.joining(group, command.member_id, None, settings)  # Kafka checks the size first
            member = group.member(command.member_id, command.instance_id)
            _check_epoch(member, command)
        self._check(group, command)
        if member is not None:
            group.settle_epoch(member, command.epoch)
        if self._groups.get(group.group_id) is not group:
            self._install(group, now, out)
        before = None if member is None else member.profile
        profile = changed(before, group.group_id, command.member_id, command.changes)
        member = self.enroll(group, member, profile, prepared, now, out)
        self._extend_session(group, member, settings, now)
        member.heartbeats += 1
        respond = partial(
            self._respond, group, member, member.heartbeats, command, token, profile is not before
        )
        self.assign_if_due(group, respond, now, out)

    def _respond(
        self,
        group: G,
        member: ModernMember,
        number: int,
        command: GroupHeartbeat,
        token: Token,
        is_changed: bool,
        now: MachineContext,
        out: Result[object],
    ) -> None:
        if not self.is_current(group, member, number):
            out.reply(token, HeartbeatResult(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS))
            return
        before = member.current
        if is_changed or member in group.unsettled:
            self.reconcile(group, member, command.owned, now, out)
        settings = self.settings(group, now)
        self._extend_session(group, member, settings, now)  # again, as it may have waited for the assignor
        result = self._response(group, member, before, command, now)
        interval_ms = settings.heartbeat_interval_ms
        if result.assigned is None:
            interval_ms = self._interval_ms(group, member, settings)
        result = result._replace(
            member_id=command.member_id, epoch=member.current.epoch, interval_ms=interval_ms
        )
        if result.assigned is None and result.epoch == command.epoch:
            out.reply(token, result)
        else:
            self.reply(group, token, result, out)

    def keep_alive(self, command: GroupHeartbeat, now: MachineContext) -> KeptAlive | None:
        """Serve a heartbeat that needs only a longer session, and perhaps a new epoch. Return None for any other."""
        group = self._groups.of_type(self.GROUP, command.group_id)
        member = group and group.members.get(command.member_id)
        if not group or not member or group.resolved_index < self.topics_index:
            return None
        profile, settings = member.profile, self.settings(group, now)
        if (
            not (member.heartbeats and JOINING < command.epoch == member.current.epoch)
            or changed(profile, group.group_id, command.member_id, command.changes) is not profile
            or self._metadata_hash(group, settings) != group.metadata_hash
            or self._is_assignment_due(group, now)
        ):
            return None
        if member in group.unsettled and not self._advance_epoch(group, member):
            return None
        member.heartbeats += 1  # an earlier one that waits for the assignor may say that it owns less
        self._extend_session(group, member, settings, now)
        return KeptAlive(member.current.epoch, self._interval_ms(group, member, settings))

    def _advance_epoch(self, group: G, member: ModernMember) -> bool:
        """Give an unsettled member the assignment epoch if it needs nothing else, and return whether that is done."""
        if group.writes_in_flight:
            return False  # the assignment epoch may not be committed yet
        if member.asked_ms is not None or len(group.unsettled) == 1:
            return False  # the history notes the member's wait, or the end of the rebalance
        after = group.next_assignment(member, None)
        if self._needs_record(member, after):
            return False
        if after.epoch != member.current.epoch:
            group.assign(member, after)
        return True

    def _needs_record(self, member: ModernMember, after: MemberAssignment) -> bool:
        return member.is_classic or not member.current.differs_only_in_epoch(after)

    def _extend_session(
        self, group: G, member: ModernMember, settings: GroupSettings, now: MachineContext
    ) -> None:
        key = SESSION, group.group_id, member.profile.member_id
        self._timers.set(key, now.monotonic_ms + settings.session_timeout_ms)

    def _interval_ms(self, group: G, member: ModernMember, settings: GroupSettings) -> int:
        """Return the heartbeat interval for a member whose assignment has not changed."""
        return settings.heartbeat_interval_ms

    def _leave(
        self, group: G, command: GroupHeartbeat, token: Token, now: MachineContext, out: Result[object]
    ) -> None:
        member = group.member(command.member_id, command.instance_id)
        if command.epoch == LEAVING:
            self.remove(group, [member], RebalanceCause.MEMBER_LEFT, "left", now, out)
        else:
            # Its successor starts at epoch 0, and may commit with that.
            current = member.current
            assigned = dict.fromkeys(current.assigned, JOINING)
            group.assign(member, current._replace(epoch=AWAY, assigned=assigned, revoking={}))
            member.heartbeats += 1
            self._timers.cancel((REVOKE, group.group_id, command.member_id))
            out.records.append(member.assignment_record())
        out.reply(token, HeartbeatResult(member_id=command.member_id, epoch=command.epoch))

    # The steps of a heartbeat, which a JoinGroup to a consumer group takes too

    def settings(self, group: G, now: MachineContext) -> GroupSettings:
        return self._config.of_group(now.image, group.TYPE, group.group_id)

    def joining(
        self, group: G, member_id: str, instance_id: str | None, settings: GroupSettings
    ) -> ModernMember | None:
        """Return the member that joins again or is replaced, or None for a new one. Raises GroupError."""
        known = group.members.get(member_id)
        holder = None if instance_id is None else group.static_members.get(instance_id)
        if holder is not None and known not in (None, holder):
            raise GroupError(
                ErrorCode.UNRELEASED_INSTANCE_ID, f"Another member has the instance id {instance_id}."
            )
        if (member := holder or known) is None and group.size >= settings.max_size:
            message = (
                f"The {group.TYPE} group has reached its maximum capacity of {settings.max_size} members."
            )
            raise GroupError(ErrorCode.GROUP_MAX_SIZE_REACHED, message)
        return member

    def enroll(
        self,
        group: G,
        member: ModernMember | None,
        profile: MemberRecord,
        prepared: Any,
        now: MachineContext,
        out: Result[object],
    ) -> ModernMember:
        """Add, replace or update a member, and raise the group epoch if that or the metadata needs an assignment."""
        cause, reason, is_due = RebalanceCause.MEMBER_CHANGED, "changed its subscription or settings", False
        if member is None:
            cause, reason = RebalanceCause.MEMBER_JOINED, "joined"
            group.add(
                member := ModernMember(MemberRecord(group_id=group.group_id, member_id=profile.member_id))
            )
        old = member.profile
        if profile is not old:
            is_due = self._update(group, member, profile, prepared, now)
            out.records.append(profile)
        if profile.member_id != old.member_id or member.current.epoch == AWAY:
            cause, reason = RebalanceCause.MEMBER_JOINED, "came back with another subscription or settings"
            self._cancel_timers(old)
            group.assign(member, member.current._replace(epoch=JOINING, previous_epoch=JOINING))
            out.records += [
                MemberTombstone(group_id=old.group_id, member_id=old.member_id),
                *member.records(),
            ]
        if group.resolved_index == UNRESOLVED:
            finish(group.resolve(now.image, self._ports))
        if is_due:
            self._history.begin(group, cause, f"{who(profile)} {reason}", now)
            self._raise_epoch(group, now, out)
        elif self._metadata_hash(group, self.settings(group, now)) != group.metadata_hash:
            self._history.begin(group, RebalanceCause.METADATA_CHANGED, "its topics or settings changed", now)
            self._raise_epoch(group, now, out)
        return member

    def _raise_epoch(self, group: G, now: MachineContext, out: Result[object]) -> None:
        group.epoch += 1
        group.is_in_burst, group.changed_ms = now.wall_ms - group.changed_ms < _BURST_MS, now.wall_ms
        if group.resolved_index != UNRESOLVED:
            group.metadata_hash = self._metadata_hash(group, self.settings(group, now))
        if not group.members:
            group.assignment_epoch, group.assigned_ms = group.epoch, None
        out.records.append(group.epoch_record())

    def assign_if_due(
        self,
        group: G,
        then: Callable[[MachineContext, Result[object]], None],
        now: MachineContext,
        out: Result[object],
    ) -> None:
        """Compute new targets if the group needs them and may have them, and then call `then`, at once or later."""
        if not self._is_assignment_due(group, now):
            then(now, out)
            return
        group.is_assigning = True
        members = list(group.members.values())
        steps = _new_targets(members, self._assign(group, self.settings(group, now), now))
        self._jobs.start(steps, partial(self._on_assigned, group, group.epoch, then, out), now, out)

    def _is_assignment_due(self, group: G, now: MachineContext) -> bool:
        return (
            group.epoch > group.assignment_epoch
            and not group.is_assigning
            and not self._is_delayed(group, now)
        )

    def _is_delayed(self, group: G, now: MachineContext) -> bool:
        interval_ms = self.settings(group, now).assignment_interval_ms
        if group.is_in_burst and now.wall_ms - group.changed_ms < _BURST_MS:
            interval_ms *= 2
        return group.assigned_ms is not None and now.monotonic_ms < group.assigned_ms + interval_ms

    def _on_assigned(
        self,
        group: G,
        epoch: int,
        then: Callable[[MachineContext, Result[object]], None],
        started_in: Result[object],
        targets: _NewTargets,
        now: MachineContext,
        out: Result[object],
    ) -> None:
        """Store as many targets as fit an entry of the log.

        Each entry has an assignment epoch of its own, because members act on it at once: one that gives a partition up
        must get a new epoch, or it could still commit for it. The group epoch stays ahead until the last entry, so
        that a new leader completes the assignment."""
        is_wanted, room = epoch > group.assignment_epoch and not group.is_dead, _TARGETS_BYTES
        while is_wanted and targets and room > 0:
            member, target, record = targets.popleft()
            record.member_id = member.profile.member_id  # a static member may have a new one
            if group.members.get(record.member_id) is member:
                member.target, member.asked_ms = target, member.asked_ms or now.wall_ms
                out.records.append(record)
                room -= len(record.group_id) + len(record.member_id)
                room -= sum(len(one.scope) + 4 * len(one.numbers) for one in record.target)
        if is_wanted:
            group.epoch += bool(targets)
            group.assignment_epoch, group.assigned_ms = epoch, now.monotonic_ms
            group.unsettled = dict.fromkeys(group.members.values())
            out.records.append(group.epoch_record())
        if is_wanted and targets:
            go_on = partial(self._on_assigned, group, epoch + 1, then, started_in)
            self._jobs.append((_returning(targets), go_on))
        else:
            group.is_assigning = False
            then(now, out)
        if out is not started_in:
            self.conclude(group, now, out)

    def is_current(self, group: G, member: ModernMember, number: int) -> bool:
        """Whether a request that waited for the assignor is still the member's latest, so that what it says is true."""
        is_member = group.members.get(member.profile.member_id) is member
        return is_member and member.heartbeats == number and not group.is_dead

    def reconcile(
        self,
        group: G,
        member: ModernMember,
        owned: Set[Unit] | None,
        now: MachineContext,
        out: Result[object],
    ) -> None:
        """Take a member one step towards its target."""
        before, after = member.current, group.next_assignment(member, owned)
        if member not in group.unsettled and after.assigned == before.assigned:
            return
        if member.asked_ms is not None and not after.revoking:
            self._history.waited(group, member.profile, member.asked_ms, now)
            member.asked_ms = None
        if after == before:
            return
        needs_record = self._needs_record(member, after)
        group.assign(member, after)
        if needs_record:
            out.records.append(member.assignment_record())
        if after.revoking and not member.is_classic:
            self.expect(member, REVOKE, now.monotonic_ms)
        else:
            self._timers.cancel((REVOKE, group.group_id, member.profile.member_id))

    def reply(self, group: G, token: Token, value: object, out: Result[object]) -> None:
        """Answer a request once all changes of the group are committed, as the answer may show any of them."""
        replies = group.held_replies if group.writes_in_flight and not out.records else out.replies
        replies.append(TokenReply(token, value))

    def conclude(self, group: G, now: MachineContext, out: Result[object]) -> None:
        """End a command that may have changed the group."""
        if group.is_settled and not group.is_dead:
            self._history.end(group, group.epoch, now, out)
        if out.records:
            group.writes_in_flight += 1
            group.held_replies = out.replies
            out.then.append(GroupStored(group))

    # Timers and removal

    def start_timers(self, group: G, now: MachineContext) -> Steps[None]:
        """Give each member of a loaded or converted group its full timeouts."""
        timeout_ms = self.settings(group, now).session_timeout_ms
        for member in list(group.members.values()):
            key = SESSION, group.group_id, member.profile.member_id
            self._timers.set(key, now.monotonic_ms + (member.profile.session_timeout_ms or timeout_ms))
            if member.current.revoking and not member.is_classic:
                member.asked_ms = now.wall_ms
                self.expect(member, REVOKE, now.monotonic_ms)
            yield

    def expect(self, member: ModernMember, kind: str, now_ms: int) -> None:
        profile = member.profile
        self._timers.set((kind, profile.group_id, profile.member_id), now_ms + profile.rebalance_timeout_ms)

    def on_deadline(
        self, group: G, kind: str, member_id: str, now: MachineContext, out: Result[object]
    ) -> None:
        if (member := group.members.get(member_id)) is None:
            return
        if kind == SESSION:
            timeout_ms = member.profile.session_timeout_ms or self.settings(group, now).session_timeout_ms
            cause, reason = RebalanceCause.SESSION_TIMEOUT, f"sent no heartbeat for {seconds(timeout_ms)}"
        else:
            timeout = seconds(member.profile.rebalance_timeout_ms)
            cause, reason = RebalanceCause.REBALANCE_TIMEOUT, f"did not {_MISSED[kind]} within {timeout}"
        self.remove(group, [member], cause, reason, now, out)
        self.conclude(group, now, out)

    def remove(
        self,
        group: G,
        members: Collection[ModernMember],
        cause: RebalanceCause,
        reason: str,
        now: MachineContext,
        out: Result[object],
    ) -> None:
        for member in members:
            profile = member.profile
            self._history.begin(group, cause, f"{who(profile)} {reason}", now)
            if member.asked_ms is not None:
                self._history.waited(group, profile, member.asked_ms, now)
            self._drop(group, member, out)
        self._raise_epoch(group, now, out)

    def _drop(self, group: G, member: ModernMember, out: Result[object]) -> None:
        self._cancel_timers(member.profile)
        group.remove(member)
        out.records.append(MemberTombstone(group_id=group.group_id, member_id=member.profile.member_id))

    def _cancel_timers(self, profile: MemberRecord) -> None:
        for kind in (SESSION, *_MISSED):
            self._timers.cancel((kind, profile.group_id, profile.member_id))


def changed(
    profile: MemberRecord | None, group_id: str, member_id: str, changes: Mapping[str, object]
) -> MemberRecord:
    """Return a member's profile with new values in some fields, or the same object if it has these values."""
    if (
        profile
        and profile.member_id == member_id
        and all(getattr(profile, k) == v for k, v in changes.items())
    ):
        return profile
    updated = copy(profile) if profile else MemberRecord(group_id=group_id)
    updated.member_id = member_id
    for name, value in changes.items():
        setattr(updated, name, value)
    return updated


def _check_released(holder: ModernMember | None, command: GroupHeartbeat) -> None:
    """Refuse a static member whose predecessor has not stopped. Unlike in Kafka, a repeated join is no such case."""
    if holder is None or holder.is_classic or holder.current.epoch == AWAY:
        return
    if holder.profile.member_id != command.member_id:
        message = f"Member {holder.profile.member_id} still has the instance id {command.instance_id}."
        raise GroupError(ErrorCode.UNRELEASED_INSTANCE_ID, message)


def _check_epoch(member: ModernMember, command: GroupHeartbeat) -> None:
    """Fence a member with a wrong epoch. The previous one passes if the response with the new one may be lost."""
    current = member.current
    if command.epoch == current.epoch or command.epoch in member.possible_epochs:
        return
    is_behind = command.epoch == current.previous_epoch < current.epoch
    if not (is_behind and command.owned is not None and command.owned <= current.assigned.keys()):
        message = (
            f"The member sent the epoch {command.epoch}, but its epoch is {current.epoch}. "
            "It must abandon all its partitions and rejoin."
        )
        raise GroupError(ErrorCode.FENCED_MEMBER_EPOCH, message)


def _returning(targets: _NewTargets) -> Steps[_NewTargets]:
    yield
    return targets


def _new_targets(
    members: list[ModernMember], assigning: Steps[Sequence[Collection[Unit]]]
) -> Steps[_NewTargets]:
    """Run an assignor, and return the members whose targets change, with the new targets and their records."""
    found: _NewTargets = deque()
    for count, (member, units) in enumerate(zip(members, (yield from assigning), strict=True), 1):
        target = dict.fromkeys(units)
        if target != member.target:
            found.append(
                (member, target, MemberTargetRecord(group_id=member.profile.group_id, target=packed(target)))
            )
        if count % _STEP_MEMBERS == 0 or len(target) > _STEP_MEMBERS:
            yield
    return found
