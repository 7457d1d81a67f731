"""Holds the replicated state of a group shard: groups, their members and their committed offsets.

Only `apply` changes it, in the same order on every replica, so any replica can become the leader. The leader builds its
groups, with their parked requests and deadlines, from it. Losing the leadership undoes nothing here.

Invariants: a group is here if it has `metadata` or `epochs`, never both, or at least one offset; no group has an empty
topic; nothing here depends on time, configuration or iteration order of sets.

Source: Kafka's `__consumer_offsets` semantics (last record per key, tombstones).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from itertools import chain, islice, starmap
from typing import Final, NamedTuple

from odradek.common.slices import Steps, finish, release
from odradek.node.coordinator.records import encode_pieces
from odradek.node.groups.classic.group import ClassicGroup, ClassicMember, GroupState
from odradek.node.groups.commands import CommittedOffset, GroupProtocol
from odradek.node.groups.pending import PendingOffsets
from odradek.node.groups.records import (
    REBALANCES_KEPT,
    GroupEpochRecord,
    GroupMetadataRecord,
    GroupTombstone,
    MemberAssignmentRecord,
    MemberRecord,
    MemberTargetRecord,
    MemberTombstone,
    OffsetCommitRecord,
    OffsetMarkerRecord,
    OffsetTombstone,
    PendingOffsetsRecord,
    RebalanceRecord,
    Record,
    TopologyRecord,
)

TopicOffsets = dict[str, dict[int, CommittedOffset]]
"""Committed offsets by topic, then partition."""

STEP_ITEMS: Final = 250
"""How many offsets a loop handles before it yields to the event loop."""
_UNPAUSED_OFFSETS_MAX: Final = 1_000
"""A record with up to this many offsets is applied without yielding, which would need a copy of the group's topics."""
_FROZEN: Final = -1


class StoredMember(NamedTuple):
    """The last records of a member of a consumer, share or streams group."""

    profile: MemberRecord
    current: MemberAssignmentRecord | None = None
    target: MemberTargetRecord | None = None


@dataclass(slots=True)
class StoredGroup:
    """The committed metadata and offsets of one group, which are copied on write while a snapshot may read them.
    `snapshots` is the shard's snapshot count when this copy was made; -1 forces a copy at the next write."""

    metadata: GroupMetadataRecord | None = None
    offsets: TopicOffsets = field(default_factory=dict)
    snapshots: int = field(default=0, compare=False)
    shared: set[str] = field(default_factory=set, compare=False)
    """Topics whose offsets a snapshot may still read."""
    epochs: GroupEpochRecord | None = None
    """Set for a consumer, share or streams group, as `metadata` is for a classic group."""
    members: dict[str, StoredMember] = field(default_factory=dict)
    topology: TopologyRecord | None = None
    rebalances: tuple[RebalanceRecord, ...] = ()

    def to_change(self, topic: str) -> dict[int, CommittedOffset]:
        """Return a topic's offsets for writing: created if missing, and copied first if a snapshot may read them."""
        partitions = self.offsets.get(topic)
        if partitions is None or topic in self.shared:
            partitions = self.offsets[topic] = partitions.copy() if partitions else {}
            self.shared.discard(topic)
        return partitions


