"""Implements gRPC's BackupService. `client/backup` makes the backups and restores them.

Whoever has Alter on the cluster can set any password and grant any permission. So that is what each call needs, and the
node then acts with its own permissions: no topic or group is left out of a snapshot for lack of one.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from odradek.common.slices import Steps, collect, run
from odradek.node.api.grpc.admin.amqp_snapshot import policy_row, restored_rows, restored_vhost
from odradek.node.api.grpc.admin.copied_commits import requests_by_shard, store_commits
from odradek.node.api.grpc.admin.queue_notes import store_queue_notes
from odradek.node.api.grpc.admin.snapshot_message import take_snapshot
from odradek.node.api.grpc.arguments import required, short_id
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.queues.amqp_policies import policy_statuses
from odradek.node.api.grpc.refusal import check, invalid, refused
from odradek.node.calls.leader_offsets import Listed, list_offsets, look_up_deadline_s
from odradek.node.controller.configs.configs import ConfigOperation
from odradek.node.metadata.amqp_policies import AmqpPolicyRecord
from odradek.node.metadata.amqp_tables import AmqpBindingRecord, AmqpExchangeRecord, DeclaredQueueRecord
from odradek.node.metadata.amqp_vhosts import AmqpVhostRecord
from odradek.node.metadata.image import ResourceType
from odradek.node.metadata.tables import AccessKeyRecord, ScramRecord
from odradek.node.queues.state.restoring import finish_rest, restored_state
from odradek.node.queues.state.settings import share_settings
from odradek.node.requests.api import Operation, Resource
from odradek.node.security.authentication.access_keys import KEYS_PER_USER_MAX, is_key_id
from odradek.node.security.authentication.scram import ITERATIONS_MAX, ITERATIONS_MIN, MECHANISMS
from odradek.proto.kafka.codec import DecodeError, decode_exactly, encode_to_bytes
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    AppendRestoredRequest,
    AwaitMetadataRequest,
    RaiseEpochsRequest,
    RestoreMetadataRequest,
    RestoreShareGroupRequest,
    SharePartitionUpdate,
    TopologyChange,
)
from odradek.proto.kafka.messages.configs import IncrementalAlterConfigsRequest
from odradek.proto.kafka.messages.offsets import OffsetCommitRequest
from odradek.proto.kafka.timestamps import LATEST
from odradek.v1 import backup_service_pb2 as pb


def _as_node(call: GrpcCall, method: str, **audited: Any) -> GrpcCall:
    """Authorize and audit a call, and return one with the node's permissions. Raises StatusError."""
    access = call.node.access
    if refusal := access.refusal(call.context, method, Operation.ALTER, Resource.CLUSTER):
        raise refused(*refusal)
    if audited:
        access.audit.change(call.context, method, audited, [])
    return GrpcCall(call.node, call.node.router.own, call.deadline_s)


async def get_snapshot(call: GrpcCall, request: pb.GetSnapshotRequest) -> pb.GetSnapshotResponse:
    answer = pb.GetSnapshotResponse()
    own = _as_node(call, "GetSnapshot", includes_users=True)
    await take_snapshot(own, answer.snapshot, allow_offline=request.allow_offline)
    return answer


async def reserve_producer_ids(
    call: GrpcCall, request: pb.ReserveProducerIdsRequest
) -> pb.ReserveProducerIdsResponse:
    own = _as_node(call, "ReserveProducerIds", count=request.count)
    response = await own.send(RestoreMetadataRequest(producer_id_count=request.count))
    check(response.error_code, response.error_message)
    return pb.ReserveProducerIdsResponse(first_producer_id=response.first_producer_id)


async def restore_records(call: GrpcCall, request: pb.RestoreRecordsRequest) -> pb.RestoreRecordsResponse:
    own = _as_node(call, "RestoreRecords")
    asked = AppendRestoredRequest(
        topic=request.topic,
        partition=request.partition,
        restore_id=request.restore_id,
        batches=request.record_batches,
        timeout_ms=max(0, int((call.give_up_s - call.now_s()) * 1000)),
    )
    response = await (own.forward_to_leader if call.is_for_other_leader else own.handle_locally)(asked)
    check(response.error_code, response.error_message, topic=request.topic, partition=str(request.partition))
    answer = pb.RestoreRecordsResponse(log_end_offset=response.log_end_offset)
    for one in response.open_transactions:
        answer.open_transactions.add(producer_id=one.producer_id, producer_epoch=one.producer_epoch)
    return answer


