"""Reads record batches from a partition's leader, for a backup. The functions raise OdradekError."""

from __future__ import annotations

from hashlib import sha256
from typing import Final

from odradek.client.errors import OdradekError
from odradek.client.filling.calls import Calls, OnUnread
from odradek.proto.kafka.record_batch import iter_headers
from odradek.v1 import log_service_pb2 as log_pb
from odradek.v1.backup_service_pb2 import BackupChunk
from odradek.v1.record_pb2 import ISOLATION_LEVEL_READ_UNCOMMITTED

_FETCH_BYTES: Final = 2 * 1024 * 1024


async def fetch(
    calls: Calls,
    topic: str,
    index: int,
    offset: int,
    epoch: int | None,
    *,
    waits: bool,
    max_bytes: int = _FETCH_BYTES,
    on_unread: OnUnread | None = None,
) -> log_pb.FetchedPartition | None:
    """Fetch from an offset, after a batch of leader epoch `epoch`. None if the log no longer has the offset."""
    request = log_pb.FetchRequest(
        max_wait_ms=500 if waits else 0,
        max_bytes=_FETCH_BYTES,
        isolation_level=ISOLATION_LEVEL_READ_UNCOMMITTED,
    )
    request.partitions.add(
        topic=topic, partition=index, offset=offset, max_bytes=max_bytes, last_fetched_epoch=epoch
    )
    try:
        response = await calls.send_to_leader(topic, index, request, on_unread)
    except OdradekError as error:
        if error.reason == "OFFSET_OUT_OF_RANGE":
            return None
        raise
    return response.partitions[0]


async def fetch_chunk(calls: Calls, chunk: BackupChunk, on_unread: OnUnread | None = None) -> bytes | None:
    """Return the content of a stored chunk, if the leader still has exactly that."""
    data = bytearray()
    offset = chunk.first_offset
    while len(data) < chunk.size_bytes:
        fetched = await fetch(
            calls, chunk.topic, chunk.partition, offset, None, waits=True, on_unread=on_unread
        )
        batches = fetched.record_batches if fetched else b""
        size = 0
        for position, header in iter_headers(batches):
            offset = header.last_offset + 1
            size = position + header.size
        if not size:
            return None
        data += batches[:size]
    content = bytes(data[: chunk.size_bytes])
    return content if sha256(content).hexdigest() == chunk.sha256 else None
