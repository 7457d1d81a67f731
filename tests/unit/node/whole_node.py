"""A whole node in the test's process, and Kafka requests to it over loopback."""

import asyncio
import struct

from tests.support.in_process.replication_world import batch

from odradek.node.config import load_config
from odradek.node.server.server import Server
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.headers import RequestHeader, decode_response_header, encode_request_frame
from odradek.proto.kafka.messages.produce import ProduceRequest, ProduceResponse
from odradek.proto.kafka.messages.topics import CreateTopicsRequest, CreateTopicsResponse


def node(data, *settings, listen="127.0.0.1:0", lost_directories=()):
    loaded = load_config(data=None if data is None else str(data), listen=listen, assignments=list(settings))
    return Server(loaded.config, lost_directories=lost_directories)


async def started(*arguments, **options):
    broker = node(*arguments, **options)
    await broker.start()
    return broker


async def ask(broker, key, version, request, answer):
    host, _, port = broker.addresses[0].rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    writer.writelines(encode_request_frame(RequestHeader(int(key), version, 1, "test"), request))
    (size,) = struct.unpack(">i", await asyncio.wait_for(reader.readexactly(4), 20))
    frame = await reader.readexactly(size)
    writer.close()
    return decode(answer, version, frame, decode_response_header(frame, int(key), version)[1])


async def make_topic(broker, partitions, written):
    """Topic t, with a record in some of its partitions."""
    topic = CreateTopicsRequest.CreatableTopic(name="t", num_partitions=partitions, replication_factor=1)
    request = CreateTopicsRequest(topics=[topic], timeout_ms=5000)
    await ask(broker, ApiKey.CREATE_TOPICS, 7, request, CreateTopicsResponse)
    data = [ProduceRequest.PartitionProduceData(index=one, records=batch(1)) for one in written]
    produce = ProduceRequest(
        acks=-1, timeout_ms=5000, topic_data=[ProduceRequest.TopicProduceData(name="t", partition_data=data)]
    )
    answer = await ask(broker, ApiKey.PRODUCE, 9, produce, ProduceResponse)
    assert [one.error_code for one in answer.responses[0].partition_responses] == [0] * len(written)
