"""Reads the batches below a leader's local log start for a Fetch, and reads ahead for consumers that go on.

A read never waits. If its block is not in memory, the load begins, and the partition's fetches are woken at its end.
"""

from __future__ import annotations

import logging
from bisect import bisect_right
from collections import OrderedDict
from collections.abc import Iterator
from functools import partial
from operator import attrgetter
from typing import Final, NamedTuple

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Wait
from odradek.node.metadata.remote_objects import RemoteObject
from odradek.node.metadata.tiers import TierKey
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.replicas import Replicas
from odradek.node.partition.waiters import INVALIDATED
from odradek.node.tiers import object_format
from odradek.node.tiers.cache import ObjectPart, PartCache
from odradek.node.tiers.object_format import AbortedTransaction, Block, Trailer
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import HEADER_SIZE
from odradek.proto.kafka.schema import Buffer
from odradek.storage.segment.gaps import without_empty

log = logging.getLogger(__name__)

_READ_AHEAD_BYTES_MAX: Final = 16 << 20
"""With 50 ms for each request, this allows one consumer 300 MB/s."""
_READ_AHEAD_PARTS_MAX: Final = 24
_READ_AHEAD_FACTOR: Final = 4
"""The read-ahead is so many times what the consumer has read in a row. A single look at some records causes none."""
_STREAKS_MAX: Final = 8192


class RemoteRead(NamedTuple):
    """Batches for a consumer, the offset after them, and the aborted transactions that overlap them."""

    records: Buffer
    end_offset: int
    aborted: list[AbortedTransaction]


class RemoteReads:
    """Serves the reads of tiered records on one broker."""

    def __init__(self, replicas: Replicas, cache: PartCache) -> None:
        self._replicas = replicas
        self._cache = cache
        self._awaited: set[tuple[LocalPartition, Wait]] = set()
        self._streaks: OrderedDict[tuple[TierKey, int], int] = OrderedDict()
        """For the offsets at which reads have ended: how many bytes were read in a row up to there."""
        self._warnings = RateLimitedLog(log)

    def read(
        self, partition: LocalPartition, offset: int, bytes_max: int, end_offset: int, min_one_batch: bool
    ) -> RemoteRead | ErrorCode | None:
        """Read whole batches of one object from `offset` on, below `end_offset`. None if they are being loaded."""
        key = partition.topic_id, partition.index
        remote = next(self._replicas.tier_of(partition).stored.following(offset), None)
        if remote is None or remote.base_offset > offset:
            text = "%s: the records at offset %d are in neither tier"
            self._warnings.warn("gap", text, partition, offset)
            return ErrorCode.CORRUPT_MESSAGE

        trailer = self._cache.trailer(key, remote)
        if isinstance(trailer, Wait | ErrorCode):
            return self._without_records(partition, trailer)
        number = bisect_right(trailer, offset, key=attrgetter("end_offset"))
        if not min_one_batch and trailer[number].batches_size > max(bytes_max, object_format.BLOCK_BYTES):
            # So large a block is a single batch. Loading it now would only evict those that are read sooner.
            return RemoteRead(b"", offset, [])
        block = self._cache.block(key, remote, trailer[number])
        streak = self._streaks.get((key, offset), 0)
        self._read_ahead(partition, trailer[number].end_offset, streak)
        if isinstance(block, Wait | ErrorCode):
            return self._without_records(partition, block)

        read = _cut(block, offset, bytes_max, end_offset, min_one_batch)
        if read.end_offset == trailer[number].end_offset:
            read = self._with_next_blocks(key, remote, trailer[number + 1 :], read, bytes_max, end_offset)
        if read.records:
            self._streaks[key, read.end_offset] = streak + len(read.records)
            if len(self._streaks) > _STREAKS_MAX:
                self._streaks.popitem(last=False)
        return read

    def _with_next_blocks(
        self, key: TierKey, remote: RemoteObject, places: Trailer, first: RemoteRead, bytes_max: int, end: int
    ) -> RemoteRead:
        """Extend a read by the following blocks, as long as each is in memory and fits whole."""
        reads = [first]
        room = bytes_max - len(first.records)
        is_plain = not _has_no_records(first)
        for place in places if is_plain else ():
            if place.batches_size > room or place.end_offset > end:
                break
            if not self._cache.has(ObjectPart(key, remote, place)):
                break
            block = self._cache.block(key, remote, place)
            if not isinstance(block, Block) or block.empty:
                break
            reads.append(RemoteRead(block.batches, place.end_offset, block.aborted))
            room -= place.batches_size
        if len(reads) == 1:
            return first
        aborted = dict.fromkeys(transaction for read in reads for transaction in read.aborted)
        return RemoteRead(b"".join(read.records for read in reads), reads[-1].end_offset, list(aborted))

    def _without_records(self, partition: LocalPartition, outcome: Wait | ErrorCode) -> ErrorCode | None:
        if isinstance(outcome, ErrorCode):
            return outcome
        if (partition, outcome) not in self._awaited:
            self._awaited.add((partition, outcome))
            outcome.then(partial(self._on_loaded, partition, outcome))
        return None

    def _on_loaded(self, partition: LocalPartition, wait: Wait) -> None:
        self._awaited.discard((partition, wait))
        self._replicas.note_change(partition, INVALIDATED)

    def _read_ahead(self, partition: LocalPartition, offset: int, streak: int) -> None:
        room = min(_READ_AHEAD_FACTOR * streak, _READ_AHEAD_BYTES_MAX)
        sizes = self._load_from(partition, offset)
        for _ in range(_READ_AHEAD_PARTS_MAX):
            if room <= 0:
                return
            room -= next(sizes, room)

    def _load_from(self, partition: LocalPartition, offset: int) -> Iterator[int]:
        """Begin to load the blocks from `offset` up to the local log, one with each step, and yield their sizes."""
        key = partition.topic_id, partition.index
        for remote in self._replicas.tier_of(partition).stored.following(offset):
            if max(offset, remote.base_offset) >= partition.log.offsets.log_start:
                return
            trailer = self._cache.read_ahead(ObjectPart(key, remote))
            if not isinstance(trailer, tuple):
                yield remote.size  # its blocks follow with a later read
                continue
            for place in trailer[bisect_right(trailer, offset, key=attrgetter("end_offset")) :]:
                self._cache.read_ahead(ObjectPart(key, remote, place))
                yield place.size


def _cut(block: Block, offset: int, bytes_max: int, end_offset: int, min_one_batch: bool) -> RemoteRead:
    """Take a consumer's batches from a block. As in a local read, an empty one is returned only if it is alone."""
    first = block.number_of(offset)
    start = block.positions[first]
    fitting = bisect_right(block.positions, start + bytes_max) - 1
    if min_one_batch:
        fitting = max(fitting, first + 1)
    stop = min(fitting, block.number_of(end_offset))
    if stop <= first:
        return RemoteRead(b"", offset, [])
    records: Buffer = block.batches[start : block.positions[stop]]
    if empty := [at - start for at in block.empty if start <= at < block.positions[stop]]:
        records = without_empty(records, empty)
    end = block.ends[stop - 1]
    return RemoteRead(records, end, block.aborted_between(offset, end))


def _has_no_records(read: RemoteRead) -> bool:
    return len(read.records) <= HEADER_SIZE
