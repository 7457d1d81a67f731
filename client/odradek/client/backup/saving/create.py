"""Makes a backup beside traffic: takes a snapshot, and fetches the records up to its offsets that the archive lacks.

While the records are copied, compaction and retention may remove some that the snapshot needs: a key's value whose
successor came after the snapshot, or records that a group had not read yet. So a pass that meets a gap is followed by a
new snapshot and a further pass. That has only the newest records to copy, and ends before they are touched. A topic
that has a gap even in the last pass is left out, like one that is offline. So are the `unreadable_topics`.

An AMQP queue deletes its finished messages all the time, also behind unfinished ones. Those that go within
`FINISHED_STAY_S` of the snapshot were finished before it, and are skipped. Later ones may have results that the
snapshot lacks, so only the last pass skips those.

Offsets, leader epochs and even single batches repeat after a node went back to a copy of its folders. So a partition
inherits the last backup's chunks only if it was not compacted since, and its leader has their last batch, or their last
`_COMPARED_BYTES` if it is another process. Otherwise it is read again, and unchanged records give the same chunks.
A partition whose last object in tiered storage is still the same needs no such comparison.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import takewhile
from typing import Final

from odradek.client.backup.location.archive import (
    CHUNKS_AT_ONCE,
    CUT_OFF,
    Archive,
    Backup,
    BackupError,
    list_name,
    name_of,
    time_of,
)
from odradek.client.backup.location.identity import ClusterIdentity
from odradek.client.backup.location.inventory import Inventory
from odradek.client.backup.location.owner import check_owner
from odradek.client.backup.location.promoted import refuse_if_replaced
from odradek.client.backup.location.pruning import Pruner
from odradek.client.backup.saving.erasing import Erasures
from odradek.client.backup.saving.fetching import fetch, fetch_chunk
from odradek.client.backup.saving.packing import ChunkWriter, as_new_copy, checksum
from odradek.client.backup.saving.scrubbing import Scrubber
from odradek.client.backup.saving.trims import note_trims
from odradek.client.backup.saving.unreadable_topics import TopicLeftOutError, UnreadableTopics
from odradek.client.backup.snapshots import queue_topics, topic_ids
from odradek.client.errors import OdradekError, UnknownTopicError
from odradek.client.filling.calls import Calls, OnUnread, Progress, for_each
from odradek.client.filling.restore_id import RESTORE_ID, is_migrating
from odradek.client.text.wording import few
from odradek.client.unreadable import UnreadableRanges
from odradek.proto.kafka.record_batch import compute_crc, iter_headers
from odradek.proto.schemas import SCHEMAS_TOPIC
from odradek.proto.standby import is_standby
from odradek.v1 import log_service_pb2 as log_pb
from odradek.v1 import record_pb2
from odradek.v1.backup_service_pb2 import (
    BackupChunk,
    BackupManifest,
    ClusterSnapshot,
    PartitionSnapshot,
    TopicSnapshot,
)

CHUNK_BYTES: Final = 8 * 1024 * 1024
PASSES_MAX: Final = 20
OFFLINE_S: Final = 15.0
"""For how long a backup waits for a topic that is offline, as its node may just be restarting."""
FINISHED_STAY_S: Final = 5.0
"""For how long a node keeps the finished messages of an AMQP queue at least."""
_COMPARED_BYTES: Final = 1024 * 1024
_SMALL_CHUNKS_MAX: Final = 32
"""So many chunks at the end of a partition are fetched again as one if they fit, or each backup would add a file."""
_EMPTY_FETCHES_MAX: Final = 20


@dataclass(slots=True)
class _Copy:
    """What the archive has of one partition: chunks without a gap between them, up to `end_offset`."""

    chunks: list[BackupChunk] = field(default_factory=list)
    leader_epoch: int = -1
    """In this epoch, the leader's log was seen to continue the chunks."""
    log: PartitionSnapshot = field(default_factory=lambda: PartitionSnapshot(leader_run_id=-1))
    """The partition before the first chunk was read from this leader."""
    saved_log: PartitionSnapshot = field(default_factory=PartitionSnapshot)
    saved_chunks: list[BackupChunk] = field(default_factory=list)
    """What the last backup has."""
    compaction_id: int = 0
    """That of the log when its first chunk was read."""
    read_end: int = -1
    """The offset up to which the last attempt has read, if it came to the snapshot's end."""
    is_inherited: bool = False
    """Whether the chunks are the last backup's, and are yet to be compared with the leader's log."""
    boundaries: dict[int, BackupChunk] = field(default_factory=dict)
    """The stored chunks by their end offsets, so that unchanged records give the same chunks."""

    @property
    def end_offset(self) -> int:
        return self.chunks[-1].end_offset if self.chunks else -1

    def begin(self, log: PartitionSnapshot) -> None:
        """Begin with a new leader: from the last backup's chunks, unless compaction may have outdated them."""
        saved = self.saved_log
        # A backup of release 0.3.0 has no such id, and may have mixed two histories.
        self.is_inherited = bool(saved.leader_run_id) and saved.compaction_id == log.compaction_id
        self.chunks = list(self.saved_chunks) if self.is_inherited else []
        self.compaction_id = saved.compaction_id
        self.log = log
        self.leader_epoch = -1


