"""A node that is out of service, seen over real sockets by gRPC and HTTP clients."""

import asyncio

import grpc.aio
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from tests.support.clients.grpc_carrier import Refused
from tests.support.waiting import until

from odradek.testing import Broker
from odradek.v1 import cluster_service_pb2, cluster_service_pb2_grpc, log_service_pb2, log_service_pb2_grpc


async def test_a_waiting_grpc_call_ends_and_the_health_follows():
    async with Broker() as broker, grpc.aio.insecure_channel(broker.grpc_servers) as channel:
        state = broker._server.node.service_state
        log = log_service_pb2_grpc.LogServiceStub(channel)
        await log.Metadata(log_service_pb2.MetadataRequest(topics=["t"], create_topics=True))
        health = health_pb2_grpc.HealthStub(channel).Watch(health_pb2.HealthCheckRequest())
        assert (await health.read()).status == health_pb2.HealthCheckResponse.SERVING
        fetch = log.Fetch(log_service_pb2.FetchRequest(partitions=[{"topic": "t"}], max_wait_ms=60_000))
        await until(lambda: any(call and call.needs_service for call in broker._server._grpc._calls.values()))

        state.on_set_aside("its link is cut")
        with pytest.raises(grpc.aio.AioRpcError) as raised:
            await fetch
        assert str(Refused.of(raised.value)) == f"UNAVAILABLE BROKER_NOT_AVAILABLE: {state.why_out}"
        assert (await health.read()).status == health_pb2.HealthCheckResponse.NOT_SERVING
        assert (await log.Metadata(log_service_pb2.MetadataRequest())).nodes
        cluster = cluster_service_pb2_grpc.ClusterServiceStub(channel)
        identity = await cluster.GetCluster(cluster_service_pb2.GetClusterRequest(identity_only=True))
        assert identity.why_out_of_service == state.why_out

        state.on_confirmed()
        assert (await health.read()).status == health_pb2.HealthCheckResponse.SERVING
        health.cancel()


async def test_the_management_api_fails_its_health_check_and_closes_the_connection():
    settings = {"odradek.http.listener": "127.0.0.1:0", "odradek.http.api": "read-write"}
    async with Broker(settings=settings) as broker:
        reader, writer = await asyncio.open_connection(*broker._server.http_address.split(":"))
        broker._server.node.service_state.on_set_aside("its link is cut")
        writer.write(b"GET /api/health/checks/is-in-service HTTP/1.1\r\nhost: localhost\r\n\r\n")
        assert (await reader.read()).startswith(b"HTTP/1.1 503")
        writer.close()
