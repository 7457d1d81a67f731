"""DisconnectUser and the deletion of users, on a cluster whose every listener needs a login."""

import asyncio
import json
from contextlib import AsyncExitStack, closing, suppress

import grpc.aio
import pytest
from tests.support.clients import amqp_wire
from tests.support.clients.http_api import HttpApi
from tests.support.in_process.cluster import BOTH, LONG_TIMEOUTS, Cluster
from tests.support.processes.servers import HOST
from tests.support.security.logins import basic
from tests.support.security.sasl_client import Client, deletion
from tests.support.waiting import until

from odradek.client import AccessDeniedError, Admin, Consumer, Producer, Security
from odradek.common.addresses import split_address
from odradek.node.api.grpc.admin import disconnecting
from odradek.node.api.kafka import login
from odradek.node.quorum import controller_connections
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import OpenRaftStreamRequest
from odradek.proto.kafka.messages.metadata import MetadataRequest
from odradek.proto.kafka.messages.scram import AlterUserScramCredentialsRequest
from odradek.raft.transport import tcp_transport
from odradek.raft.transport.limits import TransportLimits
from odradek.v1.record_service_pb2 import PublishStreamRequest
from odradek.v1.record_service_pb2_grpc import RecordServiceStub

USERS = "node", "root", "alice", "bob"
SCRAM = "SCRAM-SHA-256"
SETTINGS = LONG_TIMEOUTS | {
    "odradek.coordinator.shards": 1,
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": SCRAM,
    "sasl.mechanism.inter.broker.protocol": SCRAM,
    "sasl.mechanism.controller.protocol": SCRAM,
    "sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required"
    ' username="node" password="node-secret";',
    "odradek.scram.users": ",".join(f"{SCRAM}=[name={user},password={user}-secret]" for user in USERS),
    "connection.failed.authentication.delay.ms": 0,
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:node;User:root;User:alice",
    "delegation.token.secret.key": "secret",
    "odradek.grpc.listener": f"{HOST}:0",
    "odradek.amqp.listener": f"{HOST}:0",
    "odradek.http.listener": f"{HOST}:0",
}


@pytest.fixture
async def cluster(tmp_path, monkeypatch):
    """Node 1 has both roles, node 2 is only a broker, and node 3 only a controller."""
    # Raft must not close a test's silent connection by itself.
    patient = TransportLimits(handshake_timeout_ms=120_000, keepalive_ms=120_000)
    monkeypatch.setattr(tcp_transport, "TransportLimits", lambda: patient)
    monkeypatch.setattr(controller_connections, "_LIMITS", patient)
    settings = SETTINGS | {"odradek.audit.log": tmp_path / "audit.log"}
    async with Cluster(BOTH, "broker", "controller", settings=settings) as cluster, asyncio.timeout(120):
        await cluster.start((1, 2, 3), {})
        yield cluster


def security_of(user):
    return Security(tls=False, username=user, password=f"{user}-secret")


def admin_at(cluster, node_id, user="root"):
    return Admin(cluster.servers[node_id].grpc_address, security=security_of(user))


async def logged_in(stack, address, user):
    client = stack.enter_context(closing(await Client.open(address)))
    assert (await client.scram(user, f"{user}-secret")).error_code == ErrorCode.NONE
    return client


@pytest.mark.ci
async def test_a_users_connections_end_on_every_node_and_in_every_protocol(cluster, tmp_path):
    broker = cluster.servers[2]
    header = basic("alice", "alice-secret")
    async with admin_at(cluster, 1) as admin, AsyncExitStack() as stack:
        await admin.create_topic("t")
        kafka = [await logged_in(stack, server.addresses[0], "alice") for server in cluster.servers.values()]
        of_bob = await logged_in(stack, broker.addresses[0], "bob")
        raft = await logged_in(stack, cluster.servers[3].addresses[0], "alice")
        assert (await raft.ask(OpenRaftStreamRequest(uses_frames=True), 0)).error_code == ErrorCode.NONE
        amqp = await asyncio.to_thread(
            amqp_wire.connect, *split_address(broker.amqp_address), user="alice", password="alice-secret"
        )
        stack.enter_context(amqp.socket)
        channel = await stack.enter_async_context(grpc.aio.insecure_channel(broker.grpc_address))
        stream = RecordServiceStub(channel).PublishStream(metadata=[("authorization", header)])
        await stream.write(PublishStreamRequest(topic="t", records=[{"value": b"v"}]))
        await until(lambda: broker._grpc._streams)
        session = (await HttpApi(broker).ok("/console/login", authorization=header))["session"]
        console = HttpApi(broker, authorization=f"Session {session}")
        await console.ok("ListTopics")

        assert await admin.disconnect_user("alice") == [(1, 1, ""), (2, 4, ""), (3, 2, "")]

        assert [await client.read() for client in (*kafka, raft)] == [None] * 4
        with pytest.raises(amqp_wire.Refused, match="an administrator"):
            await asyncio.to_thread(amqp.call, 2, "Channel.Open")
        assert await stream.code() is grpc.StatusCode.UNAVAILABLE
        assert (await console.post("ListTopics")).status == 401
        assert await of_bob.ask(MetadataRequest()) is not None
    audit = tmp_path / "audit.log"
    (line,) = await until(lambda: [one for one in audit.read_text().splitlines() if "DisconnectUser" in one])
    told = {"event": "change", "principal": "User:root", "request": {"name": "alice"}, "errors": []}
    assert told.items() <= json.loads(line).items()