async def create_backup(
    calls: Calls,
    archive: Archive,
    *,
    is_full: bool,
    takes_over: bool = False,
    progress: Progress,
    warn: Callable[[str], object],
) -> Backup:
    """Make a single backup. Unless `is_full`, it uses the chunks that the archive has, and verifies a share of them."""
    snapshot = await first_snapshot(calls, warn)
    await refuse_if_replaced(archive, snapshot)
    if not takes_over:
        await check_owner(archive, snapshot)
    inventory = Inventory()
    await inventory.refresh(archive)
    previous_id = inventory.sources[0].backup_id if inventory.sources else ""
    later_ids = [one for one in inventory.manifests if one > previous_id]
    if previous_id and not is_full:
        await _scrub(calls, archive, inventory, warn)
    backup_id = inventory.begin_backup()
    await archive.write(backup_id, BackupManifest())
    writer = ChunkWriter(archive, inventory, backup_id, packs=False)
    try:
        manifest = await copy_cluster(
            calls, writer, inventory, snapshot, is_full=is_full, progress=progress, warn=warn
        )
    except BackupError:
        await inventory.update_catalog(archive)  # so that the next backup does without a damaged file
        raise
    await inventory.list_records(archive)
    await inventory.look_up_files(archive, manifest)
    await refuse_if_replaced(archive, snapshot)
    backup = Backup(backup_id, manifest)
    await inventory.publish(archive, backup, takes_over=takes_over)
    await inventory.update_catalog(archive)
    if note := inventory.why_records_stay():
        warn(note)
    async for earlier in archive.each(later_ids):
        if earlier.problem == CUT_OFF:
            with suppress(OSError):  # the keys may lack the right to delete
                await archive.delete(earlier.backup_id)
    return backup


async def _scrub(calls: Calls, archive: Archive, inventory: Inventory, warn: Callable[[str], object]) -> None:
    """Verify as many files as the service would have since the last backup, so that this one builds on no damage."""
    elapsed_s = time.time() - time_of(inventory.sources[0].backup_id).timestamp()
    scrubber = Scrubber(inventory, Pruner(inventory), round(max(elapsed_s, 0) * 1000), warn)
    try:
        await scrubber.run(calls, archive, math.inf)
    except OSError as error:
        warn(f"old files are not verified: {error}")


async def first_snapshot(calls: Calls, warn: Callable[[str], object]) -> ClusterSnapshot:
    """Return the snapshot with which a backup begins. Raises BackupError if no topic is open yet."""
    snapshot = await calls.snapshot()
    if is_standby(snapshot.migration_notes):
        raise BackupError("the cluster is a standby, and can be backed up after `odradek standby promote`")
    if names := [one.name for one in snapshot.topics if is_migrating(one.configs)]:
        warn(f"topics are left out until `odradek migrate finish`: {few(names)}")
    if names := [one.name for one in snapshot.topics if _is_being_restored(one)]:
        if all(RESTORE_ID in one.configs or one.name == SCHEMAS_TOPIC for one in snapshot.topics):
            # The backup would have no topics, and take the place of the one that has them.
            raise BackupError(f"topic {names[0]} is being restored: finish the restore, or delete the topic")
        warn(f"topics are left out until their restore has ended: {few(names)}")
    return await _usable(calls, snapshot)


def _is_being_restored(topic: TopicSnapshot) -> bool:
    return RESTORE_ID in topic.configs and not is_migrating(topic.configs)


