import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from types import SimpleNamespace

import grpc
import pytest
from tests.unit.client.fake_node import FakeLog, FakeNode, refuse
from tests.unit.client.fake_stream import Streams
from tests.unit.client.responses import assigned, records

from odradek.client.connection.cluster import ClusterConnection
from odradek.client.connection.rpc import Rpc
from odradek.client.consumer import stream as consumer_stream
from odradek.client.consumer.config import ConsumerConfig
from odradek.client.consumer.state import ConsumerState
from odradek.client.consumer.stream import RETRIES_MAX, ConsumeStream
from odradek.client.errors import NodeUnavailableError, UnknownTopicError
from odradek.client.records import TopicPartition
from odradek.common.version import VERSION
from odradek.v1 import record_service_pb2 as pb
from odradek.v1.cluster_service_pb2 import GetClusterResponse


class Learning(ClusterConnection):
    """Says when it has learnt addresses."""

    def __init__(self, bootstrap):
        super().__init__(bootstrap)
        self.has_learnt = asyncio.Event()

    def learn(self, addresses):
        super().learn(addresses)
        self.has_learnt.set()


class Keeping:
    """A keeper at work, and a way to wait for what it brings."""

    def __init__(self, address, **settings):
        plan = ConsumerConfig(topics=("t",), **settings)
        self.state = ConsumerState(plan)
        self.connection = Learning(address)
        self._changed = asyncio.Event()
        self.keeper = ConsumeStream(self.connection, self.state, plan, self._changed.set)

    async def changed(self):
        await self._changed.wait()
        self._changed.clear()

    async def failed(self):
        while self.keeper.failure is None:
            await self.changed()
        return self.keeper.failure


@asynccontextmanager
async def keeping(*nodes, **settings):
    one = Keeping(",".join(node.address for node in nodes), **settings)
    try:
        yield one
    finally:
        await one.keeper.close()
        await one.connection.close()


@pytest.mark.parametrize(
    "status", [grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.OK, grpc.StatusCode.CANCELLED]
)
async def test_a_stream_that_ends_is_followed_by_another(status):
    async with FakeNode() as node:
        streams = Streams(node)
        async with keeping(node):
            for _ in range(3):
                end = await streams.opened()
                await end.hears("subscribe")
                await end.say(assigned((0, 0)))
                end.end(status)


async def test_the_next_stream_is_opened_at_another_node():
    async with FakeNode() as first, FakeNode() as second:
        streams = {first.address: Streams(first), second.address: Streams(second)}
        async with keeping(first, second) as one:
            address = one.connection.preferred
            other = second.address if address == first.address else first.address
            for where in (address, other, address, other):
                end = await streams[where].opened()
                await end.say(assigned((0, 0)))
                end.end(grpc.StatusCode.UNAVAILABLE)


async def test_a_topic_that_stays_missing_is_reported(monkeypatch, caplog):
    monkeypatch.setattr(consumer_stream, "CREATION_S", 0.0)
    async with FakeNode() as node:
        streams = Streams(node)
        FakeLog(is_created=False).serve(1, node)
        async with keeping(node) as one, asyncio.timeout(60):
            end = await streams.opened()
            await end.say(assigned())
            for _ in range(2):  # it is looked up twice
                await one.connection.has_learnt.wait()
                one.connection.has_learnt.clear()
            end.end()
    assert caplog.messages == ["topic t does not exist; the consumer waits until it is created"]


async def test_nodes_that_were_not_configured_are_learnt():
    async with FakeNode() as first, FakeNode() as second:
        log = FakeLog()
        log.serve(1, first)
        log.serve(2, second)
        streams, others = Streams(first), Streams(second)
        async with keeping(first) as one:
            end = await streams.opened()
            await end.say(assigned((0, 0)))
            await one.connection.has_learnt.wait()
            await first.stop()
            (await others.opened()).end()


async def test_some_failures_are_given_a_few_chances(monkeypatch):
    monkeypatch.setattr(ClusterConnection, "backoff_ms", lambda *_: 0)
    async with FakeNode() as node:
        streams = Streams(node)
        async with keeping(node) as one:
            for _ in range(RETRIES_MAX + 1):
                end = await streams.opened()
                await end.hears("subscribe")
                end.end(grpc.StatusCode.NOT_FOUND, "UNKNOWN_TOPIC_OR_PARTITION")
            assert isinstance(await one.failed(), UnknownTopicError)


async def test_an_outage_does_not_use_up_the_retries_of_other_errors(monkeypatch):
    monkeypatch.setattr(ClusterConnection, "backoff_ms", lambda *_: 0)
    async with FakeNode() as node:
        streams = Streams(node)
        async with keeping(node) as one:
            for status in [*[grpc.StatusCode.UNAVAILABLE] * RETRIES_MAX, *[grpc.StatusCode.UNKNOWN] * 2]:
                end = await asyncio.wait_for(streams.opened(), 30)
                await end.hears("subscribe")
                assert one.keeper.failure is None
                end.end(status)