async def raise_leader_epochs(
    call: GrpcCall, request: pb.RaiseLeaderEpochsRequest
) -> pb.RaiseLeaderEpochsResponse:
    own = _as_node(call, "RaiseLeaderEpochs", count=len(request.topics))
    topics = await run(collect(map(_raised_topic, request.topics)))
    response = await own.send(RaiseEpochsRequest(topics=topics))
    check(response.error_code, response.error_message)
    await _await_brokers(own)
    return pb.RaiseLeaderEpochsResponse()


def _raised_topic(topic: pb.RestoredTopicEpoch) -> RaiseEpochsRequest.Topic:
    return RaiseEpochsRequest.Topic(
        name=short_id(topic.name, "name"),
        restore_id=short_id(topic.restore_id, "restore_id"),
        source_epoch=topic.source_leader_epoch,
    )


async def _await_brokers(own: GrpcCall) -> None:
    """Give the brokers a moment to apply the newest metadata, so that the next batches get the new leader epoch."""
    await own.node.current()
    image = own.node.image
    request = AwaitMetadataRequest(index=image.applied_index)
    deadline_s = look_up_deadline_s(own)
    send = own.node.router.send
    await asyncio.gather(
        *(send(own.context, request, deadline_s, to=one.broker_id) for one in image.live_brokers)
    )


async def restore_group(call: GrpcCall, request: pb.RestoreGroupRequest) -> pb.RestoreGroupResponse:
    group, group_id = request.group, request.group.group_id
    own = _as_node(call, "RestoreGroup", group_id=group_id[:1000])
    await call.node.current()
    partitions = await run(collect((one.topic, one.partition) for one in group.partitions))
    dead_letter_topics = {name for one in group.partitions for name in one.dead_letter_topics}
    for of_dead_letters in filter(None, map(call.node.image.topic, dead_letter_topics)):
        partitions += [(of_dead_letters.name, index) for index in range(len(of_dead_letters.partitions))]
    ends = await list_offsets(own, list(dict.fromkeys(partitions)), LATEST)
    for (topic, index), end in ends.items():
        check(end.error_code, topic=topic, partition=str(index))
        if request.only_while_restoring and not call.node.image.is_being_restored(topic):
            raise refused(ErrorCode.POLICY_VIOLATION, f"topic {topic} is not being restored")
    if group.is_share_group:
        try:
            states = await run(collect(_share_states(call, request, ends)))
        except DecodeError as error:
            raise invalid(f"share_state: {error}") from None
        response = await own.send(RestoreShareGroupRequest(group_id=group_id, states=states))
        check(response.error_code, response.error_message, group_id=group_id)
    else:
        for committed in (await own.send(await run(_commit(group, ends)))).topics:
            for one in committed.partitions:
                if one.error_code == ErrorCode.REBALANCE_IN_PROGRESS:
                    check(
                        one.error_code,
                        f"a member of {group_id[:200]} still has the deleted topic",
                        group_id=group_id,
                    )
                is_in_use = one.error_code in (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.ILLEGAL_GENERATION)
                check(ErrorCode.NON_EMPTY_GROUP if is_in_use else one.error_code, group_id=group_id)
    return pb.RestoreGroupResponse()


def _commit(group: pb.GroupSnapshot, ends: Listed) -> Steps[OffsetCommitRequest]:
    asked = OffsetCommitRequest(group_id=group.group_id)
    for one in group.partitions:
        partition = asked.OffsetCommitRequestPartition(
            partition_index=one.partition,
            committed_offset=min(one.offset, ends[one.topic, one.partition].offset),
            committed_metadata=one.metadata,
        )
        asked.topics.append(asked.OffsetCommitRequestTopic(name=one.topic, partitions=[partition]))
        yield
    return asked


def _share_states(
    call: GrpcCall, request: pb.RestoreGroupRequest, ends: Listed
) -> Iterator[SharePartitionUpdate]:
    image, omitted = call.node.image, defaultdict(list)
    settings = share_settings(call.node.node_config, image, request.group.group_id)
    end_offsets = {key: one.offset for key, one in ends.items()}
    for dead_letter in request.omitted_letters:
        omitted[dead_letter.series].append(dead_letter.offset)
    for one in request.group.partitions:
        states = decode_exactly(RestoreShareGroupRequest, 0, one.share_state).states
        if (topic := image.topic(one.topic)) is None or [state.partition for state in states] != [
            one.partition
        ]:
            raise DecodeError(f"it is not that of {one.topic}/{one.partition}")
        dead_letter_topics = [image.topic(name) for name in one.dead_letter_topics]
        state = restored_state(states[0], topic, end_offsets, dead_letter_topics, omitted, settings)
        if one.HasField("finished_from"):
            finish_rest(state, range(one.finished_from, end_offsets[topic.name, one.partition]))
        yield state


