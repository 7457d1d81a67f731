"""Each command of the page on full disks frees real ext4 disks, on one node and on three. Needs root and mkfs.ext4."""

import re
import shutil
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, TopicPartition
from tests.support.clients import confluent
from tests.support.places import ROOT
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.servers import HOST, free_port
from tests.support.small_disks import small_disk
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.long, pytest.mark.timeout(240)]

REMEDIES = re.findall(r"\| `odradek (.*)` \|", (ROOT / "docs/operate/full-disks.md").read_text())
assert len(REMEDIES) == 4


def fill_with_records(cluster):
    producer, errors = confluent.producer(cluster, message_timeout_ms=5000), []
    while not any(errors):
        for partition in range(3):
            producer.produce(
                "events",
                bytes(300_000),
                partition=partition,
                timestamp=int(1000 * (time.time() - 7200)),
                on_delivery=lambda error, _: errors.append(error),
            )
        producer.flush()


def takes_records(cluster):
    try:
        return bool(confluent.send(cluster, "kept", [bytes(900_000)], message_timeout_ms=3000))
    except KafkaException:
        return False


@pytest.mark.parametrize("remedy", REMEDIES)
@pytest.mark.parametrize("nodes", [1, 3])
def test_a_full_cluster_restarts_serves_and_is_freed(tmp_path, nodes, remedy):
    def odradek(words):
        command = [
            Path(sys.executable).parent / "odradek",
            "-s",
            own[1]["odradek.grpc.listener"],
            *words.split(),
        ]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    def fill_with_files():
        for disk in disks:
            for size in "1M", "4K":
                subprocess.run(
                    f"sync -f .; dd if=/dev/zero bs={size} >>.other", shell=True, cwd=disk, check=False
                )

    own = {node: {"odradek.grpc.listener": f"{HOST}:{free_port()}"} for node in range(1, nodes + 1)}
    cluster = Cluster(OdradekFromFile(), tmp_path, nodes, {"min.insync.replicas": str(min(nodes, 2))}, own)
    disks = [node.folder / "data" for node in cluster.nodes.values()]
    with ExitStack() as stack:
        for disk in disks:
            stack.enter_context(small_disk(disk))
        stack.enter_context(cluster).start()
        cluster.create_topic("events", 3, nodes, {"segment.bytes": str(2 << 20)} if "bytes" in remedy else {})
        cluster.create_topic("kept", 1, nodes)
        confluent.send(cluster, "kept", [b"before"])
        fill_with_records(cluster)
        assert min(shutil.disk_usage(disk).free for disk in disks) > 2 << 20
        cluster.kill_all()
        fill_with_files()
        cluster.start()
        consumer = confluent.consumer(cluster, "readers")
        consumer.subscribe(["kept"])
        assert confluent.poll(consumer, 1)[0].value() == b"before"
        for offset in range(1000):  # three times the reserve
            consumer.commit(offsets=[TopicPartition("kept", 0, offset, "m" * 4000)], asynchronous=False)
        consumer.close()
        fill_with_files()
        assert "events" in odradek("cluster logdirs --partitions")
        odradek(remedy)
        if "trim-prefix" in remedy:
            cluster.await_in_sync({"events": 3}, nodes, 30)
            odradek(remedy)
        wait_until(
            lambda: min(shutil.disk_usage(disk).free for disk in disks) > 30 << 20, 30, cluster.log_tails
        )
        wait_until(lambda: takes_records(cluster), 30, cluster.log_tails)
        cluster.await_in_sync({"kept": 1}, nodes, 30)
