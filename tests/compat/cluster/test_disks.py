"""Disks that are replaced, and ids of directories that change: a replica that has caught up again may lead again."""

from __future__ import annotations

import base64
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.clients import confluent
from tests.support.clients.audit import assert_exactly_once_in_order
from tests.support.clients.load import PARTITIONS, Load
from tests.support.processes.clusters import Cluster, OdradekFromFile
from tests.support.processes.presets import OF_THREE, PROPERTIES, cluster_flavour, on_kafka, replicated_topic
from tests.support.processes.servers import ServerFailed

from odradek.storage.directory.checkpoints import encode_partition_metadata

pytestmark = [
    pytest.mark.timeout(180),
    pytest.mark.skipif(on_kafka(), reason="Apache Kafka wants its disks formatted"),
]


@pytest.fixture(scope="module")
def _nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    properties = OF_THREE | {"min.insync.replicas": "2"}
    with Cluster(cluster_flavour(), tmp_path_factory.mktemp("disks"), properties=properties) as cluster:
        yield cluster


@pytest.fixture
def nodes(_nodes: Cluster) -> Cluster:
    """A cluster of our own: other tests' topics need not be fetched again."""
    return _nodes.heal()


def data_of(cluster: Cluster, node: int) -> Path:
    return cluster.nodes[node].folder / "data"


def change_directory_id(cluster: Cluster, node: int) -> None:
    """One bit of it, in a file without a checksum."""
    path = data_of(cluster, node) / "meta.properties"
    lines = [line for line in path.read_text().splitlines() if not line.startswith("#")]
    (at,) = [number for number, line in enumerate(lines) if line.startswith("directory.id=")]
    known = base64.urlsafe_b64decode(lines[at].partition("=")[2] + "==")
    changed = base64.urlsafe_b64encode(bytes([known[0] ^ 1]) + known[1:]).decode().rstrip("=")
    lines[at] = f"directory.id={changed}"
    path.write_text("\n".join(lines) + "\n")


@pytest.mark.parametrize("harm", ["another disk", "another id"])
@pytest.mark.long
def test_two_nodes_that_were_hurt_one_after_the_other_lead_when_the_third_is_gone(
    nodes: Cluster, harm: str
) -> None:
    topic = replicated_topic(nodes, PARTITIONS)
    load = Load(nodes, topic, per_s=2000, enable_idempotence=True, message_timeout_ms=120_000)
    try:
        for hurt in (1, 2):
            load.reach(len(load.acknowledged) + 500)
            nodes.kill(hurt)
            if harm == "another disk":
                shutil.rmtree(data_of(nodes, hurt))
            else:
                change_directory_id(nodes, hurt)
            nodes.start([hurt])
            nodes.await_in_sync({topic: PARTITIONS}, 3)
        load.reach(len(load.acknowledged) + 500)
        nodes.kill(3)
        for partition in range(PARTITIONS):
            nodes.leader_of(topic, partition, besides=[3], timeout_s=30)
        load.reach(len(load.acknowledged) + 500)
        load.finish(60)
    finally:
        load.abandon()
    assert_exactly_once_in_order(nodes, topic, load)


@pytest.mark.ci
def test_a_cluster_all_of_whose_directories_have_other_ids_has_everything(nodes: Cluster) -> None:
    topic = replicated_topic(nodes, PARTITIONS)
    load = Load(nodes, topic, per_s=2000, enable_idempotence=True, message_timeout_ms=120_000)
    try:
        load.reach(1000)
        nodes.kill_all()
        for node in nodes.nodes:
            change_directory_id(nodes, node)
        nodes.start()
        nodes.await_in_sync({topic: PARTITIONS}, 3)
        load.reach(len(load.acknowledged) + 500, 60)
        load.finish(60)
    finally:
        load.abandon()
    assert_exactly_once_in_order(nodes, topic, load)


@pytest.mark.ci
def test_the_only_replica_is_not_begun_anew_while_its_disk_is_not_mounted(nodes: Cluster) -> None:
    nodes.create_topic("alone", 3, replication=1)
    data = data_of(nodes, 2)
    (index,) = (one for one in range(3) if nodes.leader_of("alone", one) == 2)
    confluent.send(nodes, "alone", [b"kept"], index)
    nodes.kill(2)
    away = data.rename(data.with_name("away"))
    nodes.nodes[2].spawn()
    with pytest.raises(ServerFailed, match=rf"only replica of alone-{index}, .* Mount its disk"):
        nodes.await_serving()
    nodes.kill(2)
    shutil.rmtree(data)
    away.rename(data)
    nodes.start([2])
    assert confluent.send(nodes, "alone", [b"next"], index) == [1]


@pytest.mark.parametrize("before", ["it could not be listed", "the other disk got an older topic's folder"])
@pytest.mark.ci
def test_a_disk_that_is_not_mounted_is_missed(tmp_path: Path, before: str) -> None:
    first, second = tmp_path / "first", tmp_path / "second"
    properties = PROPERTIES | {"log.dirs": f"{first},{second}"}
    with Cluster(OdradekFromFile(), tmp_path, 1, properties) as cluster:
        cluster.start()
        cluster.create_topic("alone", 2, replication=1)
        for index in 0, 1:
            confluent.send(cluster, "alone", [b"kept"], index)
        cluster.stop()
        (folder,) = second.glob("alone-?")
        if before == "it could not be listed":
            (second / ".lock").unlink(missing_ok=True)
            (second / ".lock").mkdir()
            cluster.start()
            cluster.stop()
        else:
            older = shutil.copytree(folder, first / folder.name)
            (older / "partition.metadata").write_bytes(encode_partition_metadata(b"?" * 16))
        second.rename(tmp_path / "away")
        second.mkdir()
        with pytest.raises(ServerFailed, match=rf"only replica of {folder.name}, .* Mount its disk"):
            cluster.start()
