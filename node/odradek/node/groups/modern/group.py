"""Models a consumer, share or streams group, and moves one member at a time towards its target assignment.

A change of the members or topics raises the *group epoch*. The assignor then computes a *target* for each member, and
the *assignment epoch* follows. A member first gives up what is not in its target. Only then does its *member epoch*
follow, and it gets those parts of its target that nobody else holds.

A step that changes only a member's epoch is not stored, because one join would otherwise write a record for each
member. So a new coordinator accepts any epoch from the stored one up to the assignment epoch. A zombie is still fenced:
a member that gives up a partition is stored with the assignment epoch, which exceeds all that it had. The cost is that
`__consumer_offsets` can show an older epoch than the member has.

Invariant: a partition or active task is given to a member only while no other member has it or is revoking it.
Only the members of a share group have partitions in common.

Source: KIP-848, KIP-1071, KIP-1251 (epochs of commits); Kafka 4.4's `CurrentAssignmentBuilder` for the edge cases.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Collection, Iterable, Iterator, Mapping, Set
from dataclasses import dataclass, field
from hashlib import blake2b
from typing import ClassVar, Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.coordinator.result import TokenReply
from odradek.node.groups.commands import NO_MEMBER_ID, CommitOffsets, CommittedOffset, OffsetToCommit, Unit
from odradek.node.groups.group import AnyGroup, GroupError, Holdings, MemberIdentity
from odradek.node.groups.ports import GroupPorts
from odradek.node.groups.records import (
    GroupEpochRecord,
    MemberAssignmentRecord,
    MemberRecord,
    MemberTargetRecord,
    Record,
)
from odradek.node.groups.stored import StoredGroup
from odradek.node.metadata.image import MetadataImage, TopicImage
from odradek.proto.kafka.errors import ErrorCode

JOINING: Final = 0
LEAVING: Final = -1
AWAY: Final = -2
"""The epoch of a static member that has stopped, and keeps its assignment for its session timeout."""
UNRESOLVED: Final = -1
HASH_MASK: Final = (1 << 63) - 1


class MemberAssignment(NamedTuple):
    """What a member owns, each with the member epoch at which it got it. A change makes new mappings."""

    epoch: int = JOINING
    previous_epoch: int = -1
    assigned: Mapping[Unit, int] = {}
    revoking: Mapping[Unit, int] = {}
    """What the member has been told to give up, and has not confirmed yet."""
    is_waiting: bool = False
    """Whether a part of the member's target is still held by others."""

    def differs_only_in_epoch(self, later: MemberAssignment) -> bool:
        """Whether the step to `later` leaves a member that has joined with all that it has, and gives it nothing."""
        if self.epoch <= JOINING or self.revoking or later.revoking:
            return False
        return self.is_waiting == later.is_waiting and self.assigned == later.assigned


@dataclass(slots=True, eq=False)
class ModernMember:
    """A member of a `ModernGroup`. The first three fields are stored, and are replaced, never changed."""

    profile: MemberRecord
    current: MemberAssignment = field(default_factory=MemberAssignment)
    target: Mapping[Unit, None] = field(default_factory=dict)
    asked_ms: int | None = None  # since which wall time it has a new target that it has not acted on
    heartbeats: int = 0  # since this leader has known it
    possible_epochs: range = range(0)
    """The epochs that the previous coordinator may have given it. Its first heartbeat says which it has."""

    @property
    def is_classic(self) -> bool:
        """Whether it is a member of a consumer group that uses JoinGroup and SyncGroup."""
        return bool(self.profile.protocols)

    def assignment_record(self) -> MemberAssignmentRecord:
        current = self.current
        return MemberAssignmentRecord(
            group_id=self.profile.group_id,
            member_id=self.profile.member_id,
            epoch=current.epoch,
            previous_epoch=current.previous_epoch,
            is_waiting=current.is_waiting,
            assigned=packed(current.assigned),
            revoking=packed(current.revoking),
        )

    def records(self) -> list[Record]:
        profile = self.profile
        target = MemberTargetRecord(
            group_id=profile.group_id, member_id=profile.member_id, target=packed(self.target)
        )
        return [profile, self.assignment_record(), target]


