"""The history of real nodes, through GetHistory."""

import asyncio

import pytest
from tests.support.in_process.handlers import Kafka
from tests.support.in_process.queue_worker import Queue
from tests.support.security.grpc_permissions import START, call
from tests.support.waiting import until
from tests.unit.node.api.grpc.cluster import ThreeNodes, at, batch

from odradek.node.history import recorder
from odradek.testing import Broker

INTERVAL_MS = 40


@pytest.fixture(autouse=True)
def _quick(monkeypatch):
    monkeypatch.setattr(recorder, "INTERVAL_MS", INTERVAL_MS)
    monkeypatch.setattr(recorder, "LAG_CPU_SHARE", 1)


async def samples_until(client, condition):
    while not (samples := (await client.ask("GetHistory")).samples) or not condition(samples):  # noqa: ASYNC110
        await asyncio.sleep(0.02)
    return samples


@pytest.mark.ci
async def test_any_node_tells_the_history_of_all():
    async with ThreeNodes() as cluster, asyncio.timeout(60):
        one, two, three = cluster.clients.values()
        await one.refusal("GetHistory", "FAILED_PRECONDITION.*odradek.http.listener")
        topic = await cluster.topic([2, 3], [3, 2], records=5)
        two.node.history.start()
        idle = await samples_until(one, lambda samples: len(samples) > 1)
        assert {(each.bytes_in_rate, each.HasField("produce_p50_ms"), each.lag_records) for each in idle} == {
            (0, False, 0)
        }
        for group in "abcd":
            positions = [START | at(topic, index) for index in (0, 1)]
            await one.ask("SetGroupOffsets", group_id=group, positions=positions)
        await three.ask("Produce", partitions=[at(topic, 1, record_batch=batch(7))])
        # The leader counts records at the append, and their time at the answer, which can be a sample later.
        await samples_until(one, lambda some: any(each.HasField("produce_p50_ms") for each in some))
        samples = await samples_until(
            one, lambda some: some[-1].lag_records == 4 * 17 and any(each.records_in_rate for each in some)
        )
        (written,) = [each for each in samples if each.records_in_rate]
        assert written.bytes_in_rate / written.records_in_rate == pytest.approx(len(batch(7)) / 7)
        assert 0 < max(each.produce_p50_ms for each in samples) < 10_000
        assert not any(each.bytes_out_rate for each in samples)
        later = await one.ask("GetHistory", after_ms=samples[-1].time_ms)
        assert later.interval_ms and all(each.time_ms > samples[-1].time_ms for each in later.samples)

        one.node.history.start()
        await until(lambda: one.node.history.report(-1).sample_count > len(samples))
        await cluster.stop(2)
        kept = await samples_until(three, lambda some: not some[-1].HasField("lag_records"))
        assert kept[: len(samples)] == samples[:]
        times = [each.time_ms for each in kept]
        assert times == sorted(set(times))


async def test_a_publish_is_timed_and_a_queues_delivery_counts():
    async with Broker(grpc=False) as broker:
        node = Kafka(broker, 0).node
        await call(node, {}, "CreateQueue", {"queue": "q"})
        queue = Queue(node)
        await queue.publish(b"v" * 100)
        worker = await queue.worker()
        await worker.message(1)
        await worker.close()
        report = node.history.report(-1)
        assert sum(report.produce_durations) == report.records_in == 1
        assert report.bytes_out == report.bytes_in > 100


async def test_the_samples_are_bounded_and_in_order_when_the_clock_is_set_back(monkeypatch):
    monkeypatch.setattr(recorder, "KEPT_MS", 4 * INTERVAL_MS)
    async with Broker(grpc=False) as broker:
        history, now_ms = Kafka(broker, 0).node.history, iter(range(10**6, 10**7))
        monkeypatch.setattr(history, "_wall_ms", lambda: next(now_ms))
        history.start()
        await until(lambda: history.report(-1).sample_count == 4)
        first = (await history.samples(0))[0]
        await until(lambda: first not in history.report(0).samples)
        assert history.report(-1).sample_count == 4
        now_ms = iter(range(1000, 10**6))
        await until(lambda: history.report(0).samples[-1].time_ms < 10**6)
        assert max(one.time_ms for one in await history.samples(0)) < 10**6


async def test_a_costly_lag_is_measured_less_often(monkeypatch):
    monkeypatch.setattr(recorder, "LAG_CPU_SHARE", 1e-9)
    async with Broker(grpc=False) as broker:
        node = Kafka(broker, 0).node
        await call(node, {}, "CreateTopic", {"name": "t"})
        await call(node, {}, "SetGroupOffsets", {"group_id": "g", "positions": [START]})
        node.history.start()
        await until(lambda: node.history.report(-1).sample_count)
        await call(node, {}, "Publish", {"topic": "t", "records": [{"value": "dg=="}]})
        count = node.history.report(-1).sample_count
        await until(lambda: node.history.report(-1).sample_count > count + 1)
        assert {one.lag_records for one in await node.history.samples(0)} == {0}
