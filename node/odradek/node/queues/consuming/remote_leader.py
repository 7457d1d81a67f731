"""Reaches a leader on another node, with ShareFetch and ShareAcknowledge in the name of the member's client."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Coroutine, Iterable
from functools import partial
from typing import Any, Final, TypeVar

from odradek.common.slices import Steps, run_if_long
from odradek.node.gateway.consume.subscription import REQUEST_TIMEOUT_S
from odradek.node.queues.consuming.held import PartitionId
from odradek.node.queues.consuming.leader import (
    Acquired,
    AcquiredPart,
    AcquiredRange,
    Demand,
    Result,
    Settled,
)
from odradek.node.queues.consuming.membership import ShareMember
from odradek.node.queues.leader.sessions import CLOSING
from odradek.node.queues.state.acknowledgements import KAFKA_TYPES, KEEPING, Acknowledgement
from odradek.node.requests.router import NoAnswerError
from odradek.node.runtime.deferred import Deferred
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.share import (
    ShareAcknowledgeRequest,
    ShareAcknowledgeResponse,
    ShareFetchRequest,
    ShareFetchResponse,
)

T = TypeVar("T")

_ANY_EPOCH: Final = 1
"""An unordered request may have any session epoch above 0."""
_RECORD_LIMIT: Final = 1
"""The acquire mode in which a leader locks no more than `MaxRecords`."""
_UNPAUSED_STEPS: Final = 32


class RemoteLeader:
    """A `Leader` that sends each call once, as one request."""

    __slots__ = ("_member", "_node_id")

    def __init__(self, member: ShareMember, node_id: int) -> None:
        self._member = member
        self._node_id = node_id

    def acquire(self, demand: Demand) -> Deferred[Acquired]:
        return _start(self._acquire(demand))

    def settle(self, acknowledgements: dict[PartitionId, list[Acknowledgement]]) -> Deferred[Settled]:
        return _start(self._settle(acknowledgements))

    def open(self) -> Deferred[Result]:
        return _start(self._set_session(_ANY_EPOCH))

    def close(self) -> Deferred[Result]:
        return _start(self._set_session(CLOSING))

    async def _acquire(self, demand: Demand) -> Acquired:
        request = ShareFetchRequest(
            share_session_epoch=_ANY_EPOCH,
            caution=demand.caution,
            max_wait_ms=demand.wait_ms,
            min_bytes=1,
            max_bytes=demand.max_bytes,
            max_records=demand.most,
            batch_size=demand.most,
            share_acquire_mode=_RECORD_LIMIT,
            topics=_fetch_topics(demand.partitions),
        )
        timeout_s = demand.wait_ms / 1000 + REQUEST_TIMEOUT_S
        try:
            return _acquired_of(await self._member.ask(self._node_id, request, timeout_s))
        except NoAnswerError as failure:
            return Acquired(result=Result(failure.error, str(failure)))

    async def _settle(self, acknowledgements: dict[PartitionId, list[Acknowledgement]]) -> Settled:
        request = await run_if_long(_acknowledge_request(acknowledgements), _UNPAUSED_STEPS)
        response = await self._acknowledge(request)
        overall = Result(
            ErrorCode(response.error_code or ErrorCode.REQUEST_TIMED_OUT), response.error_message
        )
        results = dict.fromkeys(acknowledgements, overall)
        for topic in response.responses:
            for one in topic.partitions:
                results[topic.topic_id, one.partition_index] = Result(
                    ErrorCode(one.error_code), one.error_message
                )
        return Settled(results, response.acquisition_lock_timeout_ms)

    async def _set_session(self, epoch: int) -> Result:
        response = await self._acknowledge(ShareAcknowledgeRequest(share_session_epoch=epoch))
        return Result(ErrorCode(response.error_code), response.error_message)

    async def _acknowledge(self, request: ShareAcknowledgeRequest) -> ShareAcknowledgeResponse:
        try:
            response: ShareAcknowledgeResponse = await self._member.ask(self._node_id, request)
        except NoAnswerError as failure:
            return ShareAcknowledgeResponse(error_code=failure.error, error_message=str(failure))
        return response


def _start(work: Coroutine[Any, Any, T]) -> Deferred[T]:
    task = asyncio.create_task(work)
    answer: Deferred[T] = Deferred(partial(_cancel, task))
    task.add_done_callback(partial(_resolve, answer))
    return answer


def _cancel(task: asyncio.Task[T]) -> None:
    task.cancel()


def _resolve(answer: Deferred[T], task: asyncio.Task[T]) -> None:
    if not task.cancelled():
        answer.resolve(task.result())


def _fetch_topics(partitions: Iterable[PartitionId]) -> list[ShareFetchRequest.FetchTopic]:
    topics: dict[bytes, list[ShareFetchRequest.FetchPartition]] = defaultdict(list)
    for topic_id, index in partitions:
        topics[topic_id].append(ShareFetchRequest.FetchPartition(partition_index=index))
    return [ShareFetchRequest.FetchTopic(topic_id=key, partitions=each) for key, each in topics.items()]


def _acquired_of(response: ShareFetchResponse) -> Acquired:
    acquired = Acquired(lock_ms=response.acquisition_lock_timeout_ms)
    if response.error_code:
        acquired.fail(ErrorCode(response.error_code), response.error_message)
    for topic in response.responses:
        for one in topic.partitions:
            acquired.has_ready |= one.has_records
            if one.error_code:
                acquired.fail(ErrorCode(one.error_code), one.error_message)
            if one.acquired_records:
                acquired.parts.append(_part_of(topic.topic_id, one))
    return acquired


def _part_of(topic_id: bytes, fetched: ShareFetchResponse.PartitionData) -> AcquiredPart:
    return AcquiredPart(
        partition=(topic_id, fetched.partition_index),
        records=fetched.records or b"",
        ranges=[
            AcquiredRange(one.first_offset, one.last_offset + 1, one.delivery_count)
            for one in fetched.acquired_records
        ],
        lock_epoch=fetched.lock_epoch,
        risk=fetched.risk,
        unsure_end=fetched.unsure_end,
    )


def _acknowledge_request(
    acknowledgements: dict[PartitionId, list[Acknowledgement]],
) -> Steps[ShareAcknowledgeRequest]:
    request = ShareAcknowledgeRequest(share_session_epoch=_ANY_EPOCH)
    topics: dict[bytes, list[ShareAcknowledgeRequest.AcknowledgePartition]] = defaultdict(list)
    for (topic_id, index), of_partition in acknowledgements.items():
        request.is_renew_ack = of_partition[0].kind in KEEPING
        partition = request.AcknowledgePartition(partition_index=index)
        topics[topic_id].append(partition)
        for one in of_partition:
            partition.acknowledgement_batches.append(_batch_of(one))
            yield
    request.topics = [request.AcknowledgeTopic(topic_id=key, partitions=each) for key, each in topics.items()]
    return request


def _batch_of(one: Acknowledgement) -> ShareAcknowledgeRequest.AcknowledgementBatch:
    return ShareAcknowledgeRequest.AcknowledgementBatch(
        first_offset=one.first,
        last_offset=one.end - 1,
        acknowledge_types=[int(KAFKA_TYPES.get(one.kind, one.kind))],
        own_type=int(one.kind) if one.kind in KAFKA_TYPES else 0,
        delay_ms=one.delay_ms,
        reason=one.reason,
        claimed_count=one.claimed_count,
        claimed_epoch=one.claimed_epoch,
        rank=one.rank,
    )
