"""Translates what `gateway/admin/backup_snapshot` reads into gRPC's `ClusterSnapshot`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from hashlib import sha256
from operator import attrgetter
from typing import Final

from odradek.common.slices import Steps, in_order, run
from odradek.common.task_throttle import THROTTLE, stored_throttle
from odradek.node.api.grpc.admin.access_keys import message_of
from odradek.node.api.grpc.admin.amqp_snapshot import add_amqp, is_orphan, is_transient
from odradek.node.api.grpc.admin.aws_snapshot import add_aws
from odradek.node.api.grpc.admin.copied_commits import add_commits
from odradek.node.api.grpc.admin.queue_notes import add_queue_notes
from odradek.node.api.grpc.admin.security_service import all_acls, all_quotas
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.config.describe import ConfigEntry, cluster_entries, topic_entries
from odradek.node.config.group_configs import CoordinatorSettings
from odradek.node.config.noticed import noticed_values
from odradek.node.gateway.admin.backup_snapshot import SnapshotParts, read_parts
from odradek.node.metadata import amqp_guard
from odradek.node.metadata.image import MIGRATION_NOTES, MetadataImage, ResourceType
from odradek.node.metadata.inherited_retention import chosen_configs
from odradek.node.metadata.tiers import NO_TIER
from odradek.node.queues.state.progress import progress_of
from odradek.node.security.authentication.scram import MECHANISMS
from odradek.proto.kafka.codec import encode_to_bytes
from odradek.proto.kafka.messages.between_nodes import (
    ExportShardResponse,
    RestoreShareGroupRequest,
)
from odradek.proto.kafka.schema import ZERO_UUID
from odradek.proto.queue_configs import DELETING
from odradek.v1 import backup_service_pb2 as pb

_MECHANISM_NAMES: Final = {mechanism.number: name for name, mechanism in MECHANISMS.items()}


async def take_snapshot(own: GrpcCall, snapshot: pb.ClusterSnapshot, *, allow_offline: bool) -> None:
    """Fill `snapshot`, by a call that has the node's own permissions. Raises CallError."""
    node = own.node
    parts = await read_parts(own, allow_offline=allow_offline)
    image = parts.image
    snapshot.time_ms = parts.time_ms
    await run(_add_numbers(snapshot, parts))
    await run(add_commits(snapshot, parts.producers))
    await run(_add_topics(snapshot, parts))
    await run(_add_groups(snapshot, image, parts.groups))
    await run(_add_settings(own, snapshot, image))
    await run(add_queue_notes(snapshot.queue_notes, image, parts.groups))
    await run(add_amqp(snapshot.amqp, image))
    await run(add_aws(snapshot.aws, image))
    await run(_add_users(own, snapshot))
    snapshot.cluster_id, snapshot.next_producer_id = image.cluster_id, node.image.next_producer_id
    usable = (one for one in image.brokers.values() if one.is_active and not image.is_cordoned(one.broker_id))
    snapshot.host_count = len({one.host_id for one in usable})
    snapshot.producer_expiration_ms = node.node_config.producer_id_expiration_ms
    snapshot.has_tiered_storage = bool(node.config.remote_storage_url)
    snapshot.has_authorizer = node.access.is_enabled


def _add_numbers(snapshot: pb.ClusterSnapshot, parts: SnapshotParts) -> Steps[None]:
    last = snapshot.last_transactions
    for one in (one for response in parts.producers for one in response.numbers):
        last[one.producer_id] = 0
        yield
    for one in (one for response in parts.decided for one in response.numbers):
        last[one.producer_id] = one.number
        yield
    for one in (one for response in parts.groups for one in response.numbers):
        if one.producer_id in last:  # else the producer had ended for good before the snapshot
            last[one.producer_id] = max(last[one.producer_id], one.number)
        yield


