"""Real nodes make no sync on their event loop while leaders change, and logs are recovered, trimmed and replaced."""

import sys

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from tests.support import loop_syncs
from tests.support.clients import wire
from tests.support.processes.clusters import Cluster, OdradekFromFile, make_topic
from tests.support.processes.presets import OF_THREE
from tests.support.waiting import wait_until

pytestmark = pytest.mark.ci

WATCHED = f"""
import os, runpy, sys
watch = runpy.run_path({loop_syncs.__file__!r})["watch"]
for name in {{"fsync", "fdatasync"}} & set(dir(os)):
    watch(setattr, os, name, lambda calls: print("a sync on the event loop:", calls, flush=True))
del sys.argv[0]
runpy.run_path(sys.argv[0], run_name="__main__")
"""


class Watched(OdradekFromFile):
    def command(self, folder, port, properties):
        return [sys.executable, "-c", WATCHED, *super().command(folder, port, properties)]


def write(cluster):
    def is_written():
        with cluster.nodes[cluster.leader_of("t")].connect() as connection:
            return not wire.produce(connection, {"t": [0]}, wire.record_batch([b"v"]))[0].error

    wait_until(is_written, 60, cluster.log_tails)


def create(cluster):
    with cluster.nodes[1].connect() as connection:
        make_topic(connection, "t", replication=2, configs={"min.insync.replicas": "1"})
    write(cluster)


@pytest.mark.timeout(180)
def test_no_sync_blocks_a_node_that_serves(tmp_path):
    with Cluster(Watched(), tmp_path, properties=OF_THREE) as cluster:
        cluster.start()
        create(cluster)
        cluster.await_in_sync({"t": 1}, 2)
        leader = cluster.leader_of("t")
        cluster.stop(leader)
        # A batch that the other replica never got.
        segment = cluster.nodes[leader].folder / "data/t-0" / f"{0:020}.log"
        batch = segment.read_bytes()
        segment.write_bytes(batch + (1).to_bytes(8) + batch[8:] + b"torn")
        (segment.parent.parent / ".kafka_cleanshutdown").unlink()
        write(cluster)
        cluster.start([leader])
        cluster.await_in_sync({"t": 1}, 2)
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        [deleted] = admin.delete_records([TopicPartition("t", 0, 1)]).values()
        assert deleted.result(60).low_watermark == 1
        admin.delete_topics(["t"])["t"].result(60)
        create(cluster)
        logs = cluster.log_tails(1 << 20)
    assert "t-0: truncated from 2 to 1" in logs and "a sync on the event loop" not in logs, logs
