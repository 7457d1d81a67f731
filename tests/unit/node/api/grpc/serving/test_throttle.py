"""Quotas of gRPC calls. The clock of the quotas stands still, so a throttle lasts until a test moves it."""

import asyncio

import grpc.aio
import pytest
from tests.support.clients.grpc_carrier import Refused
from tests.support.waiting import until
from tests.unit.node.api.grpc.cluster import at, batch

from odradek.client import Admin
from odradek.client.descriptions import QuotaEntity
from odradek.node.quotas.buckets import QuotaType
from odradek.testing import Broker
from odradek.v1 import log_service_pb2 as log_pb
from odradek.v1 import queue_service_pb2 as queue_pb
from odradek.v1 import record_service_pb2 as pb
from odradek.v1.log_service_pb2_grpc import LogServiceStub
from odradek.v1.queue_service_pb2_grpc import QueueServiceStub
from odradek.v1.record_service_pb2_grpc import RecordServiceStub

GREEDY = [("client-id", "greedy")]
PUBLISH = pb.PublishRequest(topic="t", records=[{"value": bytes(1000)}])


@pytest.fixture
async def broker(monkeypatch):
    monkeypatch.setattr("odradek.node.api.grpc.serving.throttle._PAUSE_S_MAX", 0.005)
    async with Broker() as broker, grpc.aio.insecure_channel(broker.grpc_servers) as channel:
        broker.log, broker.service = LogServiceStub(channel), RecordServiceStub(channel)
        broker.queues = QueueServiceStub(channel)
        broker.quotas = broker._server._node.quotas
        broker.quotas.now_ms = lambda: 0
        await broker.service.Publish(PUBLISH)
        yield broker


async def limit(broker, quota, value):
    async with Admin(broker.grpc_servers) as admin:
        await admin.update_quotas(QuotaEntity(client_id="greedy"), {quota.value: value})


@pytest.mark.ci
@pytest.mark.parametrize("name", ["Publish", "Produce", "Fetch", "Metadata"])
async def test_the_call_after_an_excess_waits_or_is_refused_before_its_deadline(broker, name):
    method, request, quota, value = {
        "Publish": (broker.service.Publish, PUBLISH, QuotaType.PRODUCE, 1),
        "Produce": (
            broker.log.Produce,
            log_pb.ProduceRequest(partitions=[at("t", record_batch=batch(9))]),
            QuotaType.PRODUCE,
            1,
        ),
        "Fetch": (broker.log.Fetch, log_pb.FetchRequest(partitions=[at("t")]), QuotaType.FETCH, 1),
        "Metadata": (broker.log.Metadata, log_pb.MetadataRequest(), QuotaType.REQUEST, 1e-6),
    }[name]
    await limit(broker, quota, value)
    while not broker.quotas.throttled_ms[quota]:
        await method(request, metadata=GREEDY)
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await method(request, metadata=GREEDY, timeout=15)
    assert f"THROTTLING_QUOTA_EXCEEDED: the client is over its quota {quota.value}" in str(
        Refused.of(raised.value)
    )
    waiting = method(request, metadata=GREEDY)
    for _ in range(3):
        await method(request)  # another client
    assert not waiting.done()
    broker.quotas.now_ms = lambda: 10**7
    await waiting


async def test_a_stream_of_records_is_read_at_the_rate_of_its_quota(broker):
    await limit(broker, QuotaType.PRODUCE, 1)
    request = pb.PublishStreamRequest(topic="t", records=PUBLISH.records)
    stream = broker.service.PublishStream([request] * 3, metadata=GREEDY)
    await broker.wait_for_records("t", 2)
    await broker.service.Publish(PUBLISH)
    assert len(await broker.records("t")) == 3
    await limit(broker, QuotaType.PRODUCE, None)
    assert (await stream).record_count == 3


@pytest.mark.ci
async def test_a_consume_stream_gets_no_records_after_an_excess_but_other_answers(broker):
    await limit(broker, QuotaType.FETCH, 500)
    stream, offsets, events = broker.service.Consume(metadata=GREEDY), [], []

    async def read():
        async for response in stream:
            events.append(response.WhichOneof("event"))
            offsets.extend(one.offset for part in response.records.partitions for one in part.records)

    await stream.write(pb.ConsumeRequest(subscribe={"topics": ["t"], "group_id": "g"}, credit=100))
    reading = asyncio.create_task(read())
    await until(lambda: offsets)
    for _ in range(3):
        await broker.service.Publish(PUBLISH)
    await stream.write(pb.ConsumeRequest(commit={"offsets": [at("t", offset=1)]}))
    await until(lambda: "committed" in events)
    assert offsets == [0]
    await limit(broker, QuotaType.FETCH, None)
    await until(lambda: len(offsets) == 4)
    reading.cancel()


@pytest.mark.ci
async def test_a_receive_stream_gets_no_messages_after_an_excess_but_its_results(broker):
    await broker.queues.CreateQueue(queue_pb.CreateQueueRequest(queue="t", start="EDGE_EARLIEST"))
    await broker.service.Publish(PUBLISH)
    await limit(broker, QuotaType.FETCH, 50)
    stream = broker.queues.Receive(metadata=GREEDY)
    await stream.write(queue_pb.ReceiveRequest(join={"queue": "t"}, credit=1))
    assert (await stream.read()).HasField("joined") and (await stream.read()).deliveries
    for _ in range(3):
        await stream.write(queue_pb.ReceiveRequest(settlements=[{"ids": [1], "outcome": "OUTCOME_ACCEPT"}]))
        assert (response := await stream.read()).settled and not response.deliveries
    await limit(broker, QuotaType.FETCH, None)
    assert (await stream.read()).deliveries


@pytest.mark.ci
async def test_a_search_is_charged_what_it_scans_and_ends_at_the_quota(broker, monkeypatch):
    monkeypatch.setattr("odradek.node.gateway.browse.reader.WORK_S", 10)
    for _ in range(12):
        await broker.service.Publish(pb.PublishRequest(topic="t", records=[{"value": bytes(900_000)}]))
    await limit(broker, QuotaType.FETCH, 10_000)
    search = pb.ReadRecordsRequest(topic="t", filter={"text": "absent"})
    page = await broker.service.ReadRecords(search, metadata=GREEDY)
    assert not page.records and page.scanned_bytes and page.remaining_offsets
    with pytest.raises(grpc.aio.AioRpcError, match="over its quota consumer_byte_rate") as raised:
        await broker.service.ReadRecords(search, metadata=GREEDY, timeout=15)
    delay_ms = int(raised.value.details().split()[-2])
    assert delay_ms == pytest.approx(page.scanned_bytes / 10, rel=0.05)
