"""The server on loopback, with methods that do what a test says."""

import asyncio
import gc
import sys
from types import SimpleNamespace

import grpc.aio
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2, reflection_pb2_grpc
from tests.support.clients.grpc_carrier import Refused
from tests.support.waiting import until

from odradek.node.api.grpc.methods import GrpcMethod, MethodType, Servicer
from odradek.node.api.grpc.refusal import refused
from odradek.node.api.grpc.server import GrpcServer
from odradek.node.config import load_config
from odradek.node.quotas.buckets import Quotas
from odradek.node.runtime.memory_limit import MemoryLimit
from odradek.node.security.authentication.open_logins import OpenLogins
from odradek.proto.kafka.errors import ErrorCode

SERVICE = "odradek.v1.TopicService"


class Served:
    def __init__(self):
        self.calls, self.release, self.ended = asyncio.Queue(), asyncio.Event(), asyncio.Event()
        methods = [
            GrpcMethod("Unary", self.unary, MethodType.UNARY, bytes, 10),
            GrpcMethod("Stream", self.stream, MethodType.CLIENT_STREAM, bytes, 10),
            GrpcMethod("Large", self.large, MethodType.UNARY, bytes),
        ]
        self.memory = MemoryLimit(1_000_000)
        config = load_config(data="unused", assignments=["socket.request.max.bytes=300000"]).config
        node = SimpleNamespace(
            config=config,
            authenticator=SimpleNamespace(open_logins=OpenLogins()),
            call_ports=None,
            memory=self.memory,
            quotas=Quotas(None, None, None),
        )
        self.server = GrpcServer(node, [Servicer(SERVICE, methods)], lambda: ("a-host", 50051))

    async def unary(self, call, request):
        self.calls.put_nowait(call)
        if request == b"bug":
            raise KeyError("a secret")
        if request == b"refuse":
            raise refused(ErrorCode.NOT_CONTROLLER, "»ä«")
        if request == b"wait":
            try:
                await self.release.wait()
            finally:
                self.ended.set()
        return request * 1000

    async def stream(self, call, stream):
        return await self.unary(call, await stream.read())

    async def large(self, call, request):
        await self.release.wait()
        return bytes(600_000)

    def ask(self, request, method="Unary", **options):
        if method == "Stream":
            return self.channel.stream_unary(f"/{SERVICE}/Stream")(iter([request]), **options)
        return self.channel.unary_unary(f"/{SERVICE}/{method}")(request, **options)


@pytest.fixture
async def served():
    served = Served()
    served.server.bind("127.0.0.1", 0)
    await served.server.start()
    async with grpc.aio.insecure_channel(served.server.address) as served.channel:
        yield served
    await served.server.stop()


async def refusal(call):
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await call
    return str(Refused.of(raised.value))


async def test_a_call_knows_its_client_and_how_long_it_waits(served):
    await served.ask(b"", metadata=(("client-id", "me"),), timeout=100)
    await served.ask(b"")
    first, second = await served.calls.get(), await served.calls.get()
    assert (first.context.client_id, second.context.client_id) == ("me", None)
    assert (first.context.client_host, first.context.local_host) == ("127.0.0.1", "a-host")
    assert 50_000 < first.timeout_ms() <= 102_000 and second.timeout_ms() == 30_000
    assert first.deadline_s - first.give_up_s == pytest.approx(1, abs=0.2)


@pytest.mark.parametrize("method", ["Unary", "Stream"])
async def test_a_failure_costs_only_its_call(served, method, caplog):
    for request, status in [
        (b"refuse", "UNAVAILABLE NOT_CONTROLLER: »ä«"),
        (b"bug", "INTERNAL UNKNOWN_SERVER_ERROR: a fault in the node ended this call"),
        (
            bytes(11),
            f"RESOURCE_EXHAUSTED MESSAGE_TOO_LARGE: the message has 11 bytes; {method} takes at most 10",
        ),
    ]:
        assert (await refusal(served.ask(request, method))).startswith(status)
    assert (await refusal(served.ask(bytes(300_001)))).startswith("RESOURCE_EXHAUSTED :")
    assert await served.ask(bytes(10), method) == bytes(10_000)
    assert f"/{SERVICE}/{method} failed" in caplog.text and "a secret" in caplog.text


