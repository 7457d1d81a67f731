"""What a message costs on its way to a `WorkQueue` and back. Virtual time makes that independent of the machine."""

import asyncio
import sys
from collections import Counter
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from tests.support.in_process.queue_worker import Queue
from tests.support.in_process.stream_node import on_node, settle

from odradek.client.connection.cluster import ClusterConnection
from odradek.client.consumer.stream import ReconnectingStream
from odradek.client.patterns import Cluster, WorkQueue, running
from odradek.node.api.grpc.queues.queue_service import receive
from odradek.v1 import queue_service_pb2 as pb

ROUNDS = 50
LATENCY_S = 0.001


class Link:
    """The client's end of a Receive stream, without gRPC."""

    def __init__(self, call, counts):
        self._requests, self._responses, self._counts = asyncio.Queue(), asyncio.Queue(), counts
        task = asyncio.create_task(
            receive(call, SimpleNamespace(read=self._requests.get, write=self._respond))
        )
        task.add_done_callback(lambda _: self._responses.put_nowait(None))
        self.read, self.cancel = self._responses.get, task.cancel

    async def _respond(self, told):
        self._counts["responses"] += 1
        self._responses.put_nowait(pb.ReceiveResponse.FromString(told) if type(told) is bytes else told)

    async def write(self, request):
        self._counts["requests"] += 1
        await asyncio.sleep(LATENCY_S)
        self._requests.put_nowait(request)

    async def done_writing(self):
        await self.write(None)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("concurrency", "client_calls"), [(1, 76), pytest.param(10, 470, marks=pytest.mark.ci)]
)
@on_node
async def test_the_cost_of_a_round_trip(node, monkeypatch, concurrency, client_calls):
    queue, counts, done = await Queue(node.services).create(), Counter(), asyncio.Event()
    monkeypatch.setattr(ClusterConnection, "choose", lambda *_: asyncio.sleep(0, "a:1"))
    monkeypatch.setattr(ClusterConnection, "open_stream", lambda *_: Link(queue.call(), counts))
    monkeypatch.setattr(ReconnectingStream, "_look_around", lambda *_: settle())
    monkeypatch.setattr(Cluster, "writer", nullcontext)
    monkeypatch.setattr("odradek.client.patterns.first_contact.wait_for_node", lambda _: asyncio.sleep(0))

    def count(frame, event, _):
        if event == "call":
            counts["client"] += "odradek/client/" in frame.f_code.co_filename
            counts["gateway"] += "odradek/node/queues/consuming/" in frame.f_code.co_filename
            counts["stores"] += frame.f_code.co_name == "next_update"

    async def handle(record):
        if record.offset == 0:
            counts.clear()
            sys.setprofile(count)
        elif record.offset == ROUNDS * concurrency:
            sys.setprofile(None)
            costs.update({name: number / ROUNDS for name, number in counts.items()})
            done.set()

    costs = {}
    await queue.publish(*[b"x"] * (ROUNDS + 1) * concurrency)
    try:
        async with running(WorkQueue("127.0.0.1:1", queue="q", handler=handle, concurrency=concurrency)):
            await done.wait()
    finally:
        sys.setprofile(None)
    limits = {"requests": 1, "responses": 1.25, "stores": 0.25, "gateway": 102, "client": client_calls}
    assert all(0 < costs[name] <= most for name, most in limits.items()), str(costs)