async def test_streams_that_end_just_before_a_write_are_retried_without_a_limit(monkeypatch):
    monkeypatch.setattr(ClusterConnection, "backoff_ms", lambda *_: 0)
    ends, enough = [], asyncio.Event()

    def stopping(_requests, context):
        context.abort(grpc.StatusCode.UNAVAILABLE, "stopping")

    def serialize_late(request):
        time.sleep(0.03)  # blocks the loop, so gRPC's core knows of the end and Python does not
        ends.append(request)
        if len(ends) > 2 * RETRIES_MAX:
            enough.set()
        return request.SerializeToString()

    late = Rpc("RecordService/Consume", SimpleNamespace(SerializeToString=serialize_late), pb.ConsumeResponse)
    monkeypatch.setattr(consumer_stream, "CONSUME", late)
    server = grpc.server(ThreadPoolExecutor(1))
    methods = {"Consume": grpc.stream_stream_rpc_method_handler(stopping)}
    identity = GetClusterResponse(version=VERSION).SerializeToString()
    identifying = {"GetCluster": grpc.unary_unary_rpc_method_handler(lambda *_: identity)}
    server.add_generic_rpc_handlers(
        [
            grpc.method_handlers_generic_handler("odradek.v1.RecordService", methods),
            grpc.method_handlers_generic_handler("odradek.v1.ClusterService", identifying),
        ]
    )
    node = SimpleNamespace(address=f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}")
    server.start()
    try:
        async with keeping(node) as one:
            waits = [asyncio.create_task(enough.wait()), asyncio.create_task(one.failed())]
            for task in (await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED))[1]:
                task.cancel()
            assert one.keeper.failure is None
    finally:
        server.stop(None).wait()


async def test_a_cluster_that_never_answers_is_not_there(monkeypatch, caplog):
    monkeypatch.setattr(consumer_stream, "FIRST_CONTACT_MS", 100)
    caplog.set_level("INFO")
    async with FakeNode() as node:
        gone = node.address
    one = Keeping(gone)
    assert isinstance(await one.failed(), NodeUnavailableError)
    assert sum(f"no answer from {gone}" in text for text in caplog.messages) == 1
    assert caplog.text.count("opening another stream") <= 1
    await one.keeper.close()
    await one.connection.close()


async def test_closing_says_the_last_and_waits_for_the_node():
    async with FakeNode() as node:
        streams = Streams(node)
        one = Keeping(node.address, group_id="g")
        end = await streams.opened()
        await end.say(assigned((0, 0)), records(0, [0]))
        while not (taken := one.state.take()):
            await one.changed()
        one.state.acknowledge(taken[0], consumer_stream.steady_ms())
        closing = asyncio.create_task(one.keeper.close())
        assert (await end.hears("acknowledge")).acknowledge.records[0].offset == 0
        assert await end.heard() is None, "half-closed"
        assert not closing.done(), "the node still commits"
        end.end()
        await closing
        await one.connection.close()


async def _acknowledge_a_record(one, streams):
    end = await streams.opened()
    await end.say(assigned((0, 0)), records(0, [0]))
    while not (taken := one.state.take()):
        await one.changed()
    one.state.acknowledge(taken[0], consumer_stream.steady_ms())
    return end


@pytest.mark.parametrize("is_broken_first", [True, False])
async def test_closing_takes_the_acknowledgements_to_the_next_stream(is_broken_first):
    async with FakeNode() as node, asyncio.timeout(30):
        streams = Streams(node)
        async with keeping(node, group_id="g") as one:
            end = await _acknowledge_a_record(one, streams)
            if is_broken_first:
                end.end(grpc.StatusCode.UNAVAILABLE)
                end = await streams.opened()
            closing = asyncio.create_task(one.keeper.close())
            if not is_broken_first:
                await end.hears("acknowledge")
                end.end(grpc.StatusCode.UNAVAILABLE)
                end = await streams.opened()
            await end.say(assigned((0, 0)))
            assert (await end.hears("acknowledge")).acknowledge.records[0].offset == 0
            assert await end.heard() is None, "half-closed"
            end.end()
            await closing


async def test_closing_does_not_wait_for_a_cluster_that_is_down(monkeypatch):
    monkeypatch.setattr(consumer_stream, "CLOSE_TIMEOUT_S", 600)
    async with FakeNode() as node, asyncio.timeout(30), keeping(node, group_id="g") as one:
        await _acknowledge_a_record(one, Streams(node))
        await node.stop()


async def test_closing_before_there_is_a_stream(deaf):
    one = Keeping(deaf)
    await one.keeper.close()
    await one.connection.close()
    assert one.state.assignment == frozenset[TopicPartition]()


async def test_a_bug_of_ours_is_told(monkeypatch):
    async with FakeNode() as node:
        streams = Streams(node)
        async with keeping(node) as one:
            monkeypatch.setattr(one.state, "on_response", None)
            await (await streams.opened()).say(assigned((0, 0)))
            assert "CLIENT_ERROR" in str(await one.failed())


async def test_a_stream_that_fails_before_its_first_write_ends_with_the_status_of_the_node(monkeypatch):
    async def late_write(stream, request):
        await stream.code()
        await write(stream, request)

    async def deny(context):
        await refuse(context, grpc.StatusCode.PERMISSION_DENIED, "TOPIC_AUTHORIZATION_FAILED")

    write = grpc.aio._call.StreamStreamCall.write
    monkeypatch.setattr(grpc.aio._call.StreamStreamCall, "write", late_write)
    async with FakeNode() as node:
        node.stream = deny
        async with keeping(node) as one:
            failure = await one.failed()
    assert (failure.status, failure.reason) == ("PERMISSION_DENIED", "TOPIC_AUTHORIZATION_FAILED")
