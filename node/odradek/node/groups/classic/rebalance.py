"""Runs the join and sync phases of a classic group's rebalance, and removes members that miss a timeout.

Invariants: a group in PreparingRebalance has a join deadline, one in CompletingRebalance has a sync deadline, and a
member without a parked request has a session deadline. So every parked request is answered in bounded time.

Source: KIP-62 (timeouts), KIP-134 (initial delay), KIP-345 (static members outlive a missed join), and
Kafka's pending sync timeout (KAFKA-13435); compared with Kafka 4.3's `GroupMetadataManager`.
"""

from __future__ import annotations

from odradek.node.coordinator.config import CoordinatorConfig
from odradek.node.coordinator.result import MachineContext, Result
from odradek.node.groups.classic.group import ClassicGroup, ClassicMember, GroupState, InitialDelay
from odradek.node.groups.commands import NO_MEMBER_ID, JoinResult, SyncResult
from odradek.node.groups.history import RebalanceCause, RebalanceHistory, seconds, who
from odradek.node.groups.stored import group_record
from odradek.node.groups.table import JOIN, SESSION, SYNC, GroupTable
from odradek.proto.kafka.errors import ErrorCode

EMPTY = GroupState.EMPTY
PREPARING = GroupState.PREPARING_REBALANCE
COMPLETING = GroupState.COMPLETING_REBALANCE
STABLE = GroupState.STABLE
DEAD = GroupState.DEAD


