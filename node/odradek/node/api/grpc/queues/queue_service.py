"""Implements gRPC's QueueService: workers' streams, and the administration of queues.

Peek, purge, redrive and the changes of one message have no request in Kafka. The node authorizes the client, and then
asks each partition's leader in its own name.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from odradek.common.slices import Steps, run
from odradek.node.api.grpc.admin.group_service import list_groups
from odradek.node.api.grpc.arguments import one_of, optional
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.queues import (
    amqp_descriptions,
    amqp_policies,
    aws_descriptions,
    queue_stream,
    sqs_redrive,
)
from odradek.node.api.grpc.queues.queue_descriptions import (
    authorized_queue,
    describe,
    describe_listed,
    no_queue,
)
from odradek.node.api.grpc.refusal import StatusError, check, invalid, refused
from odradek.node.metadata import guards
from odradek.node.queues.catalog import lookup
from odradek.node.queues.catalog.native import NativeCatalog
from odradek.node.queues.catalog.spec import WAITING_STATES, BindingChange, QueueSpec, StartEdge
from odradek.node.queues.dead_letters.to_topic import PREFIX
from odradek.node.requests.api import Operation
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import (
    ManageSharePartitionRequest,
    ManageSharePartitionResponse,
    ShareAction,
    ShareRecordState,
)
from odradek.proto.kafka.record_batch import iter_records
from odradek.proto.kafka.request_error import RequestError
from odradek.proto.kafka.schema import ZERO_UUID
from odradek.proto.message_ids import parse_message_id
from odradek.proto.queue_options import QUEUE_OPTIONS
from odradek.v1 import group_service_pb2 as group_pb
from odradek.v1 import queue_service_pb2 as pb
from odradek.v1 import record_pb2

PEEK_LIMIT: Final = 10
PEEK_LIMIT_MAX: Final = 1_000
PEEK_BYTES_MAX: Final = 3 * 1024 * 1024
_EDGES: Final = {record_pb2.EDGE_EARLIEST: StartEdge.EARLIEST, record_pb2.EDGE_LATEST: StartEdge.LATEST}
_STATES: Final = {
    pb.MESSAGE_STATE_UNSPECIFIED: ShareRecordState.READY,
    pb.MESSAGE_STATE_READY: ShareRecordState.READY,
    pb.MESSAGE_STATE_DELAYED: ShareRecordState.DELAYED,
    pb.MESSAGE_STATE_BACKING_OFF: ShareRecordState.BACKING_OFF,
    pb.MESSAGE_STATE_IN_PROGRESS: ShareRecordState.ACQUIRED,
    pb.MESSAGE_STATE_DEAD: ShareRecordState.DEAD,
}

receive = queue_stream.serve
list_exchanges = amqp_descriptions.list_exchanges
list_sns_topics = aws_descriptions.list_sns_topics
list_policies = amqp_policies.list_policies
set_policy = amqp_policies.set_policy
delete_policy = amqp_policies.delete_policy


async def create_queue(call: GrpcCall, request: pb.CreateQueueRequest) -> pb.CreateQueueResponse:
    authorized_queue(call, "CreateQueue", Operation.READ, request.queue)
    one_of(request.start, dict(record_pb2.Edge.items()), "start")
    spec = QueueSpec(
        name=request.queue,
        topic=request.topic,
        partition_count=optional(request, "partition_count"),
        replication_factor=optional(request, "replication_factor"),
        bindings=request.bindings,
        options={
            one.config.name: value
            for one in QUEUE_OPTIONS
            if one.config and one.field and (value := optional(request, one.field)) is not None
        },
        start=_EDGES.get(request.start),
        start_offsets=request.start_offsets,
        configs=request.configs,
        topic_configs=request.topic_configs,
    )
    created = await _catalog(call).create(spec)
    return pb.CreateQueueResponse(
        topic=created.topic,
        dead_letter_topic=created.dead_letter_topic,
        added=created.added,
        created=created.is_created,
        topic_added=created.is_topic_added,
        skipped=created.skipped,
        included=created.included,
    )


async def bind_queue(call: GrpcCall, request: pb.BindQueueRequest) -> pb.BindQueueResponse:
    if not await _catalog(call).exists(authorized_queue(call, "BindQueue", Operation.READ, request.queue)):
        raise no_queue(call, request.queue)
    authorized_queue(call, "BindQueue", Operation.ALTER_CONFIGS, request.queue)
    change = BindingChange(
        queue=request.queue,
        topic=request.topic,
        add=request.add,
        remove=request.remove,
        replace=request.replace,
        validate_only=request.validate_only,
    )
    changed = await _catalog(call).bind(change)
    return pb.BindQueueResponse(
        topic=changed.topic,
        bindings=changed.patterns,
        added=changed.added,
        missing=changed.missing,
    )


async def delete_queue(call: GrpcCall, request: pb.DeleteQueueRequest) -> pb.DeleteQueueResponse:
    name = authorized_queue(call, "DeleteQueue", Operation.DELETE, request.queue)
    await call.node.router.catch_up()
    if refusal := guards.share_group_deletion(call.node.image, name):
        raise invalid(refusal.message)
    if not await _catalog(call).exists(name):
        raise no_queue(call, name)
    await _catalog(call).delete(name)
    return pb.DeleteQueueResponse()


async def describe_queue(call: GrpcCall, request: pb.DescribeQueueRequest) -> pb.DescribeQueueResponse:
    answer = pb.DescribeQueueResponse()
    name = authorized_queue(call, "DescribeQueue", Operation.DESCRIBE, request.queue)
    await queue_stream.await_accepts(call, name)
    await describe(call, name, answer.queue)
    return answer


async def list_queues(call: GrpcCall, request: pb.ListQueuesRequest) -> pb.ListQueuesResponse:
    asked = group_pb.ListGroupsRequest(
        page_size=request.page_size, page_token=request.page_token, types=[group_pb.GROUP_TYPE_SHARE]
    )
    listed = await list_groups(call, asked, with_assignors=False)
    names = [group.group_id for group in listed.groups]
    answer = pb.ListQueuesResponse(queues=names, next_page_token=listed.next_page_token, errors=listed.errors)
    if request.include_details:
        await queue_stream.await_accepts(call, *names)
        await describe_listed(call, names, answer)
    return answer


async def peek_queue(call: GrpcCall, request: pb.PeekQueueRequest) -> pb.PeekQueueResponse:
    one_of(request.state, dict(pb.MessageState.items()), "state")
    if not 0 <= request.limit <= PEEK_LIMIT_MAX:
        raise invalid(f"limit {request.limit}: allowed are 1 to {PEEK_LIMIT_MAX}, and 0 for {PEEK_LIMIT}")
    partitions = await _partitions(call, "PeekQueue", request.queue, Operation.READ)
    await queue_stream.await_accepts(call, request.queue)
    if request.state == pb.MESSAGE_STATE_DEAD:
        topic = lookup.settings_of(call, request.queue).dead_letter_topic
        if topic:
            call.require("PeekQueue", Operation.READ, topic)
    answer = pb.PeekQueueResponse()
    limit = request.limit or PEEK_LIMIT
    room = PEEK_BYTES_MAX

    def add(
        asked: ManageSharePartitionRequest, entries: list[ManageSharePartitionResponse.Entry]
    ) -> Steps[None]:
        nonlocal room
        for entry in entries:
            message = _peeked(call, asked, entry, request.state or pb.MESSAGE_STATE_READY)
            room -= message.ByteSize()
            if room < 0 and answer.messages:
                return
            answer.messages.append(message)
            yield

    for asked in partitions:
        if room <= 0 or len(answer.messages) >= limit:
            break
        asked.action = ShareAction.PEEK
        asked.states = [_STATES[request.state]]
        asked.limit = limit - len(answer.messages)
        entries = (await _catalog(call).manage(asked)).entries
        for topic_id in {one.dead_letter_topic_id for one in entries} - {ZERO_UUID}:
            if refusal := call.node.access.topic_refusal(
                call.context, "PeekQueue", Operation.READ, None, topic_id
            ):
                raise refused(*refusal, queue=request.queue)
        await run(add(asked, entries))
    return answer


def _peeked(
    call: GrpcCall,
    asked: ManageSharePartitionRequest,
    entry: ManageSharePartitionResponse.Entry,
    state: pb.MessageState,
) -> pb.PeekedMessage:
    (record,) = iter_records(entry.batch)
    message = pb.PeekedMessage(
        topic=asked.topic,
        partition=asked.partition,
        record={
            "offset": record.offset,
            "timestamp_ms": record.timestamp,
            "key": record.key,
            "value": record.value,
        },
        state=state,
        delivery_count=entry.deliveries,
        due_ms=max(entry.due_ms, 0),
        member_id=entry.member_id,
        amqp_properties=amqp_descriptions.properties_json(record.headers),
    )
    for name, value in record.headers:
        message.record.headers.add(
            key=name.encode(errors="surrogateescape").decode(errors="replace"), value=value
        )
    if state == pb.MESSAGE_STATE_DEAD:
        headers = {name: (value or b"").decode(errors="replace") for name, value in record.headers}
        message.reason = headers.get(f"{PREFIX}message", "")
        message.record.offset = int(headers[f"{PREFIX}offset"])
        message.delivery_count = int(headers.get(f"{PREFIX}delivery.count", 0))
    if queue := aws_descriptions.sqs_queue_of(call, asked.topic):
        aws_descriptions.describe_message(record, queue, asked.topic_id, message)
    return message


async def purge_queue(call: GrpcCall, request: pb.PurgeQueueRequest) -> pb.PurgeQueueResponse:
    for state in set(request.states):
        one_of(state, dict(pb.MessageState.items()), "states")
    states = {_STATES[state] for state in request.states} or set(WAITING_STATES)
    if ShareRecordState.ACQUIRED in states:
        raise invalid(
            "states: messages in progress cannot be purged; stop their workers first", field="states"
        )
    if (ShareRecordState.READY in states) != (ShareRecordState.DELAYED in states):
        raise invalid("states: ready and delayed messages can only be purged together", field="states")
    partitions = await _partitions(call, "PurgeQueue", request.queue, Operation.READ)
    answer = pb.PurgeQueueResponse()
    with _audited(call, "PurgeQueue", {"queue": request.queue, "states": sorted(one.name for one in states)}):
        answer.purged = await _catalog(call).purge(partitions, sorted(states))
    return answer


async def redrive_queue(call: GrpcCall, request: pb.RedriveQueueRequest) -> pb.RedriveQueueResponse:
    if request.limit < 0:
        raise invalid(f"limit {request.limit}: must not be negative", field="limit")
    details = {"queue": request.queue, "limit": request.limit, "copy": request.copy}
    if sqs_queue := sqs_redrive.visible_queue(call, request.queue):
        with _audited(call, "RedriveQueue", details):
            return await sqs_redrive.redrive(call, request, sqs_queue)
    operations = (Operation.READ, Operation.WRITE) if request.copy else (Operation.READ,)
    partitions = await _partitions(call, "RedriveQueue", request.queue, *operations)
    with _audited(call, "RedriveQueue", details):
        counts = await _catalog(call).redrive(partitions, request.limit, copies=request.copy)
    return pb.RedriveQueueResponse(
        redriven=counts.redriven, missing=counts.missing, remaining=counts.remaining
    )


async def cancel_message(call: GrpcCall, request: pb.CancelMessageRequest) -> pb.CancelMessageResponse:
    await _change_one(call, "CancelMessage", ShareAction.CANCEL_ONE, request.queue, request.message_id)
    return pb.CancelMessageResponse()


async def redrive_message(call: GrpcCall, request: pb.RedriveMessageRequest) -> pb.RedriveMessageResponse:
    await _change_one(
        call, "RedriveMessage", ShareAction.REDRIVE_ONE, request.queue, request.message_id, copy=request.copy
    )
    return pb.RedriveMessageResponse()


async def drop_message(call: GrpcCall, request: pb.DropMessageRequest) -> pb.DropMessageResponse:
    await _change_one(call, "DropMessage", ShareAction.DROP_ONE, request.queue, request.message_id)
    return pb.DropMessageResponse()


async def _change_one(
    call: GrpcCall, method: str, action: ShareAction, queue: str, message_id: str, *, copy: bool = False
) -> None:
    try:
        topic, partition, offset = parse_message_id(message_id)
    except ValueError as error:
        raise invalid(str(error), field="message_id") from None
    operations = (Operation.READ, Operation.WRITE) if copy else (Operation.READ,)
    partitions = await _partitions(call, method, queue, *operations, only_stored=True)
    if action is not ShareAction.CANCEL_ONE:
        aws_descriptions.refuse_dead_letters_of_sqs(call, queue)
    details = {"queue": queue, "message_id": message_id}
    with _audited(call, method, details | ({"copy": True} if copy else {})):
        asked = next((one for one in partitions if (one.topic, one.partition) == (topic, partition)), None)
        if asked is None:
            message = f"{message_id}: queue '{queue}' has no such topic or partition"
            raise refused(ErrorCode.RESOURCE_NOT_FOUND, message, **details)
        asked.action = action
        asked.offset = offset
        asked.copies = copy
        done = await call.send_as_node(asked)
        check(done.error_code, done.error_message and f"{message_id}: {done.error_message}", **details)


async def _partitions(
    call: GrpcCall, method: str, queue: str, *operations: Operation, only_stored: bool = False
) -> list[ManageSharePartitionRequest]:
    """Begin a request for each partition of a queue, if the client may read the group and do this to its topics."""
    name = authorized_queue(call, method, Operation.READ, queue)
    if not await _catalog(call).exists(name):
        raise no_queue(call, name)
    return await _catalog(call).partitions(name, method, operations, only_stored=only_stored)


def _catalog(call: GrpcCall) -> NativeCatalog:
    return call.node.queues.catalog.native(call)


@contextmanager
def _audited(call: GrpcCall, method: str, asked: dict[str, Any]) -> Iterator[None]:
    """Write a change to the audit log, also if the call fails or is cancelled after a part of it."""
    errors = ["CANCELLED"]
    try:
        yield
        errors = []
    except StatusError as refusal:
        errors = [refusal.reason]
        raise
    except RequestError as refusal:
        errors = [refusal.error.name]
        raise
    finally:
        call.node.access.audit.change(call.context, method, asked, errors)
