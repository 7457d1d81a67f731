"""Translates the state of a group shard, and each record that changes it, into Kafka's records.

The order of the records decides their offsets. So it never depends on the order of a dict, which differs between nodes.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.common.slices import Steps, in_order
from odradek.node.groups.commands import STARTED_MARK, CommittedOffset
from odradek.node.groups.pending import NO_TOPIC_ID
from odradek.node.groups.records import (
    GroupMetadataRecord,
    GroupTombstone,
    OffsetCommitRecord,
    OffsetMarkerRecord,
    OffsetTombstone,
    Record,
)
from odradek.node.groups.stored import StoredGroup, StoredGroups
from odradek.node.offsets_view.formats import (
    OFFSET_COMMIT,
    GroupMetadataValue,
    key_of,
    offset_value,
    value_of,
)
from odradek.node.offsets_view.log import ViewLog
from odradek.node.offsets_view.member_groups import OF_MEMBER_GROUPS, add_group, add_group_change

SHOWN: Final = (
    GroupMetadataRecord,
    GroupTombstone,
    OffsetCommitRecord,
    OffsetTombstone,
    OffsetMarkerRecord,
    *OF_MEMBER_GROUPS,
)
"""The types of the records that can change what the view shows."""


def add_state(log: ViewLog, stored: StoredGroups) -> Steps[None]:
    for group_id in (yield from in_order(stored.groups)):
        group = stored.groups[group_id]
        if group.metadata is not None:
            yield from _add_classic_group(log, group.metadata)
        yield from add_group(log, group)
        yield from _add_offsets(log, group_id, group.offsets)
        yield


def add_change(log: ViewLog, stored: StoredGroups, record: Record) -> Steps[None]:
    """Add what `record` changes in `stored`, which has not applied it yet."""
    group = stored.groups.get(getattr(record, "group_id", "")) or StoredGroup()
    match record:
        case OffsetCommitRecord():
            yield from _add_commit(log, record)
        case OffsetMarkerRecord(is_commit=True):
            pending, producer_id = stored.pending, record.producer_id
            if not pending.has_ended(producer_id, record.number):
                for group_id in sorted(pending.groups(producer_id)):
                    yield from _add_offsets(
                        log, group_id, (yield from pending.offsets(producer_id, group_id))
                    )
        case OffsetTombstone():
            for topic in record.topics:
                known = stored.offsets_of(record.group_id).get(topic.topic, {})
                prefix = key_of(OFFSET_COMMIT, record.group_id, topic.topic)
                for partition in topic.partitions or (yield from in_order(known)):
                    log.add(prefix + partition.to_bytes(4, signed=True), None)
                    yield
                yield
        case GroupMetadataRecord():
            yield from add_group(log, group, is_deleted=True)
            yield from _add_classic_group(log, record)
        case GroupTombstone():
            yield from _add_offsets(log, record.group_id, group.offsets, are_deleted=True)
            yield from add_group(log, group, is_deleted=True)
            if group.epochs is None:
                log.add(key_of(GroupMetadataValue.INFO.key, record.group_id), None)
        case _:
            yield from add_group_change(log, group, record)


def _add_commit(log: ViewLog, record: OffsetCommitRecord) -> Steps[None]:
    times = record.commit_timestamp_ms, record.expire_timestamp_ms
    for topic in record.topics:
        prefix = key_of(OFFSET_COMMIT, record.group_id, topic.topic)
        # A commit without a topic id only prepares the tombstone that follows it.
        for one in () if topic.topic_id == NO_TOPIC_ID else topic.partitions:
            committed = CommittedOffset(one.offset, one.leader_epoch, one.metadata, *times, topic.topic_id)
            log.add(prefix + one.partition.to_bytes(4, signed=True), offset_value(committed), times[0])
            yield


def _add_offsets(
    log: ViewLog,
    group_id: str,
    offsets: Mapping[str, Mapping[int, CommittedOffset]],
    *,
    are_deleted: bool = False,
) -> Steps[None]:
    for topic in (yield from in_order(offsets)):
        if topic == STARTED_MARK:
            continue
        prefix, partitions = key_of(OFFSET_COMMIT, group_id, topic), offsets[topic]
        for partition in (yield from in_order(partitions)):
            key, committed = prefix + partition.to_bytes(4, signed=True), partitions[partition]
            if are_deleted:
                log.add(key, None)
            else:
                log.add(key, offset_value(committed), committed.commit_timestamp_ms)
            yield


def _add_classic_group(log: ViewLog, record: GroupMetadataRecord) -> Steps[None]:
    value = GroupMetadataValue(
        protocol_type=record.protocol_type or "",
        generation=record.generation,
        protocol=record.protocol_name,
        leader=record.leader_id,
        state_timestamp_ms=record.state_timestamp_ms,
    )
    for one in record.members:
        subscriptions = (
            protocol.metadata for protocol in one.protocols if protocol.name == record.protocol_name
        )
        value.members.append(
            value.Member(
                member_id=one.member_id,
                instance_id=one.instance_id,
                client_id=one.client_id,
                client_host=one.client_host,
                rebalance_timeout_ms=one.rebalance_timeout_ms,
                session_timeout_ms=one.session_timeout_ms,
                subscription=next(subscriptions, b""),
                assignment=one.assignment,
            )
        )
        yield
    encoded = yield from value_of(value)
    log.add(key_of(value.INFO.key, record.group_id), encoded, max(record.state_timestamp_ms, 0))
