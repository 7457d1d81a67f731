"""Handles ListOffsets, OffsetForLeaderEpoch, DeleteRecords and DescribeProducers at the partition leader."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter, defaultdict
from collections.abc import Awaitable
from functools import partial
from hashlib import sha256
from typing import Final, NamedTuple

from odradek.common.slices import Steps, collect, later, release, run
from odradek.node.metadata import guards
from odradek.node.metadata.topic_names import CONSUMER_OFFSETS
from odradek.node.node import Node
from odradek.node.partition.log_search import LogSearch
from odradek.node.partition.partition import LocalPartition
from odradek.node.requests.context import RequestContext
from odradek.node.runtime.deferred import Deferred
from odradek.proto.kafka.error_responses import error_response_steps
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.list_offsets import (
    ListOffsetsRequest,
    ListOffsetsResponse,
    OffsetForLeaderEpochRequest,
    OffsetForLeaderEpochResponse,
)
from odradek.proto.kafka.messages.topics import DeleteRecordsRequest, DeleteRecordsResponse
from odradek.proto.kafka.messages.transactions import DescribeProducersRequest, DescribeProducersResponse
from odradek.storage.partition.fetch_reads import producers_at_start
from odradek.storage.partition.timestamps import Found

_CONSUMER, _DEBUGGER = -1, -2
"""Special values of a request's replica id. A debugging client may ask any replica, not only the leader."""
_LATEST, _EARLIEST, _MAX_TIMESTAMP, _EARLIEST_LOCAL, _LATEST_TIERED, _PENDING_UPLOAD = range(-1, -7, -1)
_FIRST_VERSION: Final = {_MAX_TIMESTAMP: 7, _EARLIEST_LOCAL: 8, _LATEST_TIERED: 9, _PENDING_UPLOAD: 11}
_READ_COMMITTED: Final = 1
_NEVER_TRUNCATED: Final = 2**63 - 1
_REMOTE_SEARCH_S: Final = 10.0
"""How long a request waits for tiered storage at most. Partitions without a result by then get KAFKA_STORAGE_ERROR.

Kafka says REQUEST_TIMED_OUT (KIP-1075). librdkafka repeats a search after that, but then succeeds with the offset -1 of
its first attempt, which stands for the end of the partition."""
_Listed = ListOffsetsResponse.ListOffsetsPartitionResponse


def list_offsets(
    node: Node, context: RequestContext, request: ListOffsetsRequest, version: int
) -> Steps[ListOffsetsResponse | Awaitable[ListOffsetsResponse]]:
    counts: defaultdict[str, Counter[int]] = defaultdict(Counter)
    for topic in request.topics:
        for at in topic.partitions:
            counts[topic.name][at.partition_index] += 1
            yield
    response = ListOffsetsResponse()
    in_view: list[tuple[_Listed, int]] = []
    searches: list[_TieredLookup] = []
    for topic in request.topics:
        response.topics.append(response.ListOffsetsTopicResponse(name=topic.name))
        is_tiered = node.tiers is not None and node.image.is_tiered(topic.name)
        for at in topic.partitions:
            if counts[topic.name][at.partition_index] > 1:
                listed = _Listed(error_code=ErrorCode.INVALID_REQUEST)
            elif at.timestamp < _PENDING_UPLOAD or version < _FIRST_VERSION.get(at.timestamp, 0):
                listed = _Listed(error_code=ErrorCode.UNSUPPORTED_VERSION)
            elif _is_in_view(node, topic.name, at.partition_index) and (
                at.timestamp >= 0 or at.timestamp in (_LATEST, _MAX_TIMESTAMP)
            ):
                in_view.append((listed := _Listed(), at.timestamp))
            elif is_tiered and _is_search(at):
                listed = _Listed(error_code=ErrorCode.KAFKA_STORAGE_ERROR)
                results = response.topics[-1].partitions
                searches.append(
                    _TieredLookup(results, len(results), _list_offset(node, context, request, topic.name, at))
                )
            else:
                listed = yield from _list_offset(node, context, request, topic.name, at)
            listed.partition_index = at.partition_index
            response.topics[-1].partitions.append(listed)
            yield
        yield
    if not (in_view or searches):
        return response
    wait_s = min(request.timeout_ms / 1000, _REMOTE_SEARCH_S) if request.timeout_ms > 0 else _REMOTE_SEARCH_S
    return _completed(node, response, in_view, searches, wait_s)


class _TieredLookup(NamedTuple):
    """The search in a tiered partition, whose result replaces the error at a position of the response."""

    results: list[_Listed]
    position: int
    steps: Steps[_Listed]