def _add_topics(snapshot: pb.ClusterSnapshot, parts: SnapshotParts) -> Steps[None]:
    image = parts.image
    for name in (yield from in_order(image.topics_by_name)):
        topic = image.topics_by_name[name]
        is_offline = name in parts.offline
        indexes = range(0 if is_offline else len(topic.partitions))
        is_deleted = any(parts.ends[name, index].error_code for index in indexes)
        if is_deleted or is_transient(image, name):
            continue
        first = topic.partitions[0]
        added = (snapshot.offline_topics if is_offline else snapshot.topics).add(
            name=name,
            topic_id=topic.topic_id,
            replication_factor=len(first.replicas) - len(first.removing_replicas),
            configs=chosen_configs(image, name),
        )
        for index in indexes:
            start = parts.starts.get((name, index)) if topic.topic_id in parts.before.topics_by_id else None
            end = parts.ends[name, index]
            partition = added.partitions.add(
                log_start_offset=max(0, min(start.offset, end.offset)) if start else 0,
                high_watermark=end.offset,
                leader_epoch=end.leader_epoch,
                leader_run_id=end.leader_run_id,
                compaction_id=end.compaction_id,
            )
            if stored := image.tiers.get((topic.topic_id, index), NO_TIER).stored:
                partition.stored_end_offset = stored.last.end_offset
                partition.last_object_id = int.from_bytes(
                    sha256(stored.last.pack()).digest()[:8], signed=True
                )
            yield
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
                places = (image.topics_by_id.get(one.topic_id) for one in progress_of(state).dead_letters)
                added.partitions.add(
                    topic=topic.name,
                    partition=state.partition,
                    share_state=encode_to_bytes(RestoreShareGroupRequest(states=[state]), 0),
                    dead_letter_topics=[one.name if one else "" for one in places],
                )
            yield
        if is_transient(image, group.group_id) or is_orphan(image, added):
            del snapshot.groups[-1]
        yield


def _add_settings(own: GrpcCall, snapshot: pb.ClusterSnapshot, image: MetadataImage) -> Steps[None]:
    def values(entries: Iterable[ConfigEntry]) -> dict[str, str]:
        return {one.name: one.value for one in entries if one.value is not None and not one.is_sensitive}

    config = own.node.node_config
    snapshot.topic_defaults.update(values(topic_entries({}, config)))
    snapshot.node_settings.update(
        noticed_values(CoordinatorSettings(config, image.coordinator_settings()).value)
    )
    entries = cluster_entries(config)
    # No task would end in a restored cluster, and put the operator's throttle back.
    throttle = stored_throttle({one.name: one.value for one in entries})
    of_cluster = values(one for one in entries if one.name not in (THROTTLE, *throttle.notes))
    if throttle.of_operator:
        of_cluster[THROTTLE] = str(throttle.of_operator)
    if not amqp_guard.is_guarded(image, config.amqp_authorization) and amqp_guard.has_routes(image):
        of_cluster[amqp_guard.AMQP_AUTHORIZATION] = amqp_guard.OPEN  # or a restore would guard the routes
    if of_cluster:
        snapshot.settings.add(resource_type=ResourceType.BROKER, values=of_cluster)
    for (kind, name), configs in image.configs.items():
        if kind == ResourceType.CLIENT_METRICS or (
            kind == ResourceType.GROUP and not is_transient(image, name)
        ):
            added = snapshot.settings.add(resource_type=kind, name=name, values=configs)
            added.values.pop(DELETING, None)
        yield
    for name, value in image.config(*MIGRATION_NOTES).items():
        snapshot.migration_notes[name] = value
        yield
    for one in all_acls(image):
        snapshot.acls.append(one)
        yield
    for quota in all_quotas(image):
        snapshot.quotas.append(quota)
        yield


def _add_users(own: GrpcCall, snapshot: pb.ClusterSnapshot) -> Steps[None]:
    users = own.node.authenticator.users.all
    keys = defaultdict(list)
    for key in own.node.image.access_keys.values():
        keys[key.user].append(message_of(key))
        yield
    for name, row in users.items():
        user = snapshot.users.add(name=name, access_keys=sorted(keys[name], key=attrgetter("key_id")))
        for one in row.credentials:
            user.credentials.add(
                mechanism=_MECHANISM_NAMES[one.mechanism],
                iterations=one.iterations,
                salt=bytes(one.salt),
                stored_key=bytes(one.stored_key),
                server_key=bytes(one.server_key),
            )
        yield
