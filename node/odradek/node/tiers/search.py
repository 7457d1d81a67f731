"""Finds records by time or position in both tiers, as `storage/partition/timestamps` does in the local log.

A search by time narrows by the rows of the metadata, then by one trailer, and reads one block. It goes through the
objects below the local log start, and then through the local log. If that start passes it meanwhile, it goes on with
the objects that have been added. `search_results` remembers what was found in each object.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import takewhile
from typing import Final, TypeVar

from odradek.common.slices import Steps, Wait
from odradek.node.metadata.remote_objects import RemoteObject
from odradek.node.partition.log_search import LogSearch
from odradek.node.partition.partition import LocalPartition
from odradek.node.partition.replicas import Replicas
from odradek.node.tiers.cache import PartCache
from odradek.node.tiers.object_format import Block, BlockPlace, Trailer
from odradek.node.tiers.search_results import SearchResults, UnreadablePartError
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import NO_TIMESTAMP, BatchHeader, InvalidBatchError, Record, record_runs
from odradek.storage.partition import timestamps
from odradek.storage.partition.timestamps import ANY_TIME, SKIPPED_BATCHES_MAX, Found, TimestampOffset

T = TypeVar("T")

_OBJECTS_PER_STEP: Final = 256


class TierSearch(LogSearch):
    """The searches in one partition that this broker leads."""

    def __init__(
        self, partition: LocalPartition, replicas: Replicas, cache: PartCache, results: SearchResults
    ) -> None:
        super().__init__(partition.log)
        self._partition = partition
        self._key = partition.topic_id, partition.index
        self._replicas = replicas
        self._cache = cache
        self._results = results

    def timestamp(self, timestamp: int) -> Steps[Found]:
        """The first record whose timestamp is `timestamp` (ms) or later; None if there is none."""

        def in_object(remote: RemoteObject, start: int) -> Steps[TimestampOffset | None]:
            if remote.max_timestamp < timestamp:
                return None
            search = self._find_timestamp(remote, start, timestamp)
            return (yield from self._results.once((remote.token, "timestamp", start, timestamp), search))

        return self._first_match(
            0,
            in_object,
            lambda start: timestamps.search_timestamp(self._log, timestamp),
        )

    def unread(self, offset: int, end_offset: int) -> Steps[Found]:
        """The first record in [offset, end_offset) that is neither a marker nor aborted; None if there is none."""

        def in_object(remote: RemoteObject, start: int) -> Steps[TimestampOffset | None]:
            return self._results.once((remote.token, "unread", start), self._find_unread(remote, start))

        return self._first_match(
            offset,
            in_object,
            lambda start: timestamps.search_unread(self._log, start, end_offset),
        )

    def batch(self, offset: int, *, is_largest: bool) -> Steps[Found]:
        """The first or the largest timestamp of the batch that holds `offset`."""

        def in_object(remote: RemoteObject, start: int) -> Steps[TimestampOffset]:
            search = self._find_batch(remote, start, is_largest)
            return self._results.once((remote.token, "batch", start, is_largest), search)

        return self._first_match(
            offset,
            in_object,
            lambda start: timestamps.search_batch(self._log, start, is_largest=is_largest),
        )

    def newest(self, end_offset: int) -> Steps[Found]:
        """The first record with the largest timestamp before `end_offset`; None if there is no record."""
        local = yield from timestamps.search_newest(self._log, end_offset)
        if isinstance(local, ErrorCode):
            return local
        # This comes second, so that it includes the objects whose segments were deleted during the local search.
        try:
            largest = yield from self._largest_remote(NO_TIMESTAMP if local is None else local.timestamp)
        except UnreadablePartError as unreadable:
            return unreadable.error
        return local if largest == NO_TIMESTAMP else (yield from self.timestamp(largest))

    def _first_match(
        self,
        offset: int,
        in_object: Callable[[RemoteObject, int], Steps[TimestampOffset | None]],
        in_log: Callable[[int], Steps[Found]],
    ) -> Steps[Found]:
        """Search from `offset` on, with one function for each tier. Both get the offset at which to begin."""
        start = max(offset, self._replicas.first_offset(self._partition))
        while True:
            local_start = self._log.log_start_offset
            for count, remote in enumerate(self._objects(start, local_start), 1):
                try:
                    found = yield from in_object(remote, max(start, remote.base_offset))
                except UnreadablePartError as unreadable:
                    return unreadable.error
                if found is not None:
                    return found
                if not count % _OBJECTS_PER_STEP:
                    yield
            start = max(start, local_start)
            local = yield from in_log(start)
            if self._log.log_start_offset <= start:
                return local

    def _objects(self, start: int, end: int) -> Iterator[RemoteObject]:
        """Return the stored objects that overlap [start, end)."""
        following = self._replicas.tier_of(self._partition).stored.following(start)
        return takewhile(lambda remote: max(start, remote.base_offset) < end, following)

    # -- in one object

    def _find_timestamp(
        self, remote: RemoteObject, start: int, timestamp: int
    ) -> Steps[TimestampOffset | None]:
        for place in (yield from self._places(remote, start)):
            if place.max_timestamp < timestamp:
                continue
            block = yield from self._block(remote, place)
            for header, batch in block.following(start):
                if header.max_timestamp >= timestamp:
                    found = yield from _find_record(header, batch, start, timestamp)
                    if found is not None:
                        return found
                yield
        return None

    def _find_unread(self, remote: RemoteObject, start: int) -> Steps[TimestampOffset | None]:
        skipped = 0
        for place in (yield from self._places(remote, start)):
            block = yield from self._block(remote, place)
            for header, batch in block.following(start):
                if skipped == SKIPPED_BATCHES_MAX:
                    return TimestampOffset(NO_TIMESTAMP, header.base_offset, header.partition_leader_epoch)
                if not header.is_control and not _is_aborted(block, header):
                    found = yield from _find_record(header, batch, start, ANY_TIME)
                    if found is not None:
                        return found
                skipped += 1
                yield
        return None

    def _find_batch(self, remote: RemoteObject, offset: int, is_largest: bool) -> Steps[TimestampOffset]:
        places = yield from self._places(remote, offset)
        block = yield from self._block(remote, places[0])
        header, _ = next(block.following(offset))
        timestamp = timestamps.timestamp_of(header, is_largest=is_largest)
        return TimestampOffset(timestamp, offset, header.partition_leader_epoch)

    def _largest_remote(self, at_least: int) -> Steps[int]:
        """Return the largest timestamp below the local log start if it is `at_least` or more, or else NO_TIMESTAMP."""
        start = self._replicas.first_offset(self._partition)
        largest = NO_TIMESTAMP
        for count, remote in enumerate(self._objects(start, self._log.log_start_offset), 1):
            if remote.base_offset >= start:
                largest = max(largest, remote.max_timestamp)
            elif remote.max_timestamp >= at_least:
                search = self._largest_from(remote, start)
                largest = yield from self._results.once((remote.token, "largest", start), search)
            if not count % _OBJECTS_PER_STEP:
                yield
        return largest if largest >= at_least else NO_TIMESTAMP

    def _largest_from(self, remote: RemoteObject, start: int) -> Steps[int]:
        """Return the largest timestamp of an object whose records below `start` are deleted."""
        first, *others = yield from self._places(remote, start)
        largest = max((place.max_timestamp for place in others), default=NO_TIMESTAMP)
        block = yield from self._block(remote, first)
        for header, batch in block.following(start):
            if header.base_offset < start:
                for run in _records(header, batch):
                    largest = max([largest, *(one.timestamp for one in run if one.offset >= start)])
                    yield
            elif header.record_count:
                largest = max(largest, header.max_timestamp)
            yield
        return largest

    # -- loading

    def _places(self, remote: RemoteObject, start: int) -> Steps[list[BlockPlace]]:
        """Return the places of an object's blocks that end after `start`."""
        trailer: Trailer = yield from _loaded(lambda: self._cache.trailer(self._key, remote))
        return [place for place in trailer if place.end_offset > start]

    def _block(self, remote: RemoteObject, place: BlockPlace) -> Steps[Block]:
        return _loaded(lambda: self._cache.block(self._key, remote, place))


