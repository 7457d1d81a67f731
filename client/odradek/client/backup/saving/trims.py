"""Finds the topics that have lost records before their time, so that thinning keeps the backup before that.

A trim is a DeleteRecords, a lowered retention limit, or a log that has become shorter. The cluster does not say why a
log's start has moved, so a backup compares the age of the last removed records with the topic's retention.

Two kinds of removal are part of normal work, and keeping a backup for each would keep all backups. The queues of AMQP
and SQS delete their finished messages, which never counts. Programs such as Kafka Streams trim a topic all the time,
which after the first few times counts once an hour.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import chain
from typing import Final

from odradek.client.backup.location.archive import CHUNKS_AT_ONCE, Archive, BackupError
from odradek.client.backup.location.inventory import Inventory
from odradek.client.backup.location.settled import SettledChunks
from odradek.client.backup.snapshots import queue_topics
from odradek.client.filling.calls import for_each
from odradek.client.filling.settings import effective
from odradek.proto.kafka.record_batch import BatchHeader, iter_headers
from odradek.v1.backup_service_pb2 import BackupChunk, BackupManifest, TopicSnapshot

_HOUR_MS: Final = 3_600_000
_SINGLE_TRIMS_MAX: Final = 10
"""After so many trims, each within two hours of the last, they are taken for a program's routine."""


@dataclass(frozen=True, slots=True)
class _SavedTopic:
    """A topic in one backup."""

    manifest: BackupManifest
    topic: TopicSnapshot
    entries: dict[int, list[BackupChunk]]
    """By partition."""
    settled: SettledChunks

    def chunks(self, index: int) -> list[BackupChunk]:
        return self.settled.unfolded(self.entries[index])

    def settings(self) -> dict[str, str]:
        return effective(self.manifest.snapshot, self.topic)


async def note_trims(
    archive: Archive,
    inventory: Inventory,
    manifest: BackupManifest,
    partitions: Mapping[tuple[str, int], list[BackupChunk]],
) -> None:
    """Fill the `trim_times_ms` of a new manifest with these chunks, from the earlier backups that it continues."""
    earlier: dict[bytes, _SavedTopic] = {}
    for source in inventory.sources:
        earlier = _saved_topics(source.manifest, source.manifest.chunks, inventory.settled) | earlier
    snapshot = manifest.snapshot
    queues = queue_topics(snapshot)

    async def compare(now: _SavedTopic) -> None:
        name = now.topic.name
        old = earlier.get(now.topic.topic_id)
        if old is None or name in queues:
            return
        trim_ms = old.manifest.trim_times_ms.get(name, 0)
        count = old.manifest.trim_counts.get(name, 0) if snapshot.time_ms - trim_ms < 2 * _HOUR_MS else 0
        is_routine = count >= _SINGLE_TRIMS_MAX and snapshot.time_ms // _HOUR_MS == trim_ms // _HOUR_MS
        if _has_lower_limits(old, now) or (not is_routine and await _has_lost_records(archive, old, now)):
            trim_ms = max(snapshot.time_ms, trim_ms + 1)
            count += 1
        if trim_ms:
            manifest.trim_times_ms[name] = trim_ms
        if count:
            manifest.trim_counts[name] = count

    chunks = chain.from_iterable(partitions.values())
    await for_each(_saved_topics(manifest, chunks, inventory.settled).values(), compare, CHUNKS_AT_ONCE)


def is_just_trimmed(manifest: BackupManifest, name: str) -> bool:
    """Whether this backup has noted a trim of a topic, or a recent one has noted a trim that is no routine.

    A lowered limit deletes the records only some backups after it was noted."""
    is_noted_here = manifest.trim_times_ms.get(name, 0) >= manifest.snapshot.time_ms
    return is_noted_here or 0 < manifest.trim_counts.get(name, 0) < _SINGLE_TRIMS_MAX


def _saved_topics(
    manifest: BackupManifest, chunks: Iterable[BackupChunk], settled: SettledChunks
) -> dict[bytes, _SavedTopic]:
    topics = {
        one.name: _SavedTopic(manifest, one, defaultdict(list), settled) for one in manifest.snapshot.topics
    }
    for chunk in chunks:
        topics[chunk.topic].entries[chunk.partition].append(chunk)
    return {one.topic.topic_id: one for one in topics.values()}


def _has_lower_limits(old: _SavedTopic, now: _SavedTopic) -> bool:
    """Whether the topic's settings now delete more. That happens only minutes later, and then looks like retention."""
    has_same_defaults = old.manifest.snapshot.topic_defaults == now.manifest.snapshot.topic_defaults
    if has_same_defaults and old.topic.configs == now.topic.configs:
        return False
    before = old.settings()
    after = now.settings()
    for policy in "delete", "compact":
        if policy in after["cleanup.policy"] and policy not in before["cleanup.policy"]:
            return True
    return any(_is_lower(int(after[name]), int(before[name])) for name in ("retention.ms", "retention.bytes"))


def _is_lower(limit: int, other: int) -> bool:
    """A negative limit is none."""
    return limit >= 0 and (other < 0 or limit < other)


async def _has_lost_records(archive: Archive, old: _SavedTopic, now: _SavedTopic) -> bool:
    """Whether records of the earlier backup are gone, and the topic's settings do not explain that."""
    for index, (before, after) in enumerate(zip(old.topic.partitions, now.topic.partitions)):
        if after.high_watermark < before.high_watermark:
            return True
        removed = range(before.log_start_offset, min(after.log_start_offset, before.high_watermark))
        if not removed:
            continue
        settings = now.settings()
        if "delete" not in settings["cleanup.policy"]:  # such a topic refuses DeleteRecords
            continue
        if await _fills(archive, now.chunks(index), after.log_start_offset, int(settings["retention.bytes"])):
            continue
        retention_ms = int(settings["retention.ms"])
        expired_ms = now.manifest.snapshot.time_ms - retention_ms
        if retention_ms < 0 or not await _is_older(archive, old.chunks(index), removed[-1], expired_ms):
            return True
    return False


async def _fills(archive: Archive, chunks: list[BackupChunk], start_offset: int, limit_bytes: int) -> bool:
    """Whether a partition has as many bytes as its limit. Retention by size never leaves fewer."""
    if not chunks or not 0 <= limit_bytes <= sum(one.size_bytes for one in chunks):
        return limit_bytes == 0
    size_bytes = sum(one.size_bytes for one in chunks[1:])
    if size_bytes < limit_bytes:
        headers = await _headers(archive, chunks[0])
        size_bytes += sum(one.size for one in headers if one.last_offset >= start_offset)
    return size_bytes >= limit_bytes


async def _is_older(archive: Archive, chunks: list[BackupChunk], offset: int, time_ms: int) -> bool:
    """Whether the last records up to an offset are known to be written before a time."""
    chunk = next((one for one in reversed(chunks) if one.first_offset <= offset), None)
    headers = await _headers(archive, chunk) if chunk else []
    return bool(headers) and all(one.written_ms <= time_ms for one in headers if one.base_offset <= offset)


async def _headers(archive: Archive, chunk: BackupChunk) -> list[BatchHeader]:
    """Return none for a chunk that cannot be read, which then explains nothing and keeps one backup more."""
    try:
        return [header for _, header in iter_headers(await archive.read_chunk(chunk))]
    except (BackupError, OSError):
        return []
