"""The files of all backups in one store, and their checksums.

    backups/ID.backup            a line with the format and the SHA-256 of the rest, then a `BackupManifest` as JSON
    records/xx/SHA256.log        a *chunk*: record batches of one partition, as Fetch has returned them
    records/packs/ID-HASH.pack   a *pack*: small chunks, one after the other, which the backup ID has written
    records/lists/SHA256.list    a *chunk list*: entries that many manifests have in common

A chunk is named by its content, so backups share it. A manifest names all chunks that its backup needs, and is written
when they are durable. A single backup writes it empty at its start too, so one that was cut off shows as such. The
service does not, or its location would seldom end with a backup that can be restored.
"""

from __future__ import annotations

import asyncio
import errno
import json
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from itertools import filterfalse, pairwise
from typing import Final, NamedTuple, TypeVar

from google.protobuf import json_format

from odradek.client.backup.location.catalog import Catalog, find_backups, manifest_name
from odradek.common.object_store.store import ArchivedFileError, ObjectStore, StoreUnavailableError
from odradek.proto.kafka.record_batch import InvalidBatchError, iter_headers
from odradek.v1.backup_service_pb2 import BackupChunk, BackupManifest

T = TypeVar("T")

FORMAT: Final = 6
"""The format of new backups. Those of formats 1 to 5 have a part of its fields, and are read alike.

Raise it when the last release would restore a new backup without an error, and lose something of it."""
CUT_OFF: Final = "it was cut off, or is still running"
CHUNKS_AT_ONCE: Final = 4
"""How many tasks of a command may hold chunks. Each needs up to three times the size of one."""
PACKS: Final = "records/packs/"
_FIRST_LINE: Final = re.compile(rb"odradek-backup (\d{1,9}) ([0-9a-f]{64})")
_OF_RECORDS: Final = re.compile(
    r"records/([0-9a-f]{2}/[0-9a-f]{64}\.log|packs/[0-9a-f-]{32}\.pack|lists/[0-9a-f]{64}\.list)(\.\w+\.tmp)?"
)
_WHOLE_PACK_BYTES: Final = 1024 * 1024
"""A pack up to this size is read whole and remembered, as a reader of one of its chunks mostly wants the others too."""
_CACHED_BYTES: Final = 16 * 1024 * 1024
_OF_BAD_FILE: Final = (errno.EIO, errno.EBADMSG, getattr(errno, "EUCLEAN", errno.EIO))
"""A bad sector, and a file system's own checksum or structure that is wrong. Only Linux has EUCLEAN."""
_ID: Final = "%Y%m%d-%H%M%S"


class BackupError(Exception):
    """A backup cannot be made, read or restored. The message says why, and what to do."""


class FinalBackupError(BackupError):
    """A backup is refused for a reason that will not pass, so the service ends too."""


class MixedHistoriesError(BackupError):
    """A partition's chunks have different records at the same offsets, and nothing tells which are right."""


class Backup(NamedTuple):
    """One backup. With a `problem` it cannot be restored as a whole, and its manifest may be empty.

    If the manifest has a snapshot all the same, only chunks are lacking, and `restoring/damage` restores the rest."""

    backup_id: str
    manifest: BackupManifest
    problem: str = ""

    @property
    def missing_topics(self) -> list[str]:
        """The topics that were offline or unreadable, or changed faster than they were copied."""
        return [topic.name for topic in self.manifest.snapshot.offline_topics]

    def checked(self, sizes: Mapping[str, int]) -> Backup:
        """Return the backup with a problem if a chunk is not among the stored `sizes`."""
        chunks = filterfalse(is_span, self.manifest.chunks)
        if any(sizes.get(name_of(one)) != (one.pack_size_bytes or one.size_bytes) for one in chunks):
            return self._replace(problem="files of records are missing or cut off")
        return self


def is_span(entry: BackupChunk) -> bool:
    """Whether an entry stands for many `settled` chunks."""
    return bool(entry.chunk_list) and not entry.sha256


def name_of(chunk: BackupChunk) -> str:
    """Return the name of the file that has a chunk."""
    if chunk.pack:
        return f"{PACKS}{chunk.pack}.pack"
    return f"records/{chunk.sha256[:2]}/{chunk.sha256}.log"


def list_name(digest: str) -> str:
    return f"records/lists/{digest}.list"


def files_of(manifest: BackupManifest) -> set[str]:
    """Return the names of the files below `records` that a backup needs, except those of its spans."""
    chunks = filterfalse(is_span, manifest.chunks)
    return {*map(name_of, chunks), *map(list_name, manifest.chunk_lists)}


