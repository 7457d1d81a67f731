"""The garbage collector of a node skips old objects, so a reference cycle would be a leak (`runtime/garbage`)."""

import asyncio
import gc
from collections import Counter
from types import SimpleNamespace

from tests.support.clients import wire
from tests.support.clients.kafka_messages import ask
from tests.support.clients.large_requests import Request, fetch, list_offsets, produce

from odradek.node.config import load_config
from odradek.node.partition.partition import LocalPartition
from odradek.node.server.server import Server
from odradek.proto.kafka.api import ApiKey


def use_and_delete_a_topic(server):
    partitions = range(300)
    offsets = [{"name": "t", "partitions": [{"partition_index": at} for at in partitions]}]
    for request in (
        Request("CREATE_TOPICS", topics=[{"name": "t", "num_partitions": 300, "replication_factor": 1}]),
        Request("METADATA", topics=None),
        produce("t", range(40), 30_000),
        fetch({"t": partitions}),
        list_offsets({"t": partitions}),
        Request("OFFSET_COMMIT", group_id="g", topics=offsets),
    ):
        request.send(server).checked()
    (topic,) = ask(server, ApiKey.METADATA, 12, topics=[{"name": "t"}]).topics
    member = {"group_id": "s", "member_id": "m"}
    ask(server, ApiKey.SHARE_GROUP_HEARTBEAT, 1, subscribed_topic_names=["t"], **member)
    topics = [{"topic_id": topic.topic_id, "partitions": [{"partition_index": 0}]}]
    assert not ask(server, ApiKey.SHARE_FETCH, 1, topics=topics, max_records=1, **member).error_code
    Request("DELETE_TOPICS", topic_names=["t"], timeout_ms=10_000).send(server).checked()


async def until_no_partition_is_left():
    """Neither the fetch session that nobody has closed nor the timer of the share group may keep one."""
    async with asyncio.timeout(20):
        while any(type(one) is LocalPartition for one in gc.get_objects()):  # noqa: ASYNC110
            await asyncio.sleep(0.05)


async def test_connections_requests_and_partitions_die_by_reference_count(tmp_path):
    broker = Server(
        load_config(data=str(tmp_path), listen="127.0.0.1:0", assignments=["odradek.grpc.listener="]).config
    )
    await broker.start()
    host, port = broker.addresses[0].split(":")
    server = SimpleNamespace(connect=lambda seconds=20: wire.Connection(host, int(port), seconds))
    gc.freeze()  # what other tests left; it stays frozen, or each later collection would visit all tests
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        for _ in range(2):
            await asyncio.to_thread(use_and_delete_a_topic, server)
        await until_no_partition_is_left()
        gc.collect()
        found = Counter(type(one) for one in gc.garbage)
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        await broker.stop()
    assert {kind: count for kind, count in found.items() if kind.__module__.startswith("odradek")} == {}
