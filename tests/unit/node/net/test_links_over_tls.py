"""A link on a real socket with TLS, whose reads pause and whose writes fill the socket."""

import asyncio
from contextlib import closing

import pytest
from tests.support.clients.kafka_messages import build
from tests.support.security.pki import Authority
from tests.support.waiting import until

from odradek.node.net.links import Links
from odradek.node.partition.partition import LocalPartition
from odradek.proto.kafka.messages.fetch import FetchRequest
from odradek.proto.kafka.messages.metadata import MetadataRequest
from odradek.proto.kafka.messages.produce import ProduceRequest
from odradek.proto.kafka.record_batch import Record, build_batch, iter_records
from odradek.testing import Broker

VALUE = bytes(range(256)) * 3500


@pytest.mark.ci
async def test_large_and_many_messages_arrive_whole(tmp_path):
    settings = Authority(tmp_path).node_properties() | {"listener.security.protocol.map": "PLAINTEXT:SSL"}
    async with Broker(settings=settings, grpc=False) as broker:
        node = broker._server.node
        with closing(Links(node._peers, lambda: True)) as links:

            def ask(kind, version, **fields):
                return links.request(node.node_id, build(kind, fields), version, 30_000)

            await ask(MetadataRequest, 12, topics=[{"name": "t"}])
            batch = build_batch([Record(0, node.wall_ms(), None, VALUE, ())])
            data = [{"name": "t", "partition_data": [{"records": batch}]}]
            topics = [{"topic": "t", "partitions": [{"partition_max_bytes": 1}]}]
            await until(lambda: isinstance(node.replicas.find("t", 0), LocalPartition))
            responses = await asyncio.gather(
                *(ask(FetchRequest, 12, topics=topics, max_wait_ms=30_000, min_bytes=1) for _ in range(10)),
                *(ask(ProduceRequest, 12, topic_data=data, acks=1, timeout_ms=30_000) for _ in range(10)),
                *(ask(MetadataRequest, 12, topics=[]) for _ in range(300)),
            )
    for fetched in responses[:10]:
        (record,) = iter_records(fetched.responses[0].partitions[0].records)
        assert record.value == VALUE
    offsets = [one.responses[0].partition_responses[0].base_offset for one in responses[10:20]]
    assert sorted(offsets) == list(range(10))
