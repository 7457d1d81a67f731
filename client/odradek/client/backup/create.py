"""Makes a backup beside traffic: takes a snapshot, and fetches the records up to its offsets that the archive lacks.

While the records are copied, compaction and retention may remove some that the snapshot needs: a key's value whose
successor came after the snapshot, or records that a group had not read yet. So a pass that meets a gap is followed by a
new snapshot and a further pass. That has only the newest records to copy, and ends before they are touched. A topic
that has a gap even in the last pass is left out, like one that is offline.

An AMQP queue deletes its finished messages all the time, also behind unfinished ones. Those that go within
`FINISHED_STAY_S` of the snapshot were finished before it, and are skipped. Later ones may have results that the
snapshot lacks, so only the last pass skips those.

Offsets, leader epochs and even single batches repeat after a node went back to a copy of its folders. So a partition
inherits the last backup's chunks only if it was not compacted since, and its leader has their last batch, or their last
`_COMPARED_BYTES` if it is another process. Otherwise it is read again, and unchanged records give the same chunks.
"""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, field
from hashlib import sha256
from itertools import takewhile
from typing import Final

from odradek.client.backup.amqp import queue_topics
from odradek.client.backup.archive import CUT_OFF, Archive, Backup, BackupError, describe, name_of
from odradek.client.errors import OdradekError, UnknownTopicError
from odradek.client.filling.calls import Calls, Progress, for_each
from odradek.client.filling.restore_id import RESTORE_ID, is_migrating
from odradek.client.wording import few
from odradek.proto.kafka.record_batch import compute_crc, iter_headers
from odradek.proto.schemas import SCHEMAS_TOPIC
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
_FETCH_BYTES: Final = 2 * 1024 * 1024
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
    read_end: int = -1
    """The offset up to which the last attempt has read, if it came to the snapshot's end."""
    is_inherited: bool = False
    """Whether the chunks are the last backup's, and are yet to be compared with the leader's log."""
    boundaries: set[int] = field(default_factory=set)
    """Where stored chunks end, so that unchanged records give the same chunks."""

    @property
    def end_offset(self) -> int:
        return self.chunks[-1].end_offset if self.chunks else -1

    def begin(self, log: PartitionSnapshot) -> None:
        """Begin with a new leader: from the last backup's chunks, unless compaction may have outdated them."""
        saved = self.saved_log
        # Release 0.3.0 tells no ids, and its backups may have mixed two histories.
        is_known = bool(saved.leader_run_id and log.leader_run_id)
        self.is_inherited = is_known and saved.compaction_id == log.compaction_id
        self.chunks = list(self.saved_chunks) if self.is_inherited else []
        self.log, self.leader_epoch = log, -1


async def create_backup(
    calls: Calls, archive: Archive, *, is_full: bool, progress: Progress, warn: Callable[[str], object]
) -> Backup:
    """Make a backup. Unless `is_full`, it uses the chunks that the archive has, without reading them."""
    snapshot = await calls.snapshot()
    if names := [one.name for one in snapshot.topics if is_migrating(one.configs)]:
        warn(f"topics are left out until `odradek migrate finish`: {few(names)}")
    snapshot = await _usable(calls, snapshot)
    ids = await archive.ids()
    copier = _Copier(calls, archive, {} if is_full else await archive.chunk_sizes(), progress)
    source = previous = await archive.newest_whole(ids)
    wanted = _ids(snapshot.topics)
    while source is not None:  # a topic that was offline continues from the last backup that has it
        copier.continue_from(source.manifest, wanted)
        wanted &= _ids(source.manifest.snapshot.offline_topics)
        source = await archive.newest_whole(ids[: ids.index(source.backup_id)]) if wanted else None
    backup_id = await archive.begin(ids)
    manifest = await _copy_all(calls, copier, snapshot, warn)
    sizes = await archive.chunk_sizes()
    for chunk in manifest.chunks:
        if sizes.get(name_of(chunk)) != chunk.size_bytes:
            raise BackupError(f"{describe(chunk)} has vanished: is another backup running there?")
    await archive.write(backup_id, manifest)
    for earlier in ids[ids.index(previous.backup_id) + 1 if previous else 0 :]:
        if (await archive.read(earlier)).problem == CUT_OFF:
            with suppress(OSError):  # the keys may lack the right to delete
                await archive.delete(earlier)
    return Backup(backup_id, manifest)