async def restore_queue_notes(
    call: GrpcCall, request: pb.RestoreQueueNotesRequest
) -> pb.RestoreQueueNotesResponse:
    queues = [one.group_id[:1000] for one in request.notes.deleted_queues]
    own = _as_node(call, "RestoreQueueNotes", deleted_queues=queues)
    await store_queue_notes(own, request.notes)
    return pb.RestoreQueueNotesResponse()


async def restore_amqp(call: GrpcCall, request: pb.RestoreAmqpRequest) -> pb.RestoreAmqpResponse:
    rows = request.amqp
    queues = {one.key[:255]: one.principal[:255] for one in rows.queues}
    audited = {"queues": queues, "exchanges": len(rows.exchanges), "bindings": len(rows.bindings)}
    if rows.policies:
        audited["policies"] = {one.name[:255]: one.principal[:255] for one in rows.policies}
    if rows.vhosts:
        audited["vhosts"] = {one.name[:255]: one.default_queue_type[:255] for one in rows.vhosts}
    own = _as_node(call, "RestoreAmqp", **audited)
    exchanges = await run(collect(restored_rows(AmqpExchangeRecord, rows.exchanges)))
    declared = await run(collect(restored_rows(DeclaredQueueRecord, rows.queues)))
    bindings = await run(collect(restored_rows(AmqpBindingRecord, rows.bindings)))
    policies = await run(collect(map(policy_row, rows.policies)))
    vhosts = await run(collect(map(restored_vhost, rows.vhosts)))
    asked = RestoreMetadataRequest(
        amqp_exchanges=await run(collect(encode_to_bytes(one, 0) for one in exchanges)),
        declared_queues=await run(collect(encode_to_bytes(one, 0) for one in declared)),
        amqp_bindings=await run(collect(encode_to_bytes(one, 0) for one in bindings)),
    )
    await _restore_vhosts(call, vhosts)
    await _restore_policies(call, policies)
    response = await own.send(asked)
    check(response.error_code, response.error_message)
    return pb.RestoreAmqpResponse()


async def _restore_vhosts(call: GrpcCall, vhosts: list[AmqpVhostRecord]) -> None:
    for vhost in vhosts:
        if vhost.is_blank or vhost.key in call.node.image.amqp_vhosts:
            continue
        with policy_statuses():
            await call.node.queues.catalog.change(TopologyChange.VHOST, vhost)


async def _restore_policies(call: GrpcCall, policies: list[AmqpPolicyRecord]) -> None:
    for policy in policies:
        if policy.key in call.node.image.amqp_policies:
            continue
        with policy_statuses():
            await call.node.queues.catalog.change(TopologyChange.POLICY, policy)


async def restore_aws(call: GrpcCall, request: pb.RestoreAwsRequest) -> pb.RestoreAwsResponse:
    # A node loads `aws` only when it is used.
    from odradek.node.api.grpc.admin.aws_restore import plan_restore

    saved = request.aws
    own = _as_node(
        call,
        "RestoreAws",
        queues={one.name[:255]: one.principal[:255] for one in saved.queues},
        topics=[one.name[:255] for one in saved.topics],
        subscriptions=len(saved.subscriptions),
    )
    for asked in await run(plan_restore(saved)):
        response = await own.send(asked)
        check(response.error_code, response.error_message)
    return pb.RestoreAwsResponse()


async def restore_settings(call: GrpcCall, request: pb.RestoreSettingsRequest) -> pb.RestoreSettingsResponse:
    _as_node(call, "RestoreSettings")
    await call.node.current()
    asked = IncrementalAlterConfigsRequest()

    def changes(one: pb.ResourceSettings) -> IncrementalAlterConfigsRequest.AlterConfigsResource:
        is_topic = one.resource_type == ResourceType.TOPIC
        configs = [
            asked.AlterableConfig(name=name, value=value, only_missing=not is_topic)
            for name, value in one.values.items()
        ]
        configs += [
            asked.AlterableConfig(name=name, config_operation=ConfigOperation.DELETE)
            for name in call.node.image.config(one.resource_type, one.name)
            if is_topic and not request.keep_others and name not in one.values
        ]
        return asked.AlterConfigsResource(
            resource_type=one.resource_type, resource_name=one.name, configs=configs
        )

    asked.resources = await run(collect(map(changes, request.resources)))
    for result in (await call.send(asked)).responses:
        name = result.resource_name
        check(result.error_code, f"{name or 'the cluster'}: {result.error_message}", name=name)
    return pb.RestoreSettingsResponse()


