"""`backup restore --topic` into three nodes that are in use, and of which one is down."""

import pytest
from confluent_kafka import ShareConsumer
from tests.support.processes.grpc_cluster import GrpcCluster
from tests.support.waiting import wait_until

from odradek.client import sync
from odradek.node.cli import main


@pytest.mark.ci
def test_a_topic_gets_all_replicas_and_its_running_worker_goes_on(tmp_path):
    def run(line):
        assert main([*line.split(), "-s", cluster.addresses()]) == 0

    def work(count):
        got.extend(one.value() for one in worker.poll(0.1))
        worker.commit_sync()
        return len(got) >= count

    got = []
    with GrpcCluster(tmp_path) as cluster:
        cluster.start()
        run("queue create q -p 1 -r 3")
        with sync.Producer(cluster.addresses()) as producer:
            for value in b"cancelled", b"waits":
                producer.publish("q", value)
        run("queue cancel q q/0@0")
        run(f"backup create {tmp_path}/backups")
        run("topic create offline -a 3")
        cluster.stop(3)
        settings = {"group.id": "q", "topic.metadata.refresh.interval.ms": 500}
        with ShareConsumer({"bootstrap.servers": cluster.bootstrap, **settings}) as worker:
            worker.subscribe(["q"])
            wait_until(lambda: work(1), 60, "the message")
            run("topic delete q")
            run(f"backup restore {tmp_path}/backups --topic q")
            wait_until(lambda: work(2), 60, "the restored message")
        with sync.Admin(cluster.addresses()) as admin:
            assert (got, admin.get_topic("q").replication_factor) == ([b"waits"] * 2, 3)
