"""AMQP clients that acknowledge every message. In `flow` they publish a new one for it, and in `drain` they don't.

The queues are durable quorum queues, and the messages are persistent and confirmed. The load fails unless each message
is confirmed and delivered once, and the queues end up empty. It reads frames itself, because a client library would
take more time than the nodes.
"""

import asyncio
import math
import struct
from typing import Any

from pamqp import frame
from pamqp.header import ProtocolHeader
from tests.bench.scale.meter import Meter, Span
from tests.bench.scale.queue_clients import BODY_BYTES, Ledger, assign_clients, new_queue_names
from tests.bench.scale.rig import Rig, attach
from tests.support.clients.amqp_wire import content_frames, method_frame

_OPERATIONS = {1: (1_500, 7_000), 100: (40_000, 150_000)}
"""By prefetch: the messages of the warm-up, and those that are measured."""
_BACKLOG_FACTOR = 1.5
"""`drain` fills the queues with so many times the messages that it counts, because some queues empty before others."""
_SETTLE_S = 1
"""An acknowledgement has no reply, and RabbitMQ drops those that it still holds when their channel closes."""
_CHANNEL = 1
_FRAME_HEADER = struct.Struct(">BHI")
_METHOD, _BODY = 1, 3
_FRAME_END = b"\xce"
_DELIVER, _ACK = struct.pack(">HH", 60, 60), struct.pack(">HH", 60, 80)
_ACK_FIELDS = struct.Struct(">Q?")
_ACK_START = _FRAME_HEADER.pack(_METHOD, _CHANNEL, len(_ACK) + _ACK_FIELDS.size) + _ACK
_ACK_END = b"\x00" + _FRAME_END
_CONSUMER_TAG = "c"
_DELIVERY_TAG = slice(5 + len(_CONSUMER_TAG), 13 + len(_CONSUMER_TAG))
"""Its place in the payload of `basic.deliver`."""


class _Client(asyncio.Protocol):
    """A connection with one channel, which publishes to one queue and consumes from it."""

    def __init__(self, queue: str, ledger: Ledger, meter: Meter) -> None:
        self.unconfirmed: set[int] = set()
        self.replaces_messages = False
        self._queue = queue
        self._ledger = ledger
        self._meter = meter
        self._published = 0
        self._received = b""
        self._delivery_tag = b""
        self._replies: asyncio.Queue[Any] = asyncio.Queue()
        method = method_frame(_CHANNEL, "Basic.Publish", routing_key=queue)
        content = content_frames(_CHANNEL, bytes(BODY_BYTES), delivery_mode=2)
        self._before_body = method + content[: -BODY_BYTES - len(_FRAME_END)]

    async def open(self, prefetch: int) -> None:
        self._transport.write(ProtocolHeader().marshal())
        await self._replies.get()
        tune = await self._call(0, "Connection.StartOk", response="\0guest\0guest")
        self._transport.write(method_frame(0, "Connection.TuneOk", **dict(tune) | {"heartbeat": 0}))
        await self._call(0, "Connection.Open")
        await self._call(_CHANNEL, "Channel.Open")
        await self._call(_CHANNEL, "Confirm.Select")
        arguments = {"x-queue-type": "quorum"}
        await self._call(_CHANNEL, "Queue.Declare", queue=self._queue, durable=True, arguments=arguments)
        await self._call(_CHANNEL, "Basic.Qos", prefetch_count=prefetch)

    async def consume(self) -> None:
        await self._call(_CHANNEL, "Basic.Consume", queue=self._queue, consumer_tag=_CONSUMER_TAG)

    def publish(self, count: int) -> None:
        self._transport.write(b"".join(self._new_message() for _ in range(count)))

    async def close_channel(self) -> None:
        """The node returns to the queue what it does not regard as acknowledged."""
        await self._call(_CHANNEL, "Channel.Close", reply_code=200, class_id=0, method_id=0)

    async def delete_queue(self) -> None:
        await self._call(_CHANNEL, "Channel.Open")
        deleted = await self._call(_CHANNEL, "Queue.Delete", queue=self._queue)
        assert deleted.message_count == 0, f"{self._queue} still had {deleted.message_count} messages"

    def close(self) -> None:
        self._transport.close()

    def _call(self, channel: int, name: str, **fields: Any) -> Any:
        self._transport.write(method_frame(channel, name, **fields))
        return self._replies.get()

    def _new_message(self) -> bytes:
        self._published += 1
        self.unconfirmed.add(self._published)
        return self._before_body + self._ledger.new_body() + _FRAME_END

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        data = self._received + data
        start = 0
        output = []
        while start + _FRAME_HEADER.size <= len(data):
            kind, _, size = _FRAME_HEADER.unpack_from(data, start)
            end = start + _FRAME_HEADER.size + size + len(_FRAME_END)
            if end > len(data):
                break
            payload = data[start + _FRAME_HEADER.size : end - len(_FRAME_END)]
            if kind == _BODY:
                output.append(self._on_body(payload))
            elif kind == _METHOD:
                self._on_method(payload, data[start:end])
            start = end
        self._received = data[start:]
        if output:
            self._transport.write(b"".join(output))

    def _on_body(self, body: bytes) -> bytes:
        """Returns the frames that the client sends for this delivery."""
        self._ledger.arrive(body)
        self._meter.add()
        acknowledgement = _ACK_START + self._delivery_tag + _ACK_END
        if self.replaces_messages and not self._meter.is_over:
            return acknowledgement + self._new_message()
        return acknowledgement

    def _on_method(self, payload: bytes, whole_frame: bytes) -> None:
        if payload.startswith(_DELIVER):
            self._delivery_tag = payload[_DELIVERY_TAG]
        elif payload.startswith(_ACK):
            number, is_multiple = _ACK_FIELDS.unpack_from(payload, len(_ACK))
            if is_multiple:
                self.unconfirmed = {one for one in self.unconfirmed if one > number}
            else:
                self.unconfirmed.remove(number)
        else:
            _, _, method = frame.unmarshal(whole_frame)
            is_refusal = method.name in ("Basic.Nack", "Channel.Close", "Connection.Close")
            assert not is_refusal, f"the node has sent {method.name} {dict(method)}"
            self._replies.put_nowait(method)


