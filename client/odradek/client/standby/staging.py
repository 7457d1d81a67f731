"""Stages a backup in the standby before any copy changes for it, so that a promotion needs no location.

A *staged backup* has the snapshot, the chunks that the copies lacked, and which copies must be filled again. A log
cannot take records back, so the copies are never ahead of it: a promotion only ends what the follower has begun. Chunks
beyond `STAGED_BYTES_MAX` go straight into the copies. Until they have, a promotion lacks them as if they were damaged.

The location may be lost together with the first site. The cost of staging is that the standby writes new records twice.
"""

from __future__ import annotations

import asyncio
import json
import zlib
from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import accumulate
from typing import Final

from odradek.client.backup.location.archive import (
    CHUNKS_AT_ONCE,
    Archive,
    Backup,
    BackupError,
    describe,
    is_unreadable,
)
from odradek.client.backup.location.catalog import manifest_name
from odradek.client.filling.calls import Calls, for_each
from odradek.client.standby.history import Mismatch
from odradek.client.standby.no_location import NoLocation
from odradek.client.standby.staging_log import StagingLog, UnreadableStagingError
from odradek.client.standby.state import StandbyState
from odradek.v1.backup_service_pb2 import BackupChunk, BackupManifest

STAGED_BYTES_MAX: Final = 1024**3
_FORMAT: Final = 1

Ends = Mapping[tuple[str, int], int]
"""By topic and index, the offset up to which a copy has a backup's records. The default is 0."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StagedBackup:
    """The content of an index in the staging topic."""

    backup: Backup
    """One entry without a checksum stands for all chunks of a partition that its copy had."""
    outdated: Mapping[bytes, Mismatch]
    """By their own topic ids, the copies that must be filled again. All others have a beginning of their topic."""
    offsets: Mapping[str, range]
    """By their checksums, where the staged chunks are in the staging topic."""

    def is_of(self, backup: Backup) -> bool:
        # Another location may have a backup of the same id.
        has_same_time = self.backup.manifest.snapshot.time_ms == backup.manifest.snapshot.time_ms
        return has_same_time and self.backup.backup_id == backup.backup_id

    def encode(self) -> bytes:
        """Return a line of JSON and the binary manifest, compressed."""
        fields = {
            "format": _FORMAT,
            "backup_id": self.backup.backup_id,
            "outdated": {topic_id.hex(): why.name for topic_id, why in self.outdated.items()},
            "offsets": {checksum: [one.start, one.stop] for checksum, one in self.offsets.items()},
        }
        return zlib.compress(
            json.dumps(fields).encode() + b"\n" + self.backup.manifest.SerializeToString(), 1
        )

    @classmethod
    def decode(cls, index: bytes) -> StagedBackup | None:
        """Return None for the index of a later release."""
        line, _, manifest = zlib.decompress(index).partition(b"\n")
        fields = json.loads(line)
        if fields["format"] != _FORMAT:
            return None
        return cls(
            backup=Backup(fields["backup_id"], BackupManifest.FromString(manifest)),
            outdated={bytes.fromhex(topic_id): Mismatch[why] for topic_id, why in fields["outdated"].items()},
            offsets={checksum: range(*one) for checksum, one in fields["offsets"].items()},
        )


class StagedArchive(Archive):
    """An archive whose chunks come from the standby if they are staged, and else from the location, if there is one.

    Its methods raise OdradekError too."""

    def __init__(self, location: Archive | None) -> None:
        self.is_away = location is None
        self._location = location or Archive(NoLocation())
        super().__init__(self._location.store)
        self.log: StagingLog | None = None
        self.staged: StagedBackup | None = None
        self._damaged: set[str] = set()
        """The checksums of the chunks at which `verify` has failed."""

    async def load(self, calls: Calls, state: StandbyState) -> None:
        """Find the backup that was staged last."""
        self.log = await StagingLog.open(calls, state)
        self.staged = None
        with suppress(UnreadableStagingError):
            if self.log and (index := await self.log.read_index()):
                self.staged = StagedBackup.decode(index)

    async def read_chunk(self, chunk: BackupChunk, previous_end: int = 0) -> bytes:
        if self.log and self.staged and chunk.sha256 in self.staged.offsets:
            with suppress(UnreadableStagingError):  # a second follower has staged a later backup
                return await self.log.read(self.staged.offsets[chunk.sha256])
        if not chunk.sha256:
            raise BackupError(
                f"a chunk list is damaged, which has {chunk.topic}/{chunk.partition} from {chunk.first_offset} on"
            )
        try:
            with suppress(BackupError):
                return await self._location.read_chunk(chunk, previous_end)
            # The location's archive may remember a damaged pack that the service has mended since.
            return await Archive(self.store).read_chunk(chunk, previous_end)
        except OSError as error:
            if not is_unreadable(error):
                raise
            raise BackupError(f"{describe(chunk)} cannot be read: {error.strerror}") from None

    async def verify(self, backup: Backup, topic: str) -> None:
        """Raise BackupError if a chunk of a topic is damaged. While the damage lasts, only that chunk is read again."""

        async def read(chunk: BackupChunk) -> None:
            try:
                await self.read_chunk(chunk)
            except BackupError:
                self._damaged.add(chunk.sha256)
                raise

        chunks = [one for one in backup.manifest.chunks if one.topic == topic]
        for chunk in chunks:
            if chunk.sha256 in self._damaged:
                await self.read_chunk(chunk)
                self._damaged.discard(chunk.sha256)
        await for_each(chunks, read, CHUNKS_AT_ONCE)

    async def check_not_deleted(self, backup: Backup) -> None:
        """Raise BackupError if a backup is gone, as when its disk was unmounted. Its chunks then only seem damaged."""
        try:
            await asyncio.to_thread(self.store.read_part, manifest_name(backup.backup_id), 0, 1)
        except FileNotFoundError:
            raise BackupError(f"backup {backup.backup_id} is no longer in the location") from None

    async def stage(
        self, backup: Backup, ends: Ends, outdated: Mapping[bytes, Mismatch], *, with_chunks: bool
    ) -> None:
        """Stage a backup, unless that would add nothing. A partition is staged up to its first damaged chunk."""
        log = self.log
        assert log is not None and not self.is_away
        partitions = _smallest(_lacking(backup.manifest.chunks, ends), STAGED_BYTES_MAX if with_chunks else 0)
        if await self._is_staged(backup, partitions, outdated):
            return
        if log.has_pending:
            await self._delete_pending(log, ends)
        first_offset = log.end_offset
        offsets: dict[str, range] = {}

        async def add(chunks: list[BackupChunk]) -> None:
            for chunk in chunks:
                if (data := await self._read_if_intact(chunk)) is None:
                    return
                offsets[chunk.sha256] = await log.add_chunk(data)

        await for_each(partitions, add, CHUNKS_AT_ONCE)
        if any(chunks[-1].sha256 not in offsets for chunks in partitions):
            await self.check_not_deleted(backup)
        shortened = Backup(backup.backup_id, _shortened(backup.manifest, ends))
        staged = StagedBackup(backup=shortened, outdated=outdated, offsets=offsets)
        await log.add_index(staged.encode(), first_offset)
        self.staged = staged

    async def _delete_pending(self, log: StagingLog, ends: Ends) -> None:
        """Delete the chunks of a failed attempt, so that they do not pile up while the location keeps failing.

        Only a log's start can be deleted, so the staged backup moves behind them."""
        first_offset = log.end_offset
        if self.staged is None:
            await log.trim(first_offset)
            return
        offsets = {}
        for chunk in _lacking(self.staged.backup.manifest.chunks, ends):
            if chunk.sha256 in self.staged.offsets and (data := await self._read_if_intact(chunk)):
                offsets[chunk.sha256] = await log.add_chunk(data)
        moved = replace(self.staged, offsets=offsets)
        await log.add_index(moved.encode(), first_offset)
        self.staged = moved

    async def _is_staged(
        self, backup: Backup, partitions: list[list[BackupChunk]], outdated: Mapping[bytes, Mismatch]
    ) -> bool:
        staged = self.staged
        if staged is None or not staged.is_of(backup) or outdated.keys() - staged.outdated.keys():
            return False
        for chunks in partitions:
            first_missing = next((one for one in chunks if one.sha256 not in staged.offsets), None)
            if first_missing and await self._read_if_intact(first_missing) is not None:
                return False
        return True

    async def _read_if_intact(self, chunk: BackupChunk) -> bytes | None:
        try:
            return await self.read_chunk(chunk)
        except BackupError:
            return None


