"""Clients against real nodes whose advertised addresses lead elsewhere, and against a node that is wiped."""

import asyncio
import socket
from contextlib import AsyncExitStack, asynccontextmanager

import grpc.aio
import pytest
from tests.support.in_process.cluster import BOTH, LONG_TIMEOUTS, Cluster
from tests.support.processes.servers import HOST, quiet_ports
from tests.support.security.pki import Authority
from tests.support.security.secured import secured

from odradek.client import (
    AccessDeniedError,
    Admin,
    Consumer,
    NodeUnavailableError,
    OdradekError,
    Position,
    Producer,
    QueueConsumer,
    TransactionAbortedError,
)
from odradek.client.connection.cluster import ClusterConnection
from odradek.client.descriptions import Acl
from odradek.client.errors import from_rpc
from odradek.client.filling.calls import Calls
from odradek.client.patterns import Cluster as PatternCluster
from odradek.client.patterns import WorkQueue, running
from odradek.client.schemas.registry import RegistryClient
from odradek.node.cli import main
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER
from odradek.testing import Broker
from odradek.v1 import log_service_pb2 as pb

QUICK = {"group.initial.rebalance.delay.ms": 0}

pytestmark = pytest.mark.timeout(90)


@pytest.mark.ci
@pytest.mark.parametrize("method", ["LogService/Metadata", "QueueService/Receive"])
async def test_a_node_refuses_a_call_for_another_cluster_before_the_login(tmp_path, method):
    async with (
        Broker(settings=secured(Authority(tmp_path), "SASL_PLAINTEXT")) as broker,
        grpc.aio.insecure_channel(broker.grpc_servers) as channel,
    ):
        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await channel.unary_unary(f"/odradek.v1.{method}")(b"", metadata=[("odradek-cluster-id", "x")])
    error = from_rpc(raised.value)
    assert (error.status, error.reason) == ("UNAVAILABLE", "INCONSISTENT_CLUSTER_ID")


async def test_the_registry_refuses_a_request_for_another_cluster():
    async with Broker() as broker, broker.admin() as admin:
        own = (await admin.get_cluster()).cluster_id
        async with RegistryClient(broker.schema_registry_url, cluster_id=own) as registry:
            assert await registry.get("/subjects") == []
        async with RegistryClient(broker.schema_registry_url, cluster_id="x") as registry:
            with pytest.raises(NodeUnavailableError, match="another cluster"):
                await registry.get("/subjects")


@asynccontextmanager
async def behind_one_address(advertised, more=None):
    """Yields the address of node 1 of a cluster whose nodes advertise other addresses, and the cluster."""
    settings = LONG_TIMEOUTS | QUICK | {"odradek.coordinator.shards": 1, "odradek.grpc.listener": f"{HOST}:0"}
    async with Cluster(
        BOTH, *["broker"] * (len(advertised) - 1), settings=settings | (more or {})
    ) as cluster:
        for number, address in enumerate(advertised, 1):
            await cluster.launch(number, {"odradek.grpc.advertised.listener": address})
        await cluster.everywhere(lambda node: len(node.image.live_brokers) == len(advertised))
        yield cluster.servers[1].grpc_address, cluster


@pytest.mark.ci
async def test_one_address_is_enough(deaf, caplog):
    async with AsyncExitStack() as stack:
        other = await stack.enter_async_context(Broker())
        await other.create_topic("t", partitions=4)
        silent = stack.enter_context(socket.create_server((HOST, 0)))
        advertised = [other.grpc_servers, other.grpc_servers, f"{HOST}:{silent.getsockname()[1]}", deaf]
        address, cluster = await stack.enter_async_context(behind_one_address(advertised))
        admin = await stack.enter_async_context(Admin(address))
        await admin.create_topic("t", assignments=[[1], [2], [3], [4]])
        await cluster.current()
        async with Producer(address) as producer:
            await asyncio.gather(*(producer.publish("t", b"%d" % one, partition=one) for one in range(4)))
        ends = await admin.list_offsets({("t", one): Position.latest() for one in range(4)})
        assert list(ends.values()) == [1] * 4
        async with Consumer(address, topics=["t"], group_id="g") as consumer:
            assert {(await anext(consumer)).value for _ in range(4)} == {b"0", b"1", b"2", b"3"}
        calls = Calls(await stack.enter_async_context(ClusterConnection(address)), print)
        for index in range(4):
            request = pb.FetchRequest(partitions=[{"topic": "t", "partition": index}])
            assert (await calls.send_to_leader("t", index, request)).partitions[0].record_batches
        assert await other.records("t") == []
    assert "no answer" not in caplog.text


@pytest.mark.ci
async def test_the_leader_applies_the_clients_acls_to_forwarded_calls(deaf):
    acls = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": True}
    async with behind_one_address([deaf] * 2, acls) as (address, cluster), Admin(address) as admin:
        await admin.create_topic("t", assignments=[[2]])
        await admin.create_topic("closed", assignments=[[2]])
        await admin.create_acls([Acl("User:ANONYMOUS", "describe", "topic", "closed")])
        await cluster.current()
        async with Producer(address, transactional_id="x") as producer, producer.transaction():
            await producer.publish("t", b"forwarded")
        async with Consumer(address, topics=["t"]) as consumer:
            assert (await anext(consumer)).value == b"forwarded"
        async with Producer(address) as producer:
            with pytest.raises(AccessDeniedError):
                await producer.publish("closed", b"denied")
        async with ClusterConnection(address) as connection:
            request = pb.FetchRequest(partitions=[{"topic": "closed"}])
            with pytest.raises(AccessDeniedError):
                await Calls(connection, print).send_to_leader("closed", 0, request)


