"""Keeps the offsets of TxnOffsetCommit pending until their transaction ends. They are replicated state of the shard.

The shard takes part in a transaction as a partition does. It gets a marker, and recognizes late markers and late
offsets by the transaction's number, a counter of the producer's transactions (`transactions/states`). Of two commits
for one partition, the later one in the log wins, whichever transaction ends first.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from itertools import chain
from typing import Final, NamedTuple

from odradek.common.slices import Steps, collect
from odradek.node.groups.commands import CommittedOffset
from odradek.node.groups.records import (
    NO_TIMESTAMP,
    OffsetCommitRecord,
    OffsetMarkerRecord,
    OffsetTombstone,
    PendingOffsetsRecord,
    Record,
)

Key = tuple[str, int]

ENDED_MAX: Final = 10_000
"""For how many producers the shard remembers the last marker. All replicas must use the same value."""
_STEP_ITEMS: Final = 250
NO_TOPIC_ID: Final = b"\xff" * 16
"""A topic id that matches no topic. The zero id would match any topic of the same name."""


class _Pending(NamedTuple):
    """One partition's offset in an open transaction. `number` tells that transaction from the producer's others."""

    producer_id: int
    number: int
    offset: CommittedOffset


class PendingOffsets:
    """Holds the offsets of open transactions by group and by producer, and each producer's last marker."""

    def __init__(self) -> None:
        self._by_group: dict[str, dict[Key, tuple[_Pending, ...]]] = {}  # in the order of the log
        self._by_producer: dict[int, tuple[int, dict[str, dict[Key, None]]]] = {}  # number; keys by group
        self._ended: dict[int, int] = {}  # the number of the last marker, least recent first

    def partitions(self, group_id: str) -> Collection[Key]:
        """Return a live view of the group's partitions that have a pending offset."""
        return self._by_group.get(group_id, ())

    def topic_ids(self, group_id: str, key: Key) -> set[bytes]:
        """Return the topic ids in a partition's pending offsets. They differ if the topic was deleted and recreated."""
        return {pending.offset.topic_id for pending in self._by_group.get(group_id, {}).get(key, ())}

    def all_groups(self) -> list[str]:
        return list(self._by_group)

    def groups(self, producer_id: int) -> list[str]:
        return list(self._by_producer.get(producer_id, (0, ()))[1])

    def last_markers(self) -> dict[int, int]:
        """Return the number of each producer's last marker."""
        return self._ended.copy()

    def has_ended(self, producer_id: int, number: int) -> bool:
        is_followed = producer_id in self._by_producer and number < self._by_producer[producer_id][0]
        return is_followed or number <= self._ended.get(producer_id, -1)

    def add(self, record: PendingOffsetsRecord) -> Steps[None]:
        """Add a TxnOffsetCommit's offsets. Readers may see only some meanwhile, which is safe before the response."""
        producer_id, number = record.producer_id, record.number
        if self.has_ended(producer_id, number):
            return
        keys = self._by_producer.setdefault(producer_id, (number, {}))[1].setdefault(record.group_id, {})
        of_group = self._by_group.setdefault(record.group_id, {})
        for count, (topic, one) in enumerate(_each(record.topics), 1):
            key, times = (topic.topic, one.partition), (record.commit_timestamp_ms, NO_TIMESTAMP)
            offset = CommittedOffset(one.offset, one.leader_epoch, one.metadata, *times, topic.topic_id)
            others = [pending for pending in of_group.get(key, ()) if pending.producer_id != producer_id]
            of_group[key] = (*others, _Pending(producer_id, number, offset))
            keys[key] = None
            if count % _STEP_ITEMS == 0:
                yield

    def offsets(self, producer_id: int, group_id: str) -> Steps[dict[str, dict[int, CommittedOffset]]]:
        """Return the group's offsets that become visible if this producer's transaction commits."""
        found: dict[str, dict[int, CommittedOffset]] = {}
        of_group = self._by_group.get(group_id, {})
        for count, (topic, partition) in enumerate(self._by_producer[producer_id][1][group_id], 1):
            for pending in of_group.get((topic, partition), ()):
                if pending.producer_id == producer_id:
                    found.setdefault(topic, {})[partition] = pending.offset
            if count % _STEP_ITEMS == 0:
                yield
        return found

    def end(self, marker: OffsetMarkerRecord) -> Steps[None]:
        """Drop an ended transaction's pending offsets and, on commit, older pending ones of the same partitions."""
        producer_id = marker.producer_id
        for group_id, keys in self._by_producer.get(producer_id, (0, {}))[1].items():
            for count, key in enumerate(keys, 1):
                queue = self._by_group.get(group_id, {}).get(key, ())
                for position, pending in enumerate(queue):
                    if pending.producer_id == producer_id:
                        older = () if marker.is_commit else queue[:position]
                        self._set(group_id, key, older + queue[position + 1 :])
                if count % _STEP_ITEMS == 0:
                    yield
        self._by_producer.pop(producer_id, None)
        self._ended.pop(producer_id, None)
        self._ended[producer_id] = marker.number
        if len(self._ended) > ENDED_MAX:
            del self._ended[next(iter(self._ended))]

    def replace(self, record: OffsetCommitRecord) -> Steps[None]:
        """Drop the pending offsets that a later, non-transactional commit replaces."""
        if record.group_id in self._by_group:
            for count, (topic, one) in enumerate(_each(record.topics), 1):
                self._set(record.group_id, (topic.topic, one.partition), ())
                if count % _STEP_ITEMS == 0:
                    yield

    def drop_group(self, group_id: str) -> None:
        self._by_group.pop(group_id, None)

    def _set(self, group_id: str, key: Key, queue: tuple[_Pending, ...]) -> None:
        of_group = self._by_group.get(group_id, {})
        if queue:
            of_group[key] = queue
        elif of_group.pop(key, None) and not of_group:
            del self._by_group[group_id]

    def records(self) -> Iterator[Record]:
        """Return the snapshot records that rebuild the current state, whatever is applied later."""
        ended = (
            OffsetMarkerRecord(producer_id=one, number=number) for one, number in self._ended.copy().items()
        )
        groups = [(group_id, queues.copy()) for group_id, queues in self._by_group.items()]
        return chain(ended, _records(groups))