def with_entries(manifest: BackupManifest, chunks: list[BackupChunk]) -> BackupManifest:
    """Return a copy of a manifest with other chunks."""
    fields = {field.name: value for field, value in manifest.ListFields()}
    fields["chunks"] = chunks
    return BackupManifest(**fields)


def backup_of_pack(pack: str) -> str:
    return pack.rpartition("-")[0]


def time_of(backup_id: str) -> datetime:
    return datetime.fromisoformat(f"{backup_id.replace('-', 'T')}Z")


def next_id(ids: Iterable[str]) -> str:
    """Return the id for a new backup: the time, or a second after the last of `ids`."""
    moment = datetime.fromtimestamp(time.time(), UTC)
    if last := max(ids, default=""):
        moment = max(moment, time_of(last) + timedelta(seconds=1))
    return moment.strftime(_ID)


def describe(chunk: BackupChunk) -> str:
    offsets = f"offsets {chunk.first_offset} to {chunk.end_offset - 1}"
    return f"{name_of(chunk)} ({chunk.topic}/{chunk.partition}, {offsets})"


def with_previous_ends(chunks: Iterable[BackupChunk]) -> Iterator[tuple[BackupChunk, int]]:
    """Yield each chunk with the end offset of the one before it in its partition, or with 0."""
    ends: dict[tuple[str, int], int] = {}
    for chunk in chunks:
        yield chunk, ends.get((chunk.topic, chunk.partition), 0)
        ends[chunk.topic, chunk.partition] = chunk.end_offset


def refuse_overlap(chunk: BackupChunk, data: bytes, previous_end: int) -> None:
    """Raise MixedHistoriesError if a chunk's batches overlap, or begin below `previous_end`."""
    for _, header in iter_headers(data):
        if header.record_count and header.base_offset < previous_end:
            raise MixedHistoriesError(
                f"{describe(chunk)} is damaged: it overlaps earlier records at offset {header.base_offset},"
                " so the backup mixes two histories of the partition"
            )
        previous_end = max(previous_end, header.last_offset + 1)


def is_unreadable(error: OSError) -> bool:
    """Whether a failed read is the file's fault, as with a bad sector or a storage class for archives."""
    if isinstance(error, StoreUnavailableError):
        return False
    return isinstance(error, ArchivedFileError) or error.errno in _OF_BAD_FILE


