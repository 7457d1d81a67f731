"""Uploads the closed segments of the partitions that this broker leads.

A few workers take the partitions in turn, one object each. An object is recorded as begun, written, and then recorded
as stored. So the metadata names every object that may exist, even if its write completes after the leader has given up.
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from odradek.common import slices
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Wait
from odradek.node.metadata.remote_objects import RemoteObject
from odradek.node.partition.partition import LocalPartition
from odradek.node.runtime.memory_limit import MemoryClaim
from odradek.node.tiers.copying import Copy, SegmentCopyError, copy_segment, upload_start, waiting_segment
from odradek.node.tiers.pace import UploadPace, needs_full_speed, pause_for
from odradek.node.tiers.ports import TierPorts
from odradek.node.tiers.row_changes import RowChangeError, RowChanges
from odradek.node.tiers.spare_buffers import SpareBuffers
from odradek.proto.tier_changes import TierChange
from odradek.storage.disk.port import DiskError
from odradek.storage.segment.segment import Segment
from odradek.storage.segment.sizing import TIERED_BYTES_MAX

log = logging.getLogger(__name__)

_WORKERS: Final = 4
_MEMORY_SHARE: Final = 4
"""The objects of all workers take at most a quarter of the memory limit."""
_FOLDER_TIMEOUT_S: Final = 1200.0
"""It is long, as a write that is given up keeps its thread and its memory, and a network file system repeats its own
requests. A bucket repeats and ends its uploads by itself."""
_UNSTABLE_MS_MAX: Final = 2000
"""On a disk that is short of room, a segment waits for so long to become stable as a whole."""
_FIRST_PAUSE_S: Final = 0.05
_PAUSE_S_MAX: Final = 10.0


@dataclass(slots=True)
class WaitingUpload:
    """A partition that has a closed segment to upload."""

    began_ms: int
    """When the partition began to wait, on the wall clock."""
    since_ms: int
    """When the partition began to wait, or last had an object stored, on the wall clock."""
    problem: str = ""
    """Why the last attempt has failed."""
    pause_s: float = _FIRST_PAUSE_S


class Uploads:
    """The uploads of one broker."""

    def __init__(self, ports: TierPorts, rows: RowChanges) -> None:
        self._ports = ports
        self._replicas = ports.replicas
        self._rows = rows
        self._object_bytes_max = min(TIERED_BYTES_MAX, ports.memory.limit_bytes // _MEMORY_SHARE // _WORKERS)
        self.waiting: dict[LocalPartition, WaitingUpload] = {}
        """Each of these is in the queue, with a worker, or in a pause."""
        self._store_problem = ""
        """Why the latest write has failed, if it has."""
        self._queue: asyncio.Queue[LocalPartition] = asyncio.Queue()
        self._urgent_in_queue: set[LocalPartition] = set()
        """The urgent partitions in the queue. They suspend pacing, or each would get one object in a slow round."""
        self._buffers = SpareBuffers(ports.memory, ports.new_timer)
        self._pace = UploadPace()
        self._warnings = RateLimitedLog(log)
        self._workers = [asyncio.create_task(self._work()) for _ in range(_WORKERS)]

    def stop(self) -> None:
        for worker in self._workers:
            worker.cancel()
        self._buffers.stop()

    def consider(self, partition: LocalPartition) -> None:
        """Begin to upload a partition's closed segments, if it has any."""
        if partition not in self.waiting and self._next_segment(partition) is not None:
            now_ms = self._ports.wall_ms()
            self.waiting[partition] = WaitingUpload(began_ms=now_ms, since_ms=now_ms)
            self._enqueue(partition)

    def problem_of(self, partition: LocalPartition) -> str:
        """Return why a partition's uploads wait, or empty if nothing has failed.

        A bucket repeats each request for a minute, so in an outage most partitions have yet to get their turn."""
        waiting = self.waiting.get(partition)
        if waiting is None:
            return ""
        store = self._ports.store
        refusal = store.waiting_reason if store.refuses_reads else ""  # each upload first reads the mark
        return waiting.problem or self._store_problem or refusal

    def _enqueue(self, partition: LocalPartition) -> None:
        if self._next_segment(partition) is not None and self._needs_full_speed(partition):
            self._urgent_in_queue.add(partition)
        self._queue.put_nowait(partition)

    def _needs_full_speed(self, partition: LocalPartition) -> bool:
        start = upload_start(partition, self._replicas.tier_of(partition))
        behind_ms = self._ports.wall_ms() - self.waiting[partition].began_ms
        return needs_full_speed(partition, start, behind_ms)

    def _next_segment(self, partition: LocalPartition) -> Segment | None:
        if not self._replicas.leads_tiered(partition):
            return None
        return waiting_segment(partition, self._replicas.tier_of(partition))

    async def _work(self) -> None:
        pause_s = _FIRST_PAUSE_S
        while True:
            partition = await self._queue.get()
            self._urgent_in_queue.discard(partition)
            try:
                await self._take_turn(partition)
                pause_s = _FIRST_PAUSE_S
                continue
            except (OSError, DiskError, SegmentCopyError, RowChangeError) as error:
                self._on_failure(partition, _describe(error))
            except Exception as error:
                log.exception("bug: an upload of %s failed", partition)
                self._on_failure(partition, repr(error))
            # Each attempt reads a segment, and an outage of the store may fail thousands of partitions.
            await asyncio.sleep(pause_s)
            pause_s = min(2 * pause_s, _PAUSE_S_MAX)

    async def _take_turn(self, partition: LocalPartition) -> None:
        """Upload one object if that is possible, and queue the partition again unless it has no more."""
        segment = self._next_segment(partition)
        if segment is None:
            del self.waiting[partition]
        elif partition.last_stable_offset < segment.next_offset and not self._cannot_wait(partition):
            self.waiting[partition].problem = ""
            self._try_later(partition)
        else:
            if await self._upload(partition, segment):
                began_ms = self.waiting[partition].began_ms
                self.waiting[partition] = WaitingUpload(began_ms=began_ms, since_ms=self._ports.wall_ms())
            self._enqueue(partition)

    def _cannot_wait(self, partition: LocalPartition) -> bool:
        """Whether the stable part of a segment is uploaded without its rest, because a disk needs the room.

        The rest may never become stable otherwise: followers with full disks cannot copy it, or a transaction's end."""
        start = upload_start(partition, self._replicas.tier_of(partition))
        waited_ms = self._ports.wall_ms() - self.waiting[partition].since_ms
        is_unwanted = start < min(partition.unwanted_end, partition.last_stable_offset)
        return is_unwanted and waited_ms >= _UNSTABLE_MS_MAX

    def _on_failure(self, partition: LocalPartition, problem: str) -> None:
        self.waiting[partition].problem = problem
        if self._replicas.leads_tiered(partition):
            self._warnings.warn("upload", "%s: an upload failed, and is repeated: %s", partition, problem)
        self._try_later(partition)

    def _try_later(self, partition: LocalPartition) -> None:
        waiting = self.waiting[partition]
        asyncio.get_running_loop().call_later(waiting.pause_s, self._enqueue, partition)
        waiting.pause_s = min(2 * waiting.pause_s, _PAUSE_S_MAX)

    async def _upload(self, partition: LocalPartition, segment: Segment) -> bool:
        """Upload the next object from a segment. False if the log or its leader has changed meanwhile."""
        local = partition.log.local
        leader_epoch = partition.replica.leader_epoch
        start = upload_start(partition, self._replicas.tier_of(partition))

        def is_current() -> bool:
            return (
                self._replicas.leads_tiered(partition)
                and partition.replica.leader_epoch == leader_epoch
                and partition.log.local is local
                and partition.log.offsets.log_start <= start
            )

        def is_urgent() -> bool:
            return not is_current() or bool(self._urgent_in_queue) or self._needs_full_speed(partition)

        def pause_after(size: int) -> Wait | None:
            return None if is_urgent() else pause_for(size)

        claim = MemoryClaim(self._ports.memory)
        try:
            async with self._pace.turn(is_urgent):
                buffer = self._buffers.take()
                claim.hold(max(len(buffer), min(segment.size, self._object_bytes_max)))
                copying = copy_segment(
                    partition.log, segment, start, self._object_bytes_max, buffer, pause_after
                )
                copy = await slices.run(slices.as_long_as(is_current, copying))
            if copy is None:
                return False
            claim.hold(len(copy.data))
            remote = await self._begin(partition, leader_epoch, copy)
            await self._write(remote.name(partition.topic_id, partition.index), copy.data)
        finally:
            claim.release()
        self._buffers.give(buffer)  # not after a failure, as that write may still be running
        del copy, buffer
        key = partition.topic_id, partition.index
        await self._rows.make(key, TierChange.STORE, leader_epoch=leader_epoch, remote=remote)
        return True

    async def _write(self, name: str, data: bytearray) -> None:
        is_folder = Path(self._ports.config.remote_storage_url).is_absolute()
        try:
            async with asyncio.timeout(_FOLDER_TIMEOUT_S if is_folder else None):
                await self._ports.store.write(name, data)
        except OSError as error:
            self._store_problem = _describe(error)
            raise
        self._store_problem = ""

    async def _begin(self, partition: LocalPartition, leader_epoch: int, copy: Copy) -> RemoteObject:
        """Return the begun object for a copy. A retry keeps that of the earlier attempt, so an outage adds no rows."""
        if (begun := self._begun_like(partition, copy.remote)) is not None:
            return begun
        key = partition.topic_id, partition.index
        await self._rows.make(key, TierChange.BEGIN, leader_epoch=leader_epoch, remote=copy.remote)
        if (begun := self._begun_like(partition, copy.remote)) is None:
            raise SegmentCopyError("its object was dropped before the upload")
        return begun

    def _begun_like(self, partition: LocalPartition, remote: RemoteObject) -> RemoteObject | None:
        """Return the partition's begun object if it has the same bytes, for which the trailer's checksum stands."""
        begun = self._replicas.tier_of(partition).begun
        if begun is None or begun != remote._replace(token=begun.token):
            return None
        return begun


def _describe(error: Exception) -> str:
    return str(error) or "the store has not answered"
