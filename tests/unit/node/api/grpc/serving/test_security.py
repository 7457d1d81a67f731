"""The secured gRPC listener, as plain grpcio sees it."""

import asyncio
import os
import socket
import sys
from contextlib import asynccontextmanager

import grpc.aio
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2, reflection_pb2_grpc
from tests.support.clients.grpc_carrier import Refused
from tests.support.in_process.queue_worker import Queue
from tests.support.security.pki import Authority
from tests.support.security.secured import basic, secured, token
from tests.support.waiting import until

from odradek.client import Admin, Security
from odradek.client.descriptions import Acl
from odradek.node.api.grpc import server
from odradek.node.api.grpc.services import servicers
from odradek.node.security.authentication.authenticator import LoginError
from odradek.testing import Broker
from odradek.v1 import record_service_pb2 as pb
from odradek.v1 import record_service_pb2_grpc
from odradek.v1.queue_service_pb2 import ReceiveRequest
from odradek.v1.queue_service_pb2_grpc import QueueServiceStub


@pytest.fixture
def ca(tmp_path):
    return Authority(tmp_path)


@asynccontextmanager
async def channel_to(broker, ca, identity=None):
    pair = () if identity is None else (identity.key_pem().encode(), identity.chain_pem.encode())
    credentials = grpc.ssl_channel_credentials(ca.pem.encode(), *pair)
    options = [("grpc.use_local_subchannel_pool", 1), ("grpc.max_send_message_length", -1)]
    async with grpc.aio.secure_channel(broker.grpc_servers, credentials, options) as channel:
        yield channel


async def outcome(call):
    try:
        await call
    except grpc.aio.AioRpcError as error:
        return str(Refused.of(error))
    return "OK"


async def publish(channel, *metadata, value=b"v"):
    request = pb.PublishRequest(topic="t", records=[{"value": value}])
    return await outcome(
        record_service_pb2_grpc.RecordServiceStub(channel).Publish(request, metadata=metadata)
    )


async def test_every_method_but_the_health_check_needs_a_login(ca):
    paths = [f"/{service}/{method.name}" for service, methods in servicers() for method in methods]
    paths += [
        "/grpc.health.v1.Health/Watch",
        "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
    ]
    async with Broker(settings=secured(ca)) as broker, channel_to(broker, ca) as channel:
        for path in paths:
            said = await outcome(channel.unary_unary(path)(b""))
            assert said.startswith("UNAUTHENTICATED SASL_AUTHENTICATION_FAILED"), path
        status = await health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest())
        assert status.status == status.SERVING
        reflect = reflection_pb2_grpc.ServerReflectionStub(channel).ServerReflectionInfo
        asked = reflection_pb2.ServerReflectionRequest(list_services="")
        async for answer in reflect([asked], metadata=[("authorization", basic("alice"))]):
            assert "odradek.v1.SecurityService" in str(answer)
        (endpoints,) = (one.endpoints for one in broker._server._node.image.live_brokers)
        assert endpoints["GRPC"][2] == "SASL_SSL"


async def test_the_login_of_each_call_is_its_principal(ca):
    async with Broker(settings=secured(ca)) as broker, channel_to(broker, ca) as channel:
        for header, said in [
            (basic("root"), "OK"),
            (basic("alice"), "PERMISSION_DENIED TOPIC_AUTHORIZATION_FAILED"),
            (basic("root", "wrong"), "UNAUTHENTICATED"),
            (f"Bearer {token('root')}", "OK"),
            (f"Bearer {token('alice')}", "PERMISSION_DENIED"),
            ("Bearer nonsense", "UNAUTHENTICATED"),
        ]:
            assert (await publish(channel, ("authorization", header))).startswith(said)
        assert len(await broker.records("t")) == 2


async def test_the_request_of_a_stranger_is_not_read(ca):
    """A request that was read would be refused for its size."""
    settings = secured(ca) | {"socket.request.max.bytes": 100_000}
    async with Broker(settings=settings) as broker, channel_to(broker, ca) as channel:
        assert (await publish(channel, value=bytes(200_000))).startswith("UNAUTHENTICATED")
        assert await outcome(channel.unary_unary("/grpc.health.v1.Health/Check")(bytes(200_000))) == "OK"
        said = await publish(channel, ("authorization", basic("root")), value=bytes(200_000))
        assert said.startswith("RESOURCE_EXHAUSTED")


