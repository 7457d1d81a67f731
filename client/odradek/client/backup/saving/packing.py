"""Writes the chunks of a backup, and keeps a series of frequent backups from piling up files and manifest entries.

* A backup's small chunks share a *pack*. A compacted topic has packs of its own, for the sake of `erasing`.
* Small chunks of a partition are merged with others of about their size, until the result is large. So a partition has
  about twenty small chunks, and a byte is written a few times. The newest stay as they are, for a standby to read.
* A pack loses its last chunks to a new one when little of it is needed, or a day after it was written.
* The entries of chunks that will not change any more move from the manifest into *chunk lists*.

Merges read from the archive and not from the cluster, where compaction may have changed the records.
"""

from __future__ import annotations

import asyncio
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from copy import deepcopy
from datetime import timedelta
from hashlib import sha256
from itertools import groupby, pairwise
from typing import Final

from odradek.client.backup.location.archive import (
    Archive,
    BackupError,
    backup_of_pack,
    list_name,
    name_of,
    time_of,
)
from odradek.client.backup.location.inventory import Inventory
from odradek.client.backup.snapshots import compacted_topics
from odradek.client.filling.calls import for_each
from odradek.common.object_store.store import WrongKeysError
from odradek.proto.kafka.record_batch import iter_headers
from odradek.v1.backup_service_pb2 import BackupChunk, BackupManifest, ClusterSnapshot

LARGE_BYTES: Final = 2 * 1024 * 1024
"""A chunk of this size is neither packed nor merged."""
FILE_BYTES: Final = 8 * 1024 * 1024
"""The most for a pack or a merged chunk."""
LIST_CHUNKS: Final = 500
_UNMERGED_CHUNKS: Final = 3
_MERGED_CHUNKS_MIN: Final = 8
_GROWTH_MIN: Final = 4
"""A merge makes its oldest chunk so many times larger. A pack is emptied when it is so many times too large."""
_PACK_AGE: Final = timedelta(days=1)


class ChunkWriter:
    """Stores the chunks of one backup. A packed chunk gets its place when `flush` has written the pack."""

    def __init__(self, archive: Archive, inventory: Inventory, backup_id: str, *, packs: bool) -> None:
        self.archive = archive
        self._inventory = inventory
        self._backup_id = backup_id
        self.packs = packs
        self._compacted: set[str] = set()
        self._waiting: defaultdict[str, list[tuple[BackupChunk, bytes]]] = defaultdict(list)
        """The chunks of each next pack, by their topic if that is compacted."""
        self._waiting_bytes = 0
        self.written: set[str] = set()
        """The names of the new files."""

    def learn_policies(self, snapshot: ClusterSnapshot) -> None:
        self._compacted |= compacted_topics(snapshot)

    async def write(self, chunk: BackupChunk, data: bytes, *, may_pack: bool = True) -> None:
        if not (self.packs and may_pack and len(data) < LARGE_BYTES):
            await self._write_file(name_of(chunk), data)
            return
        while self._waiting_bytes + len(data) > FILE_BYTES:
            await self.flush()
        self._waiting[chunk.topic if chunk.topic in self._compacted else ""].append((chunk, data))
        self._waiting_bytes += len(data)

    async def flush(self) -> None:
        packs = list(self._waiting.values())
        self._waiting.clear()
        self._waiting_bytes = 0
        if packs:
            await for_each(packs, self._write_pack)

    async def _write_pack(self, waiting: list[tuple[BackupChunk, bytes]]) -> None:
        chunks = [chunk for chunk, _ in waiting]
        content = b"".join(data for _, data in waiting)
        pack = f"{self._backup_id}-{(await checksum(content))[:16]}"
        position = 0
        for chunk in chunks:
            chunk.pack = pack
            chunk.pack_position = position
            chunk.pack_size_bytes = len(content)
            position += chunk.size_bytes
        await self._write_file(name_of(chunks[0]), content)

    async def tidy(self, partitions: Sequence[list[BackupChunk]], added_bytes: int) -> None:
        """Merge, repack and list the chunks of all partitions, in place. Raises BackupError if one is unreadable.

        Partitions with equal traffic are due at once, so a budget spreads their merges over several backups."""
        budget = 2 * FILE_BYTES + 2 * added_bytes
        for chunks in sorted(partitions, key=_small_count, reverse=True):
            while budget > 0 and (due := due_merge(chunks)):
                merged = await self.rewrite(chunks[due], may_pack=not _is_settled(chunks[due.stop]))
                chunks[due] = [merged]
                budget -= merged.size_bytes
        await self.flush()
        sparse = self._sparse_packs(partitions)
        for chunks in partitions:
            for at, chunk in enumerate(chunks):
                if chunk.pack in sparse and budget > 0:
                    chunks[at] = await self.rewrite([chunk], may_pack=True)
                    budget -= chunk.size_bytes
        await self.flush()
        await self._list([chunk for chunks in partitions for chunk in _unlisted(chunks)])

    def _sparse_packs(self, partitions: Sequence[list[BackupChunk]]) -> set[str]:
        packed = [chunk for chunks in partitions for chunk in chunks if chunk.pack]
        needed = needed_bytes(packed)
        old = time_of(self._backup_id) - _PACK_AGE
        return {
            pack
            for pack, size_bytes in {one.pack: one.pack_size_bytes for one in packed}.items()
            if needed[pack] * (1 if time_of(backup_of_pack(pack)) < old else _GROWTH_MIN) < size_bytes
        }

    async def rewrite(
        self, chunks: list[BackupChunk], *, may_pack: bool, start_offset: int = 0
    ) -> BackupChunk:
        """Store neighbouring chunks as a new one, without the batches below `start_offset`. Raises BackupError."""
        parts = [b""] * len(chunks)

        async def read(at: int) -> None:
            try:
                parts[at] = await self.archive.read_chunk(chunks[at])
            except WrongKeysError:
                raise
            except (BackupError, OSError) as error:  # a bad sector, or a storage class for archives
                self._inventory.damaged.add(name_of(chunks[at]))
                raise BackupError(f"{error}; the next backup copies its records again") from None

        await for_each(range(len(chunks)), read)
        data = b"".join(parts)
        parts.clear()
        merged = deepcopy(chunks[-1])
        for name in ("pack", "pack_position", "pack_size_bytes"):
            merged.ClearField(name)
        merged.first_offset = max(chunks[0].first_offset, start_offset)
        if start_offset:
            data = data[next(at for at, header in iter_headers(data) if header.last_offset >= start_offset) :]
        merged.size_bytes = len(data)
        merged.sha256 = await checksum(data)
        await self.write(merged, data, may_pack=may_pack)
        return merged

    async def _list(self, chunks: list[BackupChunk]) -> None:
        if len(chunks) < LIST_CHUNKS:
            return
        content = BackupManifest(chunks=chunks).SerializeToString()
        digest = await checksum(content)
        await self._write_file(list_name(digest), content)
        for chunk in chunks:
            chunk.chunk_list = digest

    async def _write_file(self, name: str, data: bytes) -> None:
        await self.archive.write_file(name, data)
        self._inventory.add_file(name, len(data))
        self.written.add(name)