class Rebalances:
    """Runs the join and sync phases, and the session timeouts, of all classic groups of a coordinator shard."""

    def __init__(self, config: CoordinatorConfig, groups: GroupTable, history: RebalanceHistory) -> None:
        self._config = config
        self._groups = groups
        self._timers = groups.timers
        self._history = history

    def create_group(self, group_id: str, now: MachineContext) -> ClassicGroup:
        return self._groups.add(ClassicGroup(group_id, now.wall_ms), now)

    def dissolve(self, group: ClassicGroup, out: Result[object]) -> None:
        """End a group that another type of group replaces. Its members join that one if they have parked requests."""
        error = ErrorCode.REBALANCE_IN_PROGRESS
        for member in group.members.values():
            self.answer_join(group, member, JoinResult(error, member.member_id), out)
            self.answer_sync(member, SyncResult(error), out)
        for member_id in group.pending_joins:
            self.end_session(group, member_id)
        for kind in JOIN, SYNC:
            self._timers.cancel((kind, group.group_id, ""))
        group.state = DEAD

    def on_deadline(
        self, group: ClassicGroup, kind: str, member_id: str, now: MachineContext, out: Result[object]
    ) -> None:
        if kind == SESSION:
            self.on_session_deadline(group, member_id, now, out)
        elif kind == JOIN:
            self.on_join_deadline(group, now, out)
        elif kind == SYNC:
            self.on_sync_deadline(group, now, out)

    # The history

    def note(
        self,
        group: ClassicGroup,
        member: ClassicMember,
        cause: RebalanceCause,
        text: str,
        now: MachineContext,
    ) -> None:
        """Note what a member did that needs a rebalance, and how long the join phase has waited for it."""
        self._history.begin(group, cause, f"{who(member)} {text}", now)
        self.note_wait(group, member, now)

    def note_wait(self, group: ClassicGroup, member: ClassicMember, now: MachineContext) -> None:
        """Note that a member answers or is removed. The join phase waits for all, the sync phase for the leader."""
        is_to_join = group.is_in(PREPARING) and member.join_token is None and group.initial_delay is None
        if is_to_join or (group.is_in(COMPLETING) and group.leader_id == member.member_id):
            self._history.waited(group, member, group.state_timestamp_ms, now)

    # Sessions

    def extend_session(self, group: ClassicGroup, member: ClassicMember, now_ms: int) -> None:
        self._timers.set((SESSION, group.group_id, member.member_id), now_ms + member.session_timeout_ms)

    def note_activity(self, group: ClassicGroup, member: ClassicMember, at_ms: int) -> None:
        """Extend a session from the start of a long request, unless a later heartbeat has extended it further."""
        key = (SESSION, group.group_id, member.member_id)
        self._timers.set(key, max(at_ms + member.session_timeout_ms, self._timers.deadline_of(key) or 0))

    def start_session(self, group: ClassicGroup, member_id: str, now_ms: int, timeout_ms: int) -> None:
        self._timers.set((SESSION, group.group_id, member_id), now_ms + timeout_ms)

    def end_session(self, group: ClassicGroup, member_id: str) -> None:
        self._timers.cancel((SESSION, group.group_id, member_id))

    def on_session_deadline(
        self, group: ClassicGroup, member_id: str, now: MachineContext, out: Result[object]
    ) -> None:
        if member_id in group.pending_joins:
            group.remove(member_id)
            self.maybe_complete_join(group, now, out)
            return
        member = group.members.get(member_id)
        if member is None:
            return
        waiting = member.join_token is not None or member.sync_token is not None
        # A parked request keeps a member alive, except its first JoinGroup: that client may have rejoined with a new
        # id.
        if waiting and not member.is_new:
            return
        self.note(
            group,
            member,
            RebalanceCause.SESSION_TIMEOUT,
            f"sent no heartbeat for {seconds(member.session_timeout_ms)}",
            now,
        )
        self.drop_member(group, member, out)
        self.after_removal(group, now, out)

    # Removal

    def drop_member(self, group: ClassicGroup, member: ClassicMember, out: Result[object]) -> None:
        """Remove a member, and answer its parked requests with UNKNOWN_MEMBER_ID so that it joins anew."""
        self.answer_join(group, member, JoinResult(ErrorCode.UNKNOWN_MEMBER_ID, NO_MEMBER_ID), out)
        self.answer_sync(member, SyncResult(ErrorCode.UNKNOWN_MEMBER_ID), out)
        self.end_session(group, member.member_id)
        group.remove(member.member_id)

    def drop(self, group: ClassicGroup, member_id: str, out: Result[object]) -> None:
        """Remove a member or a pending member id. An unknown id is ignored."""
        member = group.members.get(member_id)
        if member is not None:
            self.drop_member(group, member, out)
        elif member_id in group.pending_joins:
            self.end_session(group, member_id)
            group.remove(member_id)

    def after_removal(self, group: ClassicGroup, now: MachineContext, out: Result[object]) -> None:
        if group.is_in(STABLE, COMPLETING):
            self.prepare(group, now, out)
        else:
            self.maybe_complete_join(group, now, out)

    # The join phase

    def prepare_or_complete(self, group: ClassicGroup, now: MachineContext, out: Result[object]) -> None:
        if group.is_in(PREPARING):
            self.maybe_complete_join(group, now, out)
        else:
            self.prepare(group, now, out)

    def prepare(self, group: ClassicGroup, now: MachineContext, out: Result[object]) -> None:
        """Start a rebalance: fail the parked SyncGroup requests, and wait for all members to join again."""
        if group.rebalance is None:
            self._history.begin(
                group, RebalanceCause.COORDINATOR, "the coordinator did not have a complete assignment", now
            )
        if group.is_in(COMPLETING):
            self.answer_all_syncs(group, ErrorCode.REBALANCE_IN_PROGRESS, now, out)
        self._timers.cancel((SYNC, group.group_id, ""))
        initial = group.is_in(EMPTY)
        group.move_to(PREPARING, now.wall_ms)
        if initial:
            delay_ms = self._config.initial_rebalance_delay_ms
            group.initial_delay = InitialDelay(delay_ms, max(group.rebalance_timeout_ms - delay_ms, 0))
            group.new_member_added = False
            self._timers.set((JOIN, group.group_id, ""), now.monotonic_ms + delay_ms)
        elif group.all_members_joined:
            self.complete_join(group, now, out)
        else:
            self._timers.set((JOIN, group.group_id, ""), now.monotonic_ms + group.rebalance_timeout_ms)

    def maybe_complete_join(self, group: ClassicGroup, now: MachineContext, out: Result[object]) -> None:
        """End the join phase if all members have joined. The initial rebalance always waits for its deadline."""
        if group.is_in(PREPARING) and group.initial_delay is None and group.all_members_joined:
            self.complete_join(group, now, out)

    def on_join_deadline(self, group: ClassicGroup, now: MachineContext, out: Result[object]) -> None:
        if not group.is_in(PREPARING):
            return
        delay = group.initial_delay
        if delay is not None and group.new_member_added and delay.remaining_ms > 0:
            group.new_member_added = False
            next_delay_ms = min(self._config.initial_rebalance_delay_ms, delay.remaining_ms)
            group.initial_delay = InitialDelay(next_delay_ms, max(delay.remaining_ms - delay.delay_ms, 0))
            self._timers.set((JOIN, group.group_id, ""), now.monotonic_ms + next_delay_ms)
            return
        self.complete_join(group, now, out)

    def complete_join(self, group: ClassicGroup, now: MachineContext, out: Result[object]) -> None:
        """End the join phase: remove the dynamic members that did not join, and begin a new generation."""
        self._timers.cancel((JOIN, group.group_id, ""))
        missing = [m for m in group.members.values() if m.join_token is None and m.instance_id is None]
        for member in missing:
            self.note(group, member, RebalanceCause.REBALANCE_TIMEOUT, "did not join again in time", now)
            self.drop_member(group, member, out)
        self._drop_abandoned_joins(group, now, out)
        if group.members and not group.elect_joined_leader():
            # Only static members are left and none has come back: wait until they do or their sessions end.
            group.initial_delay = None
            self._timers.set((JOIN, group.group_id, ""), now.monotonic_ms + group.rebalance_timeout_ms)
            return
        group.initial_delay = None
        group.start_generation(now.wall_ms)
        if group.is_in(EMPTY):
            out.records.append(group_record(group))
            self._history.end(group, group.generation, now, out)
            return
        for member in group.members.values():
            self.answer_join(group, member, self.current_generation(group, member), out)
            self.extend_session(group, member, now.monotonic_ms)
            member.is_new = False
            group.pending_syncs[member.member_id] = None
        self._timers.set((SYNC, group.group_id, ""), now.monotonic_ms + group.rebalance_timeout_ms)

    def _drop_abandoned_joins(self, group: ClassicGroup, now: MachineContext, out: Result[object]) -> None:
        """Remove the dynamic members that have disconnected from their JoinGroup, and were never assigned anything.

        A cooperative consumer of librdkafka that is closed without partitions may send no LeaveGroup. It would hold up
        the next rebalance for its session, in which time further consumers may be closed."""
        newcomers = [one for one in group.members.values() if not one.was_assigned]
        for member in newcomers:
            if member.instance_id is None and member.has_abandoned_join():
                self.note(group, member, RebalanceCause.MEMBER_LEFT, "disconnected while it joined", now)
                self.drop_member(group, member, out)

    def current_generation(self, group: ClassicGroup, member: ClassicMember) -> JoinResult:
        """Build the JoinGroup response for a member of the current generation."""
        leads = group.leader_id == member.member_id
        return JoinResult(
            ErrorCode.NONE,
            member.member_id,
            group.generation,
            group.protocol_type,
            group.protocol_name,
            group.leader_id or "",
            members=group.joined_members() if leads else (),
        )

    def answer_join(
        self, group: ClassicGroup, member: ClassicMember, result: JoinResult, out: Result[object]
    ) -> None:
        token = group.take_join(member)
        if token is not None:
            out.reply(token, result)

    # The sync phase

    def on_synced(self, group: ClassicGroup, member_id: str) -> None:
        group.pending_syncs.pop(member_id, None)
        if not group.pending_syncs:
            self._timers.cancel((SYNC, group.group_id, ""))

    def on_sync_deadline(self, group: ClassicGroup, now: MachineContext, out: Result[object]) -> None:
        """Remove the members that joined but sent no SyncGroup, and rebalance so that others get their partitions."""
        if not group.is_in(COMPLETING, STABLE) or not group.pending_syncs:
            return
        for member in [group.members[member_id] for member_id in group.pending_syncs]:
            self.note(group, member, RebalanceCause.REBALANCE_TIMEOUT, "did not send SyncGroup in time", now)
            self.drop_member(group, member, out)
        self.prepare(group, now, out)

    def assign(
        self, group: ClassicGroup, assignments: dict[str, bytes], now: MachineContext, out: Result[object]
    ) -> None:
        """Make the group Stable and answer its SyncGroup requests, once the assignment is committed."""
        for member in group.members.values():
            member.assignment = assignments.get(member.member_id, b"")
            member.was_assigned = True
        group.move_to(STABLE, now.wall_ms)
        self.answer_all_syncs(group, ErrorCode.NONE, now, out)
        self._history.end(group, group.generation, now, out)

    def answer_all_syncs(
        self, group: ClassicGroup, error: ErrorCode, now: MachineContext, out: Result[object]
    ) -> None:
        for member in group.members.values():
            if error is not ErrorCode.NONE:
                member.assignment = b""
            if member.sync_token is not None:
                self.answer_sync(member, self.assignment(group, member, error), out)
                # The session did not run while the SyncGroup was parked, so it restarts now, even after an error.
                self.extend_session(group, member, now.monotonic_ms)

    def assignment(
        self, group: ClassicGroup, member: ClassicMember, error: ErrorCode = ErrorCode.NONE
    ) -> SyncResult:
        if error is not ErrorCode.NONE:
            return SyncResult(error)
        return SyncResult(error, member.assignment, group.protocol_type, group.protocol_name)

    def answer_sync(self, member: ClassicMember, result: SyncResult, out: Result[object]) -> None:
        token, member.sync_token = member.sync_token, None
        if token is not None:
            out.reply(token, result)
