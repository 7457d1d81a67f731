"""Handles the requests that a node sends to leaders, coordinators and the controller for gRPC's BackupService."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from odradek.common.slices import Steps, collect, run
from odradek.node.controller import producer_ids
from odradek.node.controller.item_error import ItemError
from odradek.node.controller.operations import ControllerError
from odradek.node.controller.queues import sns_topology
from odradek.node.controller.topics import opening_epochs
from odradek.node.coordinator.runtime import Shard
from odradek.node.dataplane.restore import RestoredAppend
from odradek.node.groups.group import SHARE
from odradek.node.groups.shard import GroupShard
from odradek.node.groups.share.state import ShareStates
from odradek.node.groups.stored import StoredGroup
from odradek.node.metadata import amqp_guard
from odradek.node.metadata.amqp_tables import AmqpBindingRecord, AmqpExchangeRecord, DeclaredQueueRecord
from odradek.node.metadata.awaited_topics import AwaitedTopic, awaiting_record
from odradek.node.metadata.image import MIGRATION_NOTES, MetadataImage
from odradek.node.metadata.records import ConfigRecord, ControllerResult, Record
from odradek.node.metadata.sns_tables import SnsSubscriptionRecord, SnsTopicRecord
from odradek.node.metadata.tables import AccessKeyRecord, ScramRecord
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import after
from odradek.node.transactions.copied_commits import CopiedCommitsRecord, commits_for_backup
from odradek.node.transactions.shard import TransactionShard
from odradek.node.transactions.states import TxnState
from odradek.proto.kafka.codec import DecodeError, decode_exactly
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    AppendRestoredRequest,
    AppendRestoredResponse,
    ExportShardRequest,
    ExportShardResponse,
    RaiseEpochsRequest,
    RaiseEpochsResponse,
    RestoreCommitsRequest,
    RestoreCommitsResponse,
    RestoreMetadataRequest,
    RestoreMetadataResponse,
    ShardExport,
    SharePartitionUpdate,
)
from odradek.storage.producers.producer_entry import FIRST_SPARSE_PRODUCER_ID

_MARKERS_S: Final = 10.0
_POLL_S: Final = 0.005


async def append_restored(
    node: Node, context: RequestContext, request: AppendRestoredRequest, version: int
) -> AppendRestoredResponse:
    append = RestoredAppend(node.produce, node.replicas, node.tiers.filling_refusal if node.tiers else None)
    deadline = after(request.timeout_ms / 1000)
    await run(append.run(request.topic, request.partition, request.restore_id, bytearray(request.batches)))
    try:
        async with asyncio.timeout_at(deadline):
            result = await append.wait()
    except TimeoutError:
        return AppendRestoredResponse(error_code=ErrorCode.REQUEST_TIMED_OUT)
    response = AppendRestoredResponse(
        error_code=result.error, error_message=result.error_message, log_end_offset=result.last_offset + 1
    )
    response.open_transactions = [
        response.Producer(producer_id=one.producer_id, producer_epoch=one.epoch)
        for one in append.open_transactions
    ]
    return response


async def raise_epochs(
    node: Node, context: RequestContext, request: RaiseEpochsRequest, version: int
) -> RaiseEpochsResponse:
    def change(image: MetadataImage) -> Steps[ControllerResult[RaiseEpochsResponse]]:
        topics = (
            opening_epochs.EpochRaise(one.name, one.restore_id, one.source_epoch) for one in request.topics
        )
        records = yield from opening_epochs.raise_epochs(image, topics, node.wall_ms())
        return ControllerResult(records, RaiseEpochsResponse())

    return await node.controller.run(change)


async def export_shard(
    node: Node, context: RequestContext, request: ExportShardRequest, version: int
) -> ExportShardResponse:
    shards = node.coordinators.state_machines()
    if not 0 <= request.shard < len(shards):
        return ExportShardResponse(error_code=ErrorCode.INVALID_REQUEST)
    shard = shards[request.shard]
    if error := await shard.confirm() or shard.error:
        return ExportShardResponse(error_code=error)
    if request.topic_ids:
        return await run(_share_groups(shard, set(request.topic_ids)))
    if request.part == ShardExport.GROUPS:
        return await _groups(shard)
    return await _transactions(node, shard, request)


async def _transactions(node: Node, shard: Shard, request: ExportShardRequest) -> ExportShardResponse:
    waits, offline = request.part == ShardExport.TRANSACTIONS, set(request.offline_topics)
    found, deadline = shard.machine(TransactionShard).stored.copy(), after(_MARKERS_S)
    prepared = [name for name, one in found.items() if waits and one.is_prepared]
    for name in prepared:
        while (now := shard.machine(TransactionShard).stored.get(name)) and now.has_markers_of(found[name]):
            if node.markers.unmarked_topics(name, now) <= offline:
                break
            if shard.error or after(0) > deadline:
                message = f"the markers of transaction {name!r} are not written: are its partitions online?"
                error = shard.error or ErrorCode.CONCURRENT_TRANSACTIONS
                return ExportShardResponse(error_code=error, error_message=message)
            await asyncio.sleep(_POLL_S)
    decided = (
        (one.producer.producer_id, one.number - (one.state is TxnState.ONGOING)) for one in found.values()
    )
    response = ExportShardResponse(numbers=await run(_numbers(decided)))
    if request.part == ShardExport.PRODUCERS:
        response.commits = await run(commits_for_backup(found, shard.machine(TransactionShard).copied))
    return response


async def restore_commits(
    node: Node, context: RequestContext, request: RestoreCommitsRequest, version: int
) -> RestoreCommitsResponse:
    shards = node.coordinators.state_machines()
    if not 0 <= request.shard < len(shards):
        return RestoreCommitsResponse(error_code=ErrorCode.INVALID_REQUEST)
    record = CopiedCommitsRecord(replaces=request.replaces, commits=request.commits)
    stored = shards[request.shard].write(TransactionShard, TransactionShard.restore_commits, record)
    return RestoreCommitsResponse(error_code=await stored.wait())


async def _groups(shard: Shard) -> ExportShardResponse:
    machine = shard.machine(GroupShard)
    if machine.stored.is_ending_transaction:
        return ExportShardResponse(error_code=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)  # the router asks again
    # Without a pause, so that the offsets are those of the markers.
    groups, markers = machine.stored.frozen_groups(), machine.stored.pending.last_markers()
    states = {
        group_id: [state for partitions in topics.values() for state in partitions.values()]
        for group_id, topics in shard.machine(ShareStates).groups.items()
    }
    response = ExportShardResponse()
    await run(_add_groups(response, machine, groups, states))
    await run(_add_deleted_queues(response, shard.machine(ShareStates)))
    response.numbers = await run(_numbers(markers.items()))
    return ExportShardResponse(error_code=shard.error) if shard.error else response


def _share_groups(shard: Shard, topic_ids: set[bytes]) -> Steps[ExportShardResponse]:
    response = ExportShardResponse()
    machine = shard.machine(ShareStates)
    for group_id in machine.readers_of(topic_ids):
        topics = machine.groups.get(group_id, {})
        if found := [
            one for topic_id in topics if topic_id in topic_ids for one in topics[topic_id].values()
        ]:
            states = yield from collect(
                SharePartitionUpdate(topic_id=one.topic_id, partition=one.partition, owner=one.owner)
                for one in found
            )
            response.groups.append(response.Group(group_id=group_id, is_share_group=True, states=states))
        yield
    return ExportShardResponse(error_code=shard.error) if shard.error else response


def _add_groups(
    response: ExportShardResponse,
    machine: GroupShard,
    groups: Mapping[str, StoredGroup],
    states: Mapping[str, list[SharePartitionUpdate]],
) -> Steps[None]:
    for group_id, stored in groups.items():
        offsets = yield from collect(
            response.Offset(
                topic=topic, topic_id=one.topic_id, partition=index, offset=one.offset, metadata=one.metadata
            )
            for topic, partitions in stored.offsets.items()
            for index, one in partitions.items()
        )
        group = response.Group(group_id=group_id, offsets=offsets, states=states.get(group_id, []))
        if (live := machine.groups.get(group_id)) is not None:
            group.is_share_group, group.has_members = live.TYPE == SHARE, live.size > 0
        response.groups.append(group)
        yield


def _add_deleted_queues(response: ExportShardResponse, states: ShareStates) -> Steps[None]:
    for group_id, ends in list(states.ends.items()):
        offsets = yield from collect(
            response.Offset(topic_id=one.topic_id, partition=index, offset=offset)
            for one in list(ends.values())
            for index, offset in enumerate(one.offsets)
        )
        response.deleted_queues.append(response.Group(group_id=group_id, offsets=offsets))
        yield


def _numbers(pairs: Iterable[tuple[int, int]]) -> Steps[list[ExportShardResponse.Number]]:
    return collect(ExportShardResponse.Number(producer_id=one, number=number) for one, number in pairs)


def _note_records(image: MetadataImage, request: RestoreMetadataRequest) -> Iterator[Record]:
    for one in request.awaited_topics:
        if image.topic(one.topic) is None:
            awaited = AwaitedTopic(one.topic, one.queue, dict(zip(one.names, one.values)))
            yield awaiting_record([awaited], is_over=False)
    for one in request.migration_notes:
        yield ConfigRecord.of(
            *MIGRATION_NOTES, {name: value or None for name, value in zip(one.names, one.values)}
        )


def _under_its_policy(image: MetadataImage, row: Record) -> Steps[Record]:
    # A node loads `amqp` only when it is used.
    from odradek.node.amqp.policies.changes import with_policy

    if isinstance(row, DeclaredQueueRecord) and row.sqs is None:
        return (yield from with_policy(image, row))
    return row


def _amqp_records(image: MetadataImage, request: RestoreMetadataRequest) -> Iterator[Record]:
    """Yield the rows that the cluster lacks. Raises ControllerError and DecodeError."""
    exchanges, queues = set(), set()
    for exchange in (decode_exactly(AmqpExchangeRecord, 0, row) for row in request.amqp_exchanges):
        if exchange.key not in image.amqp_exchanges:
            exchanges.add(exchange.key)
            yield exchange
    for queue in (decode_exactly(DeclaredQueueRecord, 0, row) for row in request.declared_queues):
        own = image.declared_queues.get(queue.key, queue)
        if not (queue.target_topic or image.is_being_restored(queue.key)) or own.topic != queue.topic:
            message = (
                f"a client has declared or deleted the {queue.protocol} queue {queue.key}: stop the clients"
            )
            raise ControllerError(ErrorCode.POLICY_VIOLATION, message)
        if own is queue:
            queues.add(queue.key)
            yield queue
    for binding in (decode_exactly(AmqpBindingRecord, 0, row) for row in request.amqp_bindings):
        for key, is_exchange in (binding.source, True), (binding.destination, binding.is_to_exchange):
            added, present = (
                (exchanges, image.amqp_exchanges) if is_exchange else (queues, image.declared_queues)
            )
            is_predeclared = is_exchange and key.partition(".")[2].startswith("amq.")
            if not (is_predeclared or key in added or key in present):
                raise ControllerError(ErrorCode.RESOURCE_NOT_FOUND, f"{key} of a binding was deleted")
        yield binding


def _sns_records(image: MetadataImage, request: RestoreMetadataRequest) -> Steps[list[Record]]:
    """Return the rows that the cluster lacks. Raises ControllerError and DecodeError."""
    records: list[Record] = []
    try:
        for row in request.sns_topics:
            records += yield from sns_topology.change_topic(image, decode_exactly(SnsTopicRecord, 0, row))
            yield
        for row in request.sns_subscriptions:
            subscription = decode_exactly(SnsSubscriptionRecord, 0, row)
            records += sns_topology.change_subscription(image, subscription)
            yield
    except ItemError as error:
        raise ControllerError(error.error, str(error)) from None
    return records


async def restore_metadata(
    node: Node, context: RequestContext, request: RestoreMetadataRequest, version: int
) -> RestoreMetadataResponse:
    try:
        users = await run(collect(decode_exactly(ScramRecord, 0, one.record) for one in request.users))
        encoded_keys = (key for one in request.users for key in one.access_keys)
        keys = await run(collect(decode_exactly(AccessKeyRecord, 0, key) for key in encoded_keys))
    except DecodeError as error:
        raise ControllerError(ErrorCode.INVALID_REQUEST, str(error)) from None
    await node.authenticator.users.write_initial_users()

    def restore(image: MetadataImage) -> Steps[ControllerResult[RestoreMetadataResponse]]:
        count = request.producer_id_count
        first = producer_ids.first_reserved(image, count)
        if not 0 <= count < FIRST_SPARSE_PRODUCER_ID // 2 - first:
            message = f"there is no room for {count} producer ids"
            return ControllerResult(
                [], RestoreMetadataResponse(error_code=ErrorCode.INVALID_REQUEST, error_message=message)
            )
        records: list[Record] = [one for one in users if one.user not in image.scram]
        # A user that the cluster has may be a namesake, or may have revoked these keys.
        records += [key for key in keys if key.user not in image.scram and key.key not in image.access_keys]
        records += _note_records(image, request)
        try:
            rows = yield from collect(_amqp_records(image, request))
            records += yield from _sns_records(image, request)
        except DecodeError as error:
            raise ControllerError(ErrorCode.INVALID_REQUEST, str(error)) from None
        for row in rows:
            records.append((yield from _under_its_policy(image, row)))
        records += amqp_guard.guard_for_restore(image, node.node_config.amqp_authorization, records)
        records += producer_ids.reserve(image, count) if count else ()
        return ControllerResult(records, RestoreMetadataResponse(first_producer_id=first))

    return await node.controller.run(restore)
