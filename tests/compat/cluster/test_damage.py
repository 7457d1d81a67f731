"""Bytes have changed on the leader's disk: a consumer still gets all records, and the leader is repaired."""

from __future__ import annotations

import shutil

import pytest
from confluent_kafka.admin import NewTopic
from tests.support.clients import confluent
from tests.support.clients.compacted import put, read_table
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.presets import OF_THREE, PROPERTIES
from tests.support.waiting import wait_until

from odradek.proto.kafka.record_batch import iter_headers
from odradek.storage.directory.checkpoints import encode_partition_metadata

TOPIC = "orders"
PAIRS = [(b"key", b"%3000d" % number) for number in range(300)]  # more than a Fetch copies


@pytest.mark.timeout(180)
@pytest.mark.parametrize("byte", [7, 100], ids=["base offset", "record"])
@pytest.mark.ci
def test_a_new_replica_catches_up_from_the_intact_one(tmp_path, byte):
    with Cluster(OdradekFromFile(), tmp_path, properties=OF_THREE) as cluster:

        def file_of(node):
            return cluster.nodes[node].folder / "data" / f"{TOPIC}-0" / f"{0:020}.log"

        def are_whole():
            try:
                return all(file_of(node).read_bytes() == whole for node in cluster.nodes)
            except FileNotFoundError:
                return False

        cluster.start()
        cluster.create_topic(TOPIC, 1, 3)
        cluster.await_in_sync({TOPIC: 1}, 3)
        put(cluster, TOPIC, PAIRS)
        leader = cluster.leader_of(TOPIC)
        new = next(node for node in cluster.nodes if node != leader)
        whole = file_of(leader).read_bytes()
        cluster.stop(new)
        shutil.rmtree(file_of(new).parent)
        position = list(iter_headers(whole))[20][0] + byte
        with file_of(leader).open("r+b") as file:
            file.seek(position)
            file.write(bytes([whole[position] ^ 128]))
        cluster.start([new])
        wait_until(are_whole, 60, cluster.log_tails)
        cluster.await_in_sync({TOPIC: 1}, 3)
        assert [(key, value) for _, key, value in read_table(cluster, TOPIC)] == PAIRS


@pytest.mark.timeout(180)
@pytest.mark.ci
def test_a_consumer_gets_a_changed_record_from_an_intact_replica_without_an_error(tmp_path):
    with Cluster(OdradekFromFile(), tmp_path, properties=OF_THREE) as cluster:
        cluster.start()
        cluster.create_topic(TOPIC, 1, 3)
        cluster.await_in_sync({TOPIC: 1}, 3)
        put(cluster, TOPIC, PAIRS)
        cluster.stop()
        files = [node.folder / "data" / f"{TOPIC}-0" / f"{0:020}.log" for node in cluster.nodes.values()]
        whole = files[0].read_bytes()
        cluster.start()
        cluster.await_in_sync({TOPIC: 1}, 3)
        of_leader = files[list(cluster.nodes).index(cluster.leader_of(TOPIC))]
        with of_leader.open("r+b") as file:
            file.seek(whole.index(PAIRS[0][1]))
            file.write(b"9")
        assert [(key, value) for _, key, value in read_table(cluster, TOPIC)] == PAIRS
        wait_until(lambda: of_leader.exists() and of_leader.read_bytes() == whole, 60, cluster.log_tails)


@pytest.mark.timeout(180)
@pytest.mark.ci
def test_a_leader_with_a_corrupt_topic_id_waits_for_the_replica_that_has_the_records(tmp_path):
    with Cluster(OdradekFromFile(), tmp_path, properties=OF_THREE) as cluster:
        cluster.start()
        cluster.create_topic(TOPIC, 1, 3, {"min.insync.replicas": "2"})
        cluster.await_in_sync({TOPIC: 1}, 3)
        put(cluster, TOPIC, PAIRS)
        leader = cluster.leader_of(TOPIC)
        outdated, eligible = (node for node in cluster.nodes if node != leader)
        for node in outdated, eligible, leader:
            cluster.stop(node)
        folder = cluster.nodes[leader].folder / "data" / f"{TOPIC}-0"
        (folder / "partition.metadata").write_bytes(encode_partition_metadata(b"?" * 16))
        cluster.start([outdated, leader])
        wait_until(lambda: any(folder.parent.glob("*-stray")), 60, cluster.log_tails)
        cluster.start([eligible])
        cluster.await_in_sync({TOPIC: 1}, 3)
        assert [(key, value) for _, key, value in read_table(cluster, TOPIC)] == PAIRS


