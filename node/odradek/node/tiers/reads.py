"""Reads the batches below a leader's local log start for a Fetch, and reads ahead for consumers that go on.

A read never waits. If its block is not in memory, the Fetch's `load_plan` may begin the load, and the
partition's fetches are woken at its end.
"""

from __future__ import annotations

import logging
from bisect import bisect_left, bisect_right
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import chain, count, islice
from operator import attrgetter
from typing import Final, NamedTuple

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Wait
from odradek.node.metadata.remote_objects import RemoteObject
from odradek.node.metadata.tiers import TierKey
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.replicas import Replicas
from odradek.node.partition.waiters import INVALIDATED
from odradek.node.tiers.cache import ObjectPart, PartCache
from odradek.node.tiers.load_plan import LoadPlan
from odradek.node.tiers.object_format import AbortedTransaction, Block, BlockPlace, Trailer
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
_STREAKS_MAX: Final = 16_384
_END_OFFSET: Final = attrgetter("end_offset")


class RemoteRead(NamedTuple):
    """Batches for a consumer, the offset after them, and the aborted transactions that overlap them."""

    records: Buffer
    end_offset: int
    aborted: list[AbortedTransaction]


class _Streak(NamedTuple):
    """How many bytes a consumer has read in a row up to the end of a block, and a number that grows with the time."""

    size: int = 0
    turn: int = 0


_NO_STREAK: Final = _Streak()


class RemoteReads:
    """Serves the reads of tiered records on one broker."""

    def __init__(self, replicas: Replicas, cache: PartCache) -> None:
        self._replicas = replicas
        self._cache = cache
        self._awaited: set[tuple[LocalPartition, Wait]] = set()
        self._streaks: OrderedDict[tuple[TierKey, int], _Streak] = OrderedDict()
        """By the offsets at which consumers have finished their latest blocks."""
        self._turns = count(1)
        self._warnings = RateLimitedLog(log)

    def new_plan(self) -> LoadPlan:
        """Return the plan for one pass of a Fetch. It must see all tiered partitions before it begins its loads."""
        return LoadPlan(self._cache, self._wake_after)

    def is_failing(self, partition: LocalPartition) -> bool:
        return self._cache.is_failing((partition.topic_id, partition.index))

    def read(
        self,
        plan: LoadPlan,
        partition: LocalPartition,
        offset: int,
        bytes_max: int,
        end_offset: int,
        min_one_batch: bool,
    ) -> RemoteRead | ErrorCode | None:
        """Read whole batches of one object from `offset` on, below `end_offset`. None if they are not in memory."""
        key = partition.topic_id, partition.index
        remote = next(self._replicas.tier_of(partition).stored.following(offset), None)
        if remote is None or remote.base_offset > offset:
            text = "%s: the records at offset %d are in neither tier"
            self._warnings.warn("gap", text, partition, offset)
            return ErrorCode.CORRUPT_MESSAGE

        trailer = self._cache.known_trailer(key, remote) or ()
        number = bisect_right(trailer, offset, key=_END_OFFSET)
        start = trailer[number - 1].end_offset if number else remote.base_offset
        streak = self._streaks.get((key, start if trailer else offset), _NO_STREAK)
        part = ObjectPart(key, remote, trailer[number] if trailer else None)
        block = self._cache.peek(part)
        if isinstance(block, ErrorCode):
            return block
        if not isinstance(block, Block):
            plan.add(partition, chain([part], self._ahead(partition, part, streak)), streak.turn)
            return None

        read = _cut(block, offset, bytes_max, end_offset, min_one_batch)
        plan.has_records |= bool(read.records)
        if read.end_offset < min(trailer[number].end_offset, partition.log.offsets.log_start):
            if read.records:
                self._cache.on_partly_read(part)
            plan.add(partition, chain([part], self._ahead(partition, part, streak)), streak.turn)
            return read

        if read.end_offset == trailer[number].end_offset:
            read = self._with_next_blocks(key, remote, trailer[number + 1 :], read, bytes_max, end_offset)
        last = bisect_left(trailer, read.end_offset, key=_END_OFFSET)
        turn = self._on_finished(key, remote, start, trailer[number : last + 1])
        plan.add(partition, self._ahead(partition, ObjectPart(key, remote, trailer[last]), streak), turn)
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
            block = self._cache.peek(ObjectPart(key, remote, place))
            if not isinstance(block, Block) or block.empty:
                break
            reads.append(RemoteRead(block.batches, place.end_offset, block.aborted))
            room -= place.batches_size
        if len(reads) == 1:
            return first
        aborted = dict.fromkeys(transaction for read in reads for transaction in read.aborted)
        return RemoteRead(b"".join(read.records for read in reads), reads[-1].end_offset, list(aborted))

    def _on_finished(
        self, key: TierKey, remote: RemoteObject, start: int, places: Sequence[BlockPlace]
    ) -> int:
        """Release the blocks from offset `start` on that a consumer has finished. Returns its turn for the next."""
        size = self._streaks.pop((key, start), _NO_STREAK).size
        for place in places:
            self._cache.release(ObjectPart(key, remote, place))
            size += place.size
        end = key, places[-1].end_offset
        before = self._streaks.pop(end, _NO_STREAK)  # of another consumer, or of a Fetch that is repeated
        streak = self._streaks[end] = _Streak(max(size, before.size), next(self._turns))
        if len(self._streaks) > _STREAKS_MAX:
            self._streaks.popitem(last=False)
        return streak.turn

    def _wake_after(self, partition: LocalPartition, wait: Wait) -> None:
        if (partition, wait) not in self._awaited:
            self._awaited.add((partition, wait))
            wait.then(partial(self._on_loaded, partition, wait))

    def _on_loaded(self, partition: LocalPartition, wait: Wait) -> None:
        self._awaited.discard((partition, wait))
        self._replicas.note_change(partition, INVALIDATED)

    def _ahead(self, partition: LocalPartition, after: ObjectPart, streak: _Streak) -> Iterator[ObjectPart]:
        """Yield the parts after a block that are worth loading before the consumer asks for them."""
        room = min(_READ_AHEAD_FACTOR * streak.size, _READ_AHEAD_BYTES_MAX)
        if after.place is None or not room:
            return
        for part in islice(self._parts_from(partition, after.place.end_offset), _READ_AHEAD_PARTS_MAX):
            yield part
            room -= part.remote.size if part.place is None else part.place.size
            if room <= 0:
                return

    def _parts_from(self, partition: LocalPartition, offset: int) -> Iterator[ObjectPart]:
        """Yield the blocks from `offset` up to the local log. For an object whose blocks are not known, its trailer."""
        key = partition.topic_id, partition.index
        for remote in self._replicas.tier_of(partition).stored.following(offset):
            if max(offset, remote.base_offset) >= partition.log.offsets.log_start:
                return
            trailer = self._cache.known_trailer(key, remote)
            if trailer is None:
                yield ObjectPart(key, remote)
                continue
            for place in trailer[bisect_right(trailer, offset, key=_END_OFFSET) :]:
                yield ObjectPart(key, remote, place)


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