@pytest.mark.parametrize("method", ["Unary", "Stream"])
async def test_a_client_that_cancels_ends_the_work_quietly(served, method, caplog):
    call = served.ask(b"wait", method)
    await served.calls.get()
    call.cancel()
    await served.ended.wait()
    assert "failed" not in caplog.text


async def test_requests_wait_for_memory_and_too_many_are_refused(served):
    calls = [served.ask(bytes(200_000), "Large") for _ in range(2)]
    await until(lambda: served.memory.waiters)
    assert served.memory.used_bytes == (4 + 1) * 200_000
    assert "THROTTLING_QUOTA_EXCEEDED" in await refusal(served.ask(bytes(200_000), "Large"))
    assert await served.ask(b"small")
    served.release.set()
    await asyncio.gather(*calls)
    await until(lambda: not served.memory.used_bytes)


async def test_only_the_client_that_does_not_read_is_disconnected(served, caplog):
    served.memory.stall_s = 0.02
    healthy = served.channel.stream_unary(f"/{SERVICE}/Stream")()
    served.release.set()
    # Without the probe, the client's window stays at 64 KiB.
    async with grpc.aio.insecure_channel(served.server.address, [("grpc.http2.bdp_probe", 0)]) as channel:
        stalled = channel.unary_stream(f"/{SERVICE}/Large")(b"")
        await until(lambda: served.memory.stalls and not served.memory.used_bytes)
        assert await stalled.code() is grpc.StatusCode.UNAVAILABLE
    await healthy.write(b"a")
    assert await healthy and "Traceback" not in caplog.text


async def test_a_refused_call_is_freed_without_the_garbage_collector(served):
    gc.disable()
    try:
        await refusal(served.ask(b"refuse"))
        call = await served.calls.get()
        await until(lambda: sys.getrefcount(call) == 2)
    finally:
        gc.enable()


async def test_reflection_lists_the_services(served):
    stub = reflection_pb2_grpc.ServerReflectionStub(served.channel)
    asked = reflection_pb2.ServerReflectionRequest(list_services="")
    (answer,) = [one async for one in stub.ServerReflectionInfo(iter([asked]))]
    assert {one.name for one in answer.list_services_response.service} >= {SERVICE, "grpc.health.v1.Health"}


@pytest.mark.parametrize("service", ["", SERVICE])
async def test_a_server_that_stops_says_so_and_lets_calls_finish(served, service):
    watch = health_pb2_grpc.HealthStub(served.channel).Watch(health_pb2.HealthCheckRequest(service=service))
    assert (await watch.read()).status == health_pb2.HealthCheckResponse.SERVING
    call = served.ask(b"wait")
    await served.calls.get()
    stopping = asyncio.create_task(served.server.stop())
    assert (await watch.read()).status == health_pb2.HealthCheckResponse.NOT_SERVING
    watch.cancel()
    served.release.set()
    assert await call == b"wait" * 1000
    await stopping


async def test_calls_that_wait_longer_end_when_the_server_stops(served, monkeypatch):
    monkeypatch.setattr("odradek.node.api.grpc.server.STOP_GRACE_S", 0.25)
    call = served.ask(b"wait")
    await served.calls.get()
    await served.server.stop()
    assert await refusal(call) == "UNAVAILABLE BROKER_NOT_AVAILABLE: this node is shutting down"


async def test_a_port_is_not_shared(served):
    with pytest.raises(OSError, match="the address is in use"):
        Served().server.bind("127.0.0.1", served.server.port)
