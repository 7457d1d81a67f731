"""Reads one partition on both sides, to find what the copy has missed."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any, Final

from odradek.client.errors import OdradekError
from odradek.client.filling.calls import Calls
from odradek.migrate.batches import Batch, split
from odradek.migrate.source import KafkaSource, Key, TryAgainError, check
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import BatchHeader, Record, iter_records
from odradek.v1 import log_service_pb2 as pb
from odradek.v1.record_pb2 import ISOLATION_LEVEL_READ_COMMITTED

Side = KafkaSource | Calls
_READ_BYTES: Final = 1024 * 1024


@dataclass(slots=True)
class PartitionCopy:
    """How far one partition is copied. `start` and `end` are the source's offsets, and `end` is -1 while unknown."""

    key: Key
    topic_id: bytes
    position: int
    start: int = 0
    end: int = -1
    compared_leadership: tuple[int, int] | None = None
    copied_s: float = 0
    empty_fetches: int = 0
    may_have_holes: bool = True
    """Since the topic was last noted as complete."""
    problem: str = ""

    @property
    def lag(self) -> int:
        return max(0, self.end - max(self.start, self.position))


class RecordsDeletedError(TryAgainError):
    """The start of a log has passed the offset to read."""


async def _fetch(
    side: Side, key: Key, offset: int, size: int, *, committed: bool = False
) -> tuple[list[Batch], Any]:
    """Return batches, and the partition's part of the response, whose fields are named alike on both sides."""
    if isinstance(side, KafkaSource):
        found = (await side.fetch({key: offset}, size, committed=committed))[key]
        if found.error_code != ErrorCode.OFFSET_OUT_OF_RANGE:
            check(found.error_code, f"{key[0]}/{key[1]}")
            return list(split(found.records)), found
    else:
        request = pb.FetchRequest(isolation_level=ISOLATION_LEVEL_READ_COMMITTED if committed else None)
        request.partitions.add(topic=key[0], partition=key[1], offset=offset, max_bytes=size)
        try:
            (found,) = (await side.send_to_leader(*key, request)).partitions
            return list(split(found.record_batches)), found
        except OdradekError as error:
            if error.reason != "OFFSET_OUT_OF_RANGE":
                raise
    raise RecordsDeletedError(f"offset {offset} of {key[0]}/{key[1]} was deleted while it was read")


async def batch_at(side: Side, key: Key, offset: int) -> Batch | None:
    """Return the first batch that ends at this offset or later, unless the offset is deleted."""
    try:
        return next(iter((await _fetch(side, key, offset, 1))[0]), None)
    except RecordsDeletedError:
        return None


async def source_headers(source: KafkaSource, key: Key, offset: int) -> list[BatchHeader]:
    """Return the headers of some batches, of which the first ends at `offset` or later."""
    batches, _ = await _fetch(source, key, offset, _READ_BYTES)
    return [header for header, _ in batches]


async def _committed(side: Side, key: Key, offset: int) -> AsyncIterator[Record]:
    """Yield the records that a consumer with `read_committed` gets, until it is at the end."""
    while True:
        batches, found = await _fetch(side, key, offset, _READ_BYTES, committed=True)
        coming = sorted(found.aborted_transactions or (), key=lambda one: -one.first_offset)
        aborted = set()
        for header, batch in batches:
            while coming and coming[-1].first_offset <= header.last_offset:
                aborted.add(coming.pop().producer_id)
            if header.is_control:
                aborted.discard(header.producer_id)
            elif header.record_count and not (header.is_transactional and header.producer_id in aborted):
                for record in iter_records(batch):
                    yield record
            offset = header.last_offset + 1
        if not batches or offset >= found.last_stable_offset:
            return


async def deleted_key_count(source: KafkaSource, target: Calls, one: PartitionCopy) -> int:
    """Count the keys of a compacted partition that have a value in the copy, and no longer exist at the source."""
    gone: set[int] = set()  # the hashes of keys whose last value so far is only in the copy
    originals = _committed(source, one.key, one.start)
    original = await anext(originals, None)
    async for record in _committed(target, one.key, one.start):
        if record.value is None or record.key is None:
            gone.discard(hash(record.key))
            continue
        while original and original.offset < record.offset:
            gone.discard(hash(original.key))
            original = await anext(originals, None)
        gone.add(hash(record.key))
    while original and gone:
        gone.discard(hash(original.key))
        original = await anext(originals, None)
    return len(gone)
