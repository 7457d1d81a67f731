"""Handles WriteTxnMarkers, which writes the commit or abort marker of a transaction to partitions and group shards.

A coordinator's markers carry a counter of the producer's transactions (`transactions/states`), so a late or repeated
one succeeds without effect. Others come from an administrator (`kafka-transactions.sh abort`) and follow Kafka's rules.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from odradek.common.slices import Steps, run
from odradek.node.groups.records import OffsetMarkerRecord
from odradek.node.groups.shard import GroupShard
from odradek.node.metadata.topic_names import CONSUMER_OFFSETS
from odradek.node.node import Node
from odradek.node.partition.partition import LocalPartition
from odradek.node.requests.context import RequestContext
from odradek.node.runtime.deferred import Deferred
from odradek.proto.kafka.error_responses import error_response_steps
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.transactions import WriteTxnMarkersRequest, WriteTxnMarkersResponse
from odradek.proto.kafka.record_batch import EndTxnMarker

_TIMEOUT_S: Final = 5.0
"""How long to wait for the replication of markers. The request has no timeout of its own."""
_NUMBERED_TIMEOUT_S: Final = 0.25
"""The wait for a coordinator's markers to replicate. Short, as its next ones queue behind, and it retries anyway."""
_MARKERS_PER_STEP: Final = 16
"""How many markers are appended before yielding to the event loop. They share one round of fsyncs."""

_Marker = WriteTxnMarkersRequest.WritableTxnMarker
_Written = tuple[WriteTxnMarkersResponse.WritableTxnMarkerPartitionResult, Deferred[ErrorCode]]


async def write_txn_markers(
    node: Node, context: RequestContext, request: WriteTxnMarkersRequest, version: int
) -> WriteTxnMarkersResponse:
    """Write the markers, and respond when they are below the high watermark."""
    response: WriteTxnMarkersResponse = await run(error_response_steps(request, ErrorCode.REQUEST_TIMED_OUT))
    writes = await run(_write_all(node, request, response))
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_NUMBERED_TIMEOUT_S if request.are_numbered else _TIMEOUT_S):
            for _, write in writes:
                await write.wait()
    for result, write in writes:
        if write.done:
            result.error_code = write.value
    return response


def _write_all(
    node: Node, request: WriteTxnMarkersRequest, response: WriteTxnMarkersResponse
) -> Steps[list[_Written]]:
    writes = []
    for marker, answer in zip(request.markers, response.markers, strict=True):
        for topic in answer.topics:
            for result in topic.partitions:
                write: Deferred[ErrorCode]
                if request.are_numbered and topic.name == CONSUMER_OFFSETS:
                    write = _to_groups(node, marker, result.partition_index)
                elif marker.producer_id < 0 or marker.producer_epoch < 0:
                    write = Deferred.resolved(ErrorCode.INVALID_REQUEST)
                else:
                    found = yield from node.produce.find(topic.name, result.partition_index)
                    write = _MarkerWrite(node, marker, found, is_numbered=request.are_numbered)
                writes.append((result, write))
                if len(writes) % _MARKERS_PER_STEP == 0:
                    yield
    return writes


def _to_groups(node: Node, marker: _Marker, index: int) -> Deferred[ErrorCode]:
    shards = node.coordinators.state_machines()
    if not 0 <= index < len(shards):
        return Deferred.resolved(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    node.router.order.on_marker(marker.producer_id)
    record = OffsetMarkerRecord(
        producer_id=marker.producer_id, number=marker.coordinator_epoch, is_commit=marker.transaction_result
    )
    return shards[index].write(GroupShard, GroupShard.end_transaction, record)


class _MarkerWrite(Deferred[ErrorCode]):
    """Appends a transaction marker to one partition, and resolves when the high watermark has passed it."""

    def __init__(
        self, node: Node, marker: _Marker, found: LocalPartition | ErrorCode, *, is_numbered: bool
    ) -> None:
        super().__init__()
        if not isinstance(found, LocalPartition):
            self.resolve(found)
        elif not (is_numbered and _is_superseded(found, marker)) and (error := _append(node, marker, found)):
            self.resolve(error)
        elif found.log.is_offline:
            self.resolve(ErrorCode.KAFKA_STORAGE_ERROR)
        elif found.replica.high_watermark >= (end_offset := _end_offset(found, marker)):
            self.resolve(ErrorCode.NONE)
        elif not found.replica.has_enough_replicas:
            self.resolve(ErrorCode.NOT_ENOUGH_REPLICAS)
        else:  # also for a duplicate, whose original a new leader may lack
            found.produce_waiters.append((end_offset, self))

    def on_passed(self, partition: LocalPartition) -> None:
        self.resolve(ErrorCode.NONE)

    def on_failed(self, partition: LocalPartition, error: ErrorCode) -> None:
        self.resolve(error)


def _end_offset(partition: LocalPartition, marker: _Marker) -> int:
    """Return the offset after the marker, for the high watermark to reach. Under load, the log end keeps moving."""
    entry = partition.log.producer(marker.producer_id)
    if entry is None:
        return partition.replica.log_end_offset
    return max(entry.marker_offset, entry.last_offset) + 1


def _is_superseded(partition: LocalPartition, marker: _Marker) -> bool:
    """Whether the log already has this marker or a later one of the producer, so an open transaction is a newer one."""
    entry = partition.log.producer(marker.producer_id)
    return entry is not None and (
        marker.coordinator_epoch <= entry.coordinator_epoch or marker.producer_epoch < entry.epoch
    )


def _append(node: Node, marker: _Marker, partition: LocalPartition) -> ErrorCode:
    end = EndTxnMarker(marker.transaction_result, marker.coordinator_epoch)
    producer = marker.producer_id, marker.producer_epoch
    return node.replicas.append_marker(partition, *producer, end, marker.transaction_version, node.wall_ms())
