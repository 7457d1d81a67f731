"""How long the login of a gRPC call lasts."""

import asyncio
import contextlib
import time
from base64 import b64encode
from types import SimpleNamespace

import grpc.aio
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from tests.support.clients.grpc_carrier import Refused
from tests.support.security.logins import PASSWORDS, Provider, basic, every_mechanism
from tests.support.security.sasl_client import Client, plain
from tests.support.waiting import until

from odradek.client import Admin, AuthenticationError, Consumer, QueueConsumer, Security
from odradek.node.api.grpc import server
from odradek.proto.kafka.messages.delegation_tokens import CreateDelegationTokenRequest as Create
from odradek.proto.kafka.messages.delegation_tokens import ExpireDelegationTokenRequest as Expire
from odradek.proto.kafka.messages.delegation_tokens import RenewDelegationTokenRequest as Renew
from odradek.testing import Broker
from odradek.v1 import record_service_pb2 as pb
from odradek.v1.queue_service_pb2 import ReceiveRequest
from odradek.v1.queue_service_pb2_grpc import QueueServiceStub
from odradek.v1.record_service_pb2_grpc import RecordServiceStub

ALICE = [("authorization", basic("alice", PASSWORDS["SCRAM-SHA-256"]))]
ENDED = "UNAUTHENTICATED SASL_AUTHENTICATION_FAILED: the login has expired"
SHORT = {"listener.name.plaintext.scram-sha-256.connections.max.reauth.ms": 30}


@contextlib.asynccontextmanager
async def started(settings):
    async with contextlib.AsyncExitStack() as stack:
        provider = stack.enter_context(Provider())
        settings = settings | every_mechanism("plaintext", provider)
        settings["listener.security.protocol.map"] = "PLAINTEXT:SASL_PLAINTEXT"
        settings["connection.failed.authentication.delay.ms"] = 0
        broker = await stack.enter_async_context(Broker(settings=settings))
        await broker.create_topic("t")
        channel = await stack.enter_async_context(grpc.aio.insecure_channel(broker.grpc_servers))
        bob = Security(tls=False, username="bob", password="bob-secret")
        admin = await stack.enter_async_context(Admin(broker.grpc_servers, security=bob))
        authenticator = broker._server._node.authenticator
        yield SimpleNamespace(
            broker=broker, channel=channel, admin=admin, authenticator=authenticator, provider=provider
        )


async def watch(node, metadata):
    stream = health_pb2_grpc.HealthStub(node.channel).Watch(
        health_pb2.HealthCheckRequest(), metadata=metadata
    )
    await stream.read()
    return stream


async def refusal_of(call):
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await asyncio.wait_for(call, 20)
    return Refused.of(raised.value)


async def checked_again(node):
    """Returns when the node has checked logins several times more."""
    checks, by_scheme = [], node.authenticator._by_scheme
    node.authenticator._by_scheme = lambda *given: checks.append(1) or by_scheme(*given)
    await until(lambda: len(checks) > 8)


@pytest.mark.ci
async def test_streams_go_on_while_their_login_holds_and_end_after_it():
    async with started(SHORT) as node:
        publishing = RecordServiceStub(node.channel).PublishStream(metadata=ALICE)
        request = pb.PublishStreamRequest(topic="t", records=[{"value": b"v"}])
        watching = await watch(node, ALICE)
        unlimited = await watch(node, [("authorization", basic("alice", PASSWORDS["SCRAM-SHA-512"]))])
        alice = Security(tls=False, username="alice", password=PASSWORDS["SCRAM-SHA-256"])
        async with Consumer(node.broker.grpc_servers, topics=["t"], security=alice) as consumer:
            for offset in range(2):
                await publishing.write(request)
                assert (await anext(consumer)).offset == offset
                await checked_again(node)
            assert not watching.done()
            await node.admin.set_user("alice", "another")
            with pytest.raises(AuthenticationError):
                await asyncio.wait_for(anext(consumer), 20)
        assert ENDED in str(await refusal_of(watching.read()))
        refusal = await refusal_of(publishing)
        assert ENDED in str(refusal)
        assert refusal.metadata["records"] == "2"
        assert not unlimited.done()
        await node.admin.delete_user("alice")
        assert ENDED in str(await refusal_of(unlimited.read()))