async def copy_cluster(
    calls: Calls,
    writer: ChunkWriter,
    inventory: Inventory,
    snapshot: ClusterSnapshot,
    *,
    is_full: bool,
    progress: Progress,
    warn: Callable[[str], object],
) -> BackupManifest:
    """Store the records of this snapshot or a later one, and return the manifest for them."""
    copier = _Copier(calls, writer, inventory, progress, UnreadableTopics(calls, warn), is_full=is_full)
    wanted = topic_ids(snapshot.topics)
    for source in inventory.sources:  # a topic that was offline continues from the last backup that has it
        copier.continue_from(source.manifest, wanted, snapshot)
        wanted -= topic_ids(source.manifest.snapshot.topics)
    return await _copy_all(calls, copier, snapshot, warn)


async def _copy_all(
    calls: Calls, copier: _Copier, snapshot: ClusterSnapshot, warn: Callable[[str], object]
) -> BackupManifest:
    for passes_left in reversed(range(PASSES_MAX)):
        try:
            disturbed = await copier.copy(snapshot, warn, is_last=not passes_left)
        except OdradekError:
            following = await _later_snapshot(calls, snapshot)
            disturbed = topic_ids(following.offline_topics) & topic_ids(snapshot.topics)
            if not disturbed or not passes_left:
                raise
        else:
            following = await _later_snapshot(calls, snapshot)
        # Another leader may have given other records than those of the snapshot.
        later = {topic.topic_id: topic.partitions for topic in following.topics}
        disturbed |= {
            topic.topic_id
            for topic in snapshot.topics
            for one, other in zip(topic.partitions, later.get(topic.topic_id, ()))
            if one.leader_run_id != other.leader_run_id
        }
        # Fetch names topics by name, so it may have read the successor of one that is deleted.
        alive = topic_ids(following.topics, following.offline_topics)
        disturbed &= alive - copier.unreadable.ids
        if not disturbed or not passes_left:
            break
        snapshot = await _usable(calls, following, snapshot.offline_topics)
    left_out = disturbed | (copier.unreadable.ids & alive)
    for topic in snapshot.topics:
        if topic.topic_id in disturbed:
            warn(
                f"compaction or retention removes records of {topic.name} faster than they are copied, or its leaders"
                " keep changing: raise its min.compaction.lag.ms or its retention"
            )
        if topic.topic_id in left_out:
            del topic.partitions[:]
            snapshot.offline_topics.append(topic)
    return await copier.finish(snapshot, alive - left_out)


async def _later_snapshot(calls: Calls, earlier: ClusterSnapshot) -> ClusterSnapshot:
    """Return a new snapshot of the same cluster. The location's owner is checked only once in a backup."""
    snapshot = await calls.snapshot()
    if not ClusterIdentity.of(earlier).matches(snapshot):
        raise BackupError("another cluster with the same id has replaced this one during the backup")
    return snapshot


async def _usable(
    calls: Calls, snapshot: ClusterSnapshot, given_up: Iterable[TopicSnapshot] = ()
) -> ClusterSnapshot:
    """Return the snapshot, or a later one after a wait for the offline topics that are not `given_up` yet.

    It lacks the topics that are being filled. That may take days, and their source or backup has the records."""
    give_up_s = time.monotonic() + OFFLINE_S
    while topic_ids(snapshot.offline_topics) - topic_ids(given_up) and time.monotonic() < give_up_s:
        await asyncio.sleep(OFFLINE_S / 10)
        snapshot = await _later_snapshot(calls, snapshot)
    for at, topic in reversed(list(enumerate(snapshot.topics))):
        if RESTORE_ID in topic.configs:
            del snapshot.topics[at]
    return snapshot


def _is_tiered(topic: TopicSnapshot) -> bool:
    return topic.configs.get("remote.storage.enable", "").strip().lower() == "true"


def _without_small_end(chunks: list[BackupChunk]) -> list[BackupChunk]:
    small = chunks[-_SMALL_CHUNKS_MAX:]
    if len(small) == _SMALL_CHUNKS_MAX and sum(one.size_bytes for one in small) < CHUNK_BYTES:
        return chunks[:-_SMALL_CHUNKS_MAX]
    return chunks


