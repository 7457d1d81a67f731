"""Copies records as a consumer with `read_uncommitted` would read them, up to the high watermark.

The copy's log end offset says where to go on. The source truncates a log only at an election or a restart. So at its
own start and after each of these, the copier fetches the last batch again, and compares it with the copy's. A
topic without an id may have been made again at any time, so there it does that in each pass that has new records.
"""

from __future__ import annotations

import time
from collections import deque
from functools import partial
from typing import Final

from odradek.client.filling.batches import Renumbering, aborts
from odradek.client.filling.calls import Calls, for_each
from odradek.client.filling.partition import open_transactions
from odradek.client.filling.topics import trim
from odradek.common.clock import wall_ms
from odradek.migrate.kafka.source import KafkaSource, Key, SourceRefusalError, TryAgainError, check
from odradek.migrate.metadata.topics import MovingTopics
from odradek.migrate.problems import Problem
from odradek.migrate.records.batches import (
    Batch,
    CopyError,
    abort_at_next_markers,
    first_hole,
    renumbering_from,
    split,
    translated,
)
from odradek.migrate.records.comparing import (
    PartitionCopy,
    require_same_last_batch,
    source_headers,
    truncated,
)
from odradek.migrate.records.tombstones import TombstoneWatch, is_late, missed
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.fetch import FetchResponse
from odradek.proto.kafka.timestamps import EARLIEST, LATEST

_FETCH_BYTES: Final = 2 * 1024 * 1024
_FETCH_PARTITIONS: Final = 100
_FETCHES_PER_LEADER: Final = 4
_EMPTY_FETCHES: Final = 4