class Archive:
    """Reads and writes the backups of a store. A failure of the store is raised as an OSError."""

    def __init__(self, store: ObjectStore) -> None:
        self.store = store
        self.catalog: Catalog | None = None
        """The one that `ids` has read last."""
        self._deleted_ids: frozenset[str] = frozenset()
        """The backups which that catalog names, and the store calls missing."""
        self._packs: dict[str, bytes] = {}
        """The small packs that were read last, the oldest first."""
        self._reading_pack = asyncio.Lock()
        self._lists: dict[str, BackupManifest] = {}
        """The chunk lists of the manifest that was read last."""
        self._successor = Backup("", BackupManifest())
        """The backup in which `_read_moved` has looked last."""

    async def ids(self) -> list[str]:
        """Return the ids of all backups, oldest first."""
        found = await find_backups(self.store, deleted=self._deleted_ids)
        self.catalog = found.catalog
        if found.catalog:
            self._deleted_ids = found.catalog.backup_ids.difference(found.manifests)
        return sorted(found.manifests)

    def is_foreign(self, backup: Backup) -> bool:
        """Whether a backup is of another cluster than the location's owner, and newer than all of the owner's."""
        return self.catalog is not None and self.catalog.is_foreign(
            backup.backup_id, backup.manifest.snapshot
        )

    async def read(self, backup_id: str, *, with_chunks: bool = True) -> Backup:
        """Return a backup with all its chunks, also the listed ones. Raises FileNotFoundError if it is deleted."""
        manifest = BackupManifest()
        try:
            version, body = await _twice(self._read_manifest, manifest_name(backup_id))
        except BackupError as error:
            return Backup(backup_id, manifest, str(error))
        if version not in range(1, FORMAT + 1):
            problem = f"it has format {version}, and this release reads up to {FORMAT}"
            return Backup(backup_id, manifest, problem)
        fields = json.loads(body)
        if not with_chunks:  # most of the work is for them
            fields |= {"chunks": [], "chunk_lists": []}
        json_format.ParseDict(fields, manifest, ignore_unknown_fields=True)
        if manifest.chunk_lists:
            lists, problem = await self._read_lists(manifest.chunk_lists)
            manifest = _with_listed(manifest, lists)
            if problem := problem or _first_hole(manifest):
                return Backup(backup_id, manifest, problem)
        return Backup(backup_id, manifest, "" if manifest.HasField("snapshot") else CUT_OFF)

    async def _read_manifest(self, name: str) -> tuple[int, bytes]:
        """Return a manifest's format and its JSON. Raises BackupError if it is damaged."""
        line, _, body = (await self._read_unless_bad(name)).partition(b"\n")
        found = _FIRST_LINE.fullmatch(line)
        if found is None or sha256(body).hexdigest().encode() != found[2]:
            raise BackupError(f"{name} is damaged: its checksum is wrong")
        return int(found[1]), body

    async def _read_unless_bad(self, name: str) -> bytes:
        """Like `read_file`, but raises BackupError where the failure is the file's fault."""
        try:
            return await self.read_file(name)
        except OSError as error:
            if not is_unreadable(error):
                raise
            raise BackupError(f"{name} cannot be read: {error.strerror}") from None

    async def _read_lists(self, digests: Iterable[str]) -> tuple[Iterable[BackupManifest], str]:
        """Return the intact chunk lists, and what is wrong with the first of the others."""
        lists = {}
        problem = ""
        for digest in digests:
            try:
                lists[digest] = self._lists.get(digest) or await _twice(self._read_list, digest)
            except BackupError as error:
                problem = problem or str(error)
        self._lists = lists
        return lists.values(), problem

    async def _read_list(self, digest: str) -> BackupManifest:
        try:
            data = await self._read_unless_bad(list_name(digest))
        except FileNotFoundError:
            raise BackupError(f"{list_name(digest)} is missing") from None
        if sha256(data).hexdigest() != digest:
            raise BackupError(f"{list_name(digest)} is damaged: its checksum is wrong")
        listed = BackupManifest.FromString(data)
        for chunk in listed.chunks:
            chunk.chunk_list = digest
        return listed

    async def each(self, ids: Iterable[str], *, with_chunks: bool = True) -> AsyncIterator[Backup]:
        """Yield these backups, except those that are deleted meanwhile."""
        for backup_id in ids:
            try:
                backup = await self.read(backup_id, with_chunks=with_chunks)
            except FileNotFoundError:
                continue
            yield backup

    async def newest_whole(self, ids: list[str]) -> Backup | None:
        async for backup in self.each(reversed(ids)):
            if not backup.problem:
                return backup
        return None

    async def write(self, backup_id: str, manifest: BackupManifest) -> int:
        """Store a manifest without its listed chunks, and return the file's size."""
        body = json_format.MessageToJson(
            with_entries(manifest, [one for one in manifest.chunks if not one.chunk_list]),
            preserving_proto_field_name=True,
            indent=None if manifest.interval_ms else 1,
        ).encode()
        content = f"odradek-backup {FORMAT} {sha256(body).hexdigest()}\n".encode() + body
        # The empty manifest of a single backup must not arrive after the whole one. The service writes only once.
        write = self.write_file if manifest.interval_ms else self.write_in_order
        await write(manifest_name(backup_id), content)
        return len(content)

    async def delete(self, backup_id: str) -> None:
        await self.delete_file(manifest_name(backup_id))

    async def chunk_sizes(self) -> dict[str, int]:
        return await self.sizes("records")

    async def read_chunk(self, chunk: BackupChunk, previous_end: int = 0) -> bytes:
        """Return a chunk's batches. Raises BackupError if it is missing or damaged, or begins below `previous_end`."""
        try:
            data = await self._read_stored(chunk)
        except FileNotFoundError:
            data = await self._read_moved(chunk)
        if len(data) != chunk.size_bytes:
            raise BackupError(f"{describe(chunk)} is damaged: it has {len(data)} of {chunk.size_bytes} bytes")
        if (await asyncio.to_thread(sha256, data)).hexdigest() != chunk.sha256:
            raise BackupError(f"{describe(chunk)} is damaged: its checksum is wrong")
        refuse_overlap(chunk, data, previous_end)
        return data

    async def _read_stored(self, chunk: BackupChunk) -> bytes:
        name = name_of(chunk)
        if not chunk.pack:
            return await asyncio.to_thread(self.store.read, name)
        if chunk.pack_size_bytes > _WHOLE_PACK_BYTES:
            return await asyncio.to_thread(self.store.read_part, name, chunk.pack_position, chunk.size_bytes)
        async with self._reading_pack:  # the chunks of a pack are asked for at the same time
            pack = self._packs.pop(name, None) or await asyncio.to_thread(self.store.read, name)
            self._packs[name] = pack
            while sum(map(len, self._packs.values())) > _CACHED_BYTES:
                del self._packs[next(iter(self._packs))]
        return pack[chunk.pack_position : chunk.pack_position + chunk.size_bytes]

    async def _read_moved(self, chunk: BackupChunk) -> bytes:
        """Find a chunk whose pack was deleted with the reader's backup. Raises BackupError.

        The backups that need a pack follow each other, so the first after them has the chunk, merged or repacked."""
        ids = await self.ids()
        for backup_id in [one for one in ids if one >= backup_of_pack(chunk.pack)][:2] if chunk.pack else ():
            with suppress(FileNotFoundError, InvalidBatchError):  # it may be deleted or damaged too
                if self._successor.backup_id != backup_id:
                    self._successor = await self.read(backup_id)
                for other in _covering(self._successor.manifest, chunk):
                    data = _between(await self._read_stored(other), chunk.first_offset, chunk.end_offset)
                    if sha256(data).hexdigest() == chunk.sha256:
                        return data
        raise BackupError(f"{describe(chunk)} is missing")

    async def sizes(self, folder: str) -> dict[str, int]:
        return await asyncio.to_thread(self.store.sizes, folder)

    async def read_file(self, name: str) -> bytes:
        return await asyncio.to_thread(self.store.read, name)

    async def write_file(self, name: str, data: bytes) -> None:
        await asyncio.to_thread(self.store.write, name, data)

    async def write_in_order(self, name: str, data: bytes) -> None:
        await asyncio.to_thread(self.store.write_in_order, name, data)

    async def delete_file(self, name: str) -> None:
        await asyncio.to_thread(self.store.delete, name)

    async def delete_records(self, name: str) -> None:
        """Delete a file of records, or what a killed process has left of one. Other files stay."""
        if _OF_RECORDS.fullmatch(name):
            await self.delete_file(name)


