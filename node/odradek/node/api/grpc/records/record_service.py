"""Implements gRPC's RecordService (writing and reading at any node) by translating its calls for `gateway`."""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Final

from odradek.common.slices import Steps, in_order, run
from odradek.node.api.grpc.arguments import RECORDS_MAX, put_transaction, records_of, transaction_of
from odradek.node.api.grpc.methods import GrpcCall, Stream
from odradek.node.api.grpc.records import consume_stream, record_pages
from odradek.node.api.grpc.records.log_service import acks_of
from odradek.node.api.grpc.refusal import StatusError, invalid, refused
from odradek.node.calls.named_producers import NUMBER_MAX
from odradek.node.gateway.publish import PublishCommand, PublishError
from odradek.node.partition.replicas import ACKS_ALL
from odradek.node.queues.catalog.mistaken_names import may_be_mistaken, refusal_of_new_topic, refusal_of_topic
from odradek.node.requests.api import Operation, Resource
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode
from odradek.v1 import record_service_pb2 as pb

PRODUCER_NAME_BYTES_MAX: Final = 255


async def publish(call: GrpcCall, request: pb.PublishRequest | pb.PublishStreamRequest) -> pb.PublishResponse:
    call.require_service()
    deadline = after(call.timeout_ms() / 1000)
    try:
        async with call.node.publish.in_order(request.topic, request.producer_name):
            if may_be_mistaken(call.ports, request.topic):
                await _refuse_name_of_queue(call, request.topic)
            if refusal := refusal_of_new_topic(call, request.topic):
                raise refused(refusal.error, refusal.message, topic=request.topic)
            command = await run(_command_of(call, request))
            partitions, offsets = await call.node.publish.publish(call.context, command, deadline)
    except PublishError as failure:
        raise refused(failure.error, failure.message, topic=request.topic) from None
    answer = pb.PublishResponse(partitions=partitions, offsets=offsets)
    if command.transaction is not None:
        await run(put_transaction(answer.transaction, command.transaction))
    return answer


async def _refuse_name_of_queue(call: GrpcCall, topic: str) -> None:
    may_write = call.node.access.allows(call.context, Operation.WRITE, Resource.TOPIC, topic)
    if may_write and (refusal := await refusal_of_topic(call, topic)):  # any other client is denied later
        raise refused(refusal.error, refusal.message, topic=topic)


async def publish_stream(call: GrpcCall, stream: Stream[pb.PublishStreamRequest]) -> pb.PublishStreamResponse:
    """Publish the requests of a stream one at a time, in order. Later ones wait in gRPC's transport."""
    first: pb.PublishStreamRequest | None = None
    done = 0
    ranges: dict[int, pb.PublishedRange] = {}
    try:
        call.require_service()
        while (request := await stream.read()) is not None:
            if first is None:
                first = pb.PublishStreamRequest(
                    topic=request.topic,
                    producer_name=request.producer_name,
                    sequence=request.sequence,
                    acks=request.acks,
                    transaction=request.transaction if request.HasField("transaction") else None,
                )
            elif not request.topic:
                request.topic = first.topic
            request.producer_name, request.acks = first.producer_name, first.acks
            request.sequence = first.sequence + done
            request.ClearField("transaction")
            if first.HasField("transaction"):
                request.transaction.CopyFrom(first.transaction)
            if request.topic != first.topic:
                raise invalid(
                    f"topic {request.topic}: this stream writes to {first.topic}, the topic of its first request"
                )
            published = await publish(call, request)
            if published.HasField("transaction"):
                first.transaction.CopyFrom(published.transaction)
            done += len(published.offsets)
            await run(_extend(ranges, published))
            del request  # an idle stream holds no records
    except StatusError as refusal:
        refusal.metadata["records"] = str(done)
        raise
    except asyncio.CancelledError:
        if not call.why_sent_away:
            raise
        sent_away = refused(ErrorCode.BROKER_NOT_AVAILABLE, call.why_sent_away)
        sent_away.metadata["records"] = str(done)
        raise sent_away from None
    if first is None:
        raise invalid("the stream ended before its first request")
    answer = pb.PublishStreamResponse(
        record_count=done,
        transaction=first.transaction if first.HasField("transaction") else None,
    )

    def add_ranges() -> Steps[None]:
        for partition in (yield from in_order(ranges)):
            answer.ranges.append(ranges.pop(partition))
            yield

    await run(add_ranges())
    return answer


consume = consume_stream.serve
read_records = record_pages.serve


def _command_of(
    call: GrpcCall, request: pb.PublishRequest | pb.PublishStreamRequest
) -> Steps[PublishCommand]:
    """Validate a Publish request and convert it. Raises StatusError."""
    if not request.topic:
        raise invalid("topic is empty: name the topic of the records")
    if not request.records:
        raise invalid("records is empty: give at least one")
    if len(request.producer_name.encode()) > PRODUCER_NAME_BYTES_MAX:
        raise invalid(f"producer_name is longer than {PRODUCER_NAME_BYTES_MAX} bytes")
    if len(request.records) > RECORDS_MAX:
        raise invalid(f"{len(request.records)} records: at most {RECORDS_MAX} in a request")
    if not 0 <= request.sequence <= NUMBER_MAX - len(request.records):
        raise invalid(f"sequence {request.sequence}: records are numbered from 0 to {NUMBER_MAX}")
    records = yield from records_of(call, request)
    acks = acks_of(request.acks)
    if not request.HasField("transaction"):
        return PublishCommand(request.topic, records, request.producer_name, request.sequence, acks)
    if request.producer_name or acks != ACKS_ALL:
        raise invalid("a request with a transaction has no producer_name, and needs ACKS_ALL")
    transaction = yield from transaction_of(request.transaction)
    # These choose the partition of records without a key: the same for a retry, anew for the next request.
    number = transaction.producer.epoch + sum(transaction.sequences.values())
    return PublishCommand(request.topic, records, transaction.transactional_id, number, acks, transaction)


def _extend(ranges: dict[int, pb.PublishedRange], published: pb.PublishResponse) -> Steps[None]:
    """Add a request's records to the range of each partition. Their offsets ascend within a partition."""
    partitions, offsets = list(published.partitions), list(published.offsets)
    yield
    firsts = dict(zip(reversed(partitions), reversed(offsets), strict=True))
    lasts = dict(zip(partitions, offsets, strict=True))
    for partition, count in Counter(partitions).items():
        yield
        first, last = firsts[partition], lasts[partition]
        known = ranges.setdefault(partition, pb.PublishedRange(partition=partition, first_offset=first))
        known.first_offset, known.last_offset = min(known.first_offset, first), max(known.last_offset, last)
        known.record_count += count
