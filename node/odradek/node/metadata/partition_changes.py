"""Encodes changes of partitions as compact metadata records, and decodes and applies them.

Each distinct change is written once, with the partitions that it applies to, so a failover needs few bytes. Epochs are
not written, except an opening epoch: they grow by one. Partition numbers are delta-encoded, one byte for a small gap.

Invariants: `apply_change(before, change_between(before, after)) == after` for every change that the controller makes;
the leader epoch grows exactly when the leader changes, a replica is removed or the opening epoch is raised.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import accumulate
from typing import Final, NamedTuple, cast

from odradek.node.metadata.image import PartitionImage
from odradek.node.metadata.records import PartitionChangesRecord, Record

SAME_LEADER: Final = -2
_TOPICS_PER_RECORD: Final = 250
"""Limits the topics in one record, because freeing a large record object blocks the event loop."""
_WIDE: Final = 0xFF
"""Marks a gap between partition numbers that is written in the next four bytes."""

Ids = tuple[int, ...]


class PartitionChange(NamedTuple):
    """The fields of a partition that change; None is unchanged. Any `leader` but SAME_LEADER bumps the leader epoch."""

    leader: int = SAME_LEADER
    isr: Ids | None = None
    eligible_leader_replicas: Ids | None = None
    last_known_elr: Ids | None = None
    replicas: Ids | None = None
    adding_replicas: Ids | None = None
    removing_replicas: Ids | None = None
    directories: tuple[bytes, ...] | None = None
    opening_epoch: int = 0
    """The new opening epoch and leader epoch, or 0."""


def change_between(before: PartitionImage, after: PartitionImage) -> PartitionChange:
    return PartitionChange(
        SAME_LEADER if after.leader_epoch == before.leader_epoch else after.leader,
        None if after.isr == before.isr else after.isr,
        _changed(before.eligible_leader_replicas, after.eligible_leader_replicas),
        _changed(before.last_known_elr, after.last_known_elr),
        _changed(before.replicas, after.replicas),
        _changed(before.adding_replicas, after.adding_replicas),
        _changed(before.removing_replicas, after.removing_replicas),
        None if after.directories == before.directories else after.directories,
        0 if after.opening_epoch == before.opening_epoch else after.opening_epoch,
    )


def apply_change(before: PartitionImage, change: PartitionChange) -> PartitionImage:
    moved = change.leader != SAME_LEADER
    return PartitionImage(
        replicas=before.replicas if change.replicas is None else change.replicas,
        isr=before.isr if change.isr is None else change.isr,
        leader=change.leader if moved else before.leader,
        leader_epoch=change.opening_epoch or before.leader_epoch + moved,
        partition_epoch=before.partition_epoch + 1,
        directories=before.directories if change.directories is None else change.directories,
        adding_replicas=_after(before.adding_replicas, change.adding_replicas),
        removing_replicas=_after(before.removing_replicas, change.removing_replicas),
        eligible_leader_replicas=_after(before.eligible_leader_replicas, change.eligible_leader_replicas),
        last_known_elr=_after(before.last_known_elr, change.last_known_elr),
        opening_epoch=change.opening_epoch or before.opening_epoch,
    )


class _Group:
    """Collects the partitions that get the same change. Their numbers are delta-encoded, one topic at a time."""

    __slots__ = ("code", "coded", "last", "topic_id")

    def __init__(self, coded: PartitionChangesRecord.Change) -> None:
        self.coded = coded
        self.topic_id, self.code, self.last = b"", bytearray(), -1


class PartitionChanges:
    """Collects changes of partitions into `records`. Add the partitions of a topic together, in ascending order."""

    def __init__(self) -> None:
        self.records: list[Record] = []
        self.count = 0
        self._topic_id, self._topics = b"", 0
        self._changes: list[PartitionChangesRecord.Change] = []
        self._groups: dict[PartitionChange, _Group] = {}
        self._known: dict[int, tuple[PartitionImage, PartitionImage, _Group]] = {}

    def add(self, topic_id: bytes, number: int, before: PartitionImage, after: PartitionImage) -> None:
        """Record the change of one partition, unless `after` is `before`."""
        if after is before:
            return
        if topic_id != self._topic_id:
            if self._topics % _TOPICS_PER_RECORD == 0:
                self._changes, self._groups, self._known = [], {}, {}
                self.records.append(PartitionChangesRecord(changes=self._changes))
            self._topic_id, self._topics = topic_id, self._topics + 1
        known = self._known.get(id(before))
        if known is None or (known[1] is not after and known[1] != after):
            # The cache holds `before`, because `id(before)` is unique only while that object lives.
            known = self._known[id(before)] = (before, after, self._group(change_between(before, after)))
        group = known[2]
        if topic_id != group.topic_id:
            group.topic_id, group.code, group.last = topic_id, bytearray(), -1
            part = PartitionChangesRecord.Partitions(topic_id=topic_id, partitions=cast(bytes, group.code))
            group.coded.topics.append(part)
        gap = number - group.last
        assert gap > 0, f"partition numbers must ascend: {number} after {group.last}"
        group.last = number
        if gap < _WIDE:
            group.code.append(gap)
        else:
            group.code.append(_WIDE)
            group.code += gap.to_bytes(4, "big")
        self.count += 1

    def _group(self, change: PartitionChange) -> _Group:
        group = self._groups.get(change)
        if group is None:
            group = self._groups[change] = _Group(_encoded(change))
            self._changes.append(group.coded)
        return group


def decoded(change: PartitionChangesRecord.Change) -> PartitionChange:
    return PartitionChange(
        change.leader,
        _ids(change.isr),
        _ids(change.eligible_leader_replicas),
        _ids(change.last_known_elr),
        _ids(change.replicas),
        _ids(change.adding_replicas),
        _ids(change.removing_replicas),
        None if change.directories is None else tuple(change.directories),
        change.opening_epoch,
    )


def decode_indexes(code: bytes) -> Iterator[int]:
    """Decode ascending partition numbers from the gaps between them. The first gap counts from -1."""
    if _WIDE in code:
        return _decode_wide(code)
    numbers = accumulate(code, initial=-1)
    next(numbers)
    return numbers


def _decode_wide(code: bytes) -> Iterator[int]:
    number, position = -1, 0
    while position < len(code):
        gap = code[position]
        position += 1
        if gap == _WIDE:
            gap = int.from_bytes(code[position : position + 4], "big")
            position += 4
        number += gap
        yield number


def _encoded(change: PartitionChange) -> PartitionChangesRecord.Change:
    return PartitionChangesRecord.Change(
        leader=change.leader,
        isr=_list(change.isr),
        eligible_leader_replicas=_list(change.eligible_leader_replicas),
        last_known_elr=_list(change.last_known_elr),
        replicas=_list(change.replicas),
        adding_replicas=_list(change.adding_replicas),
        removing_replicas=_list(change.removing_replicas),
        directories=None if change.directories is None else list(change.directories),
        opening_epoch=change.opening_epoch,
    )


def _list(values: Ids | None) -> list[int] | None:
    return None if values is None else list(values)


def _changed(before: Ids, after: Ids) -> Ids | None:
    return None if after == before else after


def _after(before: Ids, changed: Ids | None) -> Ids:
    return before if changed is None else changed


def _ids(values: list[int] | None) -> Ids | None:
    return None if values is None else tuple(values)
