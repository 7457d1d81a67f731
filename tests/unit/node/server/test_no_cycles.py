"""The garbage collector of a node skips old objects, so a reference cycle would be a leak (`runtime/garbage`)."""

import asyncio
import gc
from collections import Counter
from types import SimpleNamespace

from tests.support.clients import wire
from tests.support.clients.large_requests import Request, fetch, list_offsets, produce

from odradek.node.config import load_config
from odradek.node.server.server import Server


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
        Request("DELETE_TOPICS", topic_names=["t"], timeout_ms=10_000),
    ):
        request.send(server).checked()


async def test_connections_requests_and_partitions_die_by_reference_count(tmp_path):
    broker = Server(
        load_config(data=str(tmp_path), listen="127.0.0.1:0", assignments=["odradek.grpc.listener="]).config
    )
    await broker.start()
    host, port = broker.addresses[0].split(":")
    server = SimpleNamespace(connect=lambda seconds: wire.Connection(host, int(port), seconds))
    gc.freeze()  # what other tests left
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        for _ in range(2):
            await asyncio.to_thread(use_and_delete_a_topic, server)
        gc.collect()
        found = Counter(type(one) for one in gc.garbage)
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
        gc.unfreeze()
        await broker.stop()
    assert {kind: count for kind, count in found.items() if kind.__module__.startswith("odradek")} == {}