@pytest.mark.ci
async def test_a_deleted_users_connections_and_tokens_end_but_the_nodes_keep_theirs(cluster):
    broker = cluster.servers[2]
    header = basic("alice", "alice-secret")
    async with (
        admin_at(cluster, 1) as admin,
        admin_at(cluster, 1, "alice") as alice,
        AsyncExitStack() as stack,
    ):
        await admin.create_topic("t")
        token, token_password = await alice.create_token()
        kept_token, _ = await admin.create_token()
        kafka = [await logged_in(stack, server.addresses[0], "alice") for server in cluster.servers.values()]
        by_token = stack.enter_context(closing(await Client.open(broker.addresses[0])))
        assert not (await by_token.scram(token.token_id, token_password, more=",tokenauth=true")).error_code
        of_bob = await logged_in(stack, broker.addresses[0], "bob")
        amqp = await asyncio.to_thread(
            amqp_wire.connect, *split_address(broker.amqp_address), user="alice", password="alice-secret"
        )
        stack.enter_context(amqp.socket)
        channel = await stack.enter_async_context(grpc.aio.insecure_channel(broker.grpc_address))
        stream = RecordServiceStub(channel).PublishStream(metadata=[("authorization", header)])
        await stream.write(PublishStreamRequest(topic="t", records=[{"value": b"v"}]))
        await until(lambda: broker._grpc._streams)
        session = (await HttpApi(broker).ok("/console/login", authorization=header))["session"]

        await admin.set_user("bob", "another")  # a new password ends nothing
        await admin.delete_user("alice")

        assert [await client.read() for client in (*kafka, by_token)] == [None] * 4
        with pytest.raises(amqp_wire.Refused, match="the user has been deleted"):
            await asyncio.to_thread(amqp.expect, 1, "Basic.Deliver")
        assert await stream.code() is grpc.StatusCode.UNAUTHENTICATED
        assert (await HttpApi(broker, authorization=f"Session {session}").post("ListTopics")).status == 401
        assert await of_bob.ask(MetadataRequest()) is not None
        assert list(cluster.nodes[2].image.tokens) == [kept_token.token_id]

        as_node = await logged_in(stack, broker.addresses[0], "node")
        await admin.delete_user("node")
        assert await as_node.read() is None
        await admin.create_topic("later")
        await until(lambda: all(node.image.topic("later") for node in cluster.nodes.values()))


@pytest.mark.ci
async def test_a_kafka_client_that_deletes_its_own_user_gets_the_response_and_nothing_more(
    cluster, monkeypatch
):
    monkeypatch.setattr(login, "_LAST_RESPONSE_S", 1.0)
    async with AsyncExitStack() as stack:
        client = await logged_in(stack, cluster.servers[1].addresses[0], "alice")
        response = await client.ask(AlterUserScramCredentialsRequest(deletions=[deletion("alice")]), 0)
        assert response.results[0].error_code == ErrorCode.NONE
        with suppress(ConnectionResetError):
            assert await client.ask(MetadataRequest()) is None


@pytest.mark.ci
async def test_the_user_of_the_nodes_and_the_caller_can_be_disconnected_and_come_back(cluster):
    address = cluster.servers[1].grpc_address
    root = security_of("root")
    async with Producer(address, security=root) as producer:
        await producer.publish("t", b"before")
        async with Consumer(address, topics=["t"], security=root) as consumer:
            assert (await anext(consumer)).value == b"before"
            for node_id, user in (1, "root"), (2, "node"):
                async with admin_at(cluster, node_id) as admin:
                    nodes = await admin.disconnect_user(user)
                assert [node.problem for node in nodes] == [""] * 3
                assert sum(node.closed for node in nodes) > 0
            await producer.publish("t", b"after")
            assert (await anext(consumer)).value == b"after"


@pytest.mark.ci
async def test_it_needs_its_permission_and_names_the_nodes_that_may_keep_connections(cluster, monkeypatch):
    async with admin_at(cluster, 1, "bob") as admin:
        with pytest.raises(AccessDeniedError, match="ALTER"):
            await admin.disconnect_user("alice")

    async def never_current():
        return False

    async with admin_at(cluster, 1) as admin, AsyncExitStack() as stack:
        await cluster.stop(2)
        client = await logged_in(stack, cluster.servers[1].addresses[0], "alice")
        monkeypatch.setattr(cluster.nodes[1].router, "catch_up", never_current)
        monkeypatch.setattr(disconnecting, "PATIENCE_S", 0.3)
        stale, stopped, _ = await admin.disconnect_user("alice")
        assert (stale.closed, await client.read()) == (1, None)
        assert "old password" in stale.problem
        assert stopped.problem == "it does not answer"
