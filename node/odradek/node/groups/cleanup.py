"""Removes committed offsets that have expired, and all offsets whose topic was deleted.

Unless `offsets.retention.minutes` is set, an unused offset expires only once its log begins after it. Until then a
consumer can go on there. That includes an offset at the end of its log, because the next records may come later.

A shard may have many offsets, so each call of `step` does only a part of the work, and groups change in between. A
tombstone is therefore returned by the same call that checks its offsets, so that any later commit follows it in the
log.

Source: KIP-211 (retention); Kafka 4.3's `OffsetMetadataManager`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from odradek.common.slices import Steps, finish
from odradek.node.coordinator.config import CoordinatorConfig
from odradek.node.coordinator.result import MachineContext, Result
from odradek.node.groups.commands import STARTED_MARK, CommittedOffset
from odradek.node.groups.group import AnyGroup
from odradek.node.groups.pending import clearing_record
from odradek.node.groups.ports import GroupPorts
from odradek.node.groups.records import NO_TIMESTAMP, GroupTombstone, OffsetTombstone
from odradek.node.groups.stored import STEP_ITEMS, StoredGroups, offset_tombstone
from odradek.node.groups.table import GroupTable
from odradek.proto.kafka.schema import ZERO_UUID

_RECORD_ITEMS: Final = 10
"""Writing a record or visiting a group counts as much work as visiting so many offsets."""

_Job = Iterator[int]
"""A cleanup job. It yields the work done since its last yield, counted in offsets, and may be paused there."""


class OffsetCleanup:
    """Removes a shard's expired offsets and those of deleted topics, a few at a time so as not to block requests."""

    # Set only during `step`.
    _now: MachineContext
    _out: Result[None]

    def __init__(
        self,
        config: CoordinatorConfig,
        groups: GroupTable,
        stored: StoredGroups,
        ports: GroupPorts,
    ) -> None:
        self._ports = ports
        self._config = config
        self._groups = groups
        self._stored = stored
        self.jobs: deque[_Job] = deque()
        self._deleted: list[Mapping[str, bytes]] = []

    def expire(self, group: AnyGroup) -> None:
        """Queue a job that removes the group's expired offsets, and the group once it is Empty and has no offsets."""
        self.jobs.append(self._expire(group))

    def delete_topics(self, topics: Mapping[str, bytes]) -> None:
        """Drop the offsets of these topics, given as ids by name, but not those of new topics with their names."""
        if not self._deleted:  # one pass over the groups serves all deletions that wait
            self.jobs.append(self._delete_topics(self._take_deleted(), may_be_in_flight=True))
        self._deleted.append(topics)

    def resume_deletions(self, names: Mapping[bytes, str]) -> None:
        """Queue a job that removes the offsets of these deleted topics, which the previous leader may have left."""
        topics = zip(list(names.values()), list(names), strict=True)
        self.jobs.append(self._delete_topics(topics, may_be_in_flight=False))

    def step(self, now: MachineContext, out: Result[None]) -> None:
        self._now, self._out = now, out
        items = 0
        while self.jobs and items < STEP_ITEMS:
            try:
                items += next(self.jobs[0])
            except StopIteration:
                self.jobs.popleft()
        del self._now, self._out  # an old metadata image is large

    def release(self) -> Steps[None]:
        """Drop the queued jobs one by one, to break their reference cycle with this object."""
        while self.jobs:
            self.jobs.pop()
            yield

    def _take_deleted(self) -> Iterator[tuple[str, bytes]]:
        deleted, self._deleted = self._deleted, []
        for topics in deleted:
            yield from topics.items()

    def _delete_topics(self, topics: Iterable[tuple[str, bytes]], *, may_be_in_flight: bool) -> _Job:
        """Remove the offsets of these topics. `may_be_in_flight`: this leader may have proposed commits to them."""
        ids: dict[str, set[bytes]] = {}
        for topic, topic_id in topics:
            ids.setdefault(topic, {ZERO_UUID}).add(topic_id)
            yield 1
        for group in list(self._groups.with_offsets.values()):
            yield from self._delete_pending(group, ids)
            offsets = self._stored.offsets_of(group.group_id)
            may_grow = may_be_in_flight and group.commits.in_flight
            for topic in list(ids if may_grow or len(ids) < len(offsets) else offsets):
                if topic in ids and (may_grow or topic in offsets):
                    yield from self._delete_topic(group, topic, ids[topic])
                yield 1
            yield 1

    def _delete_pending(self, group: AnyGroup, ids: Mapping[str, set[bytes]]) -> _Job:
        """Delete the pending transactional offsets of deleted topics, and those partitions' committed offsets."""
        pending, group_id = self._stored.pending, group.group_id
        keys = list(pending.partitions(group_id))
        for start in range(0, len(keys), STEP_ITEMS):
            if group.commits.is_deleted:
                return
            some = keys[start : start + STEP_ITEMS]
            gone = [
                key
                for key in some
                if key[0] in ids
                and (sent_for := pending.topic_ids(group_id, key))
                and sent_for <= ids[key[0]]
                and not (group.commits.in_flight and self._now.image.topic(key[0]))  # see `_delete_topic`
            ]
            if gone:
                tombstone = offset_tombstone(group_id, gone)
                self._out.records += [finish(clearing_record(tombstone)), tombstone]
            yield len(some)

    def _delete_topic(self, group: AnyGroup, topic: str, ids: set[bytes]) -> _Job:
        offsets_of, group_id = self._stored.offsets_of, group.group_id
        partitions = list(offsets_of(group_id).get(topic, ()))
        is_whole = group.commits.in_flight > 0  # a commit in flight may add partitions
        for start in range(0, len(partitions) or 1, STEP_ITEMS):
            has_successor = self._now.image.topic(topic) is not None
            if group.commits.is_deleted or (has_successor and group.commits.in_flight):
                # The commit may belong to the new topic, and would precede the tombstone in the log. So the old offsets
                # stay until they expire. OffsetFetch hides them, because their topic id differs.
                return
            stored = offsets_of(group_id).get(topic, {})
            some = [partition for partition in partitions[start : start + STEP_ITEMS] if partition in stored]
            gone = [(topic, partition) for partition in some if stored[partition].topic_id in ids]
            is_whole &= len(gone) == len(some) and not has_successor
            if is_whole and start + STEP_ITEMS >= len(partitions):
                whole = OffsetTombstone.Topic(topic=topic)
                self._out.records.append(OffsetTombstone(group_id=group_id, topics=[whole]))
            else:
                self._drop(group, gone)
            yield _RECORD_ITEMS + len(some)

    def _expire(self, group: AnyGroup) -> _Job:
        for _ in group.read_subscriptions():
            yield STEP_ITEMS
        commits, kept, seen = group.commits.ended, 0, 0
        expired: list[tuple[str, int]] = []
        for topic, partition, committed in self._offsets(group):
            if self._is_expired(group, topic, partition, committed) and not group.commits.in_flight:
                expired.append((topic, partition))
            else:
                kept += 1
            seen += 1
            if seen == STEP_ITEMS:
                self._drop(group, expired)
                expired, seen = [], 0
                yield STEP_ITEMS
        is_unchanged = commits == group.commits.ended and not group.commits.in_flight
        is_awaited = group.is_awaited or self._stored.pending.partitions(group.group_id)
        if group.is_empty and not group.is_dead and not is_awaited and is_unchanged and not kept:
            self._groups.forget(group)
            self._out.records.append(GroupTombstone(group_id=group.group_id))
        elif not group.is_dead:
            self._drop(group, expired)
            self._groups.schedule_expiry_check(group, self._now)
        yield _RECORD_ITEMS + seen

    def _offsets(self, group: AnyGroup) -> Iterator[tuple[str, int, CommittedOffset]]:
        """Iterate over a group's offsets, reading each only when it is reached, because they may change in between."""
        offsets_of, group_id = self._stored.offsets_of, group.group_id
        for topic in list(offsets_of(group_id)):
            for partition in list(offsets_of(group_id).get(topic, ())):
                if group.is_dead:  # its id may belong to a new group
                    return
                if (committed := offsets_of(group_id).get(topic, {}).get(partition)) is not None:
                    yield topic, partition, committed

    def _drop(self, group: AnyGroup, partitions: list[tuple[str, int]]) -> None:
        if partitions:
            self._out.records.append(offset_tombstone(group.group_id, partitions))

    def _is_expired(self, group: AnyGroup, topic: str, partition: int, committed: CommittedOffset) -> bool:
        if (base_ms := group.unused_since_ms(topic, committed)) is None:
            return False
        if topic == STARTED_MARK and self._needs_mark(group):
            return False
        if committed.expire_timestamp_ms != NO_TIMESTAMP:
            return committed.expire_timestamp_ms <= self._now.wall_ms
        if self._now.wall_ms < base_ms + self._config.offsets_retention_ms:
            return False
        if self._config.is_offsets_retention_set:
            return True
        return not self._ports.may_resume(topic, committed.topic_id, partition, committed.offset)

    def _needs_mark(self, group: AnyGroup) -> bool:
        """Whether a group keeps the mark of its first start, without which its next start would skip all records.

        Where offsets expire by time alone, the mark goes last, because the others may yet go with their topics."""
        if not self._config.is_offsets_retention_set:
            return True
        return not group.is_empty or len(self._stored.offsets_of(group.group_id)) > 1
