"""An application that is written for three nodes, on the test broker."""

import asyncio

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from odradek.client import InvalidRequestError
from odradek.testing import Broker

TWO_IN_SYNC = {"min.insync.replicas": "2"}


def create_and_write(servers):
    admin = AdminClient({"bootstrap.servers": servers})
    new = [
        NewTopic("counted", 2, 3, config=TWO_IN_SYNC),
        NewTopic("placed", 2, replica_assignment=[[1, 2, 3], [2, 3, 4]], config=TWO_IN_SYNC),
    ]
    for future in admin.create_topics(new).values():
        future.result()
    admin.create_partitions([NewPartitions("placed", 3, [[3, 4, 2]])])["placed"].result()
    producer = Producer({"bootstrap.servers": servers, "acks": "all"})
    producer.produce("counted", b"one")
    producer.produce("placed", b"one", partition=2)
    producer.produce("automatic", b"one")
    assert producer.flush(20) == 0


async def test_a_kafka_client_creates_and_writes():
    async with Broker(settings={"default.replication.factor": 3, **TWO_IN_SYNC}, grpc=False) as broker:
        await asyncio.to_thread(create_and_write, broker.bootstrap_servers)
        for topic in ("counted", "placed", "automatic"):
            assert [record.value for record in await broker.records(topic)] == [b"one"]


async def test_over_grpc_only_what_no_cluster_accepts_is_refused():
    async with Broker() as broker, broker.admin() as admin:
        assert (await admin.create_topic("t", replication_factor=3)).replication_factor == 1
        assert (await admin.create_queue("q", replication_factor=3)).created
        for wrong in ({"replication_factor": 0}, {"assignments": [[1, 1]]}, {"assignments": [[1], [1, 2]]}):
            with pytest.raises(InvalidRequestError, match="INVALID_REPLICA"):
                await admin.create_topic("wrong", **wrong)