class StoredGroups:
    """Holds the committed groups and the pending transactional offsets of one shard, and applies records to them."""

    def __init__(self) -> None:
        self.groups: dict[str, StoredGroup] = {}
        self.pending = PendingOffsets()
        self.is_ending_transaction = False
        """Whether a marker is half applied, so that its offsets may be committed while `pending` does not know it."""
        self._snapshots = 0

    def apply(self, record: Record) -> Steps[None] | None:
        """Apply a committed record, or return a generator that applies it without blocking the event loop."""
        match record:
            case OffsetCommitRecord() | OffsetTombstone():
                return self._apply_offsets(record)
            case GroupMetadataRecord():
                group = self.groups[record.group_id] = self._to_change(record.group_id)
                group.metadata, group.epochs, group.members, group.topology = record, None, {}, None
            case GroupEpochRecord():
                group = self.groups[record.group_id] = self._to_change(record.group_id)
                group.metadata, group.epochs = None, record
            case MemberRecord() | MemberAssignmentRecord() | MemberTargetRecord() | MemberTombstone():
                group = self.groups[record.group_id] = self._to_change(record.group_id)
                _change_member(group.members, record)
            case TopologyRecord():
                group = self.groups[record.group_id] = self._to_change(record.group_id)
                group.topology = record
            case RebalanceRecord():
                if record.group_id in self.groups:
                    group = self.groups[record.group_id] = self._to_change(record.group_id)
                    group.rebalances = with_rebalance(group.rebalances, record)
            case PendingOffsetsRecord():
                return self.pending.add(record)
            case OffsetMarkerRecord():
                if not self.pending.has_ended(record.producer_id, record.number):
                    return self._end_transaction(record)
            case GroupTombstone():
                self.pending.drop_group(record.group_id)
                if (gone := self.groups.pop(record.group_id, None)) and gone.offsets:
                    return _free(list(gone.offsets.values()))
            case _:
                raise AssertionError(f"no meaning for {type(record).__name__}")
        return None

    def offsets_of(self, group_id: str) -> TopicOffsets:
        """Return a group's committed offsets, which the caller must not change. Empty for an unknown group."""
        group = self.groups.get(group_id)
        return group.offsets if group is not None else {}

    def frozen_offsets(self, group_id: str) -> TopicOffsets:
        """Return a group's committed offsets as a view that later records do not change (copy on write)."""
        if (group := self.groups.get(group_id)) is not None:
            group.snapshots = _FROZEN
        return self.offsets_of(group_id)

    def frozen_groups(self) -> dict[str, StoredGroup]:
        """Return all groups as a view that later records do not change."""
        self._snapshots += 1
        return self.groups.copy()

    def snapshot(self) -> Iterator[bytes]:
        """Encode the state as it is at this call. Pending offsets come last, because a later commit would drop them."""
        groups = chain.from_iterable(starmap(_records, self.frozen_groups().items()))
        return encode_pieces(chain(groups, self.pending.records()))

    def discard(self) -> Steps[None]:
        while self.groups:
            yield from _free(list(self.groups.popitem()[1].offsets.values()))
            yield

    def _to_change(self, group_id: str) -> StoredGroup:
        """Return a group for writing: a new one, or a copy if a reader may hold it. The caller puts it in `groups`."""
        group = self.groups.get(group_id)
        if group is None:
            return StoredGroup(snapshots=self._snapshots)
        if group.snapshots != self._snapshots:
            # Copy a topic's offsets only when they change: copying millions at once would block the event loop.
            offsets, members = group.offsets.copy(), group.members.copy()
            return replace(
                group, offsets=offsets, members=members, snapshots=self._snapshots, shared=set(offsets)
            )
        return group

    def _apply_offsets(self, record: OffsetCommitRecord | OffsetTombstone) -> Steps[None] | None:
        items = 0
        for topic in record.topics:
            items += len(topic.partitions) or 1
            if items > _UNPAUSED_OFFSETS_MAX:
                self.frozen_offsets(record.group_id)  # readers see the record only when fully applied
                return self._change_offsets(record)
        if items and type(record) is OffsetCommitRecord and not self.pending.partitions(record.group_id):
            # The most frequent record needs no generator.
            group = self.groups[record.group_id] = self._to_change(record.group_id)
            for committed in record.topics:
                _put(group, record, committed, committed.partitions)
        else:
            finish(self._change_offsets(record))
        return None

    def _change_offsets(self, record: OffsetCommitRecord | OffsetTombstone) -> Steps[None]:
        group = self._to_change(record.group_id)
        yield from (
            _commit(group, record) if isinstance(record, OffsetCommitRecord) else _delete(group, record)
        )
        if group.metadata is None and group.epochs is None and not group.offsets:
            self.groups.pop(record.group_id, None)
        else:
            self.groups[record.group_id] = group
        if isinstance(record, OffsetCommitRecord):
            yield from self.pending.replace(record)
        yield  # the old offsets and the record are freed in different steps

    def _end_transaction(self, marker: OffsetMarkerRecord) -> Steps[None]:
        """Apply a transaction marker. A group's offsets are committed atomically, and only then stop pending."""
        self.is_ending_transaction = True
        for group_id in self.pending.groups(marker.producer_id) if marker.is_commit else ():
            if offsets := (yield from self.pending.offsets(marker.producer_id, group_id)):
                group = self.groups[group_id] = self._to_change(group_id)
                for topic, partitions in offsets.items():
                    group.to_change(topic).update(partitions)
        yield from self.pending.end(marker)
        self.is_ending_transaction = False


