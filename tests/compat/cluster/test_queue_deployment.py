"""Each task runs once while the nodes restart one by one and the workers are replaced."""

import subprocess
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from random import Random

import pytest
from tests.support.processes.grpc_cluster import NODES, PARTITIONS, GrpcCluster
from tests.support.processes.presets import on_kafka
from tests.support.waiting import wait_until

from odradek.client.sync import Admin, Producer

pytestmark = [
    pytest.mark.timeout(600),
    pytest.mark.skipif(on_kafka(), reason="Apache Kafka has no gRPC listener"),
]
MODULE = """
import time
from odradek.client.patterns import WorkQueue

def handle(message):
    with open("begun", "ab") as begun:
        begun.write(message.key + b" ")
    time.sleep(float(message.value))

worker = WorkQueue(queue="jobs", handler=handle)
"""


def publish_tasks(producer, longest_s, ended):
    """Publish six long tasks, and then short ones until `ended`. Return their keys."""
    random, keys = Random(0), []
    while not ended.wait(0.01):
        seconds = longest_s if len(keys) < 6 else random.choices((0.001, 0.05, 3), (80, 18, 2))[0]
        keys.append(b"%d:%g" % (len(keys), seconds))
        producer.publish("jobs", b"%g" % seconds, keys[-1])
    return keys


@pytest.mark.long
@pytest.mark.parametrize("longest_s", [25, 120])
def test_each_task_runs_once_through_a_rolling_restart_and_a_deployment(tmp_path, longest_s):
    begun, ended = tmp_path / "begun", threading.Event()
    begun.touch()
    (tmp_path / "tasks.py").write_text(MODULE)

    def start_worker(node):
        odradek = Path(sys.executable).with_name("odradek")
        command = [odradek, "worker", "tasks:worker", "-s", cluster.addresses(node)]
        worker = stack.enter_context(subprocess.Popen(command, cwd=tmp_path))
        stack.callback(worker.kill)
        return worker

    def await_more_tasks():
        wanted = len(begun.read_bytes().split()) + 100
        wait_until(lambda: len(begun.read_bytes().split()) >= wanted, 60, "further tasks")

    def is_empty():
        counts = admin.describe_queue("jobs").counts
        return not (counts.ready or counts.in_progress or counts.backing_off or counts.dead_pending)

    with GrpcCluster(tmp_path) as cluster, ExitStack() as stack:
        cluster.start()
        admin = stack.enter_context(Admin(cluster.addresses()))
        admin.create_queue("jobs", partition_count=PARTITIONS, replication_factor=3, lock_duration_ms=15_000)
        old_workers = {node: start_worker(node) for node in NODES}
        producer = stack.enter_context(Producer(cluster.addresses()))
        publishing = stack.enter_context(ThreadPoolExecutor()).submit(
            publish_tasks, producer, longest_s, ended
        )
        stack.callback(ended.set)
        for node in NODES:
            await_more_tasks()
            cluster.stop(node)
            cluster.start([node])
            cluster.await_in_sync({"jobs": PARTITIONS}, 3)
            old_workers[node].terminate()  # it finishes its long tasks while the next nodes restart
            start_worker(node)
        await_more_tasks()
        ended.set()
        published = publishing.result()
        assert [worker.wait(longest_s + 60) for worker in old_workers.values()] == [0, 0, 0]
        wait_until(is_empty, longest_s + 60, "the last task")
        assert admin.describe_queue("jobs").counts.dead == 0
    runs = Counter(begun.read_bytes().split())
    assert {key: runs[key] for key in published if runs[key] != 1} == {}
