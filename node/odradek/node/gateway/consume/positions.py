"""Finds the offset at which a Consume stream starts to read each partition.

An offset that the reset policy chooses is committed before the stream announces it or delivers a record. Otherwise
the group's next stream would choose again, and skip what this one has delivered. Kafka's consumer leaves that to its
next automatic commit.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Iterable, Mapping, Sequence
from typing import Any, Final

from odradek.common.slices import Steps, collect, run
from odradek.node.calls.consuming import REQUEST_TIMEOUT_S, RETRY_PAUSE_S, ConsumeError
from odradek.node.calls.partition_requests import PARTITIONS_MAX, ListedOffset, limit_searches, list_offsets
from odradek.node.controller.controller import Controller
from odradek.node.gateway.consume.commits import Committer
from odradek.node.gateway.consume.new_partitions import AddedPartitions
from odradek.node.gateway.consume.progress import ConsumeProgress
from odradek.node.gateway.consume.subscription import (
    UNKNOWN_POSITION,
    SeekPosition,
    Subscription,
    TopicPartition,
)
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import Router, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from odradek.proto.kafka.messages.offsets import OffsetFetchRequest, OffsetFetchResponse
from odradek.proto.kafka.timestamps import EARLIEST, LATEST

ELECTION_WAIT_S: Final = 15.0
"""How long to wait for a leader or coordinator. Then the stream ends, and its client tries another node."""
_WITH_TOPIC_IDS: Final = 10
_OUTDATED: Final = (
    ErrorCode.REBALANCE_IN_PROGRESS,
    ErrorCode.ILLEGAL_GENERATION,
    ErrorCode.UNKNOWN_MEMBER_ID,
    ErrorCode.FENCED_INSTANCE_ID,
)
"""A member whose commit gets one of these errors is about to rejoin its group, or to fail."""

log = logging.getLogger(__name__)


class PositionFinder:
    """Finds a partition's start offset: the one the client gave, else the committed one, else by the reset policy."""

    def __init__(
        self,
        router: Router,
        controller: Controller,
        context: RequestContext,
        subscription: Subscription,
        commits: Committer,
        new_partitions: AddedPartitions,
    ) -> None:
        self._commits = commits
        self._new_partitions = new_partitions
        self._router = router
        self._controller = controller
        self._context = context
        self._subscription = subscription
        self._is_any_missing = False

    async def find(self, fresh: Sequence[ConsumeProgress]) -> None:
        """Set the positions of newly assigned partitions. Any whose leader is unavailable are retried later."""
        for first in range(0, len(fresh), PARTITIONS_MAX):
            await self._find_few(fresh[first : first + PARTITIONS_MAX])
        await self.find_missing(fresh)
        self._is_any_missing = True  # a retained partition may lack a position too

    async def _find_few(self, fresh: Sequence[ConsumeProgress]) -> None:
        starts = ((one, self._subscription.assigned.get(one.key)) for one in fresh)
        given = {one.key: at for one, at in starts if at is not None and at.topic_id in (b"", one.topic_id)}
        committed = await self._committed([one for one in fresh if one.key not in given])
        offsets = await self.look_up(given)

        def apply() -> Steps[None]:
            for one in fresh:
                if one.key in offsets:
                    one.position = one.start = offsets[one.key]
                elif one.key in committed:
                    one.position = one.start = one.committed = committed[one.key]
                else:
                    self.reset(one, f"partition {one.index} of topic {one.topic} has no committed offset")
                yield

        await run(apply())

    async def find_missing(self, partitions: Iterable[ConsumeProgress]) -> list[ConsumeProgress]:
        """Apply `offset_reset` to the partitions without a position, and return those that got one.

        Each step is tried once, so that a partition without a leader does not hold up the others.
        """
        if self._subscription.offset_reset is None or not self._is_any_missing:
            return []
        missing = [
            one for one in await run(collect(one if one.position < 0 else None for one in partitions)) if one
        ]
        now_s = after(0)
        due = [one for one in missing if one.retry_at_s <= now_s]
        await self._choose([one for one in due if one.chosen == UNKNOWN_POSITION])
        positioned: list[ConsumeProgress] = []
        for first in range(0, len(due), PARTITIONS_MAX):
            positioned += await self._start_few(due[first : first + PARTITIONS_MAX])
        self._is_any_missing = len(positioned) < len(missing)
        return positioned

    async def _choose(self, partitions: Sequence[ConsumeProgress]) -> None:
        found = await self._list_offsets((one.key, self._edge_for(one)) for one in partitions)
        if self._subscription.offset_reset == LATEST:
            past_end = (one for one in partitions if 0 <= found[one.key].offset <= one.out_of_range)
            found |= await self._list_offsets((one.key, LATEST) for one in past_end)

        def apply() -> Steps[None]:
            for one in partitions:
                if not _must_retry(listed := found.pop(one.key)):
                    one.choose(listed.offset)
                yield

        await run(apply())

    def _edge_for(self, one: ConsumeProgress) -> int:
        """Return EARLIEST or LATEST. A partition that is younger than the stream or its group has only new records.

        So has one that has deleted the stream's position. Its start also shows whether that is past the end instead."""
        if self._subscription.offset_reset == EARLIEST or one.out_of_range != UNKNOWN_POSITION:
            return EARLIEST
        if self._subscription.assigned:
            return LATEST
        return EARLIEST if self._new_partitions.is_new(one.topic_id, one.index) else LATEST

    async def _start_few(self, partitions: Sequence[ConsumeProgress]) -> list[ConsumeProgress]:
        """Move to the chosen offsets, once the group has those that it needs. Returns the partitions that moved."""
        waiting = await self._store([one for one in partitions if self._may_need_storing(one)])

        def apply() -> Steps[list[ConsumeProgress]]:
            positioned = []
            for one in partitions:
                if one.chosen == UNKNOWN_POSITION or one.key in waiting:
                    one.retry_at_s = after(RETRY_PAUSE_S)
                else:
                    one.position = one.start = one.chosen
                    positioned.append(one)
                    if one.out_of_range != UNKNOWN_POSITION:
                        self._log_reset(one)
                yield
            return positioned

        return await run(apply())

    def _may_need_storing(self, one: ConsumeProgress) -> bool:
        """Whether the group's next stream might begin after the chosen offset.

        With EARLIEST, that happens only if the committed offset is past the end, and the partition grows to it."""
        if not self._subscription.group_id or one.chosen == UNKNOWN_POSITION:
            return False
        return self._subscription.offset_reset == LATEST or one.chosen < one.out_of_range

    async def _store(self, partitions: Sequence[ConsumeProgress]) -> set[TopicPartition]:
        """Commit the chosen offsets where the group has no valid one. Returns the partitions to try again.

        A valid offset stays: the records after it may be unprocessed, or another reader has just committed it."""
        if not partitions:
            return set()
        committed = await self._committed(partitions)
        starts = await self._list_offsets((key, EARLIEST) for key in committed)
        ends = await self._list_offsets((key, LATEST) for key in committed)
        waiting = {key for key in committed if _must_retry(starts[key]) or _must_retry(ends[key])}

        def is_valid(one: ConsumeProgress) -> bool:
            offset = committed.get(one.key)
            if offset is None or offset == one.out_of_range:
                return False
            return starts[one.key].offset <= offset <= ends[one.key].offset

        lacking = []
        for one in partitions:
            if one.key in waiting:
                continue
            if not is_valid(one):
                lacking.append(one)
            elif one.out_of_range == UNKNOWN_POSITION:  # the group has got its first offset meanwhile
                one.committed = committed[one.key]
                one.choose(one.committed)
        errors = await self._commits.store_chosen(lacking) if lacking else []
        refusals = set()
        for one, error in zip(lacking, errors, strict=True):
            if error.retriable or (error in _OUTDATED and not self._subscription.assigned):
                waiting.add(one.key)
            elif error is not ErrorCode.NONE:
                refusals.add(error.name)
        if refusals:  # such a stream cannot commit at all, and may not want to
            log.warning(
                "group %s does not store where a stream starts to read: %s",
                self._subscription.group_id,
                ", ".join(sorted(refusals)),
            )
        return waiting

    def _log_reset(self, one: ConsumeProgress) -> None:
        group_id = self._subscription.group_id
        log.warning(
            "partition %d of topic %s has no offset %d: %s %s to offset %d",
            one.index,
            one.topic,
            one.out_of_range,
            f"group {group_id}" if group_id else "a stream without a group",
            "skips" if one.chosen > one.out_of_range else "goes back",
            one.chosen,
        )

    def reset(self, one: ConsumeProgress, message: str) -> None:
        """Clear a position so that the offset reset policy applies. Raises OFFSET_OUT_OF_RANGE if that is NONE."""
        if self._subscription.offset_reset is None:
            raise ConsumeError(ErrorCode.OFFSET_OUT_OF_RANGE, f"{message}, and the offset reset is NONE")
        out_of_range = one.position
        one.seek(UNKNOWN_POSITION)
        one.out_of_range = out_of_range
        self._is_any_missing = True

    async def look_up(self, positions: Mapping[TopicPartition, SeekPosition]) -> dict[TopicPartition, int]:
        """Resolve up to PARTITIONS_MAX positions to offsets. Raises ConsumeError."""
        offsets = {key: at.offset for key, at in positions.items()}
        wanted = {key: at.timestamp for key, at in positions.items() if at.offset < 0}
        deadline = after(ELECTION_WAIT_S)
        while wanted:
            found = await self._list_offsets(wanted.items())
            for key, listed in found.items():
                if _must_retry(listed):
                    if after(0) > deadline:
                        part = "storage" if listed.error_code == ErrorCode.KAFKA_STORAGE_ERROR else "leader"
                        message = f"the {part} of partition {key[1]} of topic {key[0]} does not answer"
                        raise ConsumeError(ErrorCode(listed.error_code), message)
                elif listed.offset < 0:  # no record is that new
                    wanted[key] = LATEST
                else:
                    offsets[key] = listed.offset
                    del wanted[key]
            if any(listed.error_code for listed in found.values()):
                await asyncio.sleep(RETRY_PAUSE_S)
        return offsets

    async def _list_offsets(
        self, timestamps: Iterable[tuple[TopicPartition, int]]
    ) -> dict[TopicPartition, ListedOffset]:
        def ask(_leader: int, request: ListOffsetsRequest) -> Awaitable[ListOffsetsResponse]:
            deadline_s = after(REQUEST_TIMEOUT_S)
            limit_searches(request, deadline_s)
            # Without the leader's id, so that the attempt ends when a frozen leader is replaced.
            return self._router.attempt(self._context, request, deadline_s)

        return await list_offsets(ask, self._controller.image, timestamps, self._subscription.isolation_level)

    async def _committed(self, asked: Sequence[ConsumeProgress]) -> dict[TopicPartition, int]:
        """Return the group's offsets. By name, a coordinator that is behind would give those of a deleted topic."""
        group_id, by_id = self._subscription.group_id, all(one.topic_id for one in asked)
        topics: dict[str, OffsetFetchRequest.OffsetFetchRequestTopics] = {}
        for one in asked:
            if one.topic not in topics:
                named: Any = {"topic_id": one.topic_id} if by_id else {"name": one.topic}
                topics[one.topic] = OffsetFetchRequest.OffsetFetchRequestTopics(**named, partition_indexes=[])
            topics[one.topic].partition_indexes.append(one.index)
        if not topics or not group_id:
            return {}
        group = OffsetFetchRequest.OffsetFetchRequestGroup(group_id=group_id, topics=list(topics.values()))
        request = OffsetFetchRequest(groups=[group], require_stable=True)
        names = {one.topic_id: name for name, one in topics.items()}
        deadline = after(ELECTION_WAIT_S)
        while True:  # this ends, because the coordinator ends an open transaction within its timeout
            response: OffsetFetchResponse = await self._router.send(
                self._context, request, after(ELECTION_WAIT_S), version=_WITH_TOPIC_IDS if by_id else None
            )
            errors = {
                one.error_code
                for topic in response.groups[0].topics
                if not by_id or topic.topic_id in self._controller.image.topics_by_id
                for one in topic.partitions
            }
            if ErrorCode.UNSTABLE_OFFSET_COMMIT in errors:
                await self._commits.on_unstable()
            elif ErrorCode.UNKNOWN_TOPIC_ID not in errors:
                break
            elif after(0) > deadline:
                message = f"this node and the coordinator of group {group_id} know different topics"
                raise ConsumeError(ErrorCode.COORDINATOR_NOT_AVAILABLE, message)
            await asyncio.sleep(RETRY_PAUSE_S)
        error = ErrorCode(response.groups[0].error_code)
        if error.retriable:
            message = f"the coordinator of group {group_id} does not answer"
            raise ConsumeError(ErrorCode.COORDINATOR_NOT_AVAILABLE, message)
        if error is not ErrorCode.NONE:
            raise ConsumeError(error)
        return {
            (names[topic.topic_id] if by_id else topic.name, one.partition_index): one.committed_offset
            for topic in response.groups[0].topics
            for one in topic.partitions
            if one.committed_offset >= 0
        }


def _must_retry(listed: ListedOffset) -> bool:
    """Whether a ListOffsets result has a retriable error. Raises ConsumeError for any other error."""
    if listed.error_code and not ErrorCode(listed.error_code).retriable:
        raise ConsumeError(ErrorCode(listed.error_code))
    return bool(listed.error_code)