class ModernGroup(AnyGroup):
    """One consumer, share or streams group in its coordinator's memory. It has no timers, and writes no records."""

    REVOCATION_STEP: ClassVar[int] = 0
    """How much a member's epoch grows if it confirms a revocation and must revoke more."""

    def __init__(self, group_id: str, now_wall_ms: int) -> None:
        super().__init__(group_id)
        self.protocol_type = self.TYPE
        self.epoch = self.assignment_epoch = 1
        self.metadata_hash = 0  # of the topics for which `epoch` was raised
        self.is_ready = True  # False while a streams group lacks its topics
        self.changed_ms = now_wall_ms
        self.is_in_burst = False  # whether the last change closely followed the one before
        self.members: dict[str, ModernMember] = {}
        self.static_members: dict[str, ModernMember] = {}
        self.holders: dict[Unit, tuple[ModernMember, ...]] = {}  # who has it or is revoking it
        self.unsettled: dict[ModernMember, None] = {}  # members that have not reached their targets
        self.resolved_index = UNRESOLVED  # the metadata in which the group's topics were last looked up
        self.next_resolve_ms = 0
        self.is_resolving = self.is_assigning = False
        self.assigned_ms: int | None = None  # the monotonic time of the last assignment
        self.writes_in_flight = 0
        self.held_replies: list[TokenReply] = []  # leave when the last of these writes is committed

    # What depends on the type

    @abstractmethod
    def resolve(self, image: MetadataImage, ports: GroupPorts) -> Steps[None]:
        """Look the group's topics up in the metadata. Raises GroupError."""

    @abstractmethod
    def unit_of(self, offset: OffsetToCommit) -> Unit | None:
        """Return what a member must own to commit this offset."""

    def count(self, profile: MemberRecord, change: int) -> None:
        """Update what the group derives from its members' profiles, as one is added (1) or removed (-1)."""
        self.subscribed_topics = None

    def usable(self, member: ModernMember, units: Mapping[Unit, object]) -> Mapping[Unit, object]:
        """Return those of the units that the member can take."""
        return units

    def keeps(self, unit: Unit, wanted: Collection[Unit]) -> bool:
        return unit in wanted

    def is_free(self, member: ModernMember, unit: Unit) -> bool:
        return all(holder is member for holder in self.holders.get(unit, ()))

    def change_roles(self, member: ModernMember, assigned: dict[Unit, int], revoking: Iterable[Unit]) -> None:
        """Edit a member's next assignment where a task stays with the member in another role."""

    # Queries

    @property
    def size(self) -> int:
        return len(self.members)

    @property
    def state_name(self) -> str:
        if not self.members:
            return "Empty"
        if not self.is_ready:
            return "NotReady"
        if self.epoch > self.assignment_epoch:
            return "Assigning"
        return "Reconciling" if self.unsettled else "Stable"

    @property
    def is_settled(self) -> bool:
        return not self.members or (
            self.is_ready and self.epoch == self.assignment_epoch and not self.unsettled
        )

    def member(self, member_id: str, instance_id: str | None) -> ModernMember:
        """Return the member that a request names. Raises GroupError."""
        if instance_id is None:
            if (member := self.members.get(member_id)) is None:
                message = f"Member {member_id} is not a member of group {self.group_id}."
                raise GroupError(ErrorCode.UNKNOWN_MEMBER_ID, message)
        elif (member := self.static_members.get(instance_id)) is None:
            raise GroupError(ErrorCode.UNKNOWN_MEMBER_ID, f"Instance id {instance_id} is unknown.")
        elif member.profile.member_id != member_id:
            message = f"Member {member.profile.member_id} has taken the instance id {instance_id}."
            raise GroupError(ErrorCode.FENCED_INSTANCE_ID, message)
        return member

    def holdings(self) -> Holdings:
        return {member_id: member.target for member_id, member in self.members.items()}

    def awaited(self) -> tuple[MemberIdentity, int] | None:
        asked = [(one.profile, one.asked_ms) for one in self.unsettled if one.asked_ms is not None]
        return min(asked, key=lambda pair: pair[1], default=None)

    # Offsets

    def check_commit(self, command: CommitOffsets) -> ErrorCode:
        """An older member epoch passes for partitions that the member has owned ever since that epoch."""
        epoch = command.generation
        is_anonymous = command.member_id == NO_MEMBER_ID and command.instance_id is None
        if (epoch < 0 and not self.members) or (command.transaction and epoch == -1 and is_anonymous):
            return ErrorCode.NONE
        if (member := self.members.get(command.member_id)) is None:
            return ErrorCode.UNKNOWN_MEMBER_ID
        if not (command.has_member_epoch or member.is_classic):
            return ErrorCode.UNSUPPORTED_VERSION
        current = member.current
        if epoch < current.epoch and epoch not in member.possible_epochs:
            owned = {**current.assigned, **current.revoking}
            units = map(self.unit_of, command.offsets)
            if all(unit in owned and owned[unit] <= epoch for unit in units):
                return ErrorCode.NONE
        return _check_epoch(member, epoch)

    def check_fetch(self, member_id: str | None, epoch: int) -> ErrorCode:
        if member_id is None and epoch < 0:
            return ErrorCode.NONE
        member = self.members.get(member_id or "")
        return ErrorCode.UNKNOWN_MEMBER_ID if member is None else _check_epoch(member, epoch)

    def unused_since_ms(self, topic: str, committed: CommittedOffset) -> int | None:
        if not self.members:
            # Kafka counts from the commit alone, and so may drop the offsets of an idle topic during a restart.
            return max(committed.commit_timestamp_ms, self.changed_ms)
        return None if self.is_subscribed_to(topic) else committed.commit_timestamp_ms

    # Changes

    def add(self, member: ModernMember) -> None:
        self.members[member.profile.member_id] = member
        self._index(member, 1)
        self._hold(member, MemberAssignment(), member.current)

    def remove(self, member: ModernMember) -> None:
        del self.members[member.profile.member_id]
        self._index(member, -1)
        self._hold(member, member.current, MemberAssignment())
        self.unsettled.pop(member, None)

    def update(self, member: ModernMember, profile: MemberRecord) -> None:
        """Give a member a new profile. That of a static member may have another member id."""
        self.count(profile, 1)  # first, so that what both profiles share is kept
        self._index(member, -1)
        if profile.member_id != member.profile.member_id:
            self.members[profile.member_id] = self.members.pop(member.profile.member_id)
        member.profile = profile
        if profile.instance_id is not None:
            self.static_members[profile.instance_id] = member

    def assign(self, member: ModernMember, current: MemberAssignment) -> None:
        before = member.current
        member.current = current
        member.possible_epochs = range(0)
        self._hold(member, before, current)

    def settle_epoch(self, member: ModernMember, claimed: int) -> None:
        """Give a loaded member the epoch that its first heartbeat names, or else the stored one."""
        if possible := member.possible_epochs:
            epoch = claimed if claimed in possible else possible.start
            self.assign(member, member.current._replace(epoch=epoch))

    def next_assignment(self, member: ModernMember, owned: Set[Unit] | None) -> MemberAssignment:
        """Return a member's next step to its target. `owned` is what its request says that it has, if it says so."""
        current = member.current

        def still_has(units: Collection[Unit]) -> bool:
            return bool(units) and (owned is None or not owned.isdisjoint(units))

        is_revoking = still_has(current.revoking)
        wanted = self.usable(member, current.assigned if is_revoking else member.target)
        kept = {unit: epoch for unit, epoch in current.assigned.items() if self.keeps(unit, wanted)}
        revoking = {unit: epoch for unit, epoch in current.assigned.items() if unit not in kept}
        if is_revoking and not revoking:
            return current
        if is_revoking:
            return MemberAssignment(current.epoch, current.epoch, kept, {**current.revoking, **revoking})
        if still_has(revoking):
            self.change_roles(member, kept, revoking)
            epoch = current.epoch + (self.REVOCATION_STEP if current.revoking else 0)
            return MemberAssignment(epoch, current.epoch, kept, revoking)
        missing = [unit for unit in wanted if unit not in kept]
        free = [unit for unit in missing if self.is_free(member, unit)]
        kept |= dict.fromkeys(free, self.assignment_epoch)
        self.change_roles(member, kept, ())
        return MemberAssignment(self.assignment_epoch, current.epoch, kept, {}, len(free) < len(missing))

    def _index(self, member: ModernMember, change: int) -> None:
        self.count(member.profile, change)
        if (instance_id := member.profile.instance_id) is not None:
            if change > 0:
                self.static_members[instance_id] = member
            else:
                del self.static_members[instance_id]

    def _hold(self, member: ModernMember, before: MemberAssignment, after: MemberAssignment) -> None:
        holders = self.holders
        old, new = {**before.assigned, **before.revoking}, {**after.assigned, **after.revoking}
        for unit in old.keys() - new.keys():
            if others := tuple(one for one in holders.pop(unit) if one is not member):
                holders[unit] = others
        for unit in new.keys() - old.keys():
            holders[unit] = (*holders.get(unit, ()), member)
        if after.epoch == self.assignment_epoch and not (after.revoking or after.is_waiting):
            self.unsettled.pop(member, None)
        else:
            self.unsettled[member] = None

    # Records

    def epoch_record(self) -> GroupEpochRecord:
        return GroupEpochRecord(
            group_id=self.group_id,
            group_type=self.TYPE,
            epoch=self.epoch,
            assignment_epoch=self.assignment_epoch,
            metadata_hash=self.metadata_hash,
            is_ready=self.is_ready,
            changed_ms=self.changed_ms,
        )

    def records(self) -> Iterator[Record]:
        yield self.epoch_record()
        for member in self.members.values():
            yield from member.records()

    def load(self, stored: StoredGroup) -> Steps[None]:
        epochs = stored.epochs
        assert epochs is not None, f"{self.group_id} is a classic group"
        self.epoch, self.assignment_epoch = epochs.epoch, epochs.assignment_epoch
        self.metadata_hash, self.is_ready = epochs.metadata_hash, epochs.is_ready
        self.changed_ms = epochs.changed_ms
        for profile, current, target in list(stored.members.values()):
            member = ModernMember(profile)
            if current is not None:
                owned = _unpacked(current.assigned), _unpacked(current.revoking)
                member.current = MemberAssignment(
                    current.epoch, current.previous_epoch, *owned, current.is_waiting
                )
            if target is not None:
                member.target = {(one.scope, number): None for one in target.target for number in one.numbers}
            self._derive_epoch(member)
            self.add(member)
            yield

    def _derive_epoch(self, member: ModernMember) -> None:
        """Allow for the epochs that a loaded member may have got without a record."""
        stored = member.current
        if member.is_classic or stored.revoking or not JOINING < stored.epoch < self.assignment_epoch:
            return
        member.possible_epochs = range(stored.epoch, self.assignment_epoch + 1)
        # Otherwise each change of the coordinator would look like a rebalance.
        if not stored.is_waiting and stored.assigned.keys() == member.target.keys():
            member.current = stored._replace(epoch=self.assignment_epoch)


