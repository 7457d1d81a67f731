"""A real node in memory and in virtual time. Its own Kafka requests can be counted, failed and held up."""

import asyncio
import contextlib
import functools
from collections import defaultdict
from dataclasses import replace
from inspect import signature
from unittest.mock import patch

from tests.support.in_process.virtual_loop import VirtualLoop

from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.records import record_service
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.config import load_config
from odradek.node.queues.consuming import leaders
from odradek.node.queues.consuming.remote_leader import RemoteLeader
from odradek.node.requests.api import settled
from odradek.node.requests.router import after
from odradek.node.server.server import Server
from odradek.proto.kafka.error_responses import error_response
from odradek.proto.kafka.messages.topics import CreateTopicsRequest
from odradek.testing.memory import ROOT, VolatileDisk, memory_ports
from odradek.v1 import record_service_pb2 as pb
from odradek.v1.record_pb2 import Record

SETTINGS = [
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=1",
    # Tests call the services directly, and these listeners would be a third of the node's start.
    *(f"odradek.{protocol}.listener=" for protocol in ("grpc", "http", "amqp", "aws")),
]


def on_node(test):
    """Runs `async def test(node, ...)`. The node has a topic "t" with two partitions."""

    async def main(**arguments):
        config = load_config(data=ROOT, listen="127.0.0.1:0", assignments=SETTINGS).config
        ports = replace(
            memory_ports(VolatileDisk()), wall_ms=lambda: 1_700_000_000_000 + int(after(0) * 1000)
        )
        broker = Server(config, ports)
        await broker.start()
        try:
            node = Node(broker._node)
            await node.create("t", 2)
            await asyncio.wait_for(test(node, **arguments), 600)
        finally:
            await broker.stop()

    @functools.wraps(test)
    def run(**arguments):
        with asyncio.Runner(loop_factory=VirtualLoop) as runner:
            runner.run(main(**arguments))

    run.__signature__ = signature(functools.partial(test, None))
    return run


def with_remote_leader(test):
    """Let queue workers send their node requests, as to a leader elsewhere. A test can then hold them or fail them."""

    @functools.wraps(test)
    async def run(node, **arguments):
        node_id = node.services.controller.node_id
        with patch.object(leaders, "LocalLeader", lambda member, _: RemoteLeader(member, node_id)):
            await test(node, **arguments)

    return run


class Node:
    """By API name, `sent` has the requests and `errors` the next answers. `("done", error)` is carried out first."""

    def __init__(self, services):
        self.services = services
        self.sent = defaultdict(list)
        self.errors = defaultdict(list)
        self._gates = {}
        self._here, services.router.handle_locally = services.router.handle_locally, self._intercept

    def _intercept(self, context, request, version=None):
        name = type(request).__name__.removesuffix("Request")
        self.sent[name].append(request)
        error = self.errors[name].pop(0) if self.errors[name] else None
        if isinstance(error, tuple):
            self._here(context, request, version)
            _, error = error
        if isinstance(error, Exception):
            raise error
        answer = error_response(request, error) if error else self._here(context, request, version)
        return _behind(*self._gates[name], answer) if name in self._gates else answer

    @contextlib.asynccontextmanager
    async def holding(self, name, *, is_eager=False):
        """Responses of this API arrive when the block ends. With `is_eager`, a handler that waits finishes before."""
        self._gates[name] = asyncio.Event(), is_eager
        yield
        self._gates.pop(name)[0].set()
        await settle()

    async def create(self, name, partitions, configs=()):
        topic = CreateTopicsRequest.CreatableTopic(name=name, num_partitions=partitions, replication_factor=1)
        topic.configs = [
            CreateTopicsRequest.CreatableTopicConfig(name=key, value=value) for key, value in configs
        ]
        router = self.services.router
        await router.send(router.own, CreateTopicsRequest(topics=[topic]), after(5))
        await settle()

    def call(self, timeout_s=None):
        return GrpcCall(
            self.services, self.services.router.own, None if timeout_s is None else after(timeout_s)
        )

    async def publish(self, *records, topic="t", timeout_s=None, **fields):
        request = pb.PublishRequest(topic=topic, records=records, **fields)
        return await record_service.publish(self.call(timeout_s), request)

    async def write(self, partition, *values):
        await self.publish(*(Record(value=value, partition=partition) for value in values))
        await settle()

    async def subscribe(self, topics=("t",), credit=1000, credit_bytes=0, **fields):
        client = Client(self)
        await client.send(subscribe={"topics": topics, **fields}, credit=credit, credit_bytes=credit_bytes)
        return client


class Client:
    """Both directions of a Consume stream. While `reading` is clear, it takes no further response."""

    def __init__(self, node):
        self.requests, self.responses, self.reading = asyncio.Queue(), [], asyncio.Event()
        self.reading.set()
        self.task = asyncio.create_task(record_service.consume(node.call(), self))
        self.task.add_done_callback(_expect_refusal)

    async def read(self):
        if isinstance(request := await self.requests.get(), Exception):
            raise request
        return request

    async def write(self, response):
        self.responses.append(
            pb.ConsumeResponse.FromString(response) if type(response) is bytes else response
        )
        await self.reading.wait()

    async def send(self, **fields):
        self.requests.put_nowait(pb.ConsumeRequest(**fields))
        await settle()

    async def acknowledge(self, offset):
        await self.send(acknowledge={"records": [{"topic": "t", "offset": offset}]})

    async def commit(self, offset):
        await self.send(commit={"offsets": [{"topic": "t", "offset": offset}]})

    async def seek(self, partition=0, **position):
        await self.send(seek={"topic": "t", "partition": partition, "position": position})

    async def ending(self, *last_requests):
        """The reason that the stream ends with, None for OK."""
        for request in last_requests:
            self.requests.put_nowait(request)
        await asyncio.wait([self.task])
        await settle()
        return self.task.exception() and self.task.exception().reason

    def events(self, kind):
        return [getattr(one, kind) for one in self.responses if one.HasField(kind)]

    def records(self, partition=0):
        parts = [one for event in self.events("records") for one in event.partitions]
        return [record for one in parts if one.partition == partition for record in one.records]

    def offsets(self, partition=0):
        return [one.offset for one in self.records(partition)]


def _expect_refusal(task):
    """Takes the status of a stream, as the gRPC server does: the node's stop refuses all that a test leaves open."""
    if not task.cancelled() and not isinstance(task.exception(), StatusError | None):
        raise task.exception()


async def _behind(gate, is_eager, answer):
    if is_eager:
        answer = await settled(answer)
    await gate.wait()
    return await settled(answer)


async def settle():
    await asyncio.sleep(0.01)