def _lacking(chunks: Iterable[BackupChunk], ends: Ends) -> list[BackupChunk]:
    """Return the chunks with records that the copies lack."""
    return [one for one in chunks if one.end_offset > ends.get((one.topic, one.partition), 0)]


def _smallest(chunks: Iterable[BackupChunk], room_bytes: int) -> list[list[BackupChunk]]:
    """Return the chunks of as many whole partitions as fit, so that one large topic costs the others nothing."""
    by_partition = defaultdict(list)
    for chunk in chunks:
        by_partition[chunk.topic, chunk.partition].append(chunk)
    smallest_first = sorted(by_partition, key=lambda key: _size_of(by_partition[key]))
    totals = accumulate(_size_of(by_partition[key]) for key in smallest_first)
    fitting = {key for key, total in zip(smallest_first, totals) if total <= room_bytes}
    # They stay in the order in which they are read.
    return [chunks for key, chunks in by_partition.items() if key in fitting]


def _size_of(chunks: list[BackupChunk]) -> int:
    return sum(one.size_bytes for one in chunks)


def _shortened(manifest: BackupManifest, ends: Ends) -> BackupManifest:
    """Return a manifest whose size does not grow with the records that the copies have.

    One entry stays for those, so that they are known to be lacking if somebody deletes a copy."""
    shortened = BackupManifest(snapshot=manifest.snapshot)
    copied: dict[tuple[str, int], BackupChunk] = {}
    for chunk in manifest.chunks:
        key = chunk.topic, chunk.partition
        if chunk.end_offset > ends.get(key, 0):
            shortened.chunks.append(chunk)
            continue
        if key not in copied:
            copied[key] = shortened.chunks.add(
                topic=chunk.topic, partition=chunk.partition, first_offset=chunk.first_offset
            )
        copied[key].end_offset = chunk.end_offset
    return shortened
