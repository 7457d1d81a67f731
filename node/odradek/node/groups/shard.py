"""Implements the group coordinator of one shard, as a pure state machine that the coordinator runtime drives.

A new shard leader rebuilds its groups and timers from the committed records. Members keep their ids and generation when
the coordinator moves, and start with a full session, so that none has to rejoin.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from itertools import chain
from random import Random
from uuid import UUID

from odradek.common.slices import Steps
from odradek.node.coordinator.config import CoordinatorConfig
from odradek.node.coordinator.machine import Machine
from odradek.node.coordinator.result import MachineContext, Result, Token
from odradek.node.coordinator.timers import Timers
from odradek.node.groups.classic.group import ClassicGroup
from odradek.node.groups.classic.protocol import AssignmentStored, ClassicProtocol, StaticMemberStored
from odradek.node.groups.classic.rebalance import DEAD, EXPIRY, JOIN, SESSION, SYNC, Rebalances, TimerKey
from odradek.node.groups.cleanup import OffsetCleanup
from odradek.node.groups.commands import (
    CommitOffsets,
    CommitResult,
    DeleteGroup,
    DeleteOffsets,
    DeleteOffsetsResult,
    GroupDescription,
    GroupListing,
    JoinGroup,
    JoinResult,
    LeaveGroup,
    LeaveResult,
    MemberHeartbeat,
    SyncGroup,
    SyncResult,
)
from odradek.node.groups.offsets import GroupOffsets, OffsetsStored, prepare_commit
from odradek.node.groups.records import (
    GroupMetadataRecord,
    GroupTombstone,
    OffsetCommitRecord,
    OffsetMarkerRecord,
    OffsetTombstone,
    PendingOffsetsRecord,
    Record,
)
from odradek.node.groups.stored import StoredGroups, TopicOffsets, load_group
from odradek.node.metadata.delta import MetadataDelta
from odradek.proto.kafka.errors import ErrorCode

CLASSIC = "classic"


def member_ids(random: Random) -> Callable[[str], str]:
    """Return a function that makes member ids as Kafka does: the client id or instance id, then a random UUID."""
    return lambda prefix: f"{prefix}-{UUID(int=random.getrandbits(128), version=4)}"


class GroupShard(Machine):
    """The group coordinator of one shard: holds its groups, and serves their membership and offset requests.

    A follower only applies records and takes snapshots. `new_member_id(prefix)` must never repeat an id."""

    RECORD_TYPES = (
        GroupMetadataRecord,
        GroupTombstone,
        OffsetCommitRecord,
        OffsetTombstone,
        PendingOffsetsRecord,
        OffsetMarkerRecord,
    )

    def __init__(self, config: CoordinatorConfig, new_member_id: Callable[[str], str]) -> None:
        self._config = config
        self.stored = StoredGroups()
        self._new_member_id = new_member_id
        self._cleanup_ms = 0  # since when the jobs of the cleanup are due
        self._reset_leader_state()

    def _reset_leader_state(self) -> None:
        config = self._config
        self.groups: dict[str, ClassicGroup] = {}
        self._timers: Timers[TimerKey] = Timers()
        self._rebalances = Rebalances(config, self.groups, self._timers)
        self._protocol = ClassicProtocol(config, self.groups, self._rebalances, self._new_member_id)
        self._offsets = GroupOffsets(self.groups, self._rebalances)
        self._cleanup = OffsetCleanup(config, self.groups, self.stored, self._rebalances)

    # The replicated state, on every replica

    def apply(self, record: Record) -> Steps[None] | None:
        return self.stored.apply(record)

    def snapshot(self) -> Iterator[bytes]:
        return self.stored.snapshot()

    def discard(self) -> Steps[None]:
        return self.stored.discard()

    # Leadership

    def lead(self, clock: Callable[[], MachineContext]) -> Steps[Result[None]]:
        out: Result[None] = Result()
        now, with_members = clock(), []
        for group_id, stored in self.stored.groups.copy().items():
            group = self.groups[group_id] = yield from load_group(group_id, stored, now.wall_ms)
            self._rebalances.check_expiry_soon(group, now)
            if group.members:
                with_members.append(group)
            yield
        for group_id in self.stored.pending.all_groups():
            if group_id not in self.groups:
                self._rebalances.create_group(group_id, now)
            yield
        # Start the session timeouts last, because the shard accepts no heartbeats while it loads.
        for group in with_members:
            now = clock()
            for member in group.members.values():
                self._rebalances.extend_session(group, member, now.monotonic_ms)
                yield
            if len(group.members) > self._config.max_size:
                self._rebalances.prepare(group, now, out)
        if now.deleted_topics:
            self._cleanup_ms = now.monotonic_ms
            self._cleanup.resume_deletions(now.deleted_topics)
        return out

    def resign(self) -> Iterator[None]:
        freeing = chain(self._cleanup.release(), self._timers.release(), _emptied(self.groups))
        self._reset_leader_state()
        return freeing

    # Time

    @property
    def next_deadline_ms(self) -> int | None:
        return self._cleanup_ms if self._cleanup.jobs else self._timers.next_deadline_ms

    def on_deadline(self, now: MachineContext) -> Result[None]:
        out: Result[None] = Result()
        self._cleanup_ms = now.monotonic_ms
        key = self._timers.pop_due(now.monotonic_ms)
        if key is None:
            self._cleanup.step(now, out)
            return out
        kind, group_id, member_id = key
        group = self.groups.get(group_id)
        if group is None:
            return out
        if kind == SESSION:
            self._rebalances.on_session_deadline(group, member_id, now, out)
        elif kind == JOIN:
            self._rebalances.on_join_deadline(group, now, out)
        elif kind == SYNC:
            self._rebalances.on_sync_deadline(group, now, out)
        else:
            assert kind == EXPIRY, f"a deadline of the unknown kind {kind}"
            self._cleanup.expire(group)
        return out

    def on_committed(self, stored: object, now: MachineContext) -> Result[None]:
        out: Result[None] = Result()
        match stored:
            case OffsetsStored():
                self._offsets.on_stored(stored)
                # The cleanup missed pending offsets that were in flight when their topic was deleted.
                if gone := {
                    one.topic: one.topic_id for one in stored.pending if one.topic_id in now.deleted_topics
                }:
                    return self.on_topics_deleted(gone, now)
            case AssignmentStored():
                self._protocol.on_assignment_stored(stored, now, out)
            case StaticMemberStored():
                self._protocol.on_static_member_stored(stored, out)
            case _:
                raise AssertionError(f"nobody asked to hear of {stored!r}")
        return out

    def on_refused(
        self, result: Result[object], error: ErrorCode, now: MachineContext
    ) -> Result[None] | None:
        if any(isinstance(record, GroupTombstone) for record in result.records):
            return None  # the leader state has already dropped the group, so it must be rebuilt
        out: Result[None] = Result()
        for stored in result.then:
            match stored:
                case OffsetsStored():
                    self._offsets.on_stored(stored)
                case AssignmentStored():
                    self._protocol.on_assignment_refused(stored, error, now, out)
                case StaticMemberStored():
                    self._protocol.on_static_member_refused(stored, now, out)
                case _:
                    raise AssertionError(f"nobody asked to hear of {stored!r}")
        return out

    # Commands

    def join(self, command: JoinGroup, token: Token, now: MachineContext) -> Result[JoinResult]:
        out: Result[JoinResult] = Result()
        self._protocol.join(command, token, now, out)
        return out

    def sync(self, command: SyncGroup, token: Token, now: MachineContext) -> Result[SyncResult]:
        out: Result[SyncResult] = Result()
        self._protocol.sync(command, token, now, out)
        return out

    def leave(self, command: LeaveGroup, token: Token, now: MachineContext) -> Result[LeaveResult]:
        out: Result[LeaveResult] = Result()
        self._protocol.leave(command, token, now, out)
        return out

    def commit(
        self, command: CommitOffsets, token: Token, now: MachineContext
    ) -> Steps[Result[CommitResult]]:
        out: Result[CommitResult] = Result()
        prepared = yield from prepare_commit(command, self._config, now.wall_ms)
        is_overtaken = command.admit is not None and not command.admit()
        if is_overtaken or (command.transaction and self.stored.pending.has_ended(*command.transaction)):
            # A later request or the transaction's marker overtook this commit, or a stale coordinator verified it.
            out.reply(token, CommitResult((ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,) * len(command.offsets)))
        else:
            self._offsets.commit(command, prepared, token, now, out)
        return out

    def end_transaction(
        self, marker: OffsetMarkerRecord, token: Token, now: MachineContext
    ) -> Result[ErrorCode]:
        out: Result[ErrorCode] = Result()
        pending = self.stored.pending
        # Answer a repeated marker at once: if each retry waited for a slow log, all of them could time out.
        if not pending.has_ended(marker.producer_id, marker.number):
            self._offsets.end_transaction(marker, pending.groups(marker.producer_id), now, out)
        out.reply(token, ErrorCode.NONE)
        return out

    def delete_offsets(
        self, command: DeleteOffsets, token: Token, now: MachineContext
    ) -> Steps[Result[DeleteOffsetsResult]]:
        out: Result[DeleteOffsetsResult] = Result()
        out.reply(token, (yield from self._offsets.delete(command, self.stored.pending, now, out)))
        return out

    def delete_group(self, command: DeleteGroup, token: Token, now: MachineContext) -> Result[ErrorCode]:
        out: Result[ErrorCode] = Result()
        self._offsets.delete_group(command, token, now, out)
        return out

    def on_image(self, delta: MetadataDelta, now: MachineContext) -> Result[None]:
        return self.on_topics_deleted(delta.deleted_ids, now) if delta.deleted_topics else Result()

    def on_topics_deleted(self, topics: Mapping[str, bytes], now: MachineContext) -> Result[None]:
        """Drop the committed and pending offsets of these topics, given as ids by name."""
        out: Result[None] = Result()
        self._cleanup_ms = now.monotonic_ms
        self._cleanup.delete_topics(topics)
        self._cleanup.step(now, out)
        return out

    # Reads and heartbeats, which write no records

    def heartbeat(self, command: MemberHeartbeat, now_ms: int) -> ErrorCode:
        """Extend a member's session and return the Heartbeat's error code. `now_ms` is monotonic."""
        return self._protocol.heartbeat(command, now_ms)

    def committed_offsets(self, group_id: str) -> TopicOffsets:
        """Committed offsets by topic and partition as of this call, not to be changed; empty for an unknown group."""
        return self.stored.frozen_offsets(group_id)

    def unstable_partitions(self, group_id: str) -> frozenset[tuple[str, int]]:
        """Return the group's partitions for which an open transaction has a pending offset."""
        return frozenset(self.stored.pending.partitions(group_id))

    def describe(self, group_id: str) -> GroupDescription:
        group = self.groups.get(group_id)
        if group is None:
            return GroupDescription(ErrorCode.GROUP_ID_NOT_FOUND, group_id)
        return group.describe()

    def list_groups(self) -> Iterator[GroupListing]:
        """List the groups of the shard. The caller may yield to the event loop while it iterates."""
        return (
            GroupListing(group.group_id, group.protocol_type or "", group.state.value, CLASSIC)
            for group in list(self.groups.values())
            if group.state is not DEAD
        )


def _emptied(groups: dict[str, ClassicGroup]) -> Steps[None]:
    while groups:
        groups.popitem()
        yield
