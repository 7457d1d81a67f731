"""Describes a queue with its workers and counts, and authorizes clients for the methods of gRPC's QueueService."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import Final, NamedTuple, cast

from odradek.common.slices import Steps, run
from odradek.node.api.grpc.arguments import required, short_id
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.queues.amqp_descriptions import describe_amqp
from odradek.node.api.grpc.queues.aws_descriptions import add_move_task, describe_sqs, sqs_queue_of
from odradek.node.api.grpc.refusal import StatusError, check, error_message, refused
from odradek.node.controller.features import SHARE_VERSION
from odradek.node.metadata import guards
from odradek.node.metadata.image import MetadataImage, ResourceType
from odradek.node.metadata.node_bound import has_ended_with_node
from odradek.node.queues.catalog.lookup import offsets_by_topic, patterns_of, queue_exists, settings_of
from odradek.node.queues.limits.rule import NO_LIMIT, LengthLimit
from odradek.node.requests.api import Operation, Resource
from odradek.proto.amqp.names import DEFAULT_VHOST, resource_name
from odradek.proto.aws.names import queue_key
from odradek.proto.discards import totals_by_label
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ShareCounts, ShareStop
from odradek.proto.kafka.messages.share import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
    ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
)
from odradek.proto.queue_configs import DECLARED_PREFIXES, DELETING, is_ordered
from odradek.v1 import queue_service_pb2 as pb

_SUMMED: Final = {
    "ready": "ready",
    "in_progress": "acquired",
    "backing_off": "backing_off",
    "delayed": "delayed",
    "dead": "dead",
    "dead_pending": "archiving",
    "expired": "expired",
    "discarded": "discarded",
    "lost": "lost",
    "held_bytes": "held_bytes",
    "blocked": "blocked",
    "refused": "refused",
    "dropped": "dropped",
}
"""The field of `ShareCounts` for each sum in QueueCounts."""
_LATEST: Final = ("last_failure_ms", "last_expiry_ms", "last_loss_ms")
_summed_of: Final = attrgetter(*_SUMMED.values())
_latest_of: Final = attrgetter(*_LATEST)
_DETAILS_BYTES_MAX: Final = 3 * 1024 * 1024


class _Reported(NamedTuple):
    """A queue's members as ShareGroupDescribe has them, and its topics as DescribeShareGroupOffsets has them."""

    name: str
    members: list[ShareGroupDescribeResponse.Member]
    topics: list[DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseTopic]


def authorized_queue(call: GrpcCall, method: str, operation: Operation, name: str) -> str:
    """Return the name of a request's queue, if it is valid and the client may do this to the group."""
    short_id(required(name, "queue"), "queue")
    if refusal := call.node.access.refusal(call.context, method, operation, Resource.GROUP, name):
        raise refused(*refusal, queue=name)
    if not call.node.image.features.get(SHARE_VERSION):
        message = f"queues need the feature {SHARE_VERSION}: run `odradek cluster features upgrade`"
        raise refused(ErrorCode.UNSUPPORTED_VERSION, message, queue=name)
    return name


def no_queue(call: GrpcCall, name: str) -> StatusError:
    key = queue_key(name)
    if sqs_queue_of(call, key) and call.node.access.allows(
        call.context, Operation.DESCRIBE, Resource.GROUP, key
    ):
        message = f"there is no queue '{name}': the SQS queue of that name is '{key}'"
        return refused(ErrorCode.GROUP_ID_NOT_FOUND, message, queue=name)
    message = f"there is no queue '{name}': `odradek queue create` or CreateQueue makes one"
    if not name.startswith(DECLARED_PREFIXES):
        message += f". An AMQP queue of that name is '{resource_name(DEFAULT_VHOST, name)}'"
    return refused(ErrorCode.GROUP_ID_NOT_FOUND, message, queue=name)


