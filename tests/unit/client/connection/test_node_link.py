"""Each connection is checked and made afresh: the node's cluster, the TLS files, the proxy, and what is logged."""

import asyncio
import os
import shutil
from functools import partial
from pathlib import Path

import pytest
from tests.support.security.pki import Authority
from tests.support.security.secured import secured
from tests.support.waiting import until
from tests.unit.client.fake_node import FakeNode

from odradek.client import (
    Admin,
    Consumer,
    NodeUnavailableError,
    OdradekError,
    Producer,
    QueueConsumer,
    Security,
)
from odradek.client.connection import cluster, node_link
from odradek.client.connection.cluster import ClusterConnection
from odradek.client.connection.rpc import rpc_of
from odradek.client.network.proxies import may_use_proxy, proxy_advice
from odradek.testing import Broker
from odradek.v1 import log_service_pb2 as pb

METADATA = rpc_of(pb.MetadataRequest)
REQUEST = pb.MetadataRequest()

pytestmark = pytest.mark.timeout(60)


@pytest.fixture(autouse=True)
def _short_pauses(monkeypatch):
    monkeypatch.setattr(node_link, "RETRY_S", 0.005)
    monkeypatch.setattr(ClusterConnection, "backoff_ms", lambda *_: 5)


class TrustingNode(FakeNode):
    """Serves whatever cluster a call names, so that only the client checks it, and notes which it was itself."""

    def __init__(self, cluster_id):
        super().__init__(cluster_id)
        self.served = []
        self.unary["LogService/Metadata"] = self._metadata

    async def _metadata(self, request, context):
        self.served.append(self.cluster_id)
        return pb.MetadataResponse(cluster_id=self.cluster_id)

    async def replace(self, cluster_id, client):
        await self.stop()
        await until(lambda: not client._link(self.address).is_ready)
        self.cluster_id = cluster_id
        await self.start()


@pytest.mark.parametrize(
    ("client", "use"),
    [
        (Admin, lambda admin: admin.create_queue("jobs", ordered=True)),
        (Producer, lambda producer: producer.publish("t", b"a")),
        (partial(Consumer, topics=["t"]), anext),
        (partial(QueueConsumer, queue="jobs"), anext),
    ],
)
async def test_a_node_that_is_too_old_is_refused(client, use):
    async with FakeNode() as node:
        node.version = "0.5.0"
        with pytest.raises(OdradekError, match=r"runs release 0\.5\.0, and this client needs 0\.6\.0"):
            async with client(node.address) as opened:
                await use(opened)


async def test_an_advertised_address_cannot_decide_the_cluster():
    async with (
        TrustingNode("a") as given,
        TrustingNode("b") as other,
        ClusterConnection(given.address) as client,
    ):
        with pytest.raises(NodeUnavailableError, match="belongs to cluster b, not a"):
            await client.call_at(other.address, METADATA, REQUEST)
        assert other.served == []


async def test_a_node_that_is_replaced_behind_an_advertised_address_gets_no_call():
    async with (
        TrustingNode("a") as given,
        TrustingNode("a") as other,
        ClusterConnection(given.address) as client,
    ):
        await client.call_at(other.address, METADATA, REQUEST)
        client.learn([other.address])
        await other.replace("b", client)
        await given.stop()
        with pytest.raises(NodeUnavailableError):
            await client.call(METADATA, REQUEST, timeout_ms=300)
        with pytest.raises(NodeUnavailableError, match="belongs to cluster b"):
            await client.call_at(other.address, METADATA, REQUEST)
        assert other.served == ["a"]


async def test_the_client_follows_its_given_address_only_when_its_cluster_is_gone():
    async with (
        TrustingNode("a") as given,
        TrustingNode("a") as other,
        ClusterConnection(given.address) as client,
    ):
        await client.call_at(other.address, METADATA, REQUEST)
        client.learn([other.address])
        await given.replace("b", client)
        assert (await client.call(METADATA, REQUEST)).cluster_id == "a"
        await other.stop()
        with pytest.raises(NodeUnavailableError, match="cluster a was replaced by cluster b"):
            await client.call(METADATA, REQUEST, cluster_id="a")
        assert given.served == []
        assert (await client.call(METADATA, REQUEST)).cluster_id == "b"
        assert client.addresses == (given.address,)


@pytest.mark.ci
async def test_one_of_three_given_addresses_does_not_move_the_client():
    async with (
        TrustingNode("a") as one,
        TrustingNode("a") as two,
        TrustingNode("a") as three,
        ClusterConnection(f"{one.address},{two.address},{three.address}") as client,
    ):
        for node in one, two, three:
            await client.call_at(node.address, METADATA, REQUEST)
        await one.replace("b", client)
        await two.stop()
        await three.stop()
        with pytest.raises(NodeUnavailableError):
            await client.call(METADATA, REQUEST, timeout_ms=300)
        await until(lambda: client.explain().count("no answer") == 3)
        assert client.cluster_id == "a"