async def _twice(read: Callable[[str], Awaitable[T]], name: str) -> T:
    """Read a file again if it seems damaged, because a proxy may have garbled one response."""
    with suppress(BackupError):
        return await read(name)
    return await read(name)


def _with_listed(manifest: BackupManifest, lists: Iterable[BackupManifest]) -> BackupManifest:
    """Return the manifest with the chunks of its lists that are part of it."""
    partitions: dict[tuple[str, int], list[BackupChunk]] = {}
    for chunk in manifest.chunks:
        partitions.setdefault((chunk.topic, chunk.partition), []).append(chunk)
    topics = {topic.name: topic for topic in manifest.snapshot.topics}
    for chunk in (chunk for listed in lists for chunk in listed.chunks):
        chunks = partitions.get((chunk.topic, chunk.partition))
        if not chunks or chunks[0].copy_time_ms != chunk.copy_time_ms:
            continue
        if chunk.end_offset > topics[chunk.topic].partitions[chunk.partition].log_start_offset:
            chunks.append(chunk)
    whole = BackupManifest()
    whole.CopyFrom(manifest)
    del whole.chunks[:]
    for chunks in partitions.values():
        chunks.sort(key=lambda one: one.end_offset)
        whole.chunks.extend(chunks)
    return whole


def _first_hole(manifest: BackupManifest) -> str:
    """Say where the chunks of a partition do not follow each other, if anywhere."""
    for chunk, following in pairwise(manifest.chunks):
        is_same_partition = (chunk.topic, chunk.partition) == (following.topic, following.partition)
        if is_same_partition and chunk.end_offset != following.first_offset:
            return f"its chunk lists lack the records after {describe(chunk)}"
    return ""


def _covering(manifest: BackupManifest, chunk: BackupChunk) -> list[BackupChunk]:
    """Return the chunks that may contain `chunk`. A restore may have renamed its topic."""
    found = [
        one
        for one in manifest.chunks
        if (one.partition, one.copy_time_ms) == (chunk.partition, chunk.copy_time_ms)
        and one.first_offset <= chunk.first_offset < one.end_offset
    ]
    return sorted(found, key=lambda one: one.topic != chunk.topic)


def _between(data: bytes, first_offset: int, end_offset: int) -> bytes:
    return b"".join(
        data[position : position + header.size]
        for position, header in iter_headers(data)
        if first_offset <= header.last_offset < end_offset
    )
