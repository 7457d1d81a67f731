"""Decides whether a standby's copy is the beginning of a backup's topic. If not, the copy must be filled again.

A cold copy or an unclean election at the source takes records back, and others then get their offsets. Where a backup
has the same chunks as the one that the standby has reached, that has not happened, and nothing is read. Otherwise the
last `_COMPARED_BYTES` of the copy are compared, as `backup create` does after a restart. So the work does not grow with
the data, and needs no backup that may have been pruned.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, NamedTuple

from odradek.client.backup.location.archive import Archive, BackupError
from odradek.client.backup.restoring.history import is_same_copy
from odradek.client.backup.snapshots import has_policy
from odradek.client.filling.partition import FillingPartition
from odradek.client.filling.settings import QUEUE_ENABLE, effective, is_tiered, is_true
from odradek.proto.kafka.record_batch import HEADER_SIZE, BatchHeader, iter_headers, iter_records
from odradek.v1.backup_service_pb2 import (
    BackupChunk,
    BackupManifest,
    ClusterSnapshot,
    PartitionSnapshot,
    TopicSnapshot,
)

_COMPARED_BYTES: Final = 1024 * 1024


class Mismatch(StrEnum):
    """Why a copy cannot be continued, for an operator."""

    REMADE = "it was deleted and created again at the source"
    ROLLED_BACK = "the source has taken back records or settings that the standby has"
    UNPROVEN = "its leader at the source has changed, and no longer has the standby's last records"
    AHEAD = "it has the end of a transaction that this backup lacks"
    LATER = "a later backup has begun to fill it"
    COMPACTED = "it was compacted for a while"
    UNTIERED = "its tiered storage was switched off at the source"
    LATE = "compaction may have removed tombstones before the standby had them (delete.retention.ms)"
    OVERSIZED = "most of its copy consists of finished messages that the source has removed"


class SavedBatch(NamedTuple):
    """A record batch of a backup or of a copy."""

    header: BatchHeader
    data: bytes


@dataclass(frozen=True, slots=True)
class _SavedLog:
    """One partition of a backup."""

    snapshot: PartitionSnapshot
    chunks: list[BackupChunk]

    def chunks_within(self, offsets: range) -> list[BackupChunk]:
        if not offsets:
            return []
        return [
            one for one in self.chunks if one.end_offset > offsets.start and one.first_offset < offsets.stop
        ]


def _saved_logs(manifest: BackupManifest) -> dict[tuple[bytes, int], _SavedLog]:
    """Return a backup's partitions by topic id and index."""
    chunks = defaultdict(list)
    for chunk in manifest.chunks:
        chunks[chunk.topic, chunk.partition].append(chunk)
    return {
        (topic.topic_id, index): _SavedLog(partition, chunks[topic.name, index])
        for topic in manifest.snapshot.topics
        for index, partition in enumerate(topic.partitions)
    }