async def flow(rig: Rig, queues: int, prefetch: int) -> Span:
    """Each client puts as many messages into circulation as it may prefetch."""
    ledger, meter = Ledger(), Meter(rig, *_OPERATIONS[prefetch])
    clients = await _open_clients(rig, queues, prefetch, ledger, meter)
    for client in clients:
        client.replaces_messages = True
        await client.consume()

    for client in clients:
        client.publish(prefetch)
    await _finish(clients, queues, ledger)
    return meter.span


async def drain(rig: Rig, queues: int, prefetch: int) -> Span:
    """The clients fill the queues, and begin to consume when all messages are confirmed."""
    ledger, meter = Ledger(), Meter(rig, *_OPERATIONS[prefetch])
    clients = await _open_clients(rig, queues, prefetch, ledger, meter)
    backlog = _BACKLOG_FACTOR * rig.scale * sum(_OPERATIONS[prefetch])
    for client in clients:
        client.publish(math.ceil(backlog / len(clients)))
    await _wait_for_confirms(clients)

    await asyncio.gather(*(client.consume() for client in clients))
    await _finish(clients, queues, ledger)
    return meter.span


async def _open_clients(rig: Rig, queues: int, prefetch: int, ledger: Ledger, meter: Meter) -> list[_Client]:
    clients = []
    for address, queue in assign_clients(rig.amqp_addresses, new_queue_names(queues), rig.seed):
        client = await attach(_Client(queue, ledger, meter), address)
        await client.open(prefetch)
        clients.append(client)
    return clients


async def _wait_for_confirms(clients: list[_Client]) -> None:
    while any(client.unconfirmed for client in clients):  # noqa: ASYNC110
        await asyncio.sleep(0.02)


async def _finish(clients: list[_Client], queues: int, ledger: Ledger) -> None:
    """Waits for all messages, and deletes the queues, which must be empty."""
    while ledger.missing:  # noqa: ASYNC110
        await asyncio.sleep(0.02)
    await _wait_for_confirms(clients)
    await asyncio.sleep(_SETTLE_S)

    await asyncio.gather(*(client.close_channel() for client in clients))
    await asyncio.gather(*(client.delete_queue() for client in clients[:queues]))
    for client in clients:
        client.close()