def needed_bytes(packed: Iterable[BackupChunk]) -> Counter[str]:
    """Return how many bytes of each pack these chunks take."""
    needed: Counter[str] = Counter()
    for chunk in packed:
        needed[chunk.pack] += chunk.size_bytes
    return needed


def as_new_copy(chunk: BackupChunk, time_ms: int) -> BackupChunk:
    """Return the entry of a stored chunk for a copy that may differ from the one which it was part of."""
    entry = deepcopy(chunk)
    entry.copy_time_ms = time_ms
    entry.chunk_list = ""
    return entry


async def checksum(data: bytes) -> str:
    if len(data) < LARGE_BYTES:
        return sha256(data).hexdigest()
    return (await asyncio.to_thread(sha256, data)).hexdigest()


def due_merge(chunks: Sequence[BackupChunk]) -> slice | None:
    """Return which chunks of a partition are to become one, if any."""
    older = range(len(chunks) - _UNMERGED_CHUNKS)
    for is_settled, indexes in groupby(older, key=lambda at: _is_settled(chunks[at])):
        if is_settled:
            continue
        run = list(indexes)
        end = run[-1] + 1
        if _is_settled(chunks[end]):  # these get no further neighbours
            if len(run) > 1 or chunks[run[0]].pack:
                return _fitting(chunks, run[0], end)
            continue
        rest_bytes = sum(chunks[at].size_bytes for at in run)
        for at in range(run[0], end - _MERGED_CHUNKS_MIN + 1):
            if chunks[at].size_bytes * _GROWTH_MIN <= rest_bytes:
                return _fitting(chunks, at, end)
            rest_bytes -= chunks[at].size_bytes
    return None


def _fitting(chunks: Sequence[BackupChunk], first: int, end: int) -> slice:
    size_bytes = 0
    for at in range(first, end):
        size_bytes += chunks[at].size_bytes
        if size_bytes > FILE_BYTES:
            return slice(first, at)
    return slice(first, end)


def _is_settled(chunk: BackupChunk) -> bool:
    return chunk.size_bytes >= LARGE_BYTES or bool(chunk.chunk_list)


def _small_count(chunks: list[BackupChunk]) -> int:
    return sum(one.size_bytes < LARGE_BYTES for one in chunks)


def _unlisted(chunks: list[BackupChunk]) -> Iterator[BackupChunk]:
    """Yield the chunks that may go into a list. The last never does: its entry says which listed ones count."""
    for chunk, following in pairwise(chunks):
        if not (chunk.chunk_list or chunk.pack) and (_is_settled(chunk) or _is_settled(following)):
            yield chunk