class _Copier:
    """Brings the archive's copy of each partition up to a snapshot."""

    def __init__(
        self,
        calls: Calls,
        writer: ChunkWriter,
        inventory: Inventory,
        progress: Progress,
        unreadable: UnreadableTopics,
        *,
        is_full: bool,
    ) -> None:
        self.unreadable = unreadable
        self._calls = calls
        self._writer = writer
        self._inventory = inventory
        self._settled = inventory.settled
        self._progress = progress
        self._is_full = is_full
        self._copies: defaultdict[tuple[bytes, int], _Copy] = defaultdict(_Copy)
        self._time_ms = 0
        """That of the pass's snapshot."""
        self._added_bytes = 0
        self._done = 0
        self._total = 0

    def continue_from(self, manifest: BackupManifest, wanted: set[bytes], now: ClusterSnapshot) -> None:
        """Note the chunks that an earlier backup has of the `wanted` topics, as far as they are stored."""
        old = {topic.name: topic for topic in manifest.snapshot.topics if topic.topic_id in wanted}
        found = defaultdict(list)
        for chunk in manifest.chunks:
            if chunk.topic in old:
                found[chunk.topic, chunk.partition].append(chunk)
        for (name, index), chunks in found.items():
            usable = chunks if self._writer.packs else _without_small_end(chunks)
            saved = list(takewhile(self._is_stored, usable))
            if len(saved) < len(chunks) or not self._has_history(chunks):
                saved = [as_new_copy(one, now.time_ms) for one in saved]
            self._copies[old[name].topic_id, index] = _Copy(
                saved_log=old[name].partitions[index],
                saved_chunks=saved,
                boundaries={one.end_offset: one for one in usable},
            )

    def _has_history(self, chunks: list[BackupChunk]) -> bool:
        """Whether later manifests can refer to the time of this copy, and to its chunk lists."""
        inventory = self._inventory
        lists = map(list_name, self._settled.lists_of(chunks))
        has_lists = all(name in inventory.sizes and name not in inventory.damaged for name in lists)
        return bool(chunks[-1].copy_time_ms) and has_lists

    def _is_stored(self, chunk: BackupChunk) -> bool:
        return self._inventory.has(chunk) and (not self._is_full or name_of(chunk) in self._writer.written)

    async def copy(
        self, snapshot: ClusterSnapshot, warn: Callable[[str], object], *, is_last: bool
    ) -> set[bytes]:
        """Make one pass. Returns the ids of the topics in which records of the snapshot may be missing."""
        work, disturbed, queues = [], set(), queue_topics(snapshot)
        self._time_ms = snapshot.time_ms
        self._writer.learn_policies(snapshot)
        for topic in snapshot.topics:
            for index, partition in enumerate(topic.partitions):
                copy, end = self._copies[topic.topic_id, index], partition.high_watermark
                if copy.log.leader_run_id != partition.leader_run_id:
                    copy.begin(partition)
                copy.chunks = self._settled.above(copy.chunks, partition.log_start_offset)
                is_within = copy.chunks and copy.chunks[0].first_offset <= partition.log_start_offset
                if not is_within or copy.end_offset > end:
                    copy.chunks = []
                is_current = (copy.end_offset, copy.leader_epoch) == (end, partition.leader_epoch)
                if partition.log_start_offset < end and not is_current:
                    work.append((topic, index))
                    self._total += end - max(copy.end_offset, partition.log_start_offset)

        async def copy_one(item: tuple[TopicSnapshot, int]) -> None:
            try:
                self.unreadable.raise_if_left_out(item[0])
                if item[0].name in queues:
                    is_whole = await self._copy_amqp_queue(*item, warn, is_last=is_last)
                else:
                    is_whole = await self._copy_partition(*item)
            except UnknownTopicError:
                is_whole = False
            except TopicLeftOutError:
                return
            if not is_whole:
                disturbed.add(item[0].topic_id)

        await self._calls.learn_leaders({topic.name for topic, _ in work})
        tiered = [item for item in work if _is_tiered(item[0])]
        # The others come first, so that compaction and retention get no time while the store is waited for.
        await for_each((item for item in work if not _is_tiered(item[0])), copy_one, CHUNKS_AT_ONCE)
        await for_each({topic.name: topic for topic, _ in tiered}.values(), self._try_unreadable)
        await for_each(tiered, copy_one, CHUNKS_AT_ONCE)
        return disturbed

    async def _try_unreadable(self, topic: TopicSnapshot) -> None:
        """Fetch the needed offsets that are known to be unreadable. Each backup would copy all before them in vain."""
        ranges = await UnreadableRanges.look_up(self._calls.send, topic.name)
        with suppress(TopicLeftOutError, UnknownTopicError):
            self.unreadable.raise_if_left_out(topic)
            for index, partition in enumerate(topic.partitions):
                start = max(self._copies[topic.topic_id, index].end_offset, partition.log_start_offset)
                needed = (one for one in ranges.by_partition.get(index, ()) if one.end_offset > start)
                if (lost := next(needed, None)) is not None:
                    offset, on_unread = max(start, lost.start_offset), self._on_unread(topic, index)
                    await fetch(
                        self._calls,
                        topic.name,
                        index,
                        offset,
                        None,
                        waits=True,
                        max_bytes=1,
                        on_unread=on_unread,
                    )

    def _on_unread(self, topic: TopicSnapshot, index: int) -> OnUnread | None:
        return partial(self.unreadable.on_unread, topic, index) if _is_tiered(topic) else None

    async def _copy_amqp_queue(
        self, topic: TopicSnapshot, index: int, warn: Callable[[str], object], *, is_last: bool
    ) -> bool:
        """Copy a partition that loses its finished messages, at its start and in gaps. Returns whether that will do."""
        copy = self._copies[topic.topic_id, index]
        while not await self._copy_partition(topic, index):
            has_only_gaps = copy.read_end >= topic.partitions[index].high_watermark
            if not has_only_gaps and not await self._skip_deleted(topic, index):
                return False
            if asyncio.get_running_loop().time() >= self._calls.snapshot_s + FINISHED_STAY_S:
                if not is_last:
                    return False
                warn(f"{topic.name} lacks messages that were finished during the backup, and their results")
            if has_only_gaps:
                break
        return True

    async def _skip_deleted(self, topic: TopicSnapshot, index: int) -> bool:
        """Move a partition's start in the snapshot to that of its log. Returns whether it has moved."""
        partition, request = topic.partitions[index], log_pb.ListOffsetsRequest()
        request.partitions.add(topic=topic.name, partition=index, position={"edge": record_pb2.EDGE_EARLIEST})
        (found,) = (await self._calls.send_to_leader(topic.name, index, request)).partitions
        if found.HasField("error") or found.offset <= partition.log_start_offset:
            return False
        partition.log_start_offset = min(found.offset, partition.high_watermark)
        self._copies[topic.topic_id, index].chunks = []
        return True

    async def _copy_partition(self, topic: TopicSnapshot, index: int) -> bool:
        """Fetch a partition up to the snapshot's end. Returns whether no record was missing."""
        copy = self._copies[topic.topic_id, index]
        partition = topic.partitions[index]
        if (
            copy.is_inherited
            and copy.chunks
            and not await self._is_continued(copy, self._on_unread(topic, index))
        ):
            self._total += copy.end_offset - partition.log_start_offset
            copy.chunks = []
        is_compared = copy.is_inherited and copy.saved_log.leader_epoch == partition.leader_epoch
        copy.is_inherited = False
        copy.read_end = -1
        if partition.log_start_offset == partition.high_watermark:
            return True
        if is_compared and copy.end_offset == partition.high_watermark:  # an idle partition costs one request
            copy.leader_epoch = partition.leader_epoch
            return True
        return await self._extend(topic, index)

    async def _extend(self, topic: TopicSnapshot, index: int) -> bool:
        """Store the records between the copy's end and the snapshot's. Returns whether none was missing."""
        copy = self._copies[topic.topic_id, index]
        partition = topic.partitions[index]
        offset = max(copy.end_offset, partition.log_start_offset)
        end = partition.high_watermark
        epoch = copy.chunks[-1].leader_epoch if copy.chunks else None
        if not copy.chunks:
            copy.boundaries = {
                one.end_offset: one for one in self._settled.unfolded(copy.boundaries.values())
            }
        chunk = BackupChunk(topic=topic.name, partition=index, first_offset=offset)
        data = bytearray()
        is_whole = True
        empty_fetches = 0
        on_unread = self._on_unread(topic, index)
        while True:
            self.unreadable.raise_if_left_out(topic)
            fetched = await fetch(
                self._calls, topic.name, index, offset, epoch, waits=offset < end, on_unread=on_unread
            )
            if fetched is not None and fetched.HasField("diverging"):
                copy.chunks = []
            if fetched is None or fetched.HasField("diverging") or empty_fetches == _EMPTY_FETCHES_MAX:
                return False
            batches = fetched.record_batches
            first = offset
            for position, header in iter_headers(batches):
                if offset >= end or header.base_offset >= end:
                    is_whole &= offset >= end
                    offset = max(offset, end)
                    break
                if compute_crc(batches, position, header.size) != header.crc:
                    raise BackupError(
                        f"{topic.name}/{index} is damaged at offset {header.base_offset} on its leader:"
                        " let another replica lead it"
                    )
                is_whole &= header.base_offset <= offset and header.record_count > header.last_offset_delta
                data += memoryview(batches)[position : position + header.size]
                offset = header.last_offset + 1
                epoch = header.partition_leader_epoch
                chunk.end_offset = offset
                chunk.leader_epoch = epoch
                chunk.last_batch_crc = header.crc
                if len(data) >= CHUNK_BYTES or offset in copy.boundaries:
                    await self._store(copy, chunk, data)
            self._done += offset - first
            self._progress(self._done, self._total)
            if offset >= end:
                await self._store(copy, chunk, data)
                copy.leader_epoch = partition.leader_epoch
                copy.read_end = offset
                return is_whole
            empty_fetches = 0 if offset > first else empty_fetches + 1

    async def _is_continued(self, copy: _Copy, on_unread: OnUnread | None) -> bool:
        """Whether the leader's log has the end of the inherited chunks."""
        saved = copy.saved_log
        if copy.end_offset <= saved.stored_end_offset and copy.log.last_object_id == saved.last_object_id:
            return True  # an object never changes, and each backup would pay for its download
        if copy.log.leader_run_id == saved.leader_run_id:
            return await self._has_last_batch(copy.chunks[-1], on_unread)
        compared = 0
        for chunk in reversed(self._settled.unfolded(copy.chunks)):
            if await fetch_chunk(self._calls, chunk, on_unread) is None:
                return False
            if (compared := compared + chunk.size_bytes) >= _COMPARED_BYTES:
                break
        return True

    async def _has_last_batch(self, chunk: BackupChunk, on_unread: OnUnread | None) -> bool:
        """Whether the leader has the chunk's last batch. A VM goes back to a snapshot with its processes."""
        fetched = await fetch(
            self._calls,
            chunk.topic,
            chunk.partition,
            chunk.end_offset - 1,
            None,
            waits=True,
            max_bytes=1,
            on_unread=on_unread,
        )
        saved = chunk.end_offset - 1, chunk.leader_epoch, chunk.last_batch_crc
        headers = [one for _, one in iter_headers(fetched.record_batches if fetched else b"")]
        return any((one.last_offset, one.partition_leader_epoch, one.crc) == saved for one in headers)

    async def _store(self, copy: _Copy, chunk: BackupChunk, data: bytearray) -> None:
        """Add `chunk` to the copy if it has data, and make both ready for the next one."""
        if not data:
            return
        content = bytes(data)
        data.clear()
        chunk.size_bytes = len(content)
        chunk.sha256 = await checksum(content)
        if not copy.chunks:
            copy.compaction_id = copy.log.compaction_id
        entry = as_new_copy(chunk, copy.chunks[-1].copy_time_ms if copy.chunks else self._time_ms)
        saved = copy.boundaries.get(chunk.end_offset)
        if saved and saved.sha256 == chunk.sha256 and self._is_stored(saved):
            entry.pack = saved.pack
            entry.pack_position = saved.pack_position
            entry.pack_size_bytes = saved.pack_size_bytes
        elif not (self._inventory.is_just_listed and self._is_stored(entry)):
            await self._writer.write(entry, content)
            self._added_bytes += len(content)
        copy.chunks.append(entry)
        copy.boundaries[entry.end_offset] = entry
        chunk.first_offset = chunk.end_offset

    async def finish(self, snapshot: ClusterSnapshot, whole: set[bytes]) -> BackupManifest:
        """Write what is left, and return the manifest of a snapshot that is copied, with only the `whole` topics."""
        await self._writer.flush()
        manifest = BackupManifest(snapshot=snapshot, added_bytes=self._added_bytes)
        del manifest.snapshot.topics[:]
        manifest.snapshot.topics.extend(one for one in snapshot.topics if one.topic_id in whole)
        partitions = {}
        for topic in manifest.snapshot.topics:
            for index, partition in enumerate(topic.partitions):
                copy = self._copies[topic.topic_id, index]
                partitions[topic.name, index] = copy.chunks
                partition.compaction_id = copy.compaction_id if copy.chunks else copy.log.compaction_id
        await note_trims(self._writer.archive, self._inventory, manifest, partitions)
        await Erasures(self._inventory, manifest).apply(self._writer, partitions)
        if self._writer.packs:
            await self._writer.tidy(list(partitions.values()), self._added_bytes)
        for chunks in partitions.values():
            manifest.chunks.extend(chunks)
        manifest.chunk_lists.extend(sorted(self._settled.lists_of(manifest.chunks)))
        return manifest
