"""What a client is told by a broker that accepts connections, and is not unfenced yet."""

import asyncio
from contextlib import asynccontextmanager, closing

import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from tests.support.in_process.cluster import Cluster
from tests.support.processes.servers import HOST, free_port

from odradek.common.addresses import split_address
from odradek.migrate.kafka.client_properties import SourceDialer
from odradek.migrate.kafka.source import KafkaSource, TryAgainError
from odradek.node.api.kafka.handlers import metadata
from odradek.node.cluster.lifecycle import BrokerLifecycle


async def test_an_admin_client_that_connects_to_the_first_broker_as_it_starts_is_served(monkeypatch):
    begin, accepts, address = BrokerLifecycle.begin, asyncio.Event(), f"{HOST}:{free_port()}"

    def begin_later(lifecycle):
        accepts.set()
        asyncio.get_running_loop().call_later(1, begin, lifecycle)

    monkeypatch.setattr(BrokerLifecycle, "begin", begin_later)
    async with Cluster("controller", "broker") as cluster:
        await cluster.start([1], {})
        starting = asyncio.create_task(cluster.start([2], {"listeners": f"PLAINTEXT://{address}"}))
        await accepts.wait()
        admin = AdminClient({"bootstrap.servers": address, "log_level": 0})
        created = admin.create_topics([NewTopic("t", 1, 1)])["t"]
        await starting
        await asyncio.to_thread(created.result, 10)
        assert cluster.members[1].node.image.topic("t")


@asynccontextmanager
async def only_a_fenced_broker(monkeypatch):
    """Yield the address of node 2, the cluster's only broker, which stays fenced."""
    accepts = asyncio.Event()
    address = f"{HOST}:{free_port()}"
    monkeypatch.setattr(BrokerLifecycle, "begin", lambda _: accepts.set())
    monkeypatch.setattr(metadata, "_UNFENCING_S", 0.05)
    async with Cluster("controller", "broker") as cluster:
        await cluster.start([1], {})
        cluster.launch(2, {"listeners": f"PLAINTEXT://{address}"})
        await accepts.wait()
        yield address
        assert not cluster.members[1].node.image.live_brokers


@pytest.mark.parametrize("topic", ["t", None])
async def test_a_broker_lists_itself_while_every_broker_stays_fenced(monkeypatch, topic):
    async with only_a_fenced_broker(monkeypatch) as address:
        admin = AdminClient({"bootstrap.servers": address, "log_level": 0})
        described = await asyncio.to_thread(admin.list_topics, topic, 10)
        assert list(described.brokers) == [2]


@pytest.mark.parametrize("knows_the_broker", [False, True])
async def test_the_groups_of_a_fenced_broker_do_not_pass_for_all_groups(monkeypatch, knows_the_broker):
    async with only_a_fenced_broker(monkeypatch) as address:
        admin = AdminClient({"bootstrap.servers": address, "log_level": 0})
        if knows_the_broker:
            await asyncio.to_thread(admin.list_topics, None, 10)
        listing = admin.list_consumer_groups(request_timeout=1)
        listed = await asyncio.to_thread(listing.result, 10)
        assert listed.errors


async def test_a_migration_does_not_take_a_fenced_broker_for_the_whole_source(monkeypatch):
    async with only_a_fenced_broker(monkeypatch) as address:
        source = KafkaSource([split_address(address)], SourceDialer({}), 0)
        with closing(source), pytest.raises(TryAgainError, match="LEADER_NOT_AVAILABLE"):
            await source.refresh()
