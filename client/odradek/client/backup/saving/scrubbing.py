"""Verifies a few of the location's files with each backup, and mends those that are damaged.

Backups share their files, so one wrong byte would spoil all later backups too. The name of a file of records has its
checksum, so only a damaged one needs a manifest. A file is mended in place, from the cluster, which makes all its
backups whole again. If the cluster no longer has the same records, the file stays in `Inventory.damaged`: the next
backup does without it, and `doctor` reports it until the last backup that needs it is gone.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from pathlib import PurePosixPath
from typing import Final

from odradek.client.backup.location.archive import (
    CUT_OFF,
    PACKS,
    Archive,
    backup_of_pack,
    is_unreadable,
    list_name,
    name_of,
)
from odradek.client.backup.location.catalog import CATALOG, manifest_name
from odradek.client.backup.location.inventory import Inventory
from odradek.client.backup.location.pruning import Pruner
from odradek.client.backup.saving.fetching import fetch_chunk
from odradek.client.backup.saving.packing import checksum
from odradek.client.errors import OdradekError
from odradek.client.filling.calls import Calls
from odradek.v1.backup_service_pb2 import BackupChunk, BackupManifest

ROUND_BYTES: Final = 1024 * 1024
"""How much is read after each backup on average, or more if a pass would otherwise take longer than `_PASS_MS`."""
_PASS_MS: Final = 30 * 86_400_000
_FILES_PER_ROUND: Final = 8
"""A small file counts as this part of `ROUND_BYTES`, because a bucket also charges for requests."""
_RETRY_S: Final = 3600.0
"""After this time a file that could not be mended is tried again."""
_SUFFIXES: Final = (".log", ".pack", ".list")


class Scrubber:
    """Goes through the files in a random order, so that restarts leave none out. The caller holds the lock."""

    def __init__(
        self, inventory: Inventory, pruner: Pruner, interval_ms: int, tell: Callable[[str], object]
    ) -> None:
        self._inventory = inventory
        self._pruner = pruner
        self._interval_ms = interval_ms
        self._tell = tell
        self._pending: list[str] = []
        """The files that this pass has yet to read."""
        self._total_bytes = 0
        """What a pass reads, as of the last listing."""
        self._credit_bytes = 0.0
        self._tried_s: dict[str, float] = {}
        """When the damaged files were read last."""

    async def run(self, calls: Calls, archive: Archive, until_s: float) -> None:
        """Work until the round's share is read, or until this time of the event loop. Raises OSError."""
        inventory = self._inventory
        damaged = set(inventory.damaged)
        self._tried_s = {
            name: tried_s
            for name, tried_s in self._tried_s.items()
            if name in damaged and _now_s() < tried_s + _RETRY_S
        }
        for name in [*sorted(damaged - self._tried_s.keys()), *self._due_files()]:
            if _now_s() > until_s:
                break
            await self._scrub(calls, archive, name)
        if inventory.damaged != damaged:
            inventory.is_stale = True  # so that the pruner judges the backups again
            await inventory.update_catalog(archive)

    def _due_files(self) -> list[str]:
        """Take a manifest and the round's share of the other files."""
        sizes = self._inventory.sizes
        if not self._pending:
            self._pending = [name for name in sizes if name.endswith(_SUFFIXES)]
            random.shuffle(self._pending)
        least_bytes = ROUND_BYTES // _FILES_PER_ROUND
        if self._inventory.is_just_listed:
            self._total_bytes = sum(max(size, least_bytes) for size in sizes.values())
        share_bytes = max(ROUND_BYTES, self._total_bytes * self._interval_ms / _PASS_MS)
        self._credit_bytes = min(self._credit_bytes, 0) + share_bytes
        due = [manifest_name(random.choice(list(self._inventory.manifests)))]
        while self._pending and self._credit_bytes > 0:
            name = self._pending.pop()
            if name in sizes and name not in self._inventory.damaged:
                self._credit_bytes -= max(sizes[name], least_bytes)
                due.append(name)
        return due

    async def _scrub(self, calls: Calls, archive: Archive, name: str) -> None:
        self._tried_s[name] = _now_s()
        if name.endswith(_SUFFIXES):
            is_intact = await self._mend_if_damaged(calls, archive, name)
        else:
            is_intact = await _is_readable(archive, name)
        if is_intact:
            self._inventory.damaged.discard(name)
        else:
            self._inventory.damaged.add(name)

    async def _mend_if_damaged(self, calls: Calls, archive: Archive, name: str) -> bool:
        """Return whether a file of records is intact now."""
        data = await _read_verified(archive, name)
        if await _has_own_checksum(name, data):
            self._inventory.add_file(name, len(data))
            return True
        if name.endswith(".list"):
            mended = await self._rebuilt_list(name)
        else:
            mended = await _with_chunks_of_cluster(calls, data, await self._chunks_in(archive, name))
        if mended is None:
            return False
        if mended != data:  # otherwise no backup needs the damaged part
            await archive.write_file(name, mended)
            if await _read_verified(archive, name) != mended:
                return False
            self._tell(f"{name} was damaged or missing, and is written again")
        self._inventory.add_file(name, len(mended))
        return True

    async def _chunks_in(self, archive: Archive, name: str) -> list[BackupChunk]:
        """Return the chunks that backups need of a file. The oldest backup that uses a pack needs the most of it."""
        ids = self._pruner.backups_that_need(name)
        if not ids and name.startswith(PACKS):  # the pruner has not come so far
            first_id = backup_of_pack(name.removeprefix(PACKS))
            ids = sorted(one for one in self._inventory.manifests if one >= first_id)
        backups = [*self._inventory.sources, *[one async for one in archive.each(ids[:2])]]
        chunks = self._inventory.settled.unfolded(chunk for one in backups for chunk in one.manifest.chunks)
        return list({one.pack_position: one for one in chunks if name_of(one) == name}.values())

    async def _rebuilt_list(self, name: str) -> bytes | None:
        """Return the content of a chunk list, if the newest backup still has all its entries."""
        newest = self._inventory.settled.unfolded(self._inventory.sources[0].manifest.chunks)
        listed = BackupManifest(chunks=[one for one in newest if list_name(one.chunk_list) == name])
        for chunk in listed.chunks:
            chunk.ClearField("chunk_list")
        content = listed.SerializeToString()
        return content if await _has_own_checksum(name, content) else None