async def _copy_all(
    calls: Calls, copier: _Copier, snapshot: ClusterSnapshot, warn: Callable[[str], object]
) -> BackupManifest:
    for passes_left in reversed(range(PASSES_MAX)):
        try:
            disturbed = await copier.copy(snapshot, warn, is_last=not passes_left)
        except OdradekError:
            following = await calls.snapshot()
            disturbed = _ids(following.offline_topics) & _ids(snapshot.topics)
            if not disturbed or not passes_left:
                raise
        else:
            following = await calls.snapshot()
        # Another leader may have given other records than those of the snapshot.
        later = {topic.topic_id: topic.partitions for topic in following.topics}
        disturbed |= {
            topic.topic_id
            for topic in snapshot.topics
            for one, other in zip(topic.partitions, later.get(topic.topic_id, ()))
            if one.leader_run_id != other.leader_run_id
        }
        # Fetch names topics by name, so it may have read the successor of one that is deleted.
        alive = _ids(following.topics, following.offline_topics)
        disturbed &= alive
        if not disturbed or not passes_left:
            break
        snapshot = await _usable(calls, following, snapshot.offline_topics)
    for topic in snapshot.topics:
        if topic.topic_id in disturbed:
            warn(
                f"compaction or retention removes records of {topic.name} faster than they are copied, or its leaders"
                " keep changing: raise its min.compaction.lag.ms or its retention"
            )
            del topic.partitions[:]
            snapshot.offline_topics.append(topic)
    return copier.manifest(snapshot, alive - disturbed)


def _ids(*topics: Iterable[TopicSnapshot]) -> set[bytes]:
    return {topic.topic_id for some in topics for topic in some}


async def _usable(
    calls: Calls, snapshot: ClusterSnapshot, given_up: Iterable[TopicSnapshot] = ()
) -> ClusterSnapshot:
    """Return the snapshot, or a later one after a wait for the offline topics that are not `given_up` yet.

    Refuses one with a half-restored topic. Its backup would take the place of the one that has all of it."""
    give_up_s = time.monotonic() + OFFLINE_S
    while _ids(snapshot.offline_topics) - _ids(given_up) and time.monotonic() < give_up_s:
        await asyncio.sleep(OFFLINE_S / 10)
        snapshot = await calls.snapshot()
    for at, topic in reversed(list(enumerate(snapshot.topics))):
        if is_migrating(topic.configs):  # that may take days, and the source has the records
            del snapshot.topics[at]
        elif RESTORE_ID in topic.configs:
            raise BackupError(
                f"topic {topic.name} is being restored: finish the restore, or delete the topic"
            )
    return snapshot


async def keep_newest(archive: Archive, count: int) -> list[str]:
    """Delete all but `count` backups of the newest one's cluster, and the chunks that none needs. Returns their ids.

    Those of other clusters stay, or a few backups of the empty cluster after a disaster would replace them. As that may
    have the same cluster id, a backup with topics must also share one with the next of its cluster.

    For each topic that one of the `count` backups lacks, the last one before it that has the topic stays too."""
    sizes = await archive.chunk_sizes()
    unused, kept, deleted = set(sizes), 0, []
    later: ClusterSnapshot | None = None
    missing: set[str] = set()
    for backup_id in reversed(await archive.ids()):
        backup = await archive.read(backup_id)
        if backup.problem == CUT_OFF:  # the caller has the lock, so it is not running
            deleted.append(backup_id)
            continue
        snapshot = backup.manifest.snapshot
        last_copies = missing & {topic.name for topic in snapshot.topics}
        if is_own := later is None or is_continued(snapshot, later):
            later, kept = snapshot, kept + 1
            missing = (missing - last_copies).union(backup.missing_topics if kept <= count else ())
        if is_own and kept > count and not last_copies and not backup.problem:
            deleted.append(backup_id)
        elif problem := backup.checked(sizes).problem:
            advice = f"to give it up, delete the file backups/{backup_id}.backup"
            raise BackupError(f"nothing is deleted because of backup {backup_id}: {problem}; {advice}")
        else:
            unused.difference_update(map(name_of, backup.manifest.chunks))
    for backup_id in deleted:
        await archive.delete(backup_id)
    await archive.delete_chunks(unused)
    return deleted


def is_continued(earlier: ClusterSnapshot, later: ClusterSnapshot) -> bool:
    """Whether two snapshots are of one cluster, and not of a lost one and its successor."""
    ids, later_ids = (_ids(one.topics, one.offline_topics) for one in (earlier, later))
    # The registry's topic also outlasts the deletion of all topics.
    ids = ids - _ids(one for one in earlier.topics if one.name == SCHEMAS_TOPIC) or ids
    return earlier.cluster_id == later.cluster_id and (not ids or not ids.isdisjoint(later_ids))


