"""Builds the unordered ShareFetch and ShareAcknowledge of a member's calls, for `queues/leader/fetch`. Pure."""

from __future__ import annotations

from collections import defaultdict
from typing import Final

from odradek.common.slices import Steps
from odradek.node.queues.consuming.leader import Demand
from odradek.node.queues.leader.fetch import RECORD_LIMIT
from odradek.node.queues.leader.ownership import PartitionId
from odradek.node.queues.state.acknowledgements import KAFKA_TYPES, KEEPING, Acknowledgement
from odradek.proto.kafka.messages.share import ShareAcknowledgeRequest, ShareFetchRequest

ANY_EPOCH: Final = 1
"""An unordered request may have any session epoch above 0."""


def fetch_request(demand: Demand) -> ShareFetchRequest:
    topics: dict[bytes, list[ShareFetchRequest.FetchPartition]] = defaultdict(list)
    for topic_id, index in demand.partitions:
        topics[topic_id].append(ShareFetchRequest.FetchPartition(partition_index=index))
    request = ShareFetchRequest(
        share_session_epoch=ANY_EPOCH,
        min_bytes=1,
        share_acquire_mode=RECORD_LIMIT,
        topics=[ShareFetchRequest.FetchTopic(topic_id=key, partitions=each) for key, each in topics.items()],
    )
    set_limits(request, demand)
    return request


def set_limits(request: ShareFetchRequest, demand: Demand) -> None:
    """Fit a request to another demand for the same partitions."""
    request.max_records = demand.most
    request.batch_size = demand.most
    request.max_bytes = demand.max_bytes
    request.max_wait_ms = demand.wait_ms
    request.risk_filter = demand.risk_filter
    request.priority = demand.priority
    request.has_more_credit = demand.has_more_credit
    request.consumers = demand.consumers
    request.is_undivided = demand.is_undivided
    request.capacity = demand.capacity


def acknowledge_request(
    acknowledgements: dict[PartitionId, list[Acknowledgement]],
) -> Steps[ShareAcknowledgeRequest]:
    request = ShareAcknowledgeRequest(share_session_epoch=ANY_EPOCH)
    topics: dict[bytes, ShareAcknowledgeRequest.AcknowledgeTopic] = {}
    for (topic_id, index), of_partition in acknowledgements.items():
        request.is_renew_ack = of_partition[0].kind in KEEPING
        if topic_id not in topics:
            topics[topic_id] = request.AcknowledgeTopic(topic_id=topic_id)
        partition = request.AcknowledgePartition(partition_index=index)
        topics[topic_id].partitions.append(partition)
        for one in of_partition:
            partition.acknowledgement_batches.append(_batch_of(one))
            yield
    request.topics = [*topics.values()]
    return request


def _batch_of(one: Acknowledgement) -> ShareAcknowledgeRequest.AcknowledgementBatch:
    return ShareAcknowledgeRequest.AcknowledgementBatch(
        first_offset=one.first,
        last_offset=one.end - 1,
        acknowledge_types=[int(KAFKA_TYPES.get(one.kind, one.kind))],
        own_type=int(one.kind) if one.kind in KAFKA_TYPES else 0,
        delay_ms=one.delay_ms,
        reason=one.reason,
        reclaimed_count=one.reclaimed_count,
        reclaimed_epoch=one.reclaimed_epoch,
        rank=one.rank,
    )
