"""Takes the snapshot for a backup while the cluster serves: metadata, groups, and the offsets up to which to copy.

The parts are on different nodes, and are read in an order that makes them fit together:

1. The log start offsets, so that no record is missing which a group has yet to read.
2. The transactions that are decided, once their markers are written.
3. The groups. Their offsets show the transactions of step 2, and maybe later ones, which count too.
4. When these have their markers as well: the metadata, and the high watermarks. So the logs have all that the groups
   have read, and all of each transaction that counts.
5. The producers that have begun since step 2. None of their other transactions counts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from typing import Any, Final

from odradek.common.slices import Steps, collect, in_order, run
from odradek.node.api.grpc.group_service import RETRY_S, look_up
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.refusal import check, default_message, refused
from odradek.node.api.grpc.security_service import all_acls, all_quotas
from odradek.node.config.describe import cluster_entries, topic_entries
from odradek.node.config.group_configs import DELETING
from odradek.node.gateway.consume.subscription import EARLIEST, LATEST
from odradek.node.gateway.partition_requests import ListedOffset
from odradek.node.metadata.image import MetadataImage, ResourceType
from odradek.node.security.authentication.scram import MECHANISMS
from odradek.node.share.restoring import progress_of
from odradek.proto.kafka.codec import encode_to_bytes
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ExportShardRequest,
    ExportShardResponse,
    RestoreShareGroupRequest,
    ShardExport,
)
from odradek.proto.kafka.schema import ZERO_UUID
from odradek.v1 import backup_service_pb2 as pb

Listed = Mapping[tuple[str, int], ListedOffset]
_LEADERS_S: Final = 10.0
_MECHANISM_NAMES: Final = {mechanism.number: name for name, mechanism in MECHANISMS.items()}


async def take_snapshot(own: GrpcCall, snapshot: pb.ClusterSnapshot) -> None:
    """Fill `snapshot`, by a call that has the node's own permissions. Raises StatusError."""
    node = own.node
    await node.current()
    before = node.image
    starts = await list_offsets(own, await run(_partitions(before)), EARLIEST)
    decided = await _export(own, ShardExport.TRANSACTIONS)
    groups = await _export(own, ShardExport.GROUPS)
    await _export(own, ShardExport.TRANSACTIONS)
    await node.current()
    image, snapshot.time_ms = node.image, node.wall_ms()
    ends = await list_offsets(own, await run(_partitions(image)), LATEST)
    producers = await _export(own, ShardExport.PRODUCERS)
    await run(_add_numbers(snapshot, decided, groups, producers))
    await run(_add_topics(snapshot, image, before, starts, ends))
    await run(_add_groups(snapshot, image, groups))
    await run(_add_settings(own, snapshot, image))
    await run(_add_users(own, snapshot))
    await node.current()  # for the ids of producers that have begun meanwhile
    snapshot.cluster_id, snapshot.next_producer_id = image.cluster_id, node.image.next_producer_id
    usable = (one for one in image.brokers.values() if one.is_active and not image.is_cordoned(one.broker_id))
    snapshot.host_count = len({one.host_id for one in usable})
    snapshot.producer_expiration_ms = node.node_config.producer_id_expiration_ms
    snapshot.has_authorizer = node.access.is_enabled


async def list_offsets(own: GrpcCall, partitions: list[tuple[str, int]], timestamp: int) -> Listed:
    """Ask the leaders until each has answered, or its topic is deleted. Raises StatusError."""
    found: dict[tuple[str, int], ListedOffset] = {}
    give_up_s = min(own.now_s() + _LEADERS_S, own.give_up_s)
    while True:
        found |= await look_up(own, ((key, timestamp) for key in partitions))
        partitions = [key for key in partitions if found[key].error_code and own.node.image.partition(*key)]
        if not partitions:
            return found
        if own.now_s() + RETRY_S >= give_up_s:
            (topic, index), error = partitions[0], ErrorCode(found[partitions[0]].error_code)
            message = f"no leader tells the offsets of {topic}/{index}: {default_message(error)}"
            raise refused(ErrorCode.LEADER_NOT_AVAILABLE, message)
        await asyncio.sleep(RETRY_S)


def _partitions(image: MetadataImage) -> Steps[list[tuple[str, int]]]:
    topics = image.topics_by_name.values()
    return collect((topic.name, index) for topic in topics for index in range(len(topic.partitions)))


