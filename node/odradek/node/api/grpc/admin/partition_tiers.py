"""Adds the state of tiered storage to a page of ListPartitions, as far as the caller may see it.

Describe on a topic shows its sizes and offsets. The store's errors name the store, so they need Describe on the
cluster. A producer's id needs that or Read, as in Kafka's DescribeProducers.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from odradek.common.slices import Steps, run
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.calls.leader_offsets import look_up_deadline_s
from odradek.node.history.tiers import TierState, collect_tiers
from odradek.node.metadata.image import MetadataImage
from odradek.node.metadata.tiers import NO_TIER
from odradek.node.requests.api import Operation, Resource
from odradek.proto.kafka.messages.tiers import LeaderTiers
from odradek.storage.log_config import LogConfig
from odradek.v1 import topic_service_pb2 as pb

_HIDDEN_ERROR: Final = "the cause is shown only to users with Describe on the cluster"


async def add_tiers(call: GrpcCall, image: MetadataImage, partitions: Sequence[pb.Partition]) -> None:
    """Fill in `tiers` of partitions that are tiered in `image`, and that the caller may describe."""
    topics = {one.topic: image.topics_by_name[one.topic] for one in partitions}
    states = await collect_tiers(call.node.router, image, topics.values(), look_up_deadline_s(call))

    def describe() -> Steps[None]:
        for one in partitions:
            # A partition that was added during the call has nothing yet.
            state = states.get((topics[one.topic].topic_id, one.partition), TierState(NO_TIER))
            one.tiers.CopyFrom(_tiers(call, one.topic, state))
            yield

    await run(describe())


def _tiers(call: GrpcCall, topic: str, state: TierState) -> pb.PartitionTiers:
    stored = state.row.stored
    tiers = pb.PartitionTiers(remote_bytes=stored.size, object_count=len(stored))
    if stored:
        tiers.remote_end_offset = stored.last.end_offset
    if state.leader is not None:
        _add_leader(call, topic, state.leader, tiers)
    for one in state.unreadable:
        tiers.unreadable.add(
            start_offset=one.start_offset,
            end_offset=one.end_offset,
            object_name=one.object_name,
            reason=one.reason,
        )
    if call.node.access.allows(call.context, Operation.DESCRIBE_CONFIGS, Resource.TOPIC, topic):
        tiers.frees_no_disk = _frees_no_disk(call.node.log_config(topic))
    return tiers


def _add_leader(call: GrpcCall, topic: str, leader: LeaderTiers, tiers: pb.PartitionTiers) -> None:
    access = call.node.access
    tiers.local_start_offset = leader.local_start_offset
    tiers.local_bytes = leader.local_bytes
    tiers.waiting_bytes = leader.waiting_bytes
    tiers.waiting_ms = leader.waiting_ms
    is_operator = access.allows(call.context, Operation.DESCRIBE, Resource.CLUSTER)
    if leader.upload_error:
        tiers.upload_error = leader.upload_error if is_operator else _HIDDEN_ERROR
    if leader.transaction_offset >= 0:
        tiers.transaction_offset = leader.transaction_offset
        if is_operator or access.allows(call.context, Operation.READ, Resource.TOPIC, topic):
            tiers.transaction_producer_id = leader.transaction_producer_id


def _frees_no_disk(config: LogConfig) -> bool:
    """Whether segments are uploaded, and yet stay on the disks for as long as in the store."""
    limits = (config.local_ms, config.retention_ms), (config.local_bytes, config.retention_bytes)
    is_lower = any(local >= 0 and (total < 0 or local < total) for local, total in limits)
    return not is_lower and not config.remote_log_copy_disable