def _change_member(
    members: dict[str, StoredMember],
    record: MemberRecord | MemberAssignmentRecord | MemberTargetRecord | MemberTombstone,
) -> None:
    member_id = record.member_id
    match record:
        case MemberRecord():
            members[member_id] = StoredMember(record, *members.get(member_id, ())[1:])
        case MemberAssignmentRecord():
            members[member_id] = members[member_id]._replace(current=record)
        case MemberTargetRecord():
            members[member_id] = members[member_id]._replace(target=record)
        case MemberTombstone():
            members.pop(member_id, None)


def with_rebalance(kept: tuple[RebalanceRecord, ...], record: RebalanceRecord) -> tuple[RebalanceRecord, ...]:
    """Add a rebalance to the last few. A large one may be recorded after the next, as its moves take time to find."""
    return tuple(sorted((*kept, record), key=lambda one: one.started_ms))[-REBALANCES_KEPT:]


def _free(topics: list[dict[int, CommittedOffset]]) -> Steps[None]:
    """Free offsets bit by bit. Readers may still use the dicts, so the values are freed from lists of them."""
    while topics:
        values, parts = iter(topics.pop().values()), []
        while part := list(islice(values, STEP_ITEMS)):
            parts.append(part)
            yield
        yield from release(parts)


def _commit(group: StoredGroup, record: OffsetCommitRecord) -> Steps[None]:
    for topic in record.topics:
        for start in range(0, len(topic.partitions), STEP_ITEMS):
            _put(group, record, topic, topic.partitions[start : start + STEP_ITEMS])
            yield


def _put(
    group: StoredGroup,
    record: OffsetCommitRecord,
    topic: OffsetCommitRecord.Topic,
    partitions: Iterable[OffsetCommitRecord.Partition],
) -> None:
    """Store the offsets of some partitions of a commit's topic."""
    of_topic = group.to_change(topic.topic)
    committed_ms = record.commit_timestamp_ms
    expires_ms = record.expire_timestamp_ms
    for p in partitions:
        values = p.offset, p.leader_epoch, p.metadata, committed_ms, expires_ms, topic.topic_id
        # Twice as fast as the constructor.
        of_topic[p.partition] = tuple.__new__(CommittedOffset, values)


def _delete(group: StoredGroup, record: OffsetTombstone) -> Steps[None]:
    for topic in record.topics:
        of_topic = group.to_change(topic.topic) if topic.partitions else {}
        for start in range(0, len(topic.partitions), STEP_ITEMS):
            for partition in topic.partitions[start : start + STEP_ITEMS]:
                of_topic.pop(partition, None)
            yield
        if not of_topic:
            group.offsets.pop(topic.topic, None)
        yield


def _records(group_id: str, group: StoredGroup) -> Iterator[Record]:
    """Yield the snapshot records of one group, each small enough to encode without blocking the event loop."""
    yield from filter(None, chain((group.metadata, group.epochs, group.topology), *group.members.values()))
    for some in _sliced(group.offsets):
        yield from offset_records(group_id, some)
    yield from group.rebalances