async def describe(call: GrpcCall, name: str, queue: pb.Queue) -> None:
    """Fill `queue`, which is part of a response. Raises StatusError."""
    (group,) = (await call.send(ShareGroupDescribeRequest(group_ids=[name]))).groups
    if group.error_code == ErrorCode.GROUP_ID_NOT_FOUND and not await queue_exists(call, name):
        raise no_queue(call, name)
    check(group.error_code, group.error_message, queue=name)
    topics = await offsets_by_topic(call, name, as_node=False, include_counts=True)
    await call.node.router.catch_up()  # another node may just have created the queue or changed its settings
    await run(_fill(call, _Reported(name, group.members, topics), queue))
    await add_move_task(call, queue)


async def describe_listed(call: GrpcCall, names: Sequence[str], answer: pb.ListQueuesResponse) -> None:
    """Fill `answer.details`. A queue for which DescribeQueue would fail is left out."""
    by_shard = await run(_by_shard(call, names))
    of_shards = await asyncio.gather(*(_ask_shard(call, asked) for asked in by_shard.values()))
    reports = {one.name: one for of_shard in of_shards for one in of_shard}
    await call.node.router.catch_up()
    await run(_fill_each(call, filter(None, map(reports.get, names)), answer))
    with_tasks = [one for one in answer.details if one.name in call.node.image.move_tasks]
    await asyncio.gather(*(add_move_task(call, one) for one in with_tasks))


def _by_shard(call: GrpcCall, names: Sequence[str]) -> Steps[dict[int, list[str]]]:
    by_shard: dict[int, list[str]] = {}
    for name in names:
        if call.node.access.allows(call.context, Operation.DESCRIBE, Resource.GROUP, name):
            by_shard.setdefault(call.node.coordinators.shard(name).index, []).append(name)
        yield
    return by_shard


async def _ask_shard(call: GrpcCall, names: list[str]) -> list[_Reported]:
    """Ask about the queues of one coordinator shard with the client's permissions, as `describe` does."""
    request = DescribeShareGroupOffsetsRequest(include_counts=True)
    request.groups = [
        request.DescribeShareGroupOffsetsRequestGroup(group_id=one, topics=None) for one in names
    ]
    described, offsets = await asyncio.gather(
        call.send(ShareGroupDescribeRequest(group_ids=names)), call.send(request)
    )
    members = {one.group_id: one.members for one in described.groups if not one.error_code}
    return [
        _Reported(one.group_id, members[one.group_id], sorted(one.topics, key=attrgetter("topic_name")))
        for one in offsets.groups
        if one.group_id in members and not one.error_code
    ]


def _fill_each(call: GrpcCall, reports: Iterable[_Reported], answer: pb.ListQueuesResponse) -> Steps[None]:
    room = _DETAILS_BYTES_MAX
    for reported in reports:
        queue = answer.details.add()
        yield from _fill(call, reported, queue)
        room -= queue.ByteSize()
        if room < 0:
            del answer.details[-1]
            return
        yield


def _fill(call: GrpcCall, reported: _Reported, queue: pb.Queue) -> Steps[None]:
    name, all_members, topics = reported
    queue.name, bindings = name, {}
    configs = call.node.image.config(ResourceType.GROUP, name)
    queue.ordered = is_ordered(configs)
    if call.node.access.allows(call.context, Operation.DESCRIBE_CONFIGS, Resource.GROUP, name):
        settings = settings_of(call, name)
        queue.max_deliveries, queue.lock_duration_ms = settings.max_deliveries, settings.lock_ms
        queue.backoff_ms, queue.backoff_max_ms = settings.backoff_ms, settings.backoff_max_ms
        queue.dead_letter_topic, bindings = settings.dead_letter_topic, patterns_of(settings)
        queue.configs.update(configs)
        queue.configs.pop(DELETING, None)
        if settings.length_limit is not None:
            _add_limit(queue, settings.length_limit)
    for topic in sorted({*bindings, *(one.topic_name for one in topics if one.topic_name)}):
        queue.topics.add(topic=topic, bindings=bindings.get(topic))
    yield from _add_partitions(call.node.image, queue, topics, call.node.wall_ms())
    members = [one for one in all_members if not has_ended_with_node(call.node.image, one.member_id)]
    yield from _add_workers(queue, members)
    yield from describe_amqp(call, queue)
    yield from describe_sqs(call, queue)