async def _is_readable(archive: Archive, name: str) -> bool:
    """Whether a manifest is intact. Its chunk lists are verified as files of their own."""
    backup = await archive.read(PurePosixPath(name).stem, with_chunks=False)
    return backup.problem in ("", CUT_OFF)


async def _has_own_checksum(name: str, data: bytes) -> bool:
    """The name of a pack ends with the beginning of its checksum, and that of another file is its checksum."""
    return (await checksum(data)).startswith(PurePosixPath(name).stem.rpartition("-")[2])


async def _read_verified(archive: Archive, name: str) -> bytes:
    """Read a file, and once more if it seems damaged. One that is missing or unreadable counts as empty."""
    data = await _read(archive, name)
    if await _has_own_checksum(name, data):
        return data
    await archive.read_file(CATALOG)  # which fails too if the whole store is broken
    return await _read(archive, name)


async def _read(archive: Archive, name: str) -> bytes:
    try:
        return await archive.read_file(name)
    except OSError as error:
        if isinstance(error, FileNotFoundError) or is_unreadable(error):
            return b""
        raise


async def _with_chunks_of_cluster(calls: Calls, data: bytes, chunks: list[BackupChunk]) -> bytes | None:
    """Return a file's content with the cluster's records in place of its damaged chunks, if the cluster has all."""
    if not chunks:
        return None
    size_bytes = chunks[0].pack_size_bytes or chunks[0].size_bytes
    content = bytearray(data[:size_bytes].ljust(size_bytes, b"\0"))
    for chunk in chunks:
        place = slice(chunk.pack_position, chunk.pack_position + chunk.size_bytes)
        if await checksum(bytes(content[place])) == chunk.sha256:
            continue
        try:
            fetched = await fetch_chunk(calls, chunk)
        except OdradekError:  # the topic is deleted or offline
            return None
        if fetched is None:
            return None
        content[place] = fetched
    return bytes(content)


def _now_s() -> float:
    return asyncio.get_running_loop().time()
