"""What a client is told by a broker that accepts connections, and is fenced or not unfenced yet."""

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
from odradek.node.cluster import service_state
from odradek.node.cluster.lifecycle import BrokerLifecycle
from odradek.node.net.liveness import ClientLiveness


async def test_an_admin_client_that_connects_to_the_first_broker_as_it_starts_is_served(monkeypatch):
    begin, accepts, address = BrokerLifecycle.begin, asyncio.Event(), f"{HOST}:{free_port()}"

    def begin_later(lifecycle):
        accepts.set()
        asyncio.get_running_loop().call_later(1, begin, lifecycle)

    monkeypatch.setattr(BrokerLifecycle, "begin", begin_later)
    monkeypatch.setattr(metadata, "_UNFENCING_S", 0.05)  # the start outlasts the short hold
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
    """Yield a cluster that runs one broker, node 2, its address, and an admin client that knew it before the fence."""
    address = f"{HOST}:{free_port()}"
    monkeypatch.setattr(metadata, "_UNFENCING_S", 0.05)
    monkeypatch.setattr(service_state, "PAUSE_MS", 600_000)  # the node keeps its clients' connections
    settings = {"broker.heartbeat.interval.ms": 100, "broker.session.timeout.ms": 1000}
    async with Cluster("controller", "broker", "broker", settings=settings) as cluster:
        await cluster.start([1], {})
        await cluster.start([2], {"listeners": f"PLAINTEXT://{address}"})
        admin = AdminClient({"bootstrap.servers": address, "log_level": 0})
        await asyncio.to_thread(admin.list_consumer_groups(request_timeout=30).result, 30)
        cluster.nodes[2].lifecycle.stop()
        await cluster.everywhere(lambda node: not node.image.live_brokers)
        yield cluster, address, admin


@pytest.mark.ci
@pytest.mark.parametrize("topic", ["t", None])
async def test_a_broker_lists_itself_while_every_broker_stays_fenced(monkeypatch, topic):
    async with only_a_fenced_broker(monkeypatch) as (_, _, admin):
        described = await asyncio.to_thread(admin.list_topics, topic, 10)
        assert list(described.brokers) == [2]


async def test_the_groups_of_a_fenced_broker_do_not_pass_for_all_groups(monkeypatch):
    async with only_a_fenced_broker(monkeypatch) as (_, _, admin):
        listed = await asyncio.to_thread(admin.list_consumer_groups(request_timeout=10).result, 20)
        assert [one.name() for one in listed.errors] == ["COORDINATOR_LOAD_IN_PROGRESS"]


@pytest.mark.ci
async def test_a_request_for_the_brokers_waits_until_any_is_unfenced_or_its_client_leaves(monkeypatch):
    async with only_a_fenced_broker(monkeypatch) as (cluster, _, _):

        def ask(liveness):
            client = {"connected_ms": 0, "liveness": liveness}
            return asyncio.create_task(cluster.members[2].ask("METADATA", 13, client, topics=[]))

        leaving = ClientLiveness()
        abandoned, waiting = ask(leaving), ask(ClientLiveness())
        answered, _ = await asyncio.wait([abandoned, waiting], timeout=0.3)
        assert not answered
        leaving.end()
        assert not (await abandoned).brokers
        await cluster.start([3], {})
        assert [one.node_id for one in (await waiting).brokers] == [3]


@pytest.mark.ci
async def test_a_migration_does_not_take_a_fenced_broker_for_the_whole_source(monkeypatch):
    async with only_a_fenced_broker(monkeypatch) as (_, address, _):
        source = KafkaSource([split_address(address)], SourceDialer({}), 0)
        with closing(source), pytest.raises(TryAgainError, match="LEADER_NOT_AVAILABLE"):
            await source.refresh()
