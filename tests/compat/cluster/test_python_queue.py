"""Python workers lose no job when workers and nodes are killed or frozen, or when they replace an earlier release."""

import asyncio
import os
import subprocess
import sys

import pytest
from tests.support.processes.earlier_code import unpack_commit
from tests.support.processes.grpc_cluster import NODES, GrpcCluster
from tests.support.processes.presets import on_kafka
from tests.support.waiting import until

from odradek.client import Admin, Producer, QueueConsumer
from odradek.client.patterns import WorkQueue, running
from odradek.client.patterns.worker.dead_letters import attempts_of
from odradek.testing import Broker

pytestmark = [
    pytest.mark.ci,
    pytest.mark.timeout(400),
    pytest.mark.skipif(on_kafka(), reason="Apache Kafka has no gRPC listener"),
]
JOBS = 200
MODULE = """
import time
from odradek.client.patterns import RetryPolicy, WorkQueue
from odradek.client.patterns.worker.dead_letters import attempts_of

def handle(record):
    time.sleep(0.05)
    if int(record.value) % 10 == 0 and not attempts_of(record):
        raise OSError("busy")
    with open("done", "ab") as done:
        done.write(record.value + b" ")

worker = WorkQueue("{}", queue="jobs", handler=handle, concurrency=4, retry=RetryPolicy(first_delay_ms=200))
"""
OLD_WORKER = """
import asyncio, sys
from odradek.client.patterns import RetryPolicy, WorkQueue, work_queue

async def fail(record):
    worker.stop()
    raise OSError("busy")

assert not hasattr(work_queue, "QueueLane")
worker = WorkQueue(sys.argv[1], "jobs", "old", fail, retry=RetryPolicy(first_delay_ms=100))
asyncio.run(worker.run())
"""


async def test_no_job_is_lost_when_a_worker_and_each_node_are_killed(tmp_path):
    cluster, done = GrpcCluster(tmp_path), tmp_path / "done"
    done.touch()
    (tmp_path / "tasks.py").write_text(MODULE.format(cluster.addresses()))
    command = [sys.executable, "-c", "import sys; from odradek.node.cli import main; sys.exit(main())"]

    async def have_done(count):
        await until(lambda: len(set(done.read_bytes().split())) >= count, timeout_s=90)

    with cluster:
        cluster.start()
        async with Admin(cluster.addresses()) as admin, Producer(cluster.addresses()) as producer:
            await admin.create_queue("jobs", partition_count=3, replication_factor=3)
            workers = [subprocess.Popen([*command, "worker", "tasks:worker"], cwd=tmp_path) for _ in range(3)]  # noqa: ASYNC220
            try:
                for turn, node in enumerate((None, *NODES)):
                    jobs = [b"%d" % job for job in range(turn * JOBS, (turn + 1) * JOBS)]
                    await (await producer.send_many("jobs", jobs, jobs))
                    await have_done(turn * JOBS + JOBS // 2)
                    if node is None:
                        workers[0].kill()
                    else:
                        cluster.kill(node)
                    await have_done((turn + 1) * JOBS)
                    if node is not None:
                        await asyncio.to_thread(cluster.start, [node])
                        await asyncio.to_thread(cluster.await_in_sync, {"jobs": 3}, 3)
                for worker in workers[1:]:
                    worker.terminate()
                    assert await asyncio.to_thread(worker.wait, 30) == 0
            finally:
                for worker in workers:
                    worker.kill()
                    worker.wait()
    assert len(done.read_bytes().split()) <= 4 * JOBS + 4 * 12, "only jobs in progress at a kill are repeated"


async def test_a_worker_outlasts_a_frozen_leader_and_keeps_its_message_at_the_successor(tmp_path):
    with GrpcCluster(tmp_path) as cluster:
        cluster.start()
        topic = cluster.topic("jobs")
        leaders = [cluster.leader_of(topic, partition) for partition in range(3)]
        frozen, door = leaders[0], cluster.grpc[leaders[1]]
        async with Admin(door) as admin:
            await admin.create_queue(topic)
        async with Producer(door) as producer, QueueConsumer(door, topic, credit=2) as worker:
            await producer.publish(topic, b"held", partition=0)
            held = await worker.receive(30_000)
            cluster.pause(frozen)
            await producer.publish(topic, b"other", partition=1)
            assert await worker.accept(held)
            other = await worker.receive(60_000)
            assert other.value == b"other" and await worker.accept(other)
            cluster.resume(frozen)
            assert await worker.receive(3000) is None


async def test_a_queue_finishes_the_retries_of_an_earlier_release(tmp_path):
    await asyncio.to_thread(unpack_commit, "f31506b", tmp_path)
    env = os.environ | {"PYTHONPATH": f"{tmp_path}/client:{tmp_path}/proto", "ODRADEK_PURE_PYTHON": "1"}
    seen = []
    async with Broker() as broker, broker.producer() as producer:
        await producer.publish("jobs", b"retried")
        command = [sys.executable, "-c", OLD_WORKER, broker.grpc_servers]
        await asyncio.to_thread(subprocess.run, command, env=env, check=True, timeout=60)
        await producer.publish("jobs", b"backlog")
        async with running(WorkQueue(broker.grpc_servers, "jobs", "old", seen.append, queue="jobs")):
            await until(lambda: len(seen) == 2)
    assert sorted((one.value, one.topic, attempts_of(one)) for one in seen) == [
        (b"backlog", "jobs", 0),
        (b"retried", "jobs", 1),
    ]