def _sliced(offsets: TopicOffsets) -> Iterator[TopicOffsets]:
    some: TopicOffsets = {}
    count = 0
    for topic, partitions in offsets.items():
        if count + len(partitions) > STEP_ITEMS:
            yield some
            some, count = {}, 0
        if len(partitions) <= STEP_ITEMS:
            some[topic] = partitions
            count += len(partitions)
            continue
        items = iter(partitions.items())
        while part := dict(islice(items, STEP_ITEMS)):
            yield {topic: part}
    yield some


def offset_records(group_id: str, offsets: TopicOffsets) -> Iterator[OffsetCommitRecord]:
    """Encode offsets as one record per distinct pair of timestamps, because a record holds only one pair."""
    records: dict[tuple[int, int], dict[tuple[str, bytes], OffsetCommitRecord.Topic]] = {}
    for topic, partitions in offsets.items():
        for partition, committed in partitions.items():
            times = (committed.commit_timestamp_ms, committed.expire_timestamp_ms)
            topics, key = records.setdefault(times, {}), (topic, committed.topic_id)
            if (entry := topics.get(key)) is None:
                entry = topics[key] = OffsetCommitRecord.Topic(topic=topic, topic_id=committed.topic_id)
            entry.partitions.append(
                OffsetCommitRecord.Partition(
                    partition=partition,
                    offset=committed.offset,
                    leader_epoch=committed.leader_epoch,
                    metadata=committed.metadata,
                )
            )
    for (committed_ms, expires_ms), topics in records.items():
        yield OffsetCommitRecord(
            group_id=group_id,
            commit_timestamp_ms=committed_ms,
            expire_timestamp_ms=expires_ms,
            topics=list(topics.values()),
        )


def offset_tombstone(group_id: str, partitions: Iterable[tuple[str, int]]) -> OffsetTombstone:
    topics: dict[str, OffsetTombstone.Topic] = {}
    for topic, partition in partitions:
        topics.setdefault(topic, OffsetTombstone.Topic(topic=topic)).partitions.append(partition)
    return OffsetTombstone(group_id=group_id, topics=list(topics.values()))


def group_record(group: ClassicGroup, assignments: dict[str, bytes] | None = None) -> GroupMetadataRecord:
    """Build the record of a group, with `assignments` by member id if given. A missing assignment is empty."""
    return GroupMetadataRecord(
        group_id=group.group_id,
        protocol_type=group.protocol_type,
        generation=group.generation,
        protocol_name=group.protocol_name,
        leader_id=group.leader_id,
        state_timestamp_ms=group.state_timestamp_ms,
        members=[
            GroupMetadataRecord.Member(
                member_id=member.member_id,
                instance_id=member.instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                rebalance_timeout_ms=member.rebalance_timeout_ms,
                session_timeout_ms=member.session_timeout_ms,
                protocols=[
                    GroupMetadataRecord.Protocol(name=protocol.name, metadata=protocol.metadata)
                    for protocol in member.protocols
                ],
                assignment=member.assignment
                if assignments is None
                else assignments.get(member.member_id, b""),
            )
            for member in group.members.values()
        ],
    )


def load_group(group_id: str, stored: StoredGroup, now_wall_ms: int) -> Steps[ClassicGroup]:
    """Rebuild a group from its last record, as Stable or Empty. The caller starts the members' session timeouts."""
    group = ClassicGroup(group_id, now_wall_ms)
    record = stored.metadata
    if record is None:
        return group
    for m in record.members:
        group.add(
            ClassicMember(
                m.member_id,
                m.instance_id,
                m.client_id,
                m.client_host,
                m.rebalance_timeout_ms,
                m.session_timeout_ms,
                tuple(GroupProtocol(p.name, p.metadata) for p in m.protocols),
                m.assignment,
            ),
            record.protocol_type or "",
        )
        yield
    group.protocol_type = record.protocol_type
    group.protocol_name = record.protocol_name
    group.generation = record.generation
    group.leader_id = record.leader_id
    group.state = GroupState.STABLE if group.members else GroupState.EMPTY
    if record.state_timestamp_ms >= 0:
        group.state_timestamp_ms = record.state_timestamp_ms
    group.refresh_subscriptions()
    return group
