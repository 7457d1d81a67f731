"""`odradek migrate` from an Apache Kafka that has most records in tiered storage."""

import contextlib
import json
import random
import subprocess

import pytest
from confluent_kafka import ShareConsumer
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic
from tests.migrate.kafka_moves import Move, assert_same_records, one_node, results
from tests.support.clients import confluent, toolchains
from tests.support.processes import presets
from tests.support.processes.clusters import Cluster
from tests.support.processes.programs import wait_for
from tests.support.processes.servers import ApacheKafka

from odradek.jepsen.db.kafka_jars import tiered_storage_properties

pytestmark = [pytest.mark.long, pytest.mark.timeout(600)]
PARTITIONS = 2
RECORDS = 6000
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "1000", "local.retention.bytes": "1048576"}


@pytest.fixture(scope="module")
def kafka(tmp_path_factory):
    """Has the tiered topic `events`, and the share group `workers` that has read all of it."""
    folder = tmp_path_factory.mktemp("kafka")
    toolchains.needed("mvn", "Maven fetches Kafka's plug-in for tiered storage")
    properties = presets.PROPERTIES | presets.QUICK_GROUPS | tiered_storage_properties(folder / "remote")
    properties["share.coordinator.state.topic.num.partitions"] = "1"
    with Cluster(ApacheKafka(), folder, 1, properties) as cluster:
        cluster.start()
        admin = confluent.admin(cluster)
        configs = TIERED | {"segment.bytes": "1048576"}
        results(admin.create_topics([NewTopic("events", PARTITIONS, 1, config=configs)]))
        chance = random.Random(1)
        for partition in range(PARTITIONS):
            values = [chance.randbytes(500 + number // 4) for number in range(RECORDS)]
            confluent.send(cluster, "events", values, partition)
        read_as_share_group(cluster, admin)
        wait_for(lambda: len(list(folder.rglob("data/events-*/*.log"))) <= PARTITIONS, "freed disks")
        yield cluster


def read_as_share_group(cluster, admin):
    reset = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    results(
        admin.incremental_alter_configs([ConfigResource("group", "workers", incremental_configs=[reset])])
    )
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": "workers"}
    with contextlib.closing(ShareConsumer(settings)) as member:
        member.subscribe(["events"])
        counts = []
        wait_for(
            lambda: counts.append(len(member.poll(0.1))) or sum(counts) >= PARTITIONS * RECORDS, "records"
        )
        member.commit_sync()


def own_settings(target):
    admin = confluent.admin(target)
    (entries,) = results(admin.describe_configs([ConfigResource("topic", "events")]))
    return {name: entries[name].value for name in TIERED}


def test_the_plan_counts_remote_bytes_and_a_target_without_tiers_gets_all(kafka, tmp_path):
    with one_node(tmp_path) as target:
        move = Move(kafka.bootstrap, target)
        plan = json.loads(
            subprocess.run(move.command("plan -o json"), capture_output=True, check=True).stdout
        )
        (row,) = plan["topics"]
        value_bytes = PARTITIONS * sum(500 + number // 4 for number in range(RECORDS))
        assert row["size_bytes"] == pytest.approx(value_bytes, rel=0.1)
        assert row["size"].startswith("~") and row["estimated_remote_bytes"] > 0.8 * value_bytes
        said = move.run("plan")
        assert "are estimated" in said and "its disks must hold all records of events" in said
        move.run("finish")
        assert own_settings(target) == TIERED | {"remote.storage.enable": "false"}
        assert_same_records(kafka, target, "events")


def test_a_target_with_tiers_frees_its_disks_and_refuses_the_share_group(kafka, tmp_path):
    store = {"odradek.remote.storage.url": str(tmp_path / "store")}
    with one_node(tmp_path, presets.PROPERTIES | presets.QUICK_GROUPS | store) as target:
        said = Move(kafka.bootstrap, target).run("plan", 1)
        assert "group 'workers': it is a share group" in said and "its disks must hold" not in said
        Move(kafka.bootstrap, target, "--skip-group", "workers").run("finish")
        assert own_settings(target) == TIERED
        wait_for(lambda: len(list(tmp_path.rglob("events-*/*.log"))) <= 2 * PARTITIONS, "freed disks")
        assert_same_records(kafka, target, "events")