@pytest.mark.long
def test_a_disk_comes_back_with_an_older_topic_of_the_same_name(tmp_path):
    first, second, away = tmp_path / "first", tmp_path / "second", tmp_path / "away"
    with Cluster(OdradekFromFile(), tmp_path, 1, PROPERTIES | {"log.dirs": f"{first},{second}"}) as cluster:
        cluster.start()
        cluster.create_topic(TOPIC, 2, 1)
        for partition in 0, 1:
            put(cluster, TOPIC, PAIRS, partition)
        cluster.stop()
        partition = int(next(second.glob(f"{TOPIC}-?")).name[-1])
        second.rename(away)
        second.touch()  # no directory: it cannot be opened
        cluster.start()
        admin = confluent.admin(cluster)
        admin.delete_topics([TOPIC])[TOPIC].result(20)
        cluster.create_topic(TOPIC, 2, 1)
        put(cluster, TOPIC, PAIRS[:3], partition)
        cluster.stop()
        second.unlink()
        away.rename(second)
        cluster.start()
        assert len(read_table(cluster, TOPIC, partition)) == 3


@pytest.mark.timeout(180)
@pytest.mark.long
def test_each_node_has_lost_another_partition_of_a_topic(tmp_path):
    with Cluster(OdradekFromFile(), tmp_path, properties=OF_THREE) as cluster:
        cluster.start()
        cluster.create_topic(TOPIC, 3, 3, {"min.insync.replicas": "3"})
        cluster.await_in_sync({TOPIC: 3}, 3)
        for partition in range(3):
            put(cluster, TOPIC, PAIRS, partition)
        cluster.stop()
        for partition, node in enumerate(cluster.nodes.values()):
            shutil.rmtree(node.folder / "data" / f"{TOPIC}-{partition}")
        cluster.start()
        cluster.await_in_sync({TOPIC: 3}, 3)
        assert [len(read_table(cluster, TOPIC, partition)) for partition in range(3)] == [len(PAIRS)] * 3


@pytest.mark.timeout(150)
@pytest.mark.parametrize(
    ("why", "is_unmounted"),
    [("an older topic's folder", False), ("an older topic's folder", True), ("a corrupt id", False)],
)
@pytest.mark.long
def test_another_topic_id_beside_an_offline_directory_ends_the_leadership(tmp_path, why, is_unmounted):
    first, second = tmp_path / "first", tmp_path / "second"
    own = {1: {"log.dirs": f"{first},{second}"}}
    with Cluster(OdradekFromFile(), tmp_path, properties=OF_THREE, own=own) as cluster:
        cluster.start()
        admin = confluent.admin(cluster)
        topic = NewTopic(TOPIC, 2, replica_assignment=[[1, 3], [1, 3]], config={"min.insync.replicas": "2"})
        admin.create_topics([topic])[TOPIC].result(20)
        cluster.await_in_sync({TOPIC: 2}, 2)
        for partition in 0, 1:
            put(cluster, TOPIC, PAIRS, partition)
        cluster.stop(3)
        cluster.stop(1)
        folder = next((first if why == "a corrupt id" else second).glob(f"{TOPIC}-?"))
        partition = int(folder.name[-1])
        if folder.parent == second:
            shutil.copytree(folder, first / folder.name)
        (first / folder.name / "partition.metadata").write_bytes(encode_partition_metadata(b"?" * 16))
        second.rename(tmp_path / "away")
        if is_unmounted:
            second.mkdir()
        else:
            second.touch()  # no directory: it cannot be opened
        cluster.start([1])
        cluster.start([3])

        def leader():
            return {one.partition: one.leader for one in cluster.view([TOPIC], 2).topics[TOPIC]}[partition]

        wait_until(lambda: leader() == 3, 35, "node 3, which has all records, leads")
        assert len(read_table(cluster, TOPIC, partition)) == len(PAIRS)