@pytest.mark.ci
async def test_a_worker_whose_login_ends_gives_its_message_to_the_next():
    async with started(SHORT) as node:
        await node.admin.create_queue("q", topic="t")
        await RecordServiceStub(node.channel).Publish(
            pb.PublishRequest(topic="t", records=[{}]), metadata=ALICE
        )
        stream = QueueServiceStub(node.channel).Receive(metadata=ALICE)
        await stream.write(ReceiveRequest(join={"queue": "q"}, credit=1))
        assert (await stream.read()).HasField("joined") and (await stream.read()).deliveries
        await node.admin.delete_user("alice")
        assert ENDED in str(await refusal_of(stream.read()))
        bob = Security(tls=False, username="bob", password="bob-secret")
        async with QueueConsumer(node.broker.grpc_servers, "q", security=bob) as consumer:
            assert (await consumer.receive(20_000)).delivery_count == 2


@pytest.mark.ci
async def test_a_request_that_is_kept_back_needs_a_login_that_still_holds(monkeypatch):
    monkeypatch.setattr(server, "LATE_REQUEST_S", 0)
    async with started({}) as node:
        call = node.channel.stream_unary("/odradek.v1.RecordService/Publish")(metadata=ALICE)
        await until(lambda: node.authenticator.successes["GRPC", "SCRAM-SHA-256"])
        await node.admin.delete_user("alice")
        await call.write(pb.PublishRequest(topic="t", records=[{"value": b"v"}]).SerializeToString())
        assert "UNAUTHENTICATED" in str(await refusal_of(call))


@pytest.mark.ci
async def test_a_stream_follows_its_delegation_token():
    async with started({}) as node:
        owner = Client(*await asyncio.open_connection("127.0.0.1", node.broker._port))
        await owner.begin("PLAIN", plain("alice"))
        tokens = [await owner.ask(Create(max_lifetime_ms=-1)) for _ in range(3)]
        renewed, shortened, removed = [
            await watch(node, [("authorization", basic(one.token_id, b64encode(one.hmac).decode()))])
            for one in tokens
        ]
        await owner.ask(Expire(hmac=tokens[0].hmac, expiry_time_period_ms=60_000))
        await owner.ask(Renew(hmac=tokens[0].hmac, renew_period_ms=600_000))
        await owner.ask(Expire(hmac=tokens[1].hmac, expiry_time_period_ms=50))
        await owner.ask(Expire(hmac=tokens[2].hmac, expiry_time_period_ms=-1))
        owner.writer.close()
        for stream in shortened, removed:
            assert ENDED in str(await refusal_of(stream.read()))
        assert not renewed.done()


async def test_the_allowed_clock_skew_does_not_prolong_a_stream():
    async with started({"connections.max.reauth.ms": 30}) as node:
        stream = await watch(node, [("authorization", f"Bearer {node.provider.token()}")])
        await checked_again(node)
        assert not stream.done()
        wall_ms = node.authenticator._wall_ms
        node.authenticator._wall_ms = lambda: wall_ms() + 1_201_000
        assert ENDED in str(await refusal_of(stream.read()))


async def test_a_consumer_waits_for_a_token_that_is_renewed_late():
    async with started({}) as node:
        request = pb.PublishRequest(topic="t", records=[{"value": b"v"}])
        await RecordServiceStub(node.channel).Publish(request, metadata=ALICE)
        old = node.provider.token(exp=int(time.time()) - 2)
        tokens = iter([old, old])
        security = Security(tls=False, token=lambda: next(tokens, None) or node.provider.token())
        async with Consumer(node.broker.grpc_servers, topics=["t"], security=security) as consumer:
            assert (await anext(consumer)).value == b"v"
