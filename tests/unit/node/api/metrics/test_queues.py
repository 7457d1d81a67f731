"""The metrics of queues on one node. tests/compat checks them with separate roles."""

import asyncio

import pytest
from prometheus_client.parser import text_string_to_metric_families
from tests.support.waiting import until

from odradek.client import Admin, Producer, QueueConsumer, TopicPartition
from odradek.node.api.http.scrapes import Content, Scrapes
from odradek.node.api.metrics import queues
from odradek.proto.kafka.error_responses import error_response
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ManageSharePartitionRequest
from odradek.testing import Broker

SUMS = {"odradek.http.metrics.partitions": "false"}


@pytest.fixture
async def broker(request, monkeypatch):
    """The queue q has no workers, and three ready messages: two in partition 0, and one in partition 1."""
    monkeypatch.setattr(queues, "WAIT_S", 30)
    settings = {"odradek.http.listener": "127.0.0.1:0", **getattr(request, "param", {})}
    async with Broker(settings=settings) as running:
        async with Admin(running.grpc_servers) as admin, Producer(running.grpc_servers) as producer:
            await admin.create_queue("q", partition_count=2)
            for partition in (0, 0, 1):
                await producer.publish("q", b"v", partition=partition)
        yield running


@pytest.fixture
def scrape(server):
    scrapes = Scrapes(server._sources)

    async def samples():
        text = b"".join((await scrapes.scrape("", Content.NODE)).chunks).decode()
        return {
            " ".join([sample.name.removeprefix("odradek_queue_"), *sample.labels.values()]): sample.value
            for family in text_string_to_metric_families(text)
            for sample in family.samples
            if sample.name.startswith("odradek_queue_")
        }

    return samples


async def test_each_state_and_each_loss_has_its_series(broker, scrape):
    servers = broker.grpc_servers
    async with Admin(servers) as admin, Producer(servers) as producer:
        await admin.create_queue("a", partition_count=1)
        await admin.create_queue("b", partition_count=1, dead_letter_topic="")
        await admin.delete_records({TopicPartition("q", 0): 2})
        for delay in [None] * 10 + [3600] * 5:
            await producer.publish("a", b"v", delay=delay)
        for expiry in (b"1", b"1", None):
            await producer.publish("b", b"v", headers=[("odradek.expires.at", expiry)] if expiry else [])
        async with QueueConsumer(servers, "b") as consumer:
            await consumer.reject(await anext(consumer), "no")
        async with QueueConsumer(servers, "a", credit=10) as consumer:
            held = [await anext(consumer) for _ in range(10)]
            await consumer.reject(held[0], "no")
            for message in held[1:4]:
                await consumer.release(message, delay=3600)
            while not (found := await scrape())["messages a a 0 dead"]:
                assert found["messages a a 0 dead_pending"] == 1
    assert found.pop("oldest_ready_seconds q q 1") > 0
    for name in (
        "failure_timestamp_seconds a a",
        "failure_timestamp_seconds b b",
        "expiry_timestamp_seconds b b",
    ):
        assert found.pop(f"last_{name} 0") > 0
    assert {name: value for name, value in found.items() if value} == {
        "messages a a 0 in_progress": 6,
        "messages a a 0 backing_off": 3,
        "messages a a 0 delayed": 5,
        "messages a a 0 dead": 1,
        "expired_total b b 0": 2,
        "discarded_total b b 0": 1,
        "lost_total q q 0": 2,
        "discards_total b b 0 expired": 2,
        "discards_total b b 0 rejected": 1,
        "discards_total q q 0 trimmed": 2,
        "messages q q 1 ready": 1,
    }


@pytest.mark.ci
@pytest.mark.parametrize("broker", [{}, SUMS], indirect=True)
async def test_a_partition_without_an_answer_is_left_out_and_so_is_its_sum(scrape, node, monkeypatch):
    def ready(found):
        return {name: value for name, value in found.items() if name.endswith(" ready")}

    async def send(context, request, deadline):
        if isinstance(request, ManageSharePartitionRequest) and request.partition == 1:
            return error_response(request, ErrorCode.KAFKA_STORAGE_ERROR)
        return await real(context, request, deadline)

    whole, real = await scrape(), node.router.send
    monkeypatch.setattr(node.router, "send", send)
    partial = await scrape()
    assert (whole["unknown_partitions q q"], partial["unknown_partitions q q"]) == (0, 1)
    if node.config.http_metrics_partitions:
        assert ready(partial) == {"messages q q 0 ready": 2}
    else:
        assert (ready(whole), ready(partial)) == ({"messages q q ready": 3}, {})


@pytest.mark.ci
async def test_a_slow_leader_holds_up_no_scrape_and_is_asked_once(broker, scrape, node, monkeypatch):
    async def send(context, request, deadline, **options):
        if isinstance(request, ManageSharePartitionRequest):
            asked.append(request.partition)
            await may_answer.wait()
        return await real(context, request, deadline, **options)

    asked, may_answer, real = [], asyncio.Event(), node.router.send
    await scrape()
    async with Producer(broker.grpc_servers) as producer:
        await producer.publish("q", b"v", partition=1)
    monkeypatch.setattr(node.router, "send", send)
    monkeypatch.setattr(queues, "WAIT_S", 0.01)
    while len(asked) < 2:
        await scrape()
    assert (await scrape())["messages q q 1 ready"] == 1 and sorted(asked) == [0, 1]
    with monkeypatch.context() as later:
        later.setattr(queues, "after", lambda _: asyncio.get_running_loop().time() + queues.KEEP_S)
        assert await scrape() == {}
    may_answer.set()
    monkeypatch.setattr(queues, "WAIT_S", 30)
    assert (await scrape())["messages q q 1 ready"] == 2


async def test_a_deleted_queue_has_no_series(broker, scrape):
    assert await scrape()
    async with Admin(broker.grpc_servers) as admin:
        await admin.delete_queue("q")
    assert await scrape() == {}


@pytest.mark.ci
async def test_a_queue_shows_what_it_holds_back_until_its_messages_are_finished(broker, scrape):
    async with Admin(broker.grpc_servers) as admin, Producer(broker.grpc_servers) as producer:
        await admin.create_queue("a", partition_count=1, topic_configs={"retention.ms": 3_600_000})
        for value in b"dead", b"waiting":
            await producer.publish("a", value)
        async with QueueConsumer(broker.grpc_servers, "a") as consumer:
            await consumer.reject(await anext(consumer), "no")
        await broker.wait_for_records("dlq.a")
        assert (await scrape())["held_bytes a a 0"] == 0
        await broker.advance_clock(7200)
        await admin.purge_queue("a", dead=True)
        await until(lambda: broker.records("a"), lambda records: len(records) == 1)
        assert (await scrape())["held_bytes a a 0"] == (await admin.describe_queue("a")).counts.held_bytes > 0
        await admin.purge_queue("a")
        assert (await scrape())["held_bytes a a 0"] == 0
        await broker.advance_clock(600)
        await until(lambda: broker.records("a"), lambda records: not records)