def _is_search(at: ListOffsetsRequest.ListOffsetsPartition) -> bool:
    return at.timestamp >= 0 or at.timestamp == _MAX_TIMESTAMP or at.unread_from >= 0 or at.batch_at >= 0


async def _completed(
    node: Node,
    response: ListOffsetsResponse,
    in_view: list[tuple[_Listed, int]],
    searches: list[_TieredLookup],
    wait_s: float,
) -> ListOffsetsResponse:
    """Complete the response with the partitions that need another node or the store, all at the same time."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(wait_s):
            await asyncio.gather(*map(_run_search, searches))
    await _look_up_in_view(node, in_view)
    return response


async def _run_search(search: _TieredLookup) -> None:
    listed = await run(search.steps)
    listed.partition_index = search.results[search.position].partition_index
    search.results[search.position] = listed


def _is_in_view(node: Node, topic: str, index: int) -> bool:
    return topic == CONSUMER_OFFSETS and node.internal_topics.has(topic, index)


async def _look_up_in_view(node: Node, asked: list[tuple[_Listed, int]]) -> None:
    """Fill in the partitions of `__consumer_offsets`, which their coordinators look up."""
    found = await asyncio.gather(
        *(node.offsets_view.partition(one.partition_index).look_up(timestamp) for one, timestamp in asked)
    )
    for (listed, _), one in zip(asked, found, strict=True):
        listed.error_code, listed.offset, listed.timestamp = one


def _list_offset(
    node: Node,
    context: RequestContext,
    request: ListOffsetsRequest,
    topic: str,
    at: ListOffsetsRequest.ListOffsetsPartition,
) -> Steps[_Listed]:
    is_debugger = request.replica_id == _DEBUGGER
    yield from node.replicas.prepare(topic, at.partition_index)
    partition = (node.replicas.find_local if is_debugger else node.replicas.find)(topic, at.partition_index)
    if isinstance(partition, ErrorCode):
        if node.internal_topics.has(topic, at.partition_index):
            is_bound = at.timestamp in (_LATEST, _EARLIEST, _EARLIEST_LOCAL)
            return _Listed(offset=0) if is_bound else _Listed()
        return _Listed(error_code=partition)
    if partition.log.is_offline:
        return _Listed(error_code=ErrorCode.KAFKA_STORAGE_ERROR)
    replica = partition.replica
    if error := (replica.check_epoch if is_debugger else replica.check_leader_epoch)(at.current_leader_epoch):
        return _Listed(error_code=error)
    if request.replica_id != _CONSUMER:
        return (yield from _look_up_for_replica(node, partition, request, at))
    end = (
        partition.last_stable_offset if request.isolation_level == _READ_COMMITTED else replica.high_watermark
    )
    is_catching_up = replica.is_catching_up
    found = yield from _look_up(node, partition, at, end)
    depends_on_end = _depends_on_end(at.timestamp, found)
    if depends_on_end and is_catching_up:  # an earlier leader may have reported a higher end offset
        return _Listed(error_code=ErrorCode.OFFSET_NOT_AVAILABLE)
    # Unlike gRPC's GetCluster, Kafka's protocol has no other way to say that this node's offsets may be outdated.
    is_kafka_connection = context.connected_ms is not None
    if depends_on_end and is_kafka_connection and node.service_state.may_be_replaced():
        return _Listed(error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER)
    if request.include_ids:
        local = partition.log.local
        found.leader_run_id = _digest(node.incarnation_id)  # which is a secret of the nodes
        if local and (partition.log.config.is_compacted or local.cleaned.compacted_end):
            found.compaction_id = _digest(node.incarnation_id + local.removal_mark)
    return found


def _look_up_for_replica(
    node: Node,
    partition: LocalPartition,
    request: ListOffsetsRequest,
    at: ListOffsetsRequest.ListOffsetsPartition,
) -> Steps[_Listed]:
    """Find an offset up to the log end. A follower gets a tiered log's local start with the producers as of there."""
    wants_producers = request.include_producers and at.timestamp == _EARLIEST_LOCAL
    if not (wants_producers and partition.log.config.remote_storage_enable):
        return (yield from _look_up(node, partition, at, partition.log.log_end_offset))
    start = partition.log.log_start_offset
    producers = yield from producers_at_start(partition.log)
    if isinstance(producers, ErrorCode):
        return _Listed(error_code=producers)
    return _Listed(offset=start, producers=producers)


