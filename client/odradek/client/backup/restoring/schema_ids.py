"""Refuses to restore records whose schema ids name other schemas in the cluster's registry.

Consumers would decode them with those schemas, often without an error.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterable, AsyncIterator, Collection
from typing import Any, Final

from odradek.client.backup.location.archive import BackupError
from odradek.client.backup.restoring.chunk_reader import ChunkReader
from odradek.client.backup.restoring.schemas import used_ids
from odradek.client.filling.calls import Calls
from odradek.client.text.wording import few
from odradek.proto.kafka.record_batch import iter_headers, iter_records
from odradek.proto.schemas import SCHEMAS_TOPIC
from odradek.v1.backup_service_pb2 import BackupManifest, TopicSnapshot
from odradek.v1.log_service_pb2 import FetchRequest

_WAIT_MS: Final = 5000


async def refuse_other_schemas(
    calls: Calls,
    reader: ChunkReader,
    manifest: BackupManifest,
    registry: TopicSnapshot,
    topics: Collection[str],
) -> None:
    """Compare the backup's schemas with those of the cluster's `registry`. Raises BackupError and OdradekError."""
    saved = await _schemas_in(
        (await reader.read(one)).data for one in manifest.chunks if one.topic == SCHEMAS_TOPIC
    )
    present = await _schemas_in(_fetched(calls, registry))
    others = {b"\0" + one.to_bytes(4) for one in saved.keys() & present.keys() if saved[one] != present[one]}
    chunks = [one for one in manifest.chunks if one.topic in topics]
    if others and (used := await used_ids(others, reader, chunks)):
        ids = few([str(int.from_bytes(one)) for one in sorted(used)])
        raise BackupError(
            f"the records have schema ids that name other schemas in this cluster ({ids}), so consumers would decode"
            " wrong values: restore into a cluster that has no schemas, or the backup's"
        )


async def _fetched(calls: Calls, registry: TopicSnapshot) -> AsyncIterator[bytes]:
    (log,) = registry.partitions
    offset = log.log_start_offset
    while offset < log.high_watermark:
        request = FetchRequest(max_wait_ms=_WAIT_MS)
        request.partitions.add(topic=SCHEMAS_TOPIC, partition=0, offset=offset)
        (fetched,) = (await calls.send_to_leader(SCHEMAS_TOPIC, 0, request)).partitions
        if not fetched.record_batches:
            raise BackupError("the cluster's schemas cannot be read at the moment: try again")
        yield fetched.record_batches
        offset = max(header.last_offset for _, header in iter_headers(fetched.record_batches)) + 1


async def _schemas_in(pieces: AsyncIterable[bytes]) -> dict[int, tuple[Any, ...]]:
    """Return each id's latest schema in a registry's topic. A change that has lost a race gives no id."""
    schemas = {}
    valid_count = 0
    async for data in pieces:
        for position, _ in iter_headers(data):
            for record in iter_records(data, position):
                change = json.loads(record.value or b"")
                if change["seen"] < valid_count:
                    continue
                valid_count = change["seen"] + 1
                if (schema := change.get("schema")) and change["id"] >= 0:
                    schemas[change["id"]] = schema["format"], schema["text"], schema["references"]
    return schemas