class CopyHistory:
    """Compares copies with a backup. `reached` is the backup whose records they all have, or an empty manifest."""

    def __init__(self, archive: Archive, manifest: BackupManifest, reached: BackupManifest) -> None:
        self._archive = archive
        self._source = manifest.snapshot
        self._logs = _saved_logs(manifest)
        self._reached_logs = _saved_logs(reached)
        self.uncompared: set[str] = set()
        """The topics whose source may have taken records back, and whose backup is too damaged to tell."""

    def topic_mismatch(
        self, topic: TopicSnapshot, target: ClusterSnapshot, copy: TopicSnapshot
    ) -> Mismatch | None:
        """Find what shows without any records."""
        if has_policy(target, copy, "compact") and not has_policy(self._source, topic, "compact"):
            return Mismatch.COMPACTED
        # Switching it off would delete what the copy has uploaded, which may be more than the source has deleted.
        if is_tiered(copy.configs) and not is_tiered(topic.configs):
            return Mismatch.UNTIERED
        if len(copy.partitions) > len(topic.partitions):
            return Mismatch.ROLLED_BACK
        if is_true(copy.configs, QUEUE_ENABLE) and not self._is_queue(topic):
            return Mismatch.ROLLED_BACK
        for own, saved in zip(copy.partitions, topic.partitions):
            if own.log_start_offset > saved.log_start_offset:
                return Mismatch.ROLLED_BACK
        return None

    def _is_queue(self, topic: TopicSnapshot) -> bool:
        return is_true(effective(self._source, topic), QUEUE_ENABLE)

    def has_lost_finished(self, topic: TopicSnapshot) -> bool:
        """Whether the source may have compacted a queue's topic since the reached backup."""
        for index, partition in enumerate(topic.partitions if self._is_queue(topic) else ()):
            before = self._reached_logs.get((topic.topic_id, index))
            if partition.compaction_id != (before.snapshot.compaction_id if before else 0):
                return True
        return False

    def is_unchanged(self, topic: TopicSnapshot, index: int, end: int) -> bool:
        """Whether a partition has the chunks of the reached backup up to an offset, even if they were merged."""
        now = self._logs[topic.topic_id, index]
        before = self._reached_logs.get((topic.topic_id, index))
        if before is None or end > min(before.snapshot.high_watermark, now.snapshot.high_watermark):
            return False
        if is_same_copy(before.chunks, now.chunks):
            return True
        offsets = range(now.snapshot.log_start_offset, end)
        checksums = [one.sha256 for one in now.chunks_within(offsets)]
        return checksums == [one.sha256 for one in before.chunks_within(offsets)]

    async def log_mismatch(self, topic: TopicSnapshot, log: FillingPartition, end: int) -> Mismatch | None:
        """Compare a partition of a copy, which ends at `end`. Raises OdradekError and OSError."""
        now = self._logs[topic.topic_id, log.index]
        offsets = range(now.snapshot.log_start_offset, end)
        if not offsets or self.is_unchanged(topic, log.index, end):
            return None
        if end > now.snapshot.high_watermark:
            return Mismatch.ROLLED_BACK
        reached = self._reached_logs.get((topic.topic_id, log.index))
        before = reached.snapshot if reached else PartitionSnapshot(leader_run_id=-1)
        is_compacted = has_policy(self._source, topic, "compact")
        # A queue's compaction removes only finished messages, which may stay in the copy.
        if now.snapshot.compaction_id != before.compaction_id and not (is_compacted or self._is_queue(topic)):
            return Mismatch.COMPACTED
        has_same_leader = now.snapshot.leader_run_id == before.leader_run_id
        saved = await self.last_batches(topic, log.index, end)
        if saved is None:  # the copy then has the only intact records
            if not has_same_leader:
                self.uncompared.add(topic.name)
            return None
        if not await _has_batches(log, saved, offsets, is_compacted=is_compacted):
            return Mismatch.ROLLED_BACK
        has_last_batch = bool(saved) and saved[-1].header.last_offset == end - 1
        if has_last_batch or has_same_leader:
            return None
        return Mismatch.UNPROVEN

    async def last_batches(self, topic: TopicSnapshot, index: int, end: int) -> list[SavedBatch] | None:
        """Return the last `_COMPARED_BYTES` of the backup's batches that have records before an offset.

        They begin after a damaged chunk. Returns None if the last chunk is damaged."""
        saved = self._logs[topic.topic_id, index]
        offsets = range(saved.snapshot.log_start_offset, end)
        newest_first: list[SavedBatch] = []
        size = 0
        for chunk in reversed(saved.chunks_within(offsets)):
            try:
                data = await self._archive.read_chunk(chunk)
            except BackupError:
                return newest_first[::-1] or None
            for position, header in reversed(list(iter_headers(data))):
                if (
                    header.record_count
                    and header.last_offset >= offsets.start
                    and header.base_offset < offsets.stop
                ):
                    newest_first.append(SavedBatch(header, data[position : position + header.size]))
                    size += header.size
                if size >= _COMPARED_BYTES:
                    return newest_first[::-1]
        return newest_first[::-1]


async def _has_batches(
    log: FillingPartition, saved: Iterable[SavedBatch], offsets: range, *, is_compacted: bool
) -> bool:
    """Whether a copy has these batches, except for records that it has compacted by itself."""
    fetched: dict[int, SavedBatch] = {}  # by base offset
    fetched_end = 0
    for batch in saved:
        if batch.header.last_offset >= offsets.stop:
            return False
        if batch.header.last_offset >= fetched_end:
            data = await log.read(batch.header.last_offset)
            fetched.clear()
            for position, header in iter_headers(data):
                fetched[header.base_offset] = SavedBatch(header, data[position : position + header.size])
                fetched_end = header.last_offset + 1
        copy = fetched.get(batch.header.base_offset)
        is_missing = copy is None or not copy.header.record_count
        # The copy's last batch is in its active segment, which compaction leaves alone.
        if is_missing and is_compacted and batch.header.last_offset < offsets.stop - 1:
            continue
        if copy is None or not _has_records(copy, batch, is_compacted=is_compacted):
            return False
    return True


def _has_records(copy: SavedBatch, saved: SavedBatch, *, is_compacted: bool) -> bool:
    if not copy.header.record_count or _kind_of(copy.header) != _kind_of(saved.header):
        return False
    is_same_time = copy.header.max_timestamp == saved.header.max_timestamp
    if is_same_time and copy.data[HEADER_SIZE:] == saved.data[HEADER_SIZE:]:
        return True
    records = {one.offset: one for one in iter_records(copy.data)}
    return all(
        records[one.offset] == one if one.offset in records else is_compacted
        for one in iter_records(saved.data)
    )


def _kind_of(header: BatchHeader) -> tuple[int, bool, bool]:
    """Return what neither compaction nor renumbering changes."""
    return header.last_offset, header.is_control, header.is_transactional
