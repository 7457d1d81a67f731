"""One of three nodes has keys that MinIO does not accept, as after a rotation that has missed it."""

import os
from contextlib import closing

import pytest
from confluent_kafka import ElectionType, TopicPartition
from tests.support.clients import confluent
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.minio import s3_server
from tests.support.processes.presets import on_kafka
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

from odradek.client.sync import Admin
from odradek.node.cli import main

pytestmark = [
    pytest.mark.long,
    pytest.mark.timeout(600),
    pytest.mark.skipif(on_kafka(), reason="Apache Kafka needs a plug-in for S3"),
]

TOPIC = "events"
NODES = (1, 2, 3)
TIERED = {"remote.storage.enable": "true", "local.retention.bytes": "1", "retention.ms": "-1"}
FIRST_MS = 1_700_000_000_000
RECORDS_PER_WRITE = 40
PATIENCE_S = 120


def value_at(offset):
    return b"%0100000d" % offset


def write(cluster, first_offset):
    """Writes several segments."""
    producer = confluent.producer(cluster, enable_idempotence=True, batch_num_messages=1)
    for offset in range(first_offset, first_offset + RECORDS_PER_WRITE):
        producer.produce(TOPIC, value_at(offset), timestamp=FIRST_MS + offset)
    assert producer.flush(PATIENCE_S) == 0, cluster.log_tails()


def restart_as_leader(cluster, node):
    cluster.stop(node)
    cluster.start([node])
    cluster.await_in_sync({TOPIC: 1}, len(NODES))
    admin = confluent.admin(cluster)

    def leads():
        admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition(TOPIC, 0)]).result()
        return cluster.leader_of(TOPIC) == node

    wait_until(leads, PATIENCE_S, cluster.log_tails)


def await_tiers(cluster, grpc, condition):
    with Admin(grpc) as admin:
        wait_until(lambda: any(map(condition, admin.list_tiers())), PATIENCE_S, cluster.log_tails)


def test_a_leader_with_outdated_keys_serves_old_records_and_uploads_again_with_new_ones(
    tmp_path, monkeypatch, capsys
):
    settings = {"odradek.remote.storage.url": "s3://backups/tiers", "log.retention.check.interval.ms": "200"}
    own = {node: {"odradek.grpc.listener": f"{HOST}:{free_port()}"} for node in NODES}
    with (
        s3_server(tmp_path / "s3") as variables,
        Cluster(OdradekFromFile(), tmp_path, len(NODES), settings, own) as cluster,
    ):
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            monkeypatch.delenv(name)
        for name, value in (variables | {"AWS_REGION": "us-east-1", "ODRADEK_CONFIG": os.devnull}).items():
            monkeypatch.setenv(name, value)
        cluster.start()
        cluster.create_topic(TOPIC, 1, len(NODES), TIERED)
        leader = cluster.leader_of(TOPIC)
        grpc = own[leader]["odradek.grpc.listener"]
        write(cluster, 0)
        await_tiers(cluster, grpc, lambda tiers: (tiers.local_start_offset or 0) >= RECORDS_PER_WRITE // 2)

        with monkeypatch.context() as outdated:
            outdated.setenv("AWS_SECRET_ACCESS_KEY", "outdated-key")
            restart_as_leader(cluster, leader)
        write(cluster, RECORDS_PER_WRITE)
        with closing(confluent.consumer(cluster, "replay", auto_offset_reset="error")) as consumer:
            (found,) = consumer.offsets_for_times([TopicPartition(TOPIC, 0, FIRST_MS + 3)], PATIENCE_S)
            assert found.offset == 3
            confluent.assign(consumer, TOPIC, [0])
            records = confluent.poll(consumer, 2 * RECORDS_PER_WRITE, PATIENCE_S)
        assert [one.value() for one in records] == list(map(value_at, range(2 * RECORDS_PER_WRITE)))
        await_tiers(cluster, grpc, lambda tiers: tiers.upload_error)
        main(["doctor", "--watch", "0", "-s", grpc])
        assert f"Node {leader} cannot read from the store" in " ".join(capsys.readouterr().out.split())

        restart_as_leader(cluster, leader)
        await_tiers(cluster, grpc, lambda tiers: (tiers.local_start_offset or 0) > RECORDS_PER_WRITE)