def _check_epoch(member: ModernMember, epoch: int) -> ErrorCode:
    if epoch == member.current.epoch or epoch in member.possible_epochs:
        return ErrorCode.NONE
    return ErrorCode.ILLEGAL_GENERATION if member.is_classic else ErrorCode.STALE_MEMBER_EPOCH


def topic_hash(topic: TopicImage) -> int:
    return int.from_bytes(blake2b(topic.topic_id + len(topic.partitions).to_bytes(4), digest_size=8).digest())


def by_scope(units: Iterable[Unit]) -> dict[bytes, list[int]]:
    """Group partitions by topic id, or tasks by role and subtopology, in ascending order."""
    numbers: dict[bytes, list[int]] = {}
    for scope, number in sorted(units):
        numbers.setdefault(scope, []).append(number)
    return numbers


def packed(units: Mapping[Unit, int | None]) -> list[MemberAssignmentRecord.Units]:
    scopes: dict[bytes, MemberAssignmentRecord.Units] = {}
    for (scope, number), epoch in units.items():
        if (entry := scopes.get(scope)) is None:
            entry = scopes[scope] = MemberAssignmentRecord.Units(scope=scope)
        entry.numbers.append(number)
        if epoch is not None:
            entry.epochs.append(epoch)
    return list(scopes.values())


def _unpacked(scopes: Iterable[MemberAssignmentRecord.Units]) -> dict[Unit, int]:
    return {
        (one.scope, number): epoch
        for one in scopes
        for number, epoch in zip(one.numbers, one.epochs, strict=True)
    }
