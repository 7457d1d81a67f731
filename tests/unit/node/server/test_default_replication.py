"""Queues and schemas on nodes whose settings say nothing of replicas, through real clients."""

import asyncio

import pytest
from tests.support.clients import amqp_admin
from tests.support.clients.amqp_wire import connect
from tests.support.clients.schema_registry import Rest, record
from tests.support.in_process.cluster import LONG_TIMEOUTS, Cluster
from tests.support.processes.servers import HOST
from tests.support.waiting import until

from odradek.client import Admin, Producer
from odradek.client.patterns import WorkQueue
from odradek.client.queue_replicas import warning_of_one_replica
from odradek.common.addresses import split_address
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
async def test_each_kind_of_queue_gets_three_replicas_while_a_broker_is_down(cluster):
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
        topics = "mails", "dlq.mails", "amqp.tasks", "again", worker.retry_topic, worker.dead_letter_topic
        assert {topic: replicas(cluster, topic) for topic in topics} == dict.fromkeys(topics, 3)
        assert await warning_of_one_replica(admin, "mails") == ""
        assert "set-replicas plain 3" in await warning_of_one_replica(admin, "plain")


async def test_a_number_in_the_file_of_another_broker_is_obeyed(cluster):
    await cluster.launch(2, {})
    await cluster.launch(3, {"default.replication.factor": 1})
    async with Admin(cluster.servers[2].grpc_address) as admin:
        await admin.create_queue("mails")
    assert (replicas(cluster, "mails"), replicas(cluster, "dlq.mails")) == (1, 1)


@pytest.mark.ci
async def test_the_schemas_are_copied_to_brokers_that_join(cluster):
    registry = Rest(cluster.servers[1].http_address)
    assert await registry.ask("POST /subjects/orders/versions", record("a")) == {"id": 1}
    assert replicas(cluster, SCHEMAS_TOPIC) == 1
    await cluster.start((2, 3), {})
    await until(lambda: len(cluster.nodes[1].image.partition(SCHEMAS_TOPIC, 0).isr) == 3)
    assert await Rest(cluster.servers[3].http_address).ask("GET /subjects") == ["orders"]
