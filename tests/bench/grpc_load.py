"""Loads on the gRPC listener, with records of 100 B.

A request is serialised once and sent again and again, so that the node is measured and not this program. Each response
is parsed whole.
"""

import asyncio
import time
from functools import wraps

import grpc.aio
import uvloop
from tests.bench.kafka_load import MEASURED_S
from tests.bench.stage import PATIENCE_S
from tests.support.clients import wire

from odradek.proto.kafka.record_batch import iter_headers
from odradek.v1 import log_service_pb2, record_pb2, record_service_pb2

_VALUE = bytes(100)
_BATCH_RECORDS = 4_000
_PUBLISH_RECORDS = 1_000
_IN_FLIGHT = 4
_CREDIT = 20_000
_OPTIONS = [("grpc.max_receive_message_length", -1), ("grpc.http2.max_frame_size", 4 << 20)]


def address_of(stage):
    return stage.server.properties["odradek.grpc.listener"]


def _turn(load):
    """Makes a turn of a coroutine function, which also gets a channel and a new topic."""

    async def connected(stage, topic):
        async with (
            asyncio.timeout(PATIENCE_S),
            grpc.aio.insecure_channel(address_of(stage), _OPTIONS) as channel,
        ):
            await channel.channel_ready()
            return await load(stage, channel, topic)

    @wraps(load)
    def turn(stage):
        topic = stage.new_topic(3)
        values = uvloop.run(connected(stage, topic))
        stage.delete(topic)
        return values

    return turn


def _unary(channel, method, response):
    return channel.unary_unary(f"/odradek.v1.{method}", response_deserializer=response.FromString)


async def _repeat(stage, call, request, records_of):
    """Calls for the time of a turn. Returns the records that were acknowledged, and the seconds."""
    message, began, count = request.SerializeToString(), time.monotonic(), 0

    async def repeat():
        nonlocal count
        while time.monotonic() - began < MEASURED_S * stage.scale:
            response = await call(message)
            count += records_of(response)

    await asyncio.gather(*(repeat() for _ in range(_IN_FLIGHT)))
    return count, time.monotonic() - began


@_turn
async def batches(stage, channel, topic):
    """MB a second of Produce and of Fetch, which carry record batches.

    The same batch of 4,000 records is sent repeatedly.
    """
    batch = wire.record_batch([_VALUE] * _BATCH_RECORDS)
    request = log_service_pb2.ProduceRequest(partitions=[{"topic": topic, "record_batch": batch}])

    def records_of(response):
        assert not response.partitions[0].HasField("error"), response
        return _BATCH_RECORDS

    call = _unary(channel, "LogService/Produce", log_service_pb2.ProduceResponse)
    count, produce_s = await _repeat(stage, call, request, records_of)
    stage.expect_records(topic, count)
    call = _unary(channel, "LogService/Fetch", log_service_pb2.FetchResponse)
    offset, began = 0, time.monotonic()
    while offset < count:
        asked = {"topic": topic, "offset": offset, "max_bytes": 3 << 20}
        request = log_service_pb2.FetchRequest(partitions=[asked], max_wait_ms=1000)
        (fetched,) = (await call(request.SerializeToString())).partitions
        assert not fetched.HasField("error"), fetched.error
        for _, header in iter_headers(fetched.record_batches):
            assert header.last_offset + 1 == offset + _BATCH_RECORDS, f"offset {offset} is missing"
            offset += _BATCH_RECORDS
    megabytes = count / _BATCH_RECORDS * len(batch) / 1e6
    return megabytes / produce_s, megabytes / (time.monotonic() - began)


async def _subscribe(channel, **fields):
    """A Consume stream that has been assigned its partitions."""
    stream = channel.stream_stream(
        "/odradek.v1.RecordService/Consume",
        request_serializer=record_service_pb2.ConsumeRequest.SerializeToString,
        response_deserializer=record_service_pb2.ConsumeResponse.FromString,
    )()
    await stream.write(record_service_pb2.ConsumeRequest(subscribe=fields, credit=_CREDIT))
    assert (await stream.read()).HasField("assigned")
    return stream


@_turn
async def records(stage, channel, topic):
    """Records a second of Publish, and of Consume in a group without the time to join it.

    Four Publish calls of 1,000 records are in flight. One stream then reads and acknowledges the records.
    """
    request = record_service_pb2.PublishRequest(
        topic=topic, records=[record_pb2.Record(value=_VALUE)] * _PUBLISH_RECORDS
    )
    call = _unary(channel, "RecordService/Publish", record_service_pb2.PublishResponse)
    count, publish_s = await _repeat(stage, call, request, lambda response: len(response.offsets))
    stage.expect_records(topic, count)
    stream = await _subscribe(channel, topics=[topic], group_id=topic)
    next_offsets, began = {}, time.monotonic()
    while sum(next_offsets.values()) < count:
        request = record_service_pb2.ConsumeRequest()
        for part in (await stream.read()).records.partitions:
            last, end = part.records[-1], next_offsets.get(part.partition, 0) + len(part.records)
            assert (last.offset, last.value) == (end - 1, _VALUE), f"a record before offset {end} is wrong"
            next_offsets[part.partition] = end
            request.acknowledge.records.add(topic=topic, partition=part.partition, offset=last.offset)
            request.credit += len(part.records)
        await stream.write(request)
    return count / publish_s, count / (time.monotonic() - began)


@_turn
async def idle_streams(stage, channel, topic):
    """KiB of the node's memory for each Consume stream that waits for records."""
    streams = [await _subscribe(channel, topics=[topic])]  # the first one makes the node import modules
    before, count = stage.server.resident_bytes(), stage.scaled(2000)
    streams += [await _subscribe(channel, topics=[topic]) for _ in range(count)]
    return [(stage.server.resident_bytes() - before) / count / 1024]