def _loaded(ask: Callable[[], T | ErrorCode | Wait]) -> Steps[T]:
    while isinstance(found := ask(), Wait):
        yield found
    if isinstance(found, ErrorCode):
        raise UnreadablePartError(found)
    return found


def _is_aborted(block: Block, header: BatchHeader) -> bool:
    if not header.is_transactional:
        return False
    aborted = block.aborted_between(header.base_offset, header.last_offset + 1)
    return any(transaction.producer_id == header.producer_id for transaction in aborted)


def _find_record(
    header: BatchHeader, batch: memoryview, start: int, timestamp: int
) -> Steps[TimestampOffset | None]:
    for run in _records(header, batch):
        for record in run:
            if record.timestamp >= timestamp and record.offset >= start:
                return TimestampOffset(record.timestamp, record.offset, header.partition_leader_epoch)
        yield
    return None


def _records(header: BatchHeader, batch: memoryview) -> Iterator[list[Record]]:
    """Yield a batch's records in short lists. Only offsets and timestamps are valid."""
    if header.record_count == 1 and not header.last_offset_delta:
        yield [Record(header.base_offset, header.max_timestamp, None, None)]
        return
    try:
        yield from record_runs(batch)
    except InvalidBatchError:
        raise UnreadablePartError(ErrorCode.CORRUPT_MESSAGE) from None