class _Copier:
    """Brings the archive's copy of each partition up to a snapshot. `stored` has the sizes of the usable chunks."""

    def __init__(self, calls: Calls, archive: Archive, stored: dict[str, int], progress: Progress) -> None:
        self._calls = calls
        self._archive = archive
        self._stored = stored
        self._progress = progress
        self._copies: defaultdict[tuple[bytes, int], _Copy] = defaultdict(_Copy)
        self._added_bytes = self._done = self._total = 0

    def continue_from(self, manifest: BackupManifest, topic_ids: set[bytes]) -> None:
        """Note the chunks that an earlier backup has of these topics, as far as they are stored."""
        old = {topic.name: topic for topic in manifest.snapshot.topics if topic.topic_id in topic_ids}
        found = defaultdict(list)
        for chunk in manifest.chunks:
            if chunk.topic in old:
                found[chunk.topic, chunk.partition].append(chunk)
        for (name, index), chunks in found.items():
            small = chunks[-_SMALL_CHUNKS_MAX:]
            if len(small) == _SMALL_CHUNKS_MAX and sum(one.size_bytes for one in small) < CHUNK_BYTES:
                del chunks[-_SMALL_CHUNKS_MAX:]
            self._copies[old[name].topic_id, index] = _Copy(
                saved_log=old[name].partitions[index],
                saved_chunks=list(takewhile(self._is_stored, chunks)),
                boundaries={one.end_offset for one in chunks},
            )

    def _is_stored(self, chunk: BackupChunk) -> bool:
        return self._stored.get(name_of(chunk)) == chunk.size_bytes

    async def copy(
        self, snapshot: ClusterSnapshot, warn: Callable[[str], object], *, is_last: bool
    ) -> set[bytes]:
        """Make one pass. Returns the ids of the topics in which records of the snapshot may be missing."""
        work, disturbed, queues = [], set(), queue_topics(snapshot)
        for topic in snapshot.topics:
            for index, partition in enumerate(topic.partitions):
                copy, end = self._copies[topic.topic_id, index], partition.high_watermark
                if copy.log.leader_run_id != partition.leader_run_id:
                    copy.begin(partition)
                copy.chunks = [one for one in copy.chunks if one.end_offset > partition.log_start_offset]
                is_within = copy.chunks and copy.chunks[0].first_offset <= partition.log_start_offset
                if not is_within or copy.end_offset > end:
                    copy.chunks = []
                is_current = (copy.end_offset, copy.leader_epoch) == (end, partition.leader_epoch)
                if partition.log_start_offset < end and not is_current:
                    work.append((topic, index))
                    self._total += end - max(copy.end_offset, partition.log_start_offset)

        async def copy_one(item: tuple[TopicSnapshot, int]) -> None:
            try:
                if item[0].name in queues:
                    is_whole = await self._copy_amqp_queue(*item, warn, is_last=is_last)
                else:
                    is_whole = await self._copy_partition(*item)
            except UnknownTopicError:
                is_whole = False
            if not is_whole:
                disturbed.add(item[0].topic_id)

        await for_each(work, copy_one)
        return disturbed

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
        copy, partition = self._copies[topic.topic_id, index], topic.partitions[index]
        if copy.is_inherited and copy.chunks and not await self._is_continued(copy):
            self._total += copy.end_offset - partition.log_start_offset
            copy.chunks = []
        copy.is_inherited = False
        copy.read_end = -1
        offset, end = max(copy.end_offset, partition.log_start_offset), partition.high_watermark
        if partition.log_start_offset == end:
            return True
        epoch = copy.chunks[-1].leader_epoch if copy.chunks else None
        chunk = BackupChunk(topic=topic.name, partition=index, first_offset=offset)
        data, is_whole, empty_fetches = bytearray(), True, 0
        while True:
            fetched = await self._fetch(topic.name, index, offset, epoch, waits=offset < end)
            if fetched is not None and fetched.HasField("diverging"):
                copy.chunks = []
            if fetched is None or fetched.HasField("diverging") or empty_fetches == _EMPTY_FETCHES_MAX:
                return False
            batches, first = fetched.record_batches, offset
            for position, header in iter_headers(batches):
                if offset >= end or header.base_offset >= end:
                    is_whole, offset = is_whole and offset >= end, max(offset, end)
                    break
                if compute_crc(batches, position, header.size) != header.crc:
                    raise BackupError(
                        f"{topic.name}/{index} is damaged at offset {header.base_offset} on its leader:"
                        " let another replica lead it"
                    )
                is_whole &= header.base_offset <= offset and header.record_count > header.last_offset_delta
                data += memoryview(batches)[position : position + header.size]
                offset = chunk.end_offset = header.last_offset + 1
                epoch = chunk.leader_epoch = header.partition_leader_epoch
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

    async def _is_continued(self, copy: _Copy) -> bool:
        """Whether the leader's log has the end of the inherited chunks."""
        if copy.log.leader_run_id == copy.saved_log.leader_run_id:
            return await self._has_last_batch(copy.chunks[-1])
        compared = 0
        for chunk in reversed(copy.chunks):
            if not await self._has_chunk(chunk):
                return False
            if (compared := compared + chunk.size_bytes) >= _COMPARED_BYTES:
                break
        return True

    async def _has_chunk(self, chunk: BackupChunk) -> bool:
        data, offset = bytearray(), chunk.first_offset
        while len(data) < chunk.size_bytes:
            fetched = await self._fetch(chunk.topic, chunk.partition, offset, None, waits=True)
            batches, size = fetched.record_batches if fetched else b"", 0
            for position, header in iter_headers(batches):
                offset, size = header.last_offset + 1, position + header.size
            if not size:
                return False
            data += batches[:size]
        return sha256(data[: chunk.size_bytes]).hexdigest() == chunk.sha256

    async def _has_last_batch(self, chunk: BackupChunk) -> bool:
        """Whether the leader has the chunk's last batch. A VM goes back to a snapshot with its processes."""
        fetched = await self._fetch(
            chunk.topic, chunk.partition, chunk.end_offset - 1, None, waits=True, max_bytes=1
        )
        saved = chunk.end_offset - 1, chunk.leader_epoch, chunk.last_batch_crc
        headers = iter_headers(fetched.record_batches if fetched else b"")
        return any((one.last_offset, one.partition_leader_epoch, one.crc) == saved for _, one in headers)

    async def _fetch(
        self,
        topic: str,
        index: int,
        offset: int,
        epoch: int | None,
        *,
        waits: bool,
        max_bytes: int = _FETCH_BYTES,
    ) -> log_pb.FetchedPartition | None:
        """Fetch from an offset, after a batch of leader epoch `epoch`. None if the log no longer has the offset."""
        request = log_pb.FetchRequest(max_wait_ms=500 if waits else 0, max_bytes=_FETCH_BYTES)
        request.partitions.add(
            topic=topic, partition=index, offset=offset, max_bytes=max_bytes, last_fetched_epoch=epoch
        )
        try:
            response: log_pb.FetchResponse = await self._calls.send_to_leader(topic, index, request)
        except OdradekError as error:
            if error.reason == "OFFSET_OUT_OF_RANGE":
                return None
            raise
        return response.partitions[0]

    async def _store(self, copy: _Copy, chunk: BackupChunk, data: bytearray) -> None:
        """Add `chunk` to the copy if it has data, and make both ready for the next one."""
        if data:
            content = bytes(data)
            chunk.size_bytes, chunk.sha256 = (
                len(content),
                (await asyncio.to_thread(sha256, content)).hexdigest(),
            )
            if not self._is_stored(chunk):
                await self._archive.write_chunk(chunk, content)
                self._stored[name_of(chunk)] = len(content)
                self._added_bytes += len(content)
            copy.chunks.append(deepcopy(chunk))
            copy.boundaries.add(chunk.end_offset)
            chunk.first_offset = chunk.end_offset
            data.clear()

    def manifest(self, snapshot: ClusterSnapshot, topic_ids: set[bytes]) -> BackupManifest:
        """Return the manifest of a snapshot that is copied, with only these of its `topics`."""
        manifest = BackupManifest(snapshot=snapshot, added_bytes=self._added_bytes)
        del manifest.snapshot.topics[:]
        for topic in snapshot.topics:
            if topic.topic_id in topic_ids:
                manifest.snapshot.topics.append(topic)
                for index, partition in enumerate(manifest.snapshot.topics[-1].partitions):
                    copy = self._copies[topic.topic_id, index]
                    partition.compaction_id = copy.log.compaction_id
                    manifest.chunks.extend(copy.chunks)
        return manifest
