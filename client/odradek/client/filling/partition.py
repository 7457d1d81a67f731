"""Appends to one partition that is being filled. The log's end says where interrupted work goes on."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterable, Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from odradek.client.errors import OdradekError, from_proto
from odradek.client.filling.batches import aborts
from odradek.client.filling.calls import Calls
from odradek.client.filling.restore_id import RestoreId
from odradek.proto.kafka.record_batch import BatchHeader, build_end_txn_marker, iter_headers
from odradek.proto.kafka.schema import Buffer
from odradek.v1.backup_service_pb2 import OpenTransaction, RestoreRecordsRequest
from odradek.v1.log_service_pb2 import FetchRequest, ListOffsetsRequest
from odradek.v1.record_pb2 import (
    EDGE_LATEST,
    ISOLATION_LEVEL_READ_COMMITTED,
    ISOLATION_LEVEL_READ_UNCOMMITTED,
    Position,
)

_REQUEST_BYTES: Final = 1024 * 1024
_LAG_S: Final = 5.0
"""For how long a leader may not know a restore id that the controller has."""
_PAUSE_S: Final = 0.05


@dataclass(frozen=True, slots=True)
class LogEnd:
    """The offset after a log's last record, and the transactions that are open there."""

    offset: int
    open_transactions: Sequence[OpenTransaction]


@dataclass(frozen=True, slots=True)
class FillingPartition:
    """A partition of a topic that has a restore id. Its methods raise OdradekError."""

    calls: Calls
    topic: str
    index: int
    restore_id: RestoreId

    async def end_offset(self) -> int:
        return await self.append([])

    async def append(self, batches: Iterable[Buffer]) -> int:
        """Append batches without gaps in one request, and return the log's end. The node skips those that it has."""
        return (await self._send(batches)).offset

    async def end(self) -> LogEnd:
        return await self._send([])

    async def end_once_known(self) -> LogEnd:
        """Like `end`, but wait for the leader to learn of a restore id that has just changed."""
        now_s = asyncio.get_running_loop().time
        give_up_s = now_s() + _LAG_S
        while True:
            try:
                return await self.end()
            except OdradekError as error:
                if error.reason != "POLICY_VIOLATION" or now_s() > give_up_s:
                    raise
            await asyncio.sleep(_PAUSE_S)

    async def _send(self, batches: Iterable[Buffer]) -> LogEnd:
        request = RestoreRecordsRequest(
            topic=self.topic,
            partition=self.index,
            restore_id=str(self.restore_id),
            record_batches=b"".join(batches),
        )
        response = await self.calls.send_to_leader(self.topic, self.index, request)
        return LogEnd(response.log_end_offset, response.open_transactions)

    async def append_all(self, batches: AsyncIterable[Buffer], on_sent: Callable[[int], object]) -> int:
        """Append any amount of batches, and return the log's end. `on_sent` is told the bytes of each request."""
        data = bytearray()
        async for batch in batches:
            if len(data) >= _REQUEST_BYTES:
                await self.append([data])
                on_sent(len(data))
                data.clear()
            data += batch
        end = await self.append([data])
        on_sent(len(data))
        return end

    async def stable_offset(self) -> int:
        key = (self.topic, self.index)
        return (await stable_offsets(self.calls, [key]))[key]

    async def headers_from(self, offset: int) -> list[BatchHeader]:
        return [header for _, header in iter_headers(await self.read(offset))]

    async def read(self, offset: int, size_bytes: int = _REQUEST_BYTES) -> bytes:
        """Return some batches, of which the first ends at `offset` or later."""
        request = FetchRequest(isolation_level=ISOLATION_LEVEL_READ_UNCOMMITTED)
        request.partitions.add(topic=self.topic, partition=self.index, offset=offset, max_bytes=size_bytes)
        (found,) = (await self.calls.send_to_leader(self.topic, self.index, request)).partitions
        return bytes(found.record_batches)

    async def abort(self, end: LogEnd, time_ms: int, *, before: int | None = None) -> None:
        """Append a marker for each transaction that is open at the log's end, as far as they fit `before` an offset."""
        room = None if before is None else before - end.offset
        markers = [
            build_end_txn_marker(
                is_commit=False,
                producer_id=one.producer_id,
                producer_epoch=one.producer_epoch,
                coordinator_epoch=0,
                timestamp=time_ms,
                base_offset=offset,
            )
            for offset, one in enumerate(end.open_transactions[:room], end.offset)
        ]
        if markers:
            await self.append(markers)

    async def abort_transactions(self) -> None:
        """Append a marker for each open transaction."""
        end = await self.end_offset()
        unfinished = await open_transactions(self.headers_from, await self.stable_offset(), end)
        if unfinished:
            await self.append(aborts(unfinished.values(), end))


async def stable_offsets(calls: Calls, keys: Iterable[tuple[str, int]]) -> dict[tuple[str, int], int]:
    """Return the last stable offsets of partitions, by topic and index. Raises OdradekError."""
    request = ListOffsetsRequest(isolation_level=ISOLATION_LEVEL_READ_COMMITTED, ask_leaders=True)
    for topic, index in keys:
        request.partitions.add(topic=topic, partition=index, position=Position(edge=EDGE_LATEST))
    listed = (await calls.send(request)).partitions
    for one in listed:
        if one.HasField("error"):
            raise from_proto(one.error)
    return {(one.topic, one.partition): one.offset for one in listed}


async def open_transactions(
    headers_from: Callable[[int], Awaitable[Sequence[BatchHeader]]], offset: int, end: int
) -> dict[int, BatchHeader]:
    """Return by producer id the last batch of each transaction that has no marker between two offsets of a log."""
    found: dict[int, BatchHeader] = {}
    while offset < end and (headers := await headers_from(offset)):
        for header in headers:
            if header.base_offset >= end:
                break
            if header.is_control:
                found.pop(header.producer_id, None)
            elif header.is_transactional:
                found[header.producer_id] = header
        offset = headers[-1].last_offset + 1
    return found
