import asyncio
from random import Random
from types import SimpleNamespace

import pytest
from tests.unit.client.fake_node import FakeLog, FakeNode

from odradek.client import Producer
from odradek.client.producer import sender, slow_calls
from odradek.client.producer.accumulator import ProduceCall
from odradek.client.producer.metadata import ProducerMetadata
from odradek.client.producer.slow_calls import SLOW_MS, CallInFlight, SlowCalls
from odradek.v1 import log_service_pb2 as pb


class Waiting:
    """A call to node 1 that was sent at time 0."""

    def __init__(self):
        self.avoided, self.abandoned = [], []
        self.cluster = ProducerMetadata(Random(1))
        self.calls = SlowCalls(self.cluster, self.avoided.append)
        call = ProduceCall(1, [SimpleNamespace(queue=SimpleNamespace(topic="t", partition=0))], 10_000)
        self.calls.add(CallInFlight(call, "one:1", 0, lambda: self.abandoned.append(call)))

    def hear(self, now_ms, alive, leader):
        assert self.cluster.due(now_ms) == ("t",)
        response = pb.MetadataResponse(nodes=[pb.Node(node_id=one, host="h", port=one) for one in alive])
        response.topics.add(name="t").partitions.add(leader_id=leader, leader_epoch=1)
        self.cluster.on_metadata(response, now_ms)


def test_a_slow_call_has_the_metadata_refreshed_at_another_node():
    one = Waiting()
    one.calls.check(SLOW_MS - 1)
    assert (one.avoided, one.cluster.due(SLOW_MS), one.calls.next_deadline()) == ([], (), SLOW_MS)
    one.calls.check(3 * SLOW_MS)
    assert (one.avoided, one.cluster.due(3 * SLOW_MS)) == (["one:1"], ("t",))
    assert one.calls.next_deadline() == 4 * SLOW_MS


@pytest.mark.parametrize(
    ("alive", "leader", "times"), [((1, 2), 1, 0), ((1, 2), 2, 0), ((2,), -1, 0), ((2,), 2, 1)]
)
def test_a_call_is_abandoned_when_its_node_is_fenced_and_another_leads(alive, leader, times):
    one = Waiting()
    one.calls.check(SLOW_MS)
    one.hear(SLOW_MS, alive, leader)
    for _ in range(2):
        one.calls.check(SLOW_MS + 1)
    assert len(one.abandoned) == times


def test_a_node_that_shuts_down_has_time_to_answer():
    one = Waiting()
    one.cluster.mark_stale("t")
    one.hear(1, (2,), 2)
    one.calls.check(2)
    assert one.abandoned == []


@pytest.mark.timeout(60)
async def test_a_producer_does_not_wait_for_a_leader_that_was_replaced(monkeypatch):
    monkeypatch.setattr(slow_calls, "SLOW_MS", 20)
    monkeypatch.setattr(sender, "REQUEST_TIMEOUT_MS", 600_000)

    async def write_and_get_cut_off(request, context):
        log.after = None
        log.leaders, log.leader_epoch = [2], 2
        del log.nodes[1]
        await asyncio.Event().wait()

    async with FakeNode() as old, FakeNode() as new:
        log = FakeLog(after=write_and_get_cut_off)
        log.serve(1, old)
        log.serve(2, new)
        old.unary["LogService/Metadata"] = FakeLog(nodes=dict(log.nodes)).metadata
        async with Producer(old.address, delivery_timeout_ms=600_000) as producer:
            assert (await producer.publish("t", b"v")).offset == 0
    assert log.values() == [b"v"] and len(log.requests) == 2
