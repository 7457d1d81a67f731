"""Finds which of a backup's records a cluster still has. A topic's id does not tell: records can be deleted from it,
and an earlier restore has given them another id."""

from __future__ import annotations

from odradek.client.backup.location.archive import CHUNKS_AT_ONCE, BackupError
from odradek.client.backup.restoring.chunk_reader import ChunkReader, batches_in
from odradek.client.errors import OdradekError
from odradek.client.filling.calls import Calls, for_each
from odradek.client.filling.restore_id import RESTORE_ID
from odradek.proto.kafka.record_batch import HEADER_SIZE, parse_header
from odradek.v1 import backup_service_pb2 as pb
from odradek.v1.log_service_pb2 import FetchRequest
from odradek.v1.record_pb2 import ISOLATION_LEVEL_READ_UNCOMMITTED


class PresentRecords:
    """Compares a backup with the cluster whose snapshot is `target`. Its methods raise BackupError and OdradekError."""

    def __init__(
        self, calls: Calls, reader: ChunkReader, manifest: pb.BackupManifest, target: pb.ClusterSnapshot
    ) -> None:
        self._calls = calls
        self._reader = reader
        self._present = {one.name: one for one in (*target.topics, *target.offline_topics)}
        self._saved = {one.name: one for one in manifest.snapshot.topics}
        self._last_chunks = {(one.topic, one.partition): one for one in manifest.chunks}

    def is_original(self, name: str) -> bool:
        return name in self._present and self._present[name].topic_id == self._saved[name].topic_id

    async def has_all(self, name: str) -> bool:
        """Whether the cluster's topic of this name has all saved records."""
        return await self.first_offsets(name) == [
            one.log_start_offset for one in self._saved[name].partitions
        ]

    async def first_offsets(self, name: str) -> list[int] | None:
        """Return for each partition the offset from which the cluster has the saved records.

        Returns None if the cluster has no topic of this name, or one with another history."""
        present = self._present.get(name)
        saved = self._saved[name].partitions
        if present is None or RESTORE_ID in present.configs:
            return None
        if not present.partitions:
            raise BackupError(f"topic {name} is offline, so it cannot be compared with the backup")
        if len(present.partitions) < len(saved):
            return None
        firsts = [
            min(max(now.log_start_offset, was.log_start_offset), was.high_watermark)
            for was, now in zip(saved, present.partitions)
        ]
        comparable = [index for index, first in enumerate(firsts) if first < saved[index].high_watermark]
        differing = []

        async def compare(index: int) -> None:
            if not await self._has_last_batch(name, index):
                differing.append(index)

        await for_each(comparable, compare, CHUNKS_AT_ONCE)
        was_empty = all(one.log_start_offset == one.high_watermark for one in saved)
        is_recognized = was_empty or (comparable and not differing)
        if not (self.is_original(name) or is_recognized):
            return None
        for index in differing:  # an unclean election has taken records back
            firsts[index] = saved[index].high_watermark
        return firsts

    async def _has_last_batch(self, name: str, index: int) -> bool:
        chunk = self._last_chunks.get((name, index))
        if chunk is None:
            return True
        content = await self._reader.read(chunk)
        if content.lost and self.is_original(name):
            return True  # its offsets must do
        last = batches_in(content.data)[-1:]
        request = FetchRequest(isolation_level=ISOLATION_LEVEL_READ_UNCOMMITTED)
        offset = last[0].header.last_offset if last else chunk.end_offset - 1
        request.partitions.add(topic=name, partition=index, offset=offset)
        try:
            (found,) = (await self._calls.send_to_leader(name, index, request)).partitions
        except OdradekError as error:
            if error.reason in ("OFFSET_OUT_OF_RANGE", "UNKNOWN_TOPIC_OR_PARTITION"):
                return False
            if error.reason == "TOPIC_AUTHORIZATION_FAILED" and self.is_original(name):
                return (
                    True  # the user need not read a topic that is not restored, and its offsets tell enough
                )
            raise
        if not found.record_batches:
            return False
        own = parse_header(found.record_batches)
        if not last:  # an earlier restore has copied the batch, or left a gap
            return own.crc == chunk.last_batch_crc or not own.record_count
        header, saved = last[0]
        if self.is_original(name) and (
            own.base_offset > header.last_offset or own.record_count < header.record_count
        ):
            return True  # compaction has removed what was finished or replaced
        if own.max_timestamp != header.max_timestamp:  # a producer may have sent the same again
            return False
        # A restore aborts a transaction that it has only in part.
        if header.is_control:
            return own.is_control
        return bool(found.record_batches[HEADER_SIZE : own.size] == saved[HEADER_SIZE:])