def _depends_on_end(timestamp: int, found: _Listed) -> bool:
    """Whether further records could change the result of a lookup."""
    return timestamp in (_LATEST, _MAX_TIMESTAMP) or (timestamp >= 0 and found.offset < 0)


def _digest(data: bytes) -> int:
    return int.from_bytes(sha256(data).digest()[:7])


def _look_up(
    node: Node, partition: LocalPartition, at: ListOffsetsRequest.ListOffsetsPartition, end: int
) -> Steps[_Listed]:
    """Find the offset that is asked for. `end` is the offset at which the log ends for this client."""
    if _is_search(at):
        is_tiered = partition.log.config.remote_storage_enable
        finder = node.tiers.search(partition) if is_tiered and node.tiers else LogSearch(partition.log)
        return (yield from _searched(partition, _search(finder, at, end), end))
    if at.timestamp == _LATEST:
        return _Listed(offset=end, leader_epoch=partition.replica.leader_epoch)
    if at.timestamp == _EARLIEST:
        return _at_offset(partition, node.replicas.first_offset(partition))
    if at.timestamp == _EARLIEST_LOCAL:
        return _at_offset(
            partition, max(partition.log.log_start_offset, node.replicas.first_offset(partition))
        )
    stored = node.replicas.tier_of(partition).stored
    if at.timestamp == _LATEST_TIERED and stored:
        return _Listed(offset=stored.last.end_offset - 1, leader_epoch=stored.last.last_epoch)
    if at.timestamp == _PENDING_UPLOAD and partition.log.config.remote_storage_enable:
        pending = stored.last.end_offset if stored else node.replicas.first_offset(partition)
        return _at_offset(partition, pending)
    return _Listed()


def _at_offset(partition: LocalPartition, offset: int) -> _Listed:
    """Return an offset with its leader epoch, which is -1 below the local log."""
    log = partition.log
    if offset == log.log_end_offset:
        return _Listed(offset=offset, leader_epoch=partition.replica.leader_epoch)
    return _Listed(offset=offset, leader_epoch=log.epoch_at(offset) if offset >= log.log_start_offset else -1)


def _search(finder: LogSearch, at: ListOffsetsRequest.ListOffsetsPartition, end: int) -> Steps[Found]:
    if at.unread_from >= 0:
        return finder.unread(at.unread_from, end)
    if at.batch_at >= 0:
        return finder.batch(at.batch_at, is_largest=at.timestamp == _LATEST)
    if at.timestamp == _MAX_TIMESTAMP:
        return finder.newest(end)
    return finder.timestamp(at.timestamp)


def _searched(partition: LocalPartition, search: Steps[Found], end: int) -> Steps[_Listed]:
    epoch = partition.replica.leader_epoch
    found = yield from search
    if partition.is_closed or partition.replica.leader_epoch != epoch:
        return _Listed(error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER)
    if isinstance(found, ErrorCode):
        return _Listed(error_code=found)
    if found is None or found.offset >= end:
        return _Listed()
    return _Listed(timestamp=found.timestamp, offset=found.offset, leader_epoch=found.leader_epoch)


def offset_for_leader_epoch(
    node: Node, context: RequestContext, request: OffsetForLeaderEpochRequest, version: int
) -> Steps[OffsetForLeaderEpochResponse]:
    response = OffsetForLeaderEpochResponse()
    for topic in request.topics:
        response.topics.append(response.OffsetForLeaderTopicResult(topic=topic.topic))
        for at in topic.partitions:
            result = response.EpochEndOffset(partition=at.partition)
            yield from node.replicas.prepare(topic.topic, at.partition)
            partition = node.replicas.find(topic.topic, at.partition)
            if node.internal_topics.has(topic.topic, at.partition):
                result.leader_epoch = 0
                result.end_offset = _NEVER_TRUNCATED if topic.topic == CONSUMER_OFFSETS else 0
            elif isinstance(partition, ErrorCode):
                result.error_code = partition
            elif error := partition.replica.check_leader_epoch(at.current_leader_epoch):
                result.error_code = error
            elif partition.log.is_offline:
                result.error_code = ErrorCode.KAFKA_STORAGE_ERROR
            elif partition.log.config.restore_id or node.replicas.may_have_missed(partition, at.leader_epoch):
                # The consumer would take the records that are missing here for truncated.
                result.error_code = ErrorCode.NOT_LEADER_OR_FOLLOWER
            else:
                result.leader_epoch, result.end_offset = partition.end_of_epoch_for_consumer(at.leader_epoch)
            response.topics[-1].partitions.append(result)
            yield
        yield
    return response