def clearing_record(tombstone: OffsetTombstone) -> Steps[OffsetCommitRecord]:
    """Build the record that must precede `tombstone` in its log entry to delete pending transactional offsets too.

    A tombstone keeps pending offsets, as expiry requires, but an offset commit replaces them. So this is a commit, with
    offset -1 and an id of no topic, so that a reader between the two records already finds the offsets deleted."""
    record = OffsetCommitRecord(group_id=tombstone.group_id)
    for topic in tombstone.topics:
        partitions = yield from collect(
            record.Partition(partition=one, offset=-1) for one in topic.partitions
        )
        record.topics.append(record.Topic(topic=topic.topic, topic_id=NO_TOPIC_ID, partitions=partitions))
        yield
    return record


def _each(
    topics: Iterable[OffsetCommitRecord.Topic],
) -> Iterator[tuple[OffsetCommitRecord.Topic, OffsetCommitRecord.Partition]]:
    return ((topic, one) for topic in topics for one in topic.partitions)


def _records(groups: Iterable[tuple[str, dict[Key, tuple[_Pending, ...]]]]) -> Iterator[Record]:
    for group_id, queues in groups:
        for (topic, index), queue in queues.items():
            for producer_id, number, offset in queue:
                one = OffsetCommitRecord.Partition(
                    partition=index,
                    offset=offset.offset,
                    leader_epoch=offset.leader_epoch,
                    metadata=offset.metadata,
                )
                yield PendingOffsetsRecord(
                    group_id=group_id,
                    producer_id=producer_id,
                    number=number,
                    commit_timestamp_ms=offset.commit_timestamp_ms,
                    topics=[
                        OffsetCommitRecord.Topic(topic=topic, topic_id=offset.topic_id, partitions=[one])
                    ],
                )
