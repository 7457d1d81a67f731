"""Both ways of the client to process records exactly once, on three nodes of which one is killed."""

import asyncio
from contextlib import suppress

import pytest
from tests.support.processes.grpc_cluster import GrpcCluster

from odradek.client import Admin, Consumer, OutputRecord, Producer, TransactionAbortedError

COUNT = 3000


@pytest.mark.ci
@pytest.mark.timeout(300)
async def test_the_output_equals_the_input_although_a_node_is_killed(tmp_path):
    with GrpcCluster(tmp_path) as cluster:
        await asyncio.to_thread(cluster.start)
        source, middle, sink = [
            await asyncio.to_thread(cluster.topic, name) for name in ("in", "middle", "out")
        ]
        servers, got = cluster.addresses(), []

        def reader(topic, node):
            """It knows one address at first, so that a stream is at each node."""
            return Consumer(cluster.grpc[node], topics=[topic], group_id=topic, exactly_once=True)

        async def by_node(node):
            async with reader(source, node) as consumer:
                while True:
                    records = await consumer.poll(10)
                    await consumer.transact(OutputRecord(middle, one.value, one.key) for one in records)

        async def by_producer(node):
            async with (
                Producer(servers, transactional_id=f"p{node}") as producer,
                reader(middle, node) as consumer,
            ):
                while True:
                    records = await consumer.poll(10)
                    with suppress(TransactionAbortedError):
                        async with producer.transaction(consumer):
                            for one in records:
                                await producer.send(sink, one.value, one.key)

        async with Producer(servers) as producer:
            for number in range(COUNT):
                await producer.send(source, b"%d" % number, b"%d" % number)
        async with asyncio.TaskGroup() as group, Admin(servers) as admin:
            workers = [group.create_task(work(node)) for work in (by_node, by_producer) for node in (1, 2, 3)]
            async with Consumer(servers, topics=[sink], isolation_level="read_committed") as consumer:
                while len(got) < COUNT // 10:
                    got += await consumer.poll()
                victim = (await admin.get_group(middle)).coordinator_id
                await asyncio.to_thread(cluster.kill, victim)
                assert len(got) < COUNT // 2
                while len(set(got)) < COUNT:
                    got += await consumer.poll()
                for name in (source, middle):
                    while any([one.lag != 0 async for one in admin.list_group_offsets(name)]):
                        got += await consumer.poll(timeout_ms=200)
                got += await consumer.poll()
            assert {"p1", "p2", "p3"} <= {one.transactional_id async for one in admin.list_transactions()}
            for worker in workers:
                worker.cancel()
    assert sorted(int(one.value) for one in got) == list(range(COUNT))