async def restore_schemas(call: GrpcCall, request: pb.RestoreSchemasRequest) -> pb.RestoreSchemasResponse:
    # A node loads `schemas` only when it is used.
    from odradek.node.schemas.errors import RegistryCode, RegistryError
    from odradek.node.schemas.restoring import DeletedSchemas

    _as_node(call, "RestoreSchemas")
    topic = call.node.schemas.topic
    try:
        saved = await topic.read_earlier(request.end_offset)
        now = await topic.read()
        deleted = DeletedSchemas(saved)
        unreadable = dict(await run(collect(deleted.unreadable(now))))
        named = saved.subjects if request.all_subjects else request.subjects
        ids = [unreadable[one] for one in request.used_ids if one in unreadable]
        subjects = await run(deleted.subjects_to_restore(now, named, ids))
        if subjects and not request.validate_only:
            call.node.access.audit.change(call.context, "RestoreSchemas", {"subjects": sorted(subjects)}, [])
            await deleted.restore(topic, subjects)
    except RegistryError as error:
        is_transient = error.code == RegistryCode.TIMED_OUT
        code = ErrorCode.REQUEST_TIMED_OUT if is_transient else ErrorCode.POLICY_VIOLATION
        raise refused(code, str(error)) from None
    return pb.RestoreSchemasResponse(subjects=sorted(subjects), deleted_ids=sorted(unreadable))


async def restore_users(call: GrpcCall, request: pb.RestoreUsersRequest) -> pb.RestoreUsersResponse:
    own = _as_node(call, "RestoreUsers", users=[one.name for one in request.users])
    asked = RestoreMetadataRequest(users=await run(collect(map(_restored_user, request.users))))
    response = await own.send(asked)
    check(response.error_code, response.error_message)
    return pb.RestoreUsersResponse()


async def restore_commits(call: GrpcCall, request: pb.RestoreCommitsRequest) -> pb.RestoreCommitsResponse:
    own = _as_node(call, "RestoreCommits", count=len(request.commits), replaces=request.replaces)
    await store_commits(own, await requests_by_shard(call, request))
    return pb.RestoreCommitsResponse()


async def set_migration_notes(
    call: GrpcCall, request: pb.SetMigrationNotesRequest
) -> pb.SetMigrationNotesResponse:
    own, note = _as_node(call, "SetMigrationNotes", count=len(request.notes)), RestoreMetadataRequest.Note()
    for name, value in request.notes.items():
        note.names.append(short_id(name, "notes"))
        note.values.append(short_id(value, "notes"))
    response = await own.send(RestoreMetadataRequest(migration_notes=[note]))
    check(response.error_code, response.error_message)
    return pb.SetMigrationNotesResponse()


def _restored_user(user: pb.UserSnapshot) -> RestoreMetadataRequest.User:
    restored = RestoreMetadataRequest.User(record=encode_to_bytes(_row(user), 0))
    if len(user.access_keys) > (KEYS_PER_USER_MAX if user.credentials else 0):
        raise invalid(
            f"user {user.name}: more than {KEYS_PER_USER_MAX} access keys, or keys without a password"
        )
    for key in user.access_keys:
        if not is_key_id(key.key_id):
            raise invalid(f"user {user.name}: {key.key_id[:40]!r} is not the id of an access key")
        row = AccessKeyRecord(key_id=key.key_id, user=user.name, create_ms=key.create_time_ms)
        restored.access_keys.append(encode_to_bytes(row, 0))
    return restored


def _row(user: pb.UserSnapshot) -> ScramRecord:
    row = ScramRecord(user=short_id(required(user.name, "name"), "name"))
    for one in user.credentials:
        mechanism = MECHANISMS.get(one.mechanism)
        if mechanism is None or not ITERATIONS_MIN <= one.iterations <= ITERATIONS_MAX:
            raise invalid(
                f"user {user.name}: {one.mechanism} with {one.iterations} iterations is not supported"
            )
        keys = {name: getattr(one, name) for name in ("salt", "stored_key", "server_key")}
        row.credentials.append(row.Credential(mechanism=mechanism.number, iterations=one.iterations, **keys))
    return row
