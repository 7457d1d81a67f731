"""The files of all backups in one store, and their checksums.

    backups/ID.backup       a line with the format and the SHA-256 of the rest, then a `BackupManifest` as JSON
    records/xx/SHA256.log   a *chunk*: record batches of one partition, as Fetch has returned them

A chunk is named by its content, so backups share it. A manifest names all chunks that its backup needs, and is written
twice: empty when the backup begins, and whole when the chunks are durable. So a backup that was cut off shows as such.

A manifest has the lowest format that its content allows, so that backups remain usable after a rollback.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from typing import Final, NamedTuple

from google.protobuf import json_format

from odradek.client.backup.rules import rules_in
from odradek.client.backup.store import BackupStore
from odradek.proto.kafka.record_batch import iter_headers
from odradek.v1.backup_service_pb2 import BackupChunk, BackupManifest, ClusterSnapshot

FORMAT: Final = 1
PARTIAL_FORMAT: Final = 2
"""Of a backup with `offline_topics`. Release 0.3.0 would take it for whole, and prune those that have the topics."""
AMQP_FORMAT: Final = 3
"""Of a backup with AMQP queues, exchanges or bindings. Release 0.3.0 would restore their topics without them."""
RULES_FORMAT: Final = 4
"""Of a backup with one of the queue `rules`. Release 0.4.0 would restore the queues without them."""
CUT_OFF: Final = "it was cut off, or is still running"
_FIRST_LINE: Final = re.compile(rb"odradek-backup (\d{1,9}) ([0-9a-f]{64})")
_MANIFEST: Final = re.compile(r"backups/(\d{8}-\d{6})\.backup")
_CHUNK: Final = re.compile(r"records/[0-9a-f]{2}/[0-9a-f]{64}\.log(\.\w+\.tmp)?")
_ID: Final = "%Y%m%d-%H%M%S"


class BackupError(Exception):
    """A backup cannot be made, read or restored. The message says why, and what to do."""


class Backup(NamedTuple):
    """One backup. With a `problem` it cannot be restored, and its manifest may be empty."""

    backup_id: str
    manifest: BackupManifest
    problem: str = ""

    @property
    def missing_topics(self) -> list[str]:
        """The topics that were offline, or changed faster than they were copied."""
        return [topic.name for topic in self.manifest.snapshot.offline_topics]

    def checked(self, sizes: Mapping[str, int]) -> Backup:
        """Return the backup with a problem if a chunk is not among the stored `sizes`."""
        if any(sizes.get(name_of(one)) != one.size_bytes for one in self.manifest.chunks):
            return self._replace(problem="files of records are missing or cut off")
        return self


def name_of(chunk: BackupChunk) -> str:
    return f"records/{chunk.sha256[:2]}/{chunk.sha256}.log"


def describe(chunk: BackupChunk) -> str:
    offsets = f"offsets {chunk.first_offset} to {chunk.end_offset - 1}"
    return f"{name_of(chunk)} ({chunk.topic}/{chunk.partition}, {offsets})"


def with_previous_ends(chunks: Iterable[BackupChunk]) -> Iterator[tuple[BackupChunk, int]]:
    """Yield each chunk with the end offset of the one before it in its partition, or with 0."""
    ends: dict[tuple[str, int], int] = {}
    for chunk in chunks:
        yield chunk, ends.get((chunk.topic, chunk.partition), 0)
        ends[chunk.topic, chunk.partition] = chunk.end_offset


def _format_of(snapshot: ClusterSnapshot) -> int:
    """Return the lowest format that keeps each release from misreading the backup."""
    if any(rules_in(snapshot)):
        return RULES_FORMAT
    if snapshot.amqp.ByteSize():
        return AMQP_FORMAT
    return PARTIAL_FORMAT if snapshot.offline_topics else FORMAT


class Archive:
    """Reads and writes the backups of a store. A failure of the store is raised as an OSError."""

    def __init__(self, store: BackupStore) -> None:
        self._store = store

    async def ids(self) -> list[str]:
        """Return the ids of all backups, oldest first."""
        names = await asyncio.to_thread(self._store.sizes, "backups")
        return sorted(found[1] for found in map(_MANIFEST.fullmatch, names) if found)

    async def read(self, backup_id: str) -> Backup:
        name, manifest = f"backups/{backup_id}.backup", BackupManifest()
        line, _, body = (await asyncio.to_thread(self._store.read, name)).partition(b"\n")
        found = _FIRST_LINE.fullmatch(line)
        if found is None or sha256(body).hexdigest().encode() != found[2]:
            return Backup(backup_id, manifest, f"{name} is damaged: its checksum is wrong")
        if int(found[1]) not in (FORMAT, PARTIAL_FORMAT, AMQP_FORMAT, RULES_FORMAT):
            return Backup(
                backup_id,
                manifest,
                f"it has format {int(found[1])}, and this release reads up to {RULES_FORMAT}",
            )
        json_format.Parse(body, manifest, ignore_unknown_fields=True)
        return Backup(backup_id, manifest, "" if manifest.HasField("snapshot") else CUT_OFF)

    async def newest_whole(self, ids: list[str]) -> Backup | None:
        for backup_id in reversed(ids):
            if not (backup := await self.read(backup_id)).problem:
                return backup
        return None

    async def begin(self, ids: list[str]) -> str:
        """Note that a backup has begun, and return its id: the time, or a second after the last of `ids`."""
        moments = [datetime.strptime(one, _ID).replace(tzinfo=UTC) + timedelta(seconds=1) for one in ids[-1:]]
        backup_id = max([datetime.now(UTC), *moments]).strftime(_ID)
        await self.write(backup_id, BackupManifest())
        return backup_id

    async def write(self, backup_id: str, manifest: BackupManifest) -> None:
        body = json_format.MessageToJson(manifest, preserving_proto_field_name=True, indent=1).encode()
        version = _format_of(manifest.snapshot)
        line = f"odradek-backup {version} {sha256(body).hexdigest()}\n".encode()
        await asyncio.to_thread(self._store.write, f"backups/{backup_id}.backup", line + body)

    async def delete(self, backup_id: str) -> None:
        await asyncio.to_thread(self._store.delete, f"backups/{backup_id}.backup")

    async def chunk_sizes(self) -> dict[str, int]:
        return await asyncio.to_thread(self._store.sizes, "records")

    async def read_chunk(self, chunk: BackupChunk, previous_end: int = 0) -> bytes:
        """Return a chunk's batches. Raises BackupError if it is missing or damaged, or begins below `previous_end`."""
        try:
            data = await asyncio.to_thread(self._store.read, name_of(chunk))
        except FileNotFoundError:
            raise BackupError(f"{describe(chunk)} is missing") from None
        if len(data) != chunk.size_bytes:
            raise BackupError(f"{describe(chunk)} is damaged: it has {len(data)} of {chunk.size_bytes} bytes")
        if (await asyncio.to_thread(sha256, data)).hexdigest() != chunk.sha256:
            raise BackupError(f"{describe(chunk)} is damaged: its checksum is wrong")
        for _, header in iter_headers(data):
            if header.record_count and header.base_offset < previous_end:
                raise BackupError(
                    f"{describe(chunk)} is damaged: it overlaps earlier records at offset {header.base_offset},"
                    " so the backup mixes two histories of the partition"
                )
            previous_end = max(previous_end, header.last_offset + 1)
        return data

    async def write_chunk(self, chunk: BackupChunk, data: bytes) -> None:
        await asyncio.to_thread(self._store.write, name_of(chunk), data)

    async def delete_chunks(self, names: Iterable[str]) -> None:
        """Delete chunks, and what a killed process has left of them. Other files stay."""
        for name in filter(_CHUNK.fullmatch, names):
            await asyncio.to_thread(self._store.delete, name)