@pytest.mark.ci
async def test_a_backup_is_made_and_restored_through_one_address(deaf, tmp_path):
    async def backup(verb):
        assert await asyncio.to_thread(main, ["backup", verb, str(tmp_path), "-s", address]) == 0

    async with behind_one_address([deaf] * 2) as (address, cluster), Admin(address) as admin:
        await admin.create_topic("t", assignments=[[1], [2]])
        await cluster.current()
        async with Producer(address) as producer:
            await asyncio.gather(*(producer.publish("t", b"%d" % one, partition=one) for one in range(2)))
        await backup("create")
        await admin.delete_topic("t")
        await backup("restore")
        assert {one.leader for one in cluster.nodes[1].image.topic("t").partitions} == {1, 2}
        async with Consumer(address, topics=["t"]) as consumer:
            assert {(await anext(consumer)).value for _ in range(2)} == {b"0", b"1"}


class Wipeable:
    """A node that can be replaced by an empty one at the same address."""

    def __init__(self):
        (self._port,) = quiet_ports(1)
        self.address = f"{HOST}:{self._port}"
        self.broker = Broker(settings=QUICK, grpc_port=self._port)

    async def wipe(self):
        await self.broker.stop()
        self.broker = Broker(settings=QUICK, grpc_port=self._port)
        await self.broker.start()

    async def values(self, topic, **options):
        return [record.value for record in await self.broker.records(topic, **options)]


@pytest.fixture
async def node():
    wipeable = Wipeable()
    await wipeable.broker.start()
    yield wipeable
    await wipeable.broker.stop()


@pytest.mark.ci
async def test_a_producer_does_not_use_its_old_id_in_the_new_cluster(node):
    """The new cluster gives that id to another producer, and would take the batch for a duplicate of that one's."""
    async with Producer(node.address) as producer:
        await producer.publish("t", b"old")
        await node.wipe()
        async with Producer(node.address) as other:
            await other.publish("t", b"other 0")
            await other.publish("t", b"other 1")
        await producer.publish("t", b"new")
    assert await node.values("t") == [b"other 0", b"other 1", b"new"]


@pytest.mark.ci
@pytest.mark.parametrize("writes_again", [True, False])
async def test_a_transaction_does_not_span_two_clusters(node, writes_again):
    async def interrupted():
        async with producer.transaction():
            await producer.publish("t", b"first half")
            await node.wipe()
            if writes_again:
                await producer.publish("t", b"second half")

    async with Producer(node.address, transactional_id="x") as producer:
        with pytest.raises(TransactionAbortedError, match="replaced"):
            await interrupted()
        async with producer.transaction():
            await producer.publish("t", b"whole")
    assert await node.values("t", committed=True) == [b"whole"]


@pytest.mark.ci
async def test_a_message_of_the_old_cluster_settles_none_of_the_new(node):
    async def fill(value):
        await node.broker.create_queue("q")
        async with node.broker.producer() as producer:
            await producer.publish("q", value)

    await fill(b"old")
    async with QueueConsumer(node.address, "q", credit=2) as consumer:
        old = await anext(consumer)
        consumer._stream._task.cancel()  # it must not find the new node before its queue
        await node.wipe()
        await fill(b"new")
        assert not await consumer.accept(old)
        new = await anext(consumer)
        assert (new.value, new.offset) == (b"new", old.offset)


@pytest.mark.ci
async def test_a_worker_creates_its_queue_again_in_the_new_cluster(node):
    handled = asyncio.Queue()

    async def handle(message):
        handled.put_nowait(message.value)

    worker = WorkQueue(PatternCluster(node.address), queue="q", handler=handle)
    async with running(worker), Producer(node.address) as producer:
        await producer.publish("q", b"old")
        assert await handled.get() == b"old"
        await node.wipe()
        await producer.publish("q", b"new")
        assert await handled.get() == b"new"


@pytest.mark.ci
@pytest.mark.parametrize("group_id", ["g", None])
async def test_a_consumer_reads_the_new_cluster_from_its_start(node, group_id):
    async def fill(*values):
        async with node.broker.producer() as producer:
            for value in values:
                await producer.publish("t", value)

    await fill(b"old 0", b"old 1")
    async with Consumer(node.address, topics=["t"], group_id=group_id) as consumer:
        assert [(await anext(consumer)).value for _ in range(2)] == [b"old 0", b"old 1"]
        consumer._stream._task.cancel()  # it must not find the new node before its topic
        await node.wipe()
        await fill(b"new 0", b"new 1", b"new 2")
        consumer._stream.reopen()
        assert [(await anext(consumer)).value for _ in range(3)] == [b"new 0", b"new 1", b"new 2"]


async def test_a_backup_does_not_continue_in_the_new_cluster(node):
    async with ClusterConnection(node.address) as connection:
        calls = Calls(connection, print)
        await calls.snapshot()
        await node.wipe()
        with pytest.raises(OdradekError, match="was replaced"):
            await calls.snapshot()
