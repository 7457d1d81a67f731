"""Validates offset commits and deletions for the groups of one shard, and makes their records.

A large request yields to the event loop while its record is built, so the group is checked only afterwards. Reads see
only committed offsets (`stored`). While a commit is in flight, neither its group nor the group's offsets expire.
`api/kafka/handlers/offsets` checks that the topics exist, and `cleanup` expires offsets.

Invariant: only a later record (a commit or a tombstone) replaces an offset, so an older commit never wins.

A commit of any size is in one Raft entry, so it takes effect as a whole, even across a crash. The cost is that
the shard's other groups wait while a large commit is applied.

Source: KIP-211 (retention), KIP-496 (deletion), KIP-848 (errors of version 9); Kafka 4.3's `OffsetMetadataManager`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from copy import copy
from typing import NamedTuple

from odradek.common.slices import Steps
from odradek.node.coordinator.config import CoordinatorConfig
from odradek.node.coordinator.result import MachineContext, Result, Token
from odradek.node.groups.classic.group import ClassicGroup
from odradek.node.groups.classic.rebalance import PREPARING, STABLE, Rebalances
from odradek.node.groups.commands import (
    NO_MEMBER_ID,
    CommitOffsets,
    CommitResult,
    DeleteGroup,
    DeleteOffsets,
    DeleteOffsetsResult,
    OffsetToCommit,
)
from odradek.node.groups.group import SHARE, AnyGroup, OffsetWrites
from odradek.node.groups.pending import PendingOffsets, clearing_record
from odradek.node.groups.records import (
    MAX_TIMESTAMP,
    NO_TIMESTAMP,
    GroupTombstone,
    OffsetCommitRecord,
    OffsetMarkerRecord,
    OffsetTombstone,
    PendingOffsetsRecord,
)
from odradek.node.groups.share.records import ShareStateTombstone
from odradek.node.groups.stored import STEP_ITEMS, TopicOffsets
from odradek.node.groups.table import GroupTable
from odradek.node.metadata import guards
from odradek.proto.kafka.errors import ErrorCode


class OffsetsStored(NamedTuple):
    """Tells the shard that an offset commit is in the log. `pending` has its topics if it is transactional."""

    commits: OffsetWrites
    pending: Sequence[OffsetCommitRecord.Topic] = ()


class PreparedCommit:
    """The record and the error codes of an offset commit, built before the group has accepted it."""

    __slots__ = ("_metadata_max", "_topics", "errors", "record")

    def __init__(self, command: CommitOffsets, config: CoordinatorConfig, now_wall_ms: int) -> None:
        expires_ms = NO_TIMESTAMP
        if command.retention_ms >= 0:
            expires_ms = min(now_wall_ms + command.retention_ms, MAX_TIMESTAMP)
        self.record = OffsetCommitRecord(
            group_id=command.group_id, commit_timestamp_ms=now_wall_ms, expire_timestamp_ms=expires_ms
        )
        self.errors: list[ErrorCode] = []
        self._metadata_max = config.offset_metadata_max_bytes
        self._topics: dict[tuple[str, bytes], OffsetCommitRecord.Topic] = {}

    def add(self, offsets: Iterable[OffsetToCommit]) -> None:
        for name, topic_id, partition, offset, leader_epoch, metadata in offsets:
            if len(metadata) > self._metadata_max:
                self.errors.append(ErrorCode.OFFSET_METADATA_TOO_LARGE)
                continue
            self.errors.append(ErrorCode.NONE)
            topic = self._topics.get((name, topic_id))
            if topic is None:
                topic = self._topics[name, topic_id] = OffsetCommitRecord.Topic(topic=name, topic_id=topic_id)
                self.record.topics.append(topic)
            topic.partitions.append(
                OffsetCommitRecord.Partition(
                    partition=partition, offset=offset, leader_epoch=leader_epoch, metadata=metadata
                )
            )

    def add_in_steps(self, offsets: Sequence[OffsetToCommit]) -> Steps[None]:
        for start in range(0, len(offsets), STEP_ITEMS):
            if start:
                yield
            self.add(offsets[start : start + STEP_ITEMS])


class GroupOffsets:
    """Commits and deletes offsets, and deletes groups, on the leader of a shard."""

    def __init__(self, groups: GroupTable, rebalances: Rebalances) -> None:
        self._groups = groups
        self._rebalances = rebalances

    def commit(
        self,
        command: CommitOffsets,
        prepared: PreparedCommit,
        token: Token,
        now: MachineContext,
        out: Result[CommitResult],
    ) -> None:
        group = self._groups.get(command.group_id)
        error = self._check_commit(group, command, now)
        if command.is_start and prepared.record.topics and group is not None and group.commits.in_flight:
            error = ErrorCode.COORDINATOR_LOAD_IN_PROGRESS  # the commit in flight may have these partitions
        if error is not ErrorCode.NONE:
            out.reply(token, CommitResult((error,) * len(command.offsets), error))
            return
        is_member = command.member_id != NO_MEMBER_ID and command.transaction is None
        if isinstance(group, ClassicGroup) and is_member and group.is_in(STABLE, PREPARING):
            self._rebalances.note_activity(group, group.members[command.member_id], now.monotonic_ms)
        record = prepared.record
        if deleted := now.deleted_topics:
            # Skip topics that were deleted meanwhile, so as not to replace the offsets of a new topic of the same name.
            record.topics = [topic for topic in record.topics if topic.topic_id not in deleted]
        if record.topics:
            if group is None:
                group = self._rebalances.create_group(command.group_id, now)
            out.records.append(
                record if command.transaction is None else _pending(record, *command.transaction)
            )
            _note_in_flight(group, out, () if command.transaction is None else record.topics)
        out.reply(token, CommitResult(tuple(prepared.errors)))

    def end_transaction(
        self,
        marker: OffsetMarkerRecord,
        group_ids: Iterable[str],
        now: MachineContext,
        out: Result[ErrorCode],
    ) -> None:
        """Write a transaction's marker. `group_ids` are the groups in which the producer has pending offsets."""
        out.records.append(marker)
        for group_id in group_ids:
            _note_in_flight(self._groups.get(group_id) or self._rebalances.create_group(group_id, now), out)

    def _check_commit(self, group: AnyGroup | None, command: CommitOffsets, now: MachineContext) -> ErrorCode:
        if group is not None:
            needs_no_member = (command.is_restore or command.is_start) and group.TYPE != SHARE
            return ErrorCode.NONE if needs_no_member else group.check_commit(command)
        if guards.is_reserved_for_share_group(now.image, command.group_id) and not command.is_restore:
            return ErrorCode.GROUP_ID_NOT_FOUND
        # Without a generation, it makes a simple group: offsets without members.
        return ErrorCode.NONE if command.generation < 0 else ErrorCode.GROUP_ID_NOT_FOUND

    def on_stored(self, stored: OffsetsStored) -> None:
        stored.commits.in_flight -= 1
        stored.commits.ended += 1

    # Deletion

    def delete(
        self, command: DeleteOffsets, pending: PendingOffsets, now: MachineContext, out: Result[object]
    ) -> Steps[DeleteOffsetsResult]:
        """Serve OffsetDelete. Starts over if the group's subscriptions change while it yields to the event loop."""
        while (group := self._groups.get(command.group_id)) is not None and group.TYPE != SHARE:
            yield from group.read_subscriptions()
            before = group.protocol_type, group.subscribed_topics
            tombstone, errors = yield from _prepare_deletion(command, copy(group))
            withdrawn = yield from clearing_record(tombstone)
            yield from group.read_subscriptions()
            if group.is_dead or before != (group.protocol_type, group.subscribed_topics):
                continue
            if not group.is_empty and not group.has_subscriptions:
                return DeleteOffsetsResult(ErrorCode.NON_EMPTY_GROUP)
            if command.admit is not None and not command.admit():
                return DeleteOffsetsResult(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
            if tombstone.topics:
                if group.commits.in_flight or pending.partitions(group.group_id):
                    out.records.append(withdrawn)
                out.records.append(tombstone)
            return DeleteOffsetsResult(ErrorCode.NONE, errors)
        return DeleteOffsetsResult(ErrorCode.GROUP_ID_NOT_FOUND)

    def delete_group(
        self, command: DeleteGroup, token: Token, now: MachineContext, out: Result[ErrorCode]
    ) -> None:
        group = self._groups.get(command.group_id)
        if group is None:
            out.reply(token, ErrorCode.GROUP_ID_NOT_FOUND)
        elif not group.is_empty:
            out.reply(token, ErrorCode.NON_EMPTY_GROUP)
        else:
            self._groups.forget(group)
            out.records.append(GroupTombstone(group_id=command.group_id))
            if group.TYPE == SHARE:
                out.records.append(ShareStateTombstone(group_id=command.group_id, ends=list(command.ends)))
            out.reply(token, ErrorCode.NONE)


def _note_in_flight(
    group: AnyGroup, out: Result[object], pending: Sequence[OffsetCommitRecord.Topic] = ()
) -> None:
    out.then.append(OffsetsStored(group.commits, pending))
    group.commits.in_flight += 1


def _pending(record: OffsetCommitRecord, producer_id: int, number: int) -> PendingOffsetsRecord:
    return PendingOffsetsRecord(
        group_id=record.group_id,
        producer_id=producer_id,
        number=number,
        commit_timestamp_ms=record.commit_timestamp_ms,
        topics=record.topics,
    )


def _prepare_deletion(
    command: DeleteOffsets, group: AnyGroup
) -> Steps[tuple[OffsetTombstone, tuple[ErrorCode, ...]]]:
    topics: list[OffsetTombstone.Topic] = []
    errors = []
    for topic, partition in command.partitions:
        if group.is_subscribed_to(topic):
            errors.append(ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC)
        else:
            errors.append(ErrorCode.NONE)
            if not topics or topics[-1].topic != topic:
                topics.append(OffsetTombstone.Topic(topic=topic))
            topics[-1].partitions.append(partition)
        yield
    return OffsetTombstone(group_id=command.group_id, topics=topics), tuple(errors)


def keep_only_missing(
    record: OffsetCommitRecord, stored: TopicOffsets, pending: Collection[tuple[str, int]]
) -> None:
    """Remove the partitions in which a group has an offset, or a transaction is about to give it one."""

    def has_offset(topic: OffsetCommitRecord.Topic, index: int) -> bool:
        found = stored.get(topic.topic, {}).get(index)
        return (topic.topic, index) in pending or (found is not None and found.topic_id == topic.topic_id)

    for topic in record.topics:
        topic.partitions = [one for one in topic.partitions if not has_offset(topic, one.partition)]
    record.topics = [topic for topic in record.topics if topic.partitions]
