"""Finds the unread records that would expire right after a restore: by retention, or by their own ttl.

The counts are upper bounds. Retention deletes whole segments, and a queue may have finished messages after its oldest
unfinished one. A restore adds every batch. A promotion has no time for that, and takes samples.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from odradek.client.backup.restoring.plan import PartitionPlan, RestorePlan
from odradek.client.backup.snapshots import group_settings, position_of
from odradek.client.filling.settings import QUEUE_ENABLE, is_true, with_defaults
from odradek.client.text.wording import counted, few
from odradek.proto.kafka.record_batch import BatchHeader, iter_records
from odradek.proto.kafka.schema import Buffer
from odradek.proto.queue_configs import is_queue
from odradek.proto.queue_headers import valid_queue_headers

_SOON_MS: Final = 3_600_000
"""The time that consumers get to start and catch up, but at most half of a record's life."""
_BY_TIME: Final = "retention.ms"
_BY_SIZE: Final = "retention.bytes"


def ends_soon(born_ms: int, life_ms: int, now_ms: int) -> bool:
    return born_ms + life_ms < now_ms + min(_SOON_MS, life_ms // 2)


def has_aged(header: BatchHeader, retention_ms: int, now_ms: int) -> bool:
    """Whether a batch's retention time ends soon, or has ended."""
    return min(retention_ms, header.written_ms) >= 0 and ends_soon(header.written_ms, retention_ms, now_ms)


@dataclass(slots=True)
class _RetentionScan:
    """How far retention reaches in one partition. It deletes only from the oldest record on."""

    left_bytes: int
    is_old: bool = True


class TopicExpiry:
    """What expires in one topic, which has all of `settings` after the restore."""

    def __init__(
        self,
        name: str,
        settings: Mapping[str, str],
        saved_ms: int,
        now_ms: int,
        *,
        inherits_size: bool = False,
    ) -> None:
        self._name = name
        self._saved_ms, self._now_ms = saved_ms, now_ms
        is_deleted = "delete" in settings["cleanup.policy"]
        self._limits = {one: int(settings[one]) if is_deleted else -1 for one in (_BY_TIME, _BY_SIZE)}
        self._has_ttls = is_true(settings, QUEUE_ENABLE)
        self._waits_for_queues = self._has_ttls and is_true(settings, "odradek.queue.keep.unfinished")
        self._size_waits_for_queues = self._has_ttls and inherits_size
        self._queues: set[str] = set()
        self._positions: defaultdict[str, dict[int, int]] = defaultdict(dict)  # by group and partition
        self._share_groups: set[str] = set()
        self._scans: dict[int, _RetentionScan] = {}
        self._behind: set[str] = set()
        self._counts: Counter[str] = Counter()
        self.exceeded: set[str] = set()
        """The settings by which retention deletes records, read or not."""
        self.oldest_waiting_ms = now_ms
        """When the oldest message arrived that a queue has not finished."""

    def add_reader(self, group_id: str, index: int, offset: int, *, shares: bool, is_queue: bool) -> None:
        self._positions[group_id][index] = offset
        if shares:
            self._share_groups.add(group_id)
        if shares and is_queue:
            self._queues.add(group_id)

    def _holders(self, *, by_time: bool, by_size: bool) -> set[str]:
        """Return the queues whose unfinished messages outlast these limits."""
        if (by_time and not self._waits_for_queues) or (by_size and not self._size_waits_for_queues):
            return set()
        return self._queues

    def add_batch(self, partition: PartitionPlan, batch: Buffer, header: BatchHeader, count: int) -> None:
        """Take the next batch of a partition, of which `count` records are restored."""
        if partition.index not in self._scans:
            self._scans[partition.index] = _RetentionScan(sum(one.size_bytes for one in partition.chunks))
        scan, life_ms = self._scans[partition.index], self._limits[_BY_TIME]
        scan.left_bytes -= header.size
        scan.is_old &= has_aged(header, life_ms, self._now_ms)
        is_excess = 0 <= self._limits[_BY_SIZE] <= scan.left_bytes
        self._counts["all"] += count
        if count and (scan.is_old or is_excess):
            self.exceeded.update([_BY_TIME] * scan.is_old + [_BY_SIZE] * is_excess)
            self._counts["expired"] += count
            end = min(header.last_offset + 1, partition.cut_offset)
            holders = self._holders(by_time=scan.is_old, by_size=is_excess)
            unread = {
                group: end - offsets.get(partition.index, 0)
                for group, offsets in self._positions.items()
                if offsets.get(partition.index, 0) < end and group not in holders
            }
            self._behind.update(unread)
            self._counts["unread"] += (
                min(count, max(unread.values(), default=0)) if self._positions else count
            )
        if count:
            self.add_waiting(partition, batch, header)

    def _first_unread(self, partition: PartitionPlan, groups: Iterable[str]) -> int:
        offsets = (self._positions[one].get(partition.index, 0) for one in groups)
        return max(min(offsets, default=partition.cut_offset), partition.start_offset)

    def _first_exposed(self, partition: PartitionPlan, limit: str) -> int:
        """Return the offset from which a limit could delete unread records. Without a group, all are unread."""
        if self._limits[limit] < 0:
            return partition.cut_offset
        if not self._positions:
            return partition.start_offset
        holders = self._holders(by_time=limit == _BY_TIME, by_size=limit == _BY_SIZE)
        return self._first_unread(partition, self._positions.keys() - holders)

    def first_aging(self, partition: PartitionPlan) -> int:
        """Return the offset of the record whose batch `sample_age` needs, or the partition's end."""
        return self._first_exposed(partition, _BY_TIME)

    def sample_age(self, header: BatchHeader) -> None:
        if has_aged(header, self._limits[_BY_TIME], self._now_ms):
            self.exceeded.add(_BY_TIME)
            self._counts["samples"] += 1

    def sample_size(self, partition: PartitionPlan) -> None:
        """Estimate the unread bytes from the sizes of the chunks."""
        offset = self._first_exposed(partition, _BY_SIZE)
        unread_bytes = sum(
            one.size_bytes * min(1, (one.end_offset - offset) / (one.end_offset - one.first_offset))
            for one in partition.chunks
            if one.end_offset > max(offset, one.first_offset)
        )
        if 0 <= self._limits[_BY_SIZE] < unread_bytes:
            self.exceeded.add(_BY_SIZE)
            self._counts["samples"] += 1

    def first_waiting(self, partition: PartitionPlan) -> int:
        """Return the offset from which `add_waiting` needs the batches, or the partition's end."""
        return self._first_unread(partition, self._share_groups) if self._has_ttls else partition.cut_offset

    def add_waiting(self, partition: PartitionPlan, batch: Buffer, header: BatchHeader) -> None:
        """Take a batch whose messages may wait in a queue."""
        waiting = range(self.first_waiting(partition), partition.cut_offset)
        if not waiting or header.last_offset < waiting.start:
            return
        self.oldest_waiting_ms = min(self.oldest_waiting_ms, header.written_ms)
        for record in iter_records(batch):
            if record.headers and record.offset in waiting:
                arrival_ms = header.arrival_ms or record.timestamp
                expiry_ms = valid_queue_headers(record.headers).expiry_ms(arrival_ms)
                # One that had expired by the time of the backup is dead already.
                if expiry_ms > self._saved_ms and ends_soon(arrival_ms, expiry_ms - arrival_ms, self._now_ms):
                    partition.overdue.add(record.offset)
                    self._counts["overdue"] += 1

    def retention_warnings(self) -> Iterator[str]:
        counts = self._counts
        why = ", ".join(f"{one}={self._limits[one]}" for one in sorted(self.exceeded))
        by = f", unread by {few(sorted(self._behind))}" if self._behind else ""
        holders = self._holders(by_time=_BY_TIME in self.exceeded, by_size=_BY_SIZE in self.exceeded)
        if 0 < counts["expired"] == counts["all"] and not holders:
            yield f"retention will delete all records of {self._name} soon after the restore ({why}){by}"
        elif counts["unread"]:
            lost = counted(counts["unread"], "record")
            yield f"retention will delete up to {lost} of {self._name} soon after the restore ({why}){by}"
        elif counts["samples"]:
            yield f"retention will delete unread records of {self._name} soon after the restore ({why})"

    def ttl_warnings(self) -> Iterator[str]:
        if count := self._counts["overdue"]:
            lost = counted(count, "waiting message")
            yield f"up to {lost} of {self._name} will expire soon after the restore (ttl)"

    def notes_on_keeping(self, *, lifts_ttls: bool) -> Iterator[str]:
        """Say what it takes to keep the records."""
        if self.exceeded:
            yield f"{self._name} keeps its records, and grows, without its {' and '.join(sorted(self.exceeded))}"
        if lifts_ttls and (count := self._counts["overdue"]):
            yield f"{self._name} gets {counted(count, 'message')} without the ttl"


def expiries_of(
    plan: RestorePlan, settings: Mapping[str, Mapping[str, str]], defaults: Mapping[str, str], now_ms: int
) -> dict[str, TopicExpiry]:
    """Return a `TopicExpiry` with its readers for each topic. `settings` has each topic's own."""
    found = {
        name: TopicExpiry(
            name,
            with_defaults(own, defaults, name),
            plan.snapshot.time_ms,
            now_ms,
            inherits_size=_BY_SIZE not in own,
        )
        for name, own in settings.items()
    }
    queues = {name for name, own in group_settings(plan.snapshot).items() if is_queue(own)}
    for group in plan.groups:
        for one in group.partitions:
            found[one.topic].add_reader(
                group.group_id,
                one.partition,
                position_of(one),
                shares=group.is_share_group,
                is_queue=group.group_id in queues,
            )
    return found
