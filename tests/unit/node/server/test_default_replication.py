"""Topics, queues and schemas on nodes whose settings say nothing of replicas, through real clients."""

import asyncio

import pytest
from tests.support.clients import amqp_admin
from tests.support.clients.amqp_wire import connect
from tests.support.clients.schema_registry import Rest, record
from tests.support.in_process.cluster import LONG_TIMEOUTS, Cluster
from tests.support.processes.servers import HOST
from tests.support.waiting import until

from odradek.client import Admin, Producer
from odradek.client.admin.queue_replicas import warning_of_one_replica
from odradek.client.descriptions import ConfigResource
from odradek.client.doctor.diagnosis import diagnose
from odradek.client.doctor.fact_finding import find_facts
from odradek.client.doctor.survey import survey
from odradek.client.patterns import WorkQueue
from odradek.common.addresses import split_address
from odradek.node.config import temporary_dirs
from odradek.node.controller.topics import default_replicas
from odradek.proto.schemas import SCHEMAS_TOPIC

SETTINGS = LONG_TIMEOUTS | {
    "odradek.coordinator.shards": 1,
    "odradek.grpc.listener": f"{HOST}:0",
    "odradek.amqp.listener": f"{HOST}:0",
    "odradek.http.listener": f"{HOST}:0",
}


@pytest.fixture
async def cluster():
    """Node 1 runs, and is the only controller. Brokers 2 and 3 have yet to start."""
    async with Cluster("broker,controller", "broker", "broker", settings=SETTINGS) as cluster:
        await cluster.launch(1, {})
        yield cluster


def replicas(cluster, topic):
    partition = cluster.nodes[1].image.partition(topic, 0)
    return partition and len(partition.replicas)


def declare(address, name):
    with connect(*split_address(address)) as client:
        amqp_admin.declare(client, name)


@pytest.mark.ci
async def test_each_kind_of_topic_gets_three_replicas_while_a_broker_is_down(cluster):
    await cluster.launch(2, {})
    await cluster.launch(3, {"controlled.shutdown.enable": "true"})
    await cluster.stop(3)
    address = cluster.servers[2].grpc_address
    async with Admin(address) as admin, Producer(address) as producer:
        await admin.create_queue("mails")
        await asyncio.to_thread(declare, cluster.servers[2].amqp_address, "tasks")
        await admin.create_queue("again")
        await admin.delete_topic("again")
        for topic in "mails", "again", "plain":
            await producer.publish(topic, b"hello")
        worker = WorkQueue(address, topic="mails", handler=print, group_id="old")
        await worker._retries._create_topics()
        await admin.create_topic("named")
        await admin.create_topic("thin", replication_factor=1)
        topics = (
            "plain",
            "named",
            "mails",
            "dlq.mails",
            "amqp.tasks",
            "again",
            worker.retry_topic,
            worker.dead_letter_topic,
        )
        assert {topic: replicas(cluster, topic) for topic in topics} == dict.fromkeys(topics, 3)
        assert await warning_of_one_replica(admin, "mails") == ""
        assert "set-replicas thin 3" in await warning_of_one_replica(admin, "thin")
        described = admin.list_configs(ConfigResource.node(2), ["default.replication.factor"])
        assert [(one.value, one.source) async for one in described] == [("3", "default")]


@pytest.mark.ci
@pytest.mark.parametrize("is_upgraded", [False, True])
async def test_the_doctor_names_the_default_of_an_upgraded_cluster_and_temporary_data(
    is_upgraded, monkeypatch
):
    if is_upgraded:
        monkeypatch.setattr(default_replicas, "has_one_rule", lambda image: False)
    monkeypatch.setattr(temporary_dirs, "is_temporary", lambda directory, mounts: is_upgraded)
    async with Cluster("controller", "broker", "broker", settings=SETTINGS) as cluster:
        await cluster.start((1, 2, 3), {})
        async with Admin(cluster.servers[2].grpc_address) as admin:
            findings = diagnose(await find_facts(await survey(admin)))
    assert any("default.replication.factor=2" in one.advice for one in findings) == is_upgraded
    assert sum(one.check == "temporary-data" for one in findings) == (3 if is_upgraded else 0)


async def test_a_number_in_the_file_of_another_broker_is_obeyed(cluster):
    await cluster.launch(2, {})
    await cluster.launch(3, {"default.replication.factor": 1})
    async with Admin(cluster.servers[2].grpc_address) as admin:
        await admin.create_queue("mails")
    assert (replicas(cluster, "mails"), replicas(cluster, "dlq.mails")) == (1, 1)


@pytest.mark.ci
async def test_a_topic_that_asks_for_three_replicas_is_described_with_a_minimum_of_two(cluster):
    await cluster.start((2, 3), {})
    async with Admin(cluster.servers[1].grpc_address) as admin:
        for count, minimum in (2, 1), (3, 2):
            await admin.create_topic(f"t{count}", replication_factor=count)
            described = admin.list_configs(ConfigResource.topic(f"t{count}"), ["min.insync.replicas"])
            assert [(one.value, one.source) async for one in described] == [(str(minimum), "default")]
        assert [one.min_in_sync_replicas async for one in admin.list_topics(include_configs=True)] == [1, 2]


@pytest.mark.ci
async def test_the_schemas_are_copied_to_brokers_that_join(cluster):
    registry = Rest(cluster.servers[1].http_address)
    assert await registry.ask("POST /subjects/orders/versions", record("a")) == {"id": 1}
    assert replicas(cluster, SCHEMAS_TOPIC) == 1
    await cluster.start((2, 3), {})
    await until(lambda: len(cluster.nodes[1].image.partition(SCHEMAS_TOPIC, 0).isr) == 3)
    assert await Rest(cluster.servers[3].http_address).ask("GET /subjects") == ["orders"]