async def delete_records(
    node: Node, context: RequestContext, request: DeleteRecordsRequest, version: int
) -> DeleteRecordsResponse:
    """Respond when no live replica has the records any more, or at the timeout."""
    response: DeleteRecordsResponse = await run(error_response_steps(request, ErrorCode.REQUEST_TIMED_OUT))
    deletions = await run(_begin_deletions(node, request, response))
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(request.timeout_ms / 1000):
            for deletion in deletions:
                if not deletion.done:
                    await deletion.wait()
    await run(release(deletions))
    return response


def _begin_deletions(
    node: Node, request: DeleteRecordsRequest, response: DeleteRecordsResponse
) -> Steps[list[_Deletion]]:
    deletions = []
    for topic, results in zip(request.topics, response.topics, strict=True):
        for at, result in zip(topic.partitions, results.partitions, strict=True):
            yield from node.replicas.prepare(topic.name, at.partition_index)
            partition = node.replicas.find(topic.name, at.partition_index)
            if not isinstance(partition, ErrorCode) and partition.log.queue is not None:
                yield from partition.log.queue.before_deletion()
            deletions.append(_Deletion(node, topic.name, at.offset, result))
            yield
    return deletions


class _Deletion(Deferred[None]):
    """Deletes a partition's records below `offset` (-1: the high watermark), durably and on all live replicas."""

    def __init__(
        self, node: Node, topic: str, offset: int, result: DeleteRecordsResponse.DeleteRecordsPartitionResult
    ) -> None:
        super().__init__()
        self._replicas = node.replicas
        self._result = result
        partition = node.replicas.find(topic, result.partition_index)
        if isinstance(partition, ErrorCode) and node.internal_topics.has(topic, result.partition_index):
            partition = ErrorCode.INVALID_TOPIC_EXCEPTION
        if error := partition if isinstance(partition, ErrorCode) else self._begin(node, partition, offset):
            self._end(error, -1)

    def _begin(self, node: Node, partition: LocalPartition, offset: int) -> ErrorCode:
        if partition.log.is_offline:
            return ErrorCode.KAFKA_STORAGE_ERROR
        if refusal := guards.record_deletion(partition.topic):
            return refusal.error
        if partition.log.config.cleanup_policy == {"compact"} and not partition.log.config.restore_id:
            return ErrorCode.POLICY_VIOLATION
        target = partition.replica.high_watermark if offset == _LATEST else offset
        if not 0 <= target <= partition.replica.high_watermark:
            return ErrorCode.OFFSET_OUT_OF_RANGE
        if node.tiers is None or not partition.log.config.remote_storage_enable:
            return self._delete_locally(partition, target)
        node.tiers.trim_then(partition, target, partial(self._on_trimmed, partition, target))
        return ErrorCode.NONE

    def _on_trimmed(self, partition: LocalPartition, target: int, error: ErrorCode) -> None:
        if error := error or self._delete_locally(partition, target):
            self._end(error, -1)

    def _delete_locally(self, partition: LocalPartition, target: int) -> ErrorCode:
        if error := self._replicas.delete_before(partition, target):
            return error
        if self._replicas.low_watermark(partition) >= target:
            self.on_passed(partition)
        else:
            partition.start_waiters.append((partition.log.log_start_offset, self))
            later(self._replicas.save_start(partition))
        return ErrorCode.NONE

    def on_passed(self, partition: LocalPartition) -> None:
        low_watermark = min(self._replicas.low_watermark(partition), self._replicas.first_offset(partition))
        self._end(ErrorCode.NONE, low_watermark)

    def on_failed(self, partition: LocalPartition, error: ErrorCode) -> None:
        self._end(error, -1)

    def _end(self, error: ErrorCode, low_watermark: int) -> None:
        self._result.error_code, self._result.low_watermark = error, low_watermark
        self.resolve(None)


def describe_producers(
    node: Node, context: RequestContext, request: DescribeProducersRequest, version: int
) -> Steps[DescribeProducersResponse]:
    response: DescribeProducersResponse = yield from error_response_steps(request, ErrorCode.NONE)
    for topic in response.topics:
        for result in topic.partitions:
            yield from node.replicas.prepare(topic.name, result.partition_index)
            partition = node.replicas.find(topic.name, result.partition_index)
            if isinstance(partition, ErrorCode):
                is_internal = node.internal_topics.has(topic.name, result.partition_index)
                result.error_code = ErrorCode.NONE if is_internal else partition
            else:
                producers = partition.log.active_producers()
                result.active_producers = yield from collect(
                    response.ProducerState(**one._asdict()) for one in producers
                )
            yield
    return response
