"""Lanes whose clients use any node as their gateway: gRPC's workers, AMQP and SQS."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from functools import partial
from typing import Any, Final

from tests.sim.amqp.client import AmqpClient, connect
from tests.sim.grpc_link import open_call
from tests.sim.sick.lane import Lane, Role
from tests.sim.sick.probe import Probe

from odradek.client.consumer.queue_state import Disposition, QueueConsumerState
from odradek.node.api.grpc.queues.queue_service import create_queue, receive
from odradek.node.api.grpc.records.record_service import publish
from odradek.v1 import queue_service_pb2 as pb
from odradek.v1.record_service_pb2 import PublishRequest

AWS_PORT: Final = 9324
_CREDIT: Final = 10
_LONG_POLL_S: Final = 20


class WorkerLane(Lane):
    """A publisher, and a worker with the state of the Python consumer."""

    is_queue = True

    async def create(self, probe: Probe) -> None:
        request = pb.CreateQueueRequest(queue=self.name, partition_count=1, dead_letter_topic="")
        await probe.persist(partial(self._call, probe, create_queue, request))

    def roles(self) -> list[Role]:
        return [self.write, self.read]

    async def write(self, probe: Probe) -> None:
        async for number in self.numbers(probe):
            request = PublishRequest(topic=self.name, records=[{"value": b"%d" % number}])
            await probe.persist(partial(self._call, probe, publish, request))

    async def _call(self, probe: Probe, method: Any, request: Any) -> None:
        with closing(await open_call(probe.home, method, request)) as call:
            await call.read()

    async def read(self, probe: Probe) -> None:
        state = QueueConsumerState(pb.Join(queue=self.name), _CREDIT)
        state._worker_key = probe.client.random.randbytes(16)
        state.is_wanted = True
        await probe.persist(partial(self._use_stream, probe, state))

    async def _use_stream(self, probe: Probe, state: QueueConsumerState) -> None:
        try:
            with closing(await open_call(probe.home, receive)) as stream:
                await stream.write(state.first_request())
                while True:
                    told = await stream.read()
                    state.on_response(pb.ReceiveResponse.FromString(told) if type(told) is bytes else told)
                    while message := state.take():
                        self.on_received(int(message.value))
                        lock = state.lock_to_settle(message)
                        state.settle(lock, Disposition(pb.OUTCOME_ACCEPT), asyncio.Future())
                    for request in state.take_requests(0):
                        await stream.write(request)
        finally:
            state.on_disconnected()


class AmqpLane(Lane):
    """A publisher with confirms, and a consumer."""

    is_queue = True
    topic_prefix = "amqp."
    _publisher: AmqpClient | None = None

    async def create(self, probe: Probe) -> None:
        async def declare() -> None:
            async with _amqp_connection(probe) as client:
                await client.declare(self.name)

        await probe.persist(declare)

    def roles(self) -> list[Role]:
        return [self.write, self.read]

    async def write(self, probe: Probe) -> None:
        async for number in self.numbers(probe):
            await probe.persist(partial(self._publish, probe, b"%d" % number))

    async def _publish(self, probe: Probe, body: bytes) -> None:
        if self._publisher is None or self._publisher.closed:
            self._publisher = await connect(probe.home.address[0])
        is_acked = None
        try:
            is_acked = await self._publisher.publish("", self.name, body)
        finally:
            if not is_acked:
                self._publisher.abort()
        if not is_acked:
            raise ConnectionError(f"no ack: {self._publisher.closed}")

    async def read(self, probe: Probe) -> None:
        await probe.persist(partial(self._consume, probe))

    async def _consume(self, probe: Probe) -> None:
        async with _amqp_connection(probe) as client:
            await client.consume(self.name, _CREDIT)
            while True:
                delivery = await client.receive()
                self.on_received(int(delivery.body))
                client.ack(delivery)


@asynccontextmanager
async def _amqp_connection(probe: Probe) -> AsyncIterator[AmqpClient]:
    client = await connect(probe.home.address[0])
    try:
        yield client
    finally:
        client.abort()


class SqsLane(Lane):
    """A sender, and a receiver with long polls. A load balancer moves them when their node ends the connection."""

    is_queue = True
    topic_prefix = "sqs."

    async def create(self, probe: Probe) -> None:
        await probe.persist(partial(_post, probe, "CreateQueue", QueueName=self.name))

    def roles(self) -> list[Role]:
        return [self.write, self.read]

    async def write(self, probe: Probe) -> None:
        async for number in self.numbers(probe):
            await self._call(probe, "SendMessage", MessageBody=str(number))

    async def read(self, probe: Probe) -> None:
        while True:
            result = await self._call(
                probe, "ReceiveMessage", MaxNumberOfMessages=_CREDIT, WaitTimeSeconds=_LONG_POLL_S
            )
            for message in result.get("Messages", ()):
                self.on_received(int(message["Body"]))
            for message in result.get("Messages", ()):
                await self._call(probe, "DeleteMessage", ReceiptHandle=message["ReceiptHandle"])

    async def _call(self, probe: Probe, action: str, **parameters: Any) -> Any:
        url = f"http://node/000000000000/{self.name}"
        return await probe.persist(partial(_post, probe, action, QueueUrl=url, **parameters))


async def _post(probe: Probe, action: str, **parameters: Any) -> Any:
    """Call an action of SQS at the probe's node, and return the result. Raises OSError."""
    body = json.dumps(parameters)
    lines = [
        "POST / HTTP/1.1",
        "Host: node",
        f"X-Amz-Target: AmazonSQS.{action}",
        f"Content-Length: {len(body)}",
        "",
        body,
    ]
    reader, writer = await asyncio.open_connection(probe.home.address[0], AWS_PORT)
    with closing(writer):
        writer.write("\r\n".join(lines).encode())
        try:
            head = await reader.readuntil(b"\r\n\r\n")
            length = int(head.partition(b"Content-Length:")[2].split()[0])
            result = await reader.readexactly(length)
        except asyncio.IncompleteReadError as error:
            raise ConnectionError(f"{action}: no response") from error
    if not head.startswith(b"HTTP/1.1 200"):
        raise ConnectionError(f"{action}: {head[:12]!r} {result!r}")
    if b"Connection: close" in head:
        probe.move_on()
    return json.loads(result or b"{}")
