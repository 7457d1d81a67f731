"""Frees a new backup of the records that the cluster has erased, and that inherited files still have.

* A partition's first chunk may begin below the log's start. It is written again from there.
* A pack that the backup needs may also have chunks that it does not. After an erasure, the needed ones get a new pack.

A compacted topic has packs of its own, so its compaction costs the other topics nothing. Retention removes records all
the time, so it empties no pack here: `packing` does that after a day. A chunk in a chunk list is cut only after a trim,
as its partition must then be listed anew. The queues of AMQP and SQS erase nothing when they delete finished messages.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from odradek.client.backup.location.inventory import Inventory
from odradek.client.backup.saving.packing import ChunkWriter, as_new_copy, needed_bytes
from odradek.client.backup.saving.trims import is_just_trimmed
from odradek.client.backup.snapshots import compacted_topics, queue_topics, topic_ids
from odradek.v1.backup_service_pb2 import BackupChunk, BackupManifest, TopicSnapshot


class Erasures:
    """What the cluster has erased between the inventory's sources and a new manifest, whose trims are noted."""

    def __init__(self, inventory: Inventory, manifest: BackupManifest) -> None:
        self._settled = inventory.settled
        self._snapshot = manifest.snapshot
        self._queues = queue_topics(manifest.snapshot)
        self._trimmed: set[str] = set()
        self._compacted: set[str] = set()
        """The topics from which compaction may have removed records."""
        self._has_deleted_topic = False
        self._has_mixed_packs = False
        """Whether a compacted topic may share packs with others."""
        unseen = topic_ids(manifest.snapshot.topics)
        for source in inventory.sources:
            self._compare(source.manifest, manifest, unseen)
            unseen -= topic_ids(source.manifest.snapshot.topics)
        if inventory.sources:
            self._has_deleted_topic = any(_deleted_topics(inventory.sources[0].manifest, manifest))

    def _compare(self, earlier: BackupManifest, manifest: BackupManifest, wanted: set[bytes]) -> None:
        saved = {one.topic_id: one for one in earlier.snapshot.topics if one.topic_id in wanted}
        were_compacted = compacted_topics(earlier.snapshot)
        are_compacted = compacted_topics(manifest.snapshot)
        # Only the releases that gave a compacted topic no packs of its own have filled `copied_bytes`.
        self._has_mixed_packs |= bool(earlier.copied_bytes)
        for topic in manifest.snapshot.topics:
            old = saved.get(topic.topic_id)
            if old is None or topic.name in self._queues:
                continue
            pairs = list(zip(old.partitions, topic.partitions))
            has_later_start = any(was.log_start_offset < now.log_start_offset for was, now in pairs)
            if has_later_start and is_just_trimmed(manifest, topic.name):
                self._trimmed.add(topic.name)
            if topic.name in were_compacted:
                if any(was.compaction_id != now.compaction_id for was, now in pairs):
                    self._compacted.add(topic.name)
            elif topic.name in are_compacted:
                self._has_mixed_packs = True

    async def apply(
        self, writer: ChunkWriter, partitions: Mapping[tuple[str, int], list[BackupChunk]]
    ) -> None:
        """Change the chunks of the partitions in place. Raises BackupError if one is unreadable."""
        for topic in self._snapshot.topics:
            for index in range(len(topic.partitions)) if topic.name not in self._queues else ():
                if chunks := partitions.get((topic.name, index)):
                    await self._cut(writer, topic, index, chunks)
        await writer.flush()
        tainted = self._tainted_packs(partitions.values())
        for chunks in partitions.values():
            for at, chunk in enumerate(chunks):
                if chunk.pack in tainted:
                    chunks[at] = await writer.rewrite([chunk], may_pack=True)
        await writer.flush()

    async def _cut(
        self, writer: ChunkWriter, topic: TopicSnapshot, index: int, chunks: list[BackupChunk]
    ) -> None:
        start_offset = topic.partitions[index].log_start_offset
        if chunks[0].first_offset >= start_offset:
            return
        if chunks[0].chunk_list:
            if topic.name not in self._trimmed:
                return
            chunks[:] = [as_new_copy(one, self._snapshot.time_ms) for one in self._settled.unfolded(chunks)]
        chunks[0] = await writer.rewrite(chunks[:1], may_pack=True, start_offset=start_offset)

    def _tainted_packs(self, partitions: Iterable[list[BackupChunk]]) -> set[str]:
        packed = [chunk for chunks in partitions for chunk in chunks if chunk.pack]
        if self._has_mixed_packs:
            return {one.pack for one in packed}
        needed = needed_bytes(packed)
        concerns_all = self._has_deleted_topic or bool(self._trimmed)
        return {
            one.pack
            for one in packed
            if needed[one.pack] < one.pack_size_bytes and (concerns_all or one.topic in self._compacted)
        }


def _deleted_topics(earlier: BackupManifest, manifest: BackupManifest) -> Iterator[str]:
    alive = topic_ids(manifest.snapshot.topics, manifest.snapshot.offline_topics)
    queues = queue_topics(earlier.snapshot)
    for topic in (*earlier.snapshot.topics, *earlier.snapshot.offline_topics):
        if topic.topic_id not in alive and topic.name not in queues:
            yield topic.name
