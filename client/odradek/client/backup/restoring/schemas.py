"""Brings back the deleted schemas of restored topics, in a cluster that still has the backup's registry.

A restore of chosen topics must not undo the deletions of others. So it asks only for the subjects of these topics, and
for the schemas that their records name.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Final

from odradek.client.backup.location.archive import CHUNKS_AT_ONCE
from odradek.client.backup.restoring.chunk_reader import ChunkReader
from odradek.client.filling.calls import Calls, for_each
from odradek.client.text.wording import few
from odradek.proto.kafka.record_batch import iter_headers, iter_records
from odradek.v1 import backup_service_pb2 as pb

_ID_HEADERS: Final = ("__key_schema_id", "__value_schema_id")
_ID_BYTES: Final = 5
_GUID_BYTES: Final = 17


class RestoredSchemas:
    """The schemas that the registry had when its topic ended at `end_offset`. Its methods raise OdradekError."""

    def __init__(self, calls: Calls, end_offset: int) -> None:
        self._calls = calls
        self._request = pb.RestoreSchemasRequest(end_offset=end_offset)
        self._subjects: list[str] = []

    async def choose_all(self) -> list[str]:
        """Choose all subjects, and return notes for the operator."""
        self._request.all_subjects = True
        return await self._choose(None, [])

    async def choose(
        self, topics: Collection[str], reader: ChunkReader, chunks: Iterable[pb.BackupChunk]
    ) -> list[str]:
        """Choose what the topics with these chunks need, and return notes for the operator."""
        self._request.subjects.extend(f"{name}-{part}" for name in topics for part in ("key", "value"))
        return await self._choose(reader, chunks)

    async def _choose(self, reader: ChunkReader | None, chunks: Iterable[pb.BackupChunk]) -> list[str]:
        found = await self._preview()
        if reader is not None and found.deleted_ids:
            self._request.used_ids.extend(await used_ids(set(found.deleted_ids), reader, chunks))
            found = await self._preview()
        self._subjects = list(found.subjects)
        return [f"deleted schemas are restored too: {few(self._subjects)}"] if self._subjects else []

    async def _preview(self) -> pb.RestoreSchemasResponse:
        request = pb.RestoreSchemasRequest(validate_only=True)
        request.MergeFrom(self._request)
        return await self._calls.send(request)

    async def restore(self) -> None:
        if self._subjects:
            await self._calls.send(self._request)


async def used_ids(ids: set[bytes], reader: ChunkReader, chunks: Iterable[pb.BackupChunk]) -> set[bytes]:
    """Return those of `ids` that a record of the chunks names."""
    used: set[bytes] = set()

    async def search(chunk: pb.BackupChunk) -> None:
        for carrier in _carriers((await reader.read(chunk)).data):
            used.update(ids & {carrier[:_ID_BYTES], carrier[:_GUID_BYTES]})

    await for_each(chunks, search, CHUNKS_AT_ONCE)
    return used


def _carriers(batches: bytes) -> Iterator[bytes]:
    """Yield the keys, values and headers that may begin with a schema's id."""
    for position, header in iter_headers(batches):
        if header.is_control:
            continue
        for record in iter_records(batches, position):
            yield record.key or b""
            yield record.value or b""
            for name, value in record.headers:
                if name in _ID_HEADERS:
                    yield value or b""