class RecordCopier:
    """Copies the partitions of the moving topics."""

    def __init__(self, source: KafkaSource, target: Calls, topics: MovingTopics) -> None:
        self._source, self._target, self._topics = source, target, topics
        self._tombstones = TombstoneWatch(source, target, topics)
        self._width = _FETCH_PARTITIONS
        """For how many partitions a Fetch asks. Those for which its response has no room cost both sides time."""
        # After a block this large, glibc reuses the buffers of responses instead of asking for new pages.
        bytes(12 * _FETCH_BYTES)
        self.partitions: dict[Key, PartitionCopy] = {}
        self.failures: list[TryAgainError] = []
        """Why some partitions have not advanced since `look`."""
        self.overtaken: set[str] = set()
        """The topics of which the source has deleted records before they were copied."""
        self.copied_bytes = 0

    @property
    def problems(self) -> dict[str, Problem]:
        return {
            name: one.problem.about(f"partition {index}")
            for (name, index), one in self.partitions.items()
            if one.problem
        }

    def has_reached(self, one: PartitionCopy, end: int) -> bool:
        return 0 <= end <= one.position and self._is_compared(one)

    def _is_compared(self, one: PartitionCopy) -> bool:
        return one.position <= one.start or one.compared_leadership == self._source.leadership(one.key)

    async def look(self) -> None:
        """Learn the offsets of the source."""
        topics = self._topics
        listed_ms = wall_ms()
        keys = topics.keys(topics.moving)
        starts, start_errors = await self._source.offsets(keys, EARLIEST)
        ends, end_errors = await self._source.offsets(starts, LATEST)
        errors = start_errors | end_errors
        self.failures = [error for error in errors.values() if isinstance(error, TryAgainError)]
        partitions = {}
        for key in keys:
            if (one := self._resume(key)) is None:
                self.failures.append(TryAgainError(f"the target has no leader for a part of {key[0]}"))
                continue
            partitions[key] = one
            one.start = starts.get(key, 0)
            one.end = ends.get(key, -1)
            if isinstance(errors.get(key), SourceRefusalError):
                one.problem = one.problem or Problem.of(errors[key])
            elif 0 <= one.end < one.position:
                one.problem = Problem.of(truncated(key, one.end))
            elif one.position < one.end and topics.lacks_id(key[0]):
                one.compared_leadership = None
        self.partitions = partitions
        await self._tombstones.begin_pass(partitions, listed_ms)

    def _resume(self, key: Key) -> PartitionCopy | None:
        """Return how far a partition is copied, or None if the target has no leader for it."""
        copy = self._topics.copy_of(key)
        if copy is None:
            return None
        topic_id = self._topics.present[key[0]].topic_id
        one = self.partitions.get(key)
        if not one or (one.topic_id, one.position) != (topic_id, copy.high_watermark):
            return PartitionCopy(key, topic_id, copy.high_watermark)
        if one.problem and one.problem.may_pass:
            one.problem = None
        return one

    async def advance(self, seconds: float, *, is_final: bool) -> None:
        """Copy up to the ends that `look` has found, for about so long."""
        until_s, stopped = time.monotonic() + seconds, self.problems
        usable = [one for key, one in self.partitions.items() if one.end >= 0 and key[0] not in stopped]
        behind = sorted(
            (one for one in usable if not self.has_reached(one, one.end)), key=lambda one: one.copied_s
        )
        led = self._source.by_leader(one.key for one in behind).values()
        queues = [deque(map(self.partitions.__getitem__, keys)) for keys in led]

        async def drain(queue: deque[PartitionCopy]) -> None:
            try:
                while queue and time.monotonic() < until_s:
                    await self._fetch_some(queue)
            except TryAgainError as error:
                self.failures.append(error)

        await for_each(queues * _FETCHES_PER_LEADER, drain)
        starts = {}
        for one in usable:
            name, index = one.key
            if self._topics.present[name].partitions[index].log_start_offset < one.start <= one.position:
                starts[one.key] = one.start
        await trim(self._target, starts)
        self.failures += await self._tombstones.end_pass(is_final)

    async def _fetch_some(self, queue: deque[PartitionCopy]) -> None:
        """Copy one response for the first partitions of a leader's queue, and put those back that are still behind."""
        taken = [queue.popleft() for _ in range(min(self._width, len(queue) // _FETCHES_PER_LEADER + 1))]
        offsets = {one.key: max(one.start, one.position - (not self._is_compared(one))) for one in taken}
        leaderships = {key: self._source.leadership(key) for key in offsets}
        answers = await self._source.fetch(
            offsets, _FETCH_BYTES, waits=any(one.start < one.end for one in taken)
        )
        size = sum(len(one.records or b"") for one in answers.values())
        served = sum(bool(one.records) for one in answers.values()) if size else len(taken)
        self._width = min(_FETCH_PARTITIONS, 2 + served * 5 // 4)

        async def take(one: PartitionCopy) -> None:
            one.empty_fetches = 0 if size else one.empty_fetches + 1
            try:
                answer = answers[one.key]
                if one.empty_fetches >= _EMPTY_FETCHES and one.start < one.end:
                    # Another partition's read from tiered storage may have taken the room of each response.
                    answer = await self._source.fetch_one(one.key, offsets[one.key], _FETCH_BYTES)
                is_current = leaderships[one.key] == self._source.leadership(one.key)
                if not (is_current and await self._take(one, answer)):
                    queue.appendleft(one)
                    return
                one.compared_leadership, one.copied_s = leaderships[one.key], time.monotonic()
                if not self.has_reached(one, one.end):
                    queue.append(one)
            except TryAgainError as error:
                self.failures.append(error)
            except (CopyError, SourceRefusalError) as error:
                one.problem = Problem.of(error)

        await for_each(taken, take)

    async def _take(self, one: PartitionCopy, answer: FetchResponse.PartitionData) -> bool:
        """Append a partition's part of a response. Returns False if that had no room for it."""
        name, index = one.key
        if answer.error_code == ErrorCode.OFFSET_OUT_OF_RANGE:
            raise TryAgainError(f"the source has just deleted records of {name}/{index}")
        check(answer.error_code, f"the records of {name}/{index}")
        batches = list(split(answer.records))
        if not batches and one.start < one.end:
            if one.empty_fetches < _EMPTY_FETCHES:
                return False
            # Before Kafka 4.0, compaction could leave a hole at the end of a log.
            if self._topics.moving[name].tombstone_ms is None:
                raise TryAgainError(f"the source gives no records of {name}/{index} at {one.position}")
        end = batches[-1][0].last_offset + 1 if batches else one.end
        if batches and batches[0][0].base_offset < one.position:
            await require_same_last_batch(self._target, one.key, batches.pop(0), one.position)
        if end > one.position:
            await self._extend(one, batches, end)
        return True

    async def _extend(self, one: PartitionCopy, batches: list[Batch], end: int) -> None:
        """Append the batches up to `end`, or only those before a hole that needs markers."""
        name = one.key[0]
        markers = []
        log = self._topics.partition(one.key)
        renumbering = self._renumbering(log.restore_id.first_producer_id)
        one.may_have_holes |= sum(header.record_count for header, _ in batches) < end - one.position
        if is_overtaken := 0 < one.position < one.start:
            self.overtaken.add(name)
        hole = first_hole(batches, range(one.position, end))
        if hole and (is_overtaken or is_late(self._topics, name)):
            # The hole may have had the marker of a transaction that is open in the copy, whose producer's next marker
            # would then decide it. But a marker goes only after all its records, so those can be aborted.
            stable = await log.stable_offset()
            unfinished = await open_transactions(log.headers_from, stable, one.position)
            of_source = partial(source_headers, self._source, one.key)
            for kept in await open_transactions(of_source, max(stable, one.start), one.position):
                unfinished.pop(renumbering.new_id(kept), None)
            if unfinished and hole.start > one.position:
                batches, end = [its for its in batches if its[0].base_offset < hole.start], hole.start
            else:
                abort_at_next_markers(unfinished, batches, renumbering)
                if len(markers := aborts(unfinished.values(), one.position)) > len(hole):
                    raise CopyError(missed(name, "the end of a transaction"))
        offsets = range(one.position + len(markers), end)
        copied = [*markers, *translated(batches, offsets, renumbering)]
        await log.append(copied)
        self.copied_bytes += sum(map(len, copied))
        one.position = end

    def _renumbering(self, first_producer_id: int) -> Renumbering:
        target = self._topics.snapshot
        expiration_ms = self._topics.brokers.producer_expiration_ms(target.producer_expiration_ms)
        return renumbering_from(first_producer_id, forgotten_ms=target.time_ms - expiration_ms)