async def test_a_stream_ends_when_its_login_expires(ca):
    async with Broker(settings=secured(ca)) as broker, channel_to(broker, ca) as channel:
        await broker.create_topic("t")
        node, metadata = broker._server._node, [("authorization", f"Bearer {token('root', 100)}")]
        wall_ms = node.wall_ms
        node.authenticator._wall_ms = lambda: wall_ms() + 99_700
        stream = record_service_pb2_grpc.RecordServiceStub(channel).Consume(metadata=metadata)
        await stream.write(pb.ConsumeRequest(subscribe={"topics": ["t"]}, credit=1))

        async def read():
            while await stream.read():
                pass

        assert "UNAUTHENTICATED SASL_AUTHENTICATION_FAILED: the login has expired" in await outcome(read())


@pytest.mark.parametrize("client_auth", ["required", "requested"])
async def test_a_certificate_gives_the_principal(ca, tmp_path, client_auth, caplog):
    settings = secured(ca, "SSL") | {
        "ssl.client.auth": client_auth,
        "ssl.principal.mapping.rules": "RULE:^CN=(.*),O=Ours$/$1/L",
    }
    async with Broker(settings=settings) as broker:
        for identity, said in [
            (ca.issue("CN=Root,O=Ours"), "OK"),
            (ca.issue("CN=alice,O=Ours"), "PERMISSION_DENIED"),
            (ca.issue("CN=root,O=Theirs"), "UNAUTHENTICATED"),
            (ca.issue("CN=root,O=Ours", days=-1), "UNAVAILABLE"),
            (Authority(tmp_path / "other").issue("CN=root,O=Ours"), "UNAVAILABLE"),
            (None, "UNAVAILABLE"),
        ]:
            async with channel_to(broker, ca, identity) as channel:
                answer = await publish(channel)
                assert answer.startswith(said)
                assert "CORRUPTED" not in answer  # for an alert; clients of earlier releases would try again
    assert ("gRPC cannot make a client certificate optional" in caplog.text) == (client_auth == "requested")


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere gRPC does the handshakes")
async def test_the_relay_keeps_the_client_s_address_and_nobody_gets_past_it(ca):
    settings = secured(ca, "SSL") | {"ssl.client.auth": "required", "super.users": "User:CN=root"}
    async with Broker(settings=settings) as broker, channel_to(broker, ca, ca.issue("CN=a")) as channel:
        acl = Acl("User:CN=a", "all", "topic", "t", host="127.0.0.1")
        assert (await publish(channel)).startswith("PERMISSION_DENIED")
        root = Security(tls_ca=ca.file, tls_cert=ca.issue("CN=root").pem_file())
        async with Admin(broker.grpc_servers, security=root) as admin:
            await admin.create_acls([acl])
        assert await publish(channel) == "OK"
        relay = broker._server._grpc._security.relay
        accepted = [one.get_extra_info("socket") for one in relay._open if not one.is_closing()]
        assert accepted and all(one.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE) for one in accepted)
        async with grpc.aio.insecure_channel(relay.address) as inner:
            assert "must come through the gRPC listener" in await publish(inner)
        await channel.close()
        await until(lambda: not relay.callers)


@asynccontextmanager
async def stalled_reader(broker, ca):
    """A connection that asks for more records than all buffers hold, and reads nothing."""

    def frame(kind, flags, stream, content):
        return len(content).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + content

    async with channel_to(broker, ca, ca.issue()) as channel:
        for _ in range(10):
            assert await publish(channel, value=bytes(900_000)) == "OK"
    relay, window = broker._server._grpc._security.relay, (2**30).to_bytes(4)
    await until(lambda: not relay.callers)
    headers = [":method", "POST", ":scheme", "https", ":path", "/odradek.v1.RecordService/Consume"]
    headers += [":authority", "x", "content-type", "application/grpc", "te", "trailers"]
    block = b"".join(b"\0" * (1 - n % 2) + bytes([len(one)]) + one.encode() for n, one in enumerate(headers))
    assign = {"partitions": [{"topic": "t"}], "offset_reset": pb.OFFSET_RESET_EARLIEST}
    request = pb.ConsumeRequest(assign=assign, credit=100, credit_bytes=2**28).SerializeToString()
    host, port = broker.grpc_servers.rsplit(":", 1)
    reader, writer = await asyncio.open_connection(host, port, ssl=ca.client_context(ca.issue()))
    writer.write(
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0, b"\0\4" + window) + frame(8, 0, 0, window)
    )
    writer.write(frame(1, 4, 1, block) + frame(0, 0, 1, len(request).to_bytes(5) + request))
    try:
        assert await reader.read(1)  # so the relay has this caller
        # On a busy machine, a short keepalive may end the connection before its buffers are full.
        await until(
            lambda: (
                not relay.callers
                or any(one.get_write_buffer_size() > 2**16 for one in relay._open if not one.is_closing())
            )
        )
        yield relay
    finally:
        writer.transport.abort()