async def test_a_call_finishes_while_its_node_shuts_down_and_the_link_reconnects():
    arrived, may_answer = asyncio.Event(), asyncio.Event()

    async def slow(request, context):
        arrived.set()
        await may_answer.wait()
        return pb.MetadataResponse(cluster_id="late")

    async with FakeNode() as node, ClusterConnection(node.address) as client:
        node.unary["LogService/Metadata"] = slow
        call = asyncio.create_task(client.call_at(node.address, METADATA, REQUEST))
        await arrived.wait()
        stopping = asyncio.create_task(node._server.stop(30))
        await until(lambda: not client._link(node.address).is_ready)
        with pytest.raises(NodeUnavailableError):
            await client.choose()
        may_answer.set()
        assert (await call).cluster_id == "late"
        await stopping


async def test_the_present_cause_is_logged_and_repeated(monkeypatch, caplog):
    async def fail():
        with pytest.raises(NodeUnavailableError):
            await client.call_at(other.address, METADATA, REQUEST)

    async with (
        TrustingNode("a") as given,
        TrustingNode("b") as other,
        ClusterConnection(given.address) as client,
    ):
        await client.call(METADATA, REQUEST)
        await given.stop()
        await until(lambda: not client._link(given.address).is_ready)
        await fail()
        await fail()
        await other.stop()
        await fail()
        await fail()
        monkeypatch.setattr(cluster, "REPEAT_WARNING_S", 0)
        await fail()
    first, *later = caplog.messages
    assert "belongs to cluster b" in first
    assert ["refused" in text for text in later] == [True, True]


@pytest.mark.ci
async def test_renewed_files_are_read_at_the_next_connection(tmp_path, caplog):
    old, new = Authority(tmp_path / "old"), Authority(tmp_path / "new")
    files = {name: tmp_path / name for name in ("tls_ca", "tls_cert", "tls_key")}

    def renew(ca, *names):
        identity = identities[ca]
        sources = {"tls_ca": ca.file, "tls_cert": identity.chain_file(), "tls_key": identity.key_file()}
        for name in names:
            shutil.copyfile(sources[name], files[name])

    def node_of(ca, port=0):
        return Broker(settings=secured(ca, "SSL") | {"ssl.client.auth": "required"}, grpc_port=port)

    identities = {ca: ca.issue("CN=root") for ca in (old, new)}
    renew(old, *files)
    security = Security(**files)
    async with node_of(old) as broker, Admin(broker.grpc_servers, security=security) as admin:
        await admin.get_cluster()
        renew(new, "tls_cert")  # without its key
        await broker.restart()
        await admin.get_cluster()
        assert "their earlier contents stay in use" in caplog.text
        port = int(broker.grpc_servers.rpartition(":")[2])
        await broker.stop()
        async with node_of(new, port):
            asking = asyncio.create_task(admin.get_cluster())
            await until(lambda: "the certificate of the node is not trusted" in caplog.text)
            renew(new, *files)
            await asking


@pytest.mark.parametrize(
    "damage", [os.remove, lambda path: os.truncate(path, 0), lambda path: os.truncate(path, 300)]
)
async def test_a_file_that_is_being_written_leaves_the_earlier_one_in_use(tmp_path, damage, caplog):
    ca = Authority(tmp_path)
    own = Path(ca.issue("CN=root").pem_file())
    security = Security(tls_ca=ca.file, tls_cert=own)
    before = security._loaded
    damage(own)
    for _ in range(2):
        await security.open_channel("127.0.0.1:1", ()).close()
    assert security._loaded is before
    assert len(caplog.messages) == 1


@pytest.mark.parametrize(
    ("variable", "host", "is_used", "is_advised"),
    [
        ("https_proxy", "node.test", False, True),
        ("http_proxy", "node.test", False, True),
        ("https_proxy", "localhost", False, False),
        ("grpc_proxy", "node.test", True, False),
        ("grpc_proxy", "localhost", False, False),
        ("grpc_proxy", "[::1]", False, False),
    ],
)
def test_only_grpc_proxy_names_a_proxy(monkeypatch, variable, host, is_used, is_advised):
    for name in ("grpc_proxy", "https_proxy", "http_proxy"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv(variable, "http://127.0.0.1:1")
    assert may_use_proxy(f"{host}:1") == is_used
    assert ("set grpc_proxy" in proxy_advice(f"{host}:1")) == is_advised


async def test_a_remote_node_is_reached_through_grpc_proxy_and_a_local_one_directly(monkeypatch):
    asked = []

    async def copy(reader, writer):
        while data := await reader.read(1 << 16):
            writer.write(data)
        writer.close()

    async def tunnel(reader, writer):
        asked.append((await reader.readuntil(b"\r\n\r\n")).split()[1])
        from_node, to_node = await asyncio.open_connection("127.0.0.1", node.port)
        writer.write(b"HTTP/1.0 200 OK\r\n\r\n")
        await asyncio.gather(copy(reader, to_node), copy(from_node, writer), return_exceptions=True)

    async with await asyncio.start_server(tunnel, "127.0.0.1", 0) as proxy, TrustingNode("a") as node:
        for name in ("no_proxy", "no_grpc_proxy"):
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setenv("grpc_proxy", f"http://127.0.0.1:{proxy.sockets[0].getsockname()[1]}")
        for address in "node.test:1", node.address:
            async with ClusterConnection(address) as client:
                await client.call(METADATA, REQUEST)
    assert asked == [b"node.test:1"]