async def _export(own: GrpcCall, part: ShardExport) -> list[ExportShardResponse]:
    shards = range(own.node.coordinators.shard_count)
    responses = await asyncio.gather(*(own.send(ExportShardRequest(shard=one, part=part)) for one in shards))
    for response in responses:
        if (
            response.error_code == ErrorCode.REQUEST_TIMED_OUT
        ):  # a node closes the connection at an unknown API
            response.error_message = "a coordinator does not answer: do all nodes run release 0.3.0 or later?"
        check(response.error_code, response.error_message)
    return responses


def _add_numbers(
    snapshot: pb.ClusterSnapshot,
    decided: list[ExportShardResponse],
    groups: list[ExportShardResponse],
    producers: list[ExportShardResponse],
) -> Steps[None]:
    last = snapshot.last_transactions
    for one in (one for response in producers for one in response.numbers):
        last[one.producer_id] = 0
        yield
    for one in (one for response in decided for one in response.numbers):
        last[one.producer_id] = one.number
        yield
    for one in (one for response in groups for one in response.numbers):
        if one.producer_id in last:  # else the producer had ended for good before the snapshot
            last[one.producer_id] = max(last[one.producer_id], one.number)
        yield


def _add_topics(
    snapshot: pb.ClusterSnapshot, image: MetadataImage, before: MetadataImage, starts: Listed, ends: Listed
) -> Steps[None]:
    for name in (yield from in_order(image.topics_by_name)):
        topic = image.topics_by_name[name]
        if any(ends[name, index].error_code for index in range(len(topic.partitions))):
            continue  # deleted
        first = topic.partitions[0]
        added = snapshot.topics.add(
            name=name,
            topic_id=topic.topic_id,
            replication_factor=len(first.replicas) - len(first.removing_replicas),
            configs=image.config(ResourceType.TOPIC, name),
        )
        for index in range(len(topic.partitions)):
            start, end = (
                starts.get((name, index)) if topic.topic_id in before.topics_by_id else None,
                ends[name, index],
            )
            added.partitions.add(
                log_start_offset=max(0, min(start.offset, end.offset)) if start else 0,
                high_watermark=end.offset,
                leader_epoch=end.leader_epoch,
            )
            yield


def _add_groups(
    snapshot: pb.ClusterSnapshot, image: MetadataImage, responses: Iterable[ExportShardResponse]
) -> Steps[None]:
    for group in (group for response in responses for group in response.groups):
        added = snapshot.groups.add(
            group_id=group.group_id, is_share_group=group.is_share_group, has_members=group.has_members
        )
        for one in group.offsets:
            if (topic := image.topic(one.topic)) and one.topic_id in (topic.topic_id, ZERO_UUID):
                added.partitions.add(
                    topic=one.topic, partition=one.partition, offset=one.offset, metadata=one.metadata
                )
            yield
        for state in group.states:
            if topic := image.topics_by_id.get(state.topic_id):
                places = (image.topics_by_id.get(one.topic_id) for one in progress_of(state).letters)
                added.partitions.add(
                    topic=topic.name,
                    partition=state.partition,
                    share_state=encode_to_bytes(RestoreShareGroupRequest(states=[state]), 0),
                    dead_letter_topics=[one.name if one else "" for one in places],
                )
            yield
        yield


def _add_settings(own: GrpcCall, snapshot: pb.ClusterSnapshot, image: MetadataImage) -> Steps[None]:
    def values(entries: Iterable[Any]) -> dict[str, str]:
        return {one.name: one.value for one in entries if one.value is not None and not one.is_sensitive}

    config = own.node.node_config
    snapshot.topic_defaults.update(values(topic_entries({}, config)))
    if of_cluster := values(cluster_entries(config)):
        snapshot.settings.add(resource_type=ResourceType.BROKER, values=of_cluster)
    for (kind, name), configs in image.configs.items():
        if kind in (ResourceType.GROUP, ResourceType.CLIENT_METRICS):
            added = snapshot.settings.add(resource_type=kind, name=name, values=configs)
            added.values.pop(DELETING, None)
        yield
    for one in all_acls(image):
        snapshot.acls.append(one)
        yield
    for quota in all_quotas(image):
        snapshot.quotas.append(quota)
        yield


def _add_users(own: GrpcCall, snapshot: pb.ClusterSnapshot) -> Steps[None]:
    for name, row in own.node.authenticator.users.all.items():
        user = snapshot.users.add(name=name)
        for one in row.credentials:
            user.credentials.add(
                mechanism=_MECHANISM_NAMES[one.mechanism],
                iterations=one.iterations,
                salt=bytes(one.salt),
                stored_key=bytes(one.stored_key),
                server_key=bytes(one.server_key),
            )
        yield
