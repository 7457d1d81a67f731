"""Reads one partition on both sides, to find what the copy has missed."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from odradek.client.errors import OdradekError
from odradek.client.filling.calls import Calls
from odradek.migrate.kafka.source import KafkaSource, Key, TryAgainError, check
from odradek.migrate.problems import Problem, copy_again
from odradek.migrate.records.batches import Batch, CopyError, contradicts, split
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchResponse
from odradek.proto.kafka.record_batch import BatchHeader, Record, iter_records
from odradek.v1 import log_service_pb2 as pb
from odradek.v1.record_pb2 import ISOLATION_LEVEL_READ_COMMITTED, ISOLATION_LEVEL_READ_UNCOMMITTED

Side = KafkaSource | Calls
_Aborted = FetchResponse.AbortedTransaction | pb.AbortedTransaction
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
    problem: Problem | None = None

    @property
    def lag(self) -> int:
        return max(0, self.end - max(self.start, self.position))


class DecidedBatch(NamedTuple):
    """A batch with records, whose transaction has ended if it has one."""

    header: BatchHeader
    data: memoryview
    is_aborted: bool


class RecordsDeletedError(TryAgainError):
    """The start of a log has passed the offset to read."""


async def _fetch(
    side: Side, key: Key, offset: int, size: int, *, committed: bool = False
) -> tuple[list[Batch], FetchResponse.PartitionData | pb.FetchedPartition]:
    """Return batches, and the partition's part of the response, whose fields are named alike on both sides."""
    if isinstance(side, KafkaSource):
        found = await side.fetch_one(key, offset, size, committed=committed)
        if found.error_code != ErrorCode.OFFSET_OUT_OF_RANGE:
            check(found.error_code, f"{key[0]}/{key[1]}")
            return list(split(found.records)), found
    else:
        request = pb.FetchRequest(
            isolation_level=ISOLATION_LEVEL_READ_COMMITTED if committed else ISOLATION_LEVEL_READ_UNCOMMITTED
        )
        request.partitions.add(topic=key[0], partition=key[1], offset=offset, max_bytes=size)
        try:
            (copied,) = (await side.send_to_leader(*key, request)).partitions
            return list(split(copied.record_batches)), copied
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


def truncated(key: Key, end: int) -> CopyError:
    return CopyError(f"the source has truncated it to offset {end}, or made it again: {copy_again(key[0])}")


async def require_same_last_batch(target: Calls, key: Key, original: Batch, position: int) -> None:
    """Raise CopyError unless a copy that ends at `position` fits the source's batch for the offset before that."""
    header = original[0]
    if header.base_offset >= position:
        return
    copy = await batch_at(target, key, position - 1)
    if header.last_offset >= position or (copy and contradicts(original, copy, position - 1)):
        raise CopyError(
            f"the source has truncated it or made it again, and differs at offset {position - 1}: {copy_again(key[0])}"
        )


async def source_headers(source: KafkaSource, key: Key, offset: int) -> list[BatchHeader]:
    """Return the headers of some batches, of which the first ends at `offset` or later."""
    batches, _ = await _fetch(source, key, offset, _READ_BYTES)
    return [header for header, _ in batches]


async def decided_batches(side: Side, key: Key, offset: int) -> AsyncIterator[DecidedBatch]:
    """Yield the batches up to the last stable offset."""
    while True:
        batches, found = await _fetch(side, key, offset, _READ_BYTES, committed=True)
        listed: Sequence[_Aborted] = found.aborted_transactions or ()
        coming = sorted(listed, key=lambda one: -one.first_offset)
        aborted = set()
        for header, batch in batches:
            while coming and coming[-1].first_offset <= header.last_offset:
                aborted.add(coming.pop().producer_id)
            if header.is_control:
                aborted.discard(header.producer_id)
            elif header.record_count:
                yield DecidedBatch(header, batch, header.is_transactional and header.producer_id in aborted)
            offset = header.last_offset + 1
        if not batches or offset >= found.last_stable_offset:
            return


async def _committed(side: Side, key: Key, offset: int) -> AsyncIterator[Record]:
    """Yield the records that a consumer with `read_committed` gets, until it is at the end."""
    async for batch in decided_batches(side, key, offset):
        if not batch.is_aborted:
            for record in iter_records(batch.data):
                yield record


async def deleted_key_count(source: KafkaSource, target: Calls, key: Key, start: int) -> int:
    """Count the keys of a compacted partition that have a value in the copy, and no longer exist at the source."""
    gone: set[int] = set()  # the hashes of keys whose last value so far is only in the copy
    originals = _committed(source, key, start)
    original = await anext(originals, None)
    async for record in _committed(target, key, start):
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