@pytest.mark.ci
@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere gRPC does the handshakes")
@pytest.mark.parametrize("ends", ["the connection", "the node"])
async def test_a_client_of_the_relay_that_does_not_read_is_not_waited_for(ca, monkeypatch, ends):
    monkeypatch.setattr(server, "KEEPALIVE_MS", 500 if ends == "the connection" else 600_000)
    monkeypatch.setattr(server, "STOP_GRACE_S", 0.05)
    settings = secured(ca, "SSL") | {"ssl.client.auth": "required", "super.users": "User:CN=localhost"}
    async with Broker(settings=settings) as broker, stalled_reader(broker, ca) as relay:
        if ends == "the node":
            assert relay.callers, "the connection must be open and stalled when the node stops"
            stopping = asyncio.create_task(broker.stop())
            await until(stopping.done)
        await until(lambda: not relay.callers)


@pytest.mark.ci
async def test_certificates_are_replaced_while_connections_go_on(ca, tmp_path):
    settings, new_ca = secured(ca, "SSL"), Authority(tmp_path / "new")
    async with Broker(settings=settings) as broker, channel_to(broker, ca) as old:
        assert await publish(old) == "OK"
        certificates = broker._server._node.certificates
        before = certificates.of("GRPC")
        os.replace(new_ca.issue("CN=node").pem_file(), settings["ssl.keystore.location"])
        certificates.on_config()
        await until(lambda: certificates.of("GRPC") is not before)
        async with channel_to(broker, new_ca) as new, channel_to(broker, ca) as late:
            assert [await publish(one) for one in (old, new)] == ["OK", "OK"]
            assert (await publish(late)).startswith("UNAVAILABLE")


@pytest.mark.ci
@pytest.mark.parametrize(("version", "said"), [("TLSv1.3", "OK"), ("TLSv1.2", "accepts only TLSv1.2")])
async def test_calls_over_a_version_of_tls_that_is_not_enabled_are_refused(ca, version, said):
    settings = secured(ca, "SSL") | {"ssl.enabled.protocols": version}
    async with Broker(settings=settings) as broker, channel_to(broker, ca) as channel:
        assert said in await publish(channel)


@pytest.mark.ci
async def test_one_version_of_tls_needs_a_grpcio_that_reports_it(ca, monkeypatch):
    monkeypatch.setattr(grpc, "__version__", "1.84.5")
    settings = secured(ca, "SSL") | {"ssl.enabled.protocols": "TLSv1.3"}
    with pytest.raises(ValueError, match=r"only with grpcio 1\.85 or newer, and this is 1\.84\.5"):
        await Broker(settings=settings).start()
    settings["listener.name.grpc.ssl.enabled.protocols"] = "TLSv1.2,TLSv1.3"
    async with Broker(settings=settings) as broker, channel_to(broker, ca) as channel:
        assert "OK" in await publish(channel)


@pytest.mark.ci
async def test_cipher_suites_that_grpc_cannot_follow_are_a_warning_unless_they_are_meant_for_it(ca, caplog):
    suites, settings = "TLS_AES_256_GCM_SHA384", secured(ca, "SSL")
    async with Broker(settings=settings | {"ssl.cipher.suites": suites}):
        assert "gRPC cannot follow ssl.cipher.suites" in caplog.text
    with pytest.raises(ValueError, match=r"gRPC cannot follow listener\.name\.grpc"):
        await Broker(settings=settings | {"listener.name.grpc.ssl.cipher.suites": suites}).start()


@pytest.mark.ci
async def test_a_worker_keeps_its_message_while_it_gets_a_new_token(ca, monkeypatch):
    monkeypatch.setattr("odradek.node.queues.consuming.worker.RESUME_GRACE_S", 0)
    async with Broker(settings=secured(ca)) as broker, channel_to(broker, ca) as channel:
        node, metadata = broker._server._node, [("authorization", f"Bearer {token('root', 100)}")]
        queue = await Queue(node).create()
        await queue.publish(b"a")
        expired = asyncio.get_running_loop().create_future()
        node.authenticator.watch_header = lambda *_: expired
        stream = QueueServiceStub(channel).Receive(metadata=metadata)
        resume = {"worker_key": bytes(16), "stream_number": 1}
        await stream.write(ReceiveRequest(join={"queue": "q", "resume": resume}, credit=1))
        while not (await stream.read()).deliveries:
            pass
        expired.set_exception(LoginError("expired"))
        assert "the login has expired" in await outcome(stream.read())
        await asyncio.sleep(0.1)
        assert await queue.counts() == {"in_progress": 1}
