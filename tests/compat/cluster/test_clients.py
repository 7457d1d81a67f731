"""Clients as they come, with their defaults: each goes on when the leader that it talks to is killed.

The nodes advertise IPv6 addresses, which only work if each side gets the brackets right."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from pathlib import Path

import aiokafka
import pytest
from kafka import KafkaConsumer, KafkaProducer
from tests.support.clients import confluent, toolchains
from tests.support.processes.clusters import Cluster
from tests.support.processes.grpc_cluster import GrpcCluster
from tests.support.processes.presets import replicated_topic

from odradek.client import sync

pytestmark = [pytest.mark.ci, pytest.mark.timeout(180)]
BEFORE = [str(number).encode() for number in range(50)]
AFTER = [str(number).encode() for number in range(50, 100)]


@pytest.fixture(scope="module")
def _on_ipv6(tmp_path_factory):
    with GrpcCluster(tmp_path_factory.mktemp("cluster"), host="::1") as cluster:
        yield cluster


@pytest.fixture
def cluster(_on_ipv6):
    return _on_ipv6.heal()


def test_confluent(cluster: Cluster) -> None:
    topic = replicated_topic(cluster)
    consumer = confluent.consumer(cluster, f"group-{topic}")
    consumer.subscribe([topic])
    confluent.send(cluster, topic, BEFORE, enable_idempotence=True)
    assert [message.value() for message in confluent.poll(consumer, 50)] == BEFORE
    consumer.commit(asynchronous=False)
    killed = cluster.leader_of(topic)
    cluster.kill(killed)
    confluent.send(cluster, topic, AFTER, enable_idempotence=True)
    assert [message.value() for message in confluent.poll(consumer, 50)] == AFTER
    consumer.close()


def test_kafka_python(cluster: Cluster) -> None:
    topic = replicated_topic(cluster)
    servers = cluster.bootstrap.split(",")
    producer = KafkaProducer(bootstrap_servers=servers, acks="all")
    consumer = KafkaConsumer(
        topic, bootstrap_servers=servers, group_id=f"group-{topic}", auto_offset_reset="earliest"
    )
    consumer.config["consumer_timeout_ms"] = 60_000
    for value in BEFORE:
        producer.send(topic, value)
    producer.flush(60)
    assert [next(consumer).value for _ in BEFORE] == BEFORE
    consumer.commit()
    cluster.kill(cluster.leader_of(topic))
    sent = [producer.send(topic, value) for value in AFTER]
    producer.flush(60)
    assert [future.get(10).offset for future in sent] == list(range(50, 100))
    assert [next(consumer).value for _ in AFTER] == AFTER
    consumer.close()
    producer.close()


async def test_aiokafka(cluster: Cluster) -> None:
    topic = replicated_topic(cluster)
    async with (
        aiokafka.AIOKafkaProducer(
            bootstrap_servers=cluster.bootstrap, enable_idempotence=True, metadata_max_age_ms=5000
        ) as producer,
        aiokafka.AIOKafkaConsumer(
            topic,
            bootstrap_servers=cluster.bootstrap,
            group_id=f"group-{topic}",
            auto_offset_reset="earliest",
            enable_auto_commit=False,  # with it, a consumer that is closed while it has no coordinator never ends
            metadata_max_age_ms=5000,
        ) as consumer,
    ):
        async with asyncio.timeout(90):
            for value in BEFORE:
                await producer.send_and_wait(topic, value)
            assert [(await consumer.getone()).value for _ in BEFORE] == BEFORE
            await consumer.commit()
            leader = await asyncio.to_thread(cluster.leader_of, topic)
            cluster.kill(leader)
            for value in AFTER:
                await producer.send_and_wait(topic, value)
            assert [(await consumer.getone()).value for _ in AFTER] == AFTER


def test_the_python_client_finds_the_other_nodes_from_one(cluster) -> None:
    topic = replicated_topic(cluster)
    leader = cluster.leader_of(topic)
    with (
        sync.Producer(cluster.grpc[leader]) as producer,
        sync.Consumer(cluster.grpc[leader], topics=[topic], group_id=topic) as consumer,
    ):
        records = iter(consumer)
        for values in BEFORE, AFTER:
            for value in values:
                producer.send(topic, value)
            producer.flush()
            assert [next(records).value for _ in values] == values
            consumer.commit()
            cluster.kill(leader)


def test_kcat_and_java(cluster) -> None:
    topic = replicated_topic(cluster)
    kcat = toolchains.needed("kcat", "a Debian package of the same name")
    toolchains.run([kcat, "-b", cluster.bootstrap, "-P", "-t", topic], stdin="a\n")
    reading = f"--bootstrap-server {cluster.bootstrap} --topic {topic} --from-beginning --max-messages 1"
    assert toolchains.kafka_tool(
        "org.apache.kafka.tools.consumer.ConsoleConsumer", *reading.split()
    ).endswith("a\n")


def test_the_commands_that_dial_other_nodes(tmp_path) -> None:
    def odradek(line, stdin="", codes=(0,)):
        command = [Path(sys.executable).with_name("odradek"), "-s", cluster.grpc[1], *line.split()]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, cwd=tmp_path)
        assert done.returncode in codes, done
        return done.stdout

    with GrpcCluster(tmp_path, host="::1") as cluster:
        cluster.start()
        odradek("topic create t --partitions 3 --replicas 2")
        odradek("produce t", "a\n")
        assert f"PLAINTEXT://{cluster.nodes[2].bootstrap}" in odradek("cluster brokers")
        assert "::1" not in odradek("doctor", codes=(0, 1))  # it also judges this machine's disk
        odradek("quota set --ip 0:0:0:0:0:0:0:2 connection_creation_rate=1")
        odradek("quota delete --ip ::2 connection_creation_rate")
        assert "connection_creation_rate" not in odradek("quota list")
        odradek("backup create backups")
        odradek("cluster decommission 1 --yes")
        cluster.grpc[1] = cluster.grpc[2]
        assert odradek("consume t -e") == "a\n"