def _add_limit(queue: pb.Queue, limit: LengthLimit) -> None:
    queue.overflow = limit.overflow.value
    if limit.most.messages != NO_LIMIT:
        queue.max_length = limit.most.messages
    if limit.most.size != NO_LIMIT:
        queue.max_bytes = limit.most.size


def _add_partitions(
    image: MetadataImage,
    queue: pb.Queue,
    topics: list[DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseTopic],
    now_ms: int,
) -> Steps[None]:
    total = queue.counts
    total.SetInParent()
    for topic in topics:
        for one in topic.partitions:  # they are in the order of their numbers
            yield
            start = one.start_offset if one.counts else -1
            partition = queue.partitions.add(
                topic=topic.topic_name, partition=one.partition_index, start_offset=start
            )
            if refusal := guards.share_reading(image, topic.topic_name):
                partition.error.MergeFrom(error_message(*refusal))
                continue
            if not one.counts:
                error = one.error_code or (one.start_offset >= 0 and ErrorCode.LEADER_NOT_AVAILABLE)
                if error:
                    partition.error.MergeFrom(error_message(ErrorCode(error), one.error_message))
                continue
            found = decode(ShareCounts, 0, one.counts)
            partition.dead_letter_error = found.problem
            partition.full = found.is_full
            if found.blocking_key is not None:
                partition.blocking_key = bytes(found.blocking_key)
            if found.stop is not None:
                partition.stop.CopyFrom(_stop_message(found.stop))
            _add_counts(found, partition.counts, total, now_ms)


def _add_counts(found: ShareCounts, counts: pb.QueueCounts, total: pb.QueueCounts, now_ms: int) -> None:
    """Set the counts of a partition, and add them to the queue's. Most are 0, which needs no setting."""
    counts.SetInParent()
    for field, count in zip(_SUMMED, _summed_of(found), strict=True):
        if count:
            setattr(counts, field, count)
            setattr(total, field, getattr(total, field) + count)
    for reason, count in totals_by_label([found.discards]).items():
        counts.discards[reason] = count
        total.discards[reason] += count
    for field, time_ms in zip(_LATEST, _latest_of(found), strict=True):
        if time_ms:
            setattr(counts, field, time_ms)
            setattr(total, field, max(getattr(total, field), time_ms))
    if found.oldest_ready_ms >= 0:
        counts.oldest_ready_age_ms = max(0, now_ms - found.oldest_ready_ms)
        total.oldest_ready_age_ms = max(total.oldest_ready_age_ms, counts.oldest_ready_age_ms)
    if found.next_due_ms >= 0:
        counts.next_due_ms = found.next_due_ms
        total.next_due_ms = min(total.next_due_ms or found.next_due_ms, found.next_due_ms)


def _stop_message(stop: ShareStop) -> pb.QueueStop:
    cause = cast(pb.StopCause, stop.cause)
    return pb.QueueStop(cause=cause, setting=stop.setting, limit=stop.limit, partial=stop.is_partial)


def _add_workers(queue: pb.Queue, members: list[ShareGroupDescribeResponse.Member]) -> Steps[None]:
    for one in members:
        worker = queue.workers.add(
            member_id=one.member_id,
            client_id=one.client_id,
            client_host=one.client_host,
            active=one.is_active,
        )
        for topic in one.assignment.topic_partitions:
            for index in sorted(topic.partitions):
                worker.partitions.add(topic=topic.topic_name, partition=index)
                yield
        yield
