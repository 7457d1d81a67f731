"""An asyncio AMQP 0-9-1 client for the simulated network: one connection with one channel, in confirm mode.

    client = await connect(host)
    await client.declare("jobs")
    is_acked = await client.publish("", "jobs", b"task")
    await client.consume("jobs", prefetch=10)
    client.ack(await client.receive())

Nothing has a timeout. Without a heartbeat, a node that has lost its power leaves the caller waiting.
`staged.py` has the same calls for tests on a `Stage`.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any, NamedTuple

from pamqp import frame
from tests.support.clients.amqp_wire import CAPABILITIES, content_frames, method_frame, raw_frame

from odradek.node.api.amqp.frames import PROTOCOL_HEADER

PORT = 5672
_CHANNEL = 1
_HEARTBEAT = raw_frame(8, 0, b"")
_FRAME_HEADER_BYTES = 7


class Closed(Exception):
    """The connection has ended. `code` is the node's reply code, or None if the node gave no reason."""

    def __init__(self, text: str, code: int | None = None) -> None:
        super().__init__(text)
        self.code = code


class Delivery(NamedTuple):
    """A message from `basic.deliver`, `basic.get-ok` or `basic.return`. A returned one has the tag 0."""

    tag: int
    is_redelivered: bool
    routing_key: str
    properties: dict[str, Any]
    body: bytes


async def connect(
    host: str, *, virtual_host: str = "/", heartbeat_s: int = 0, confirms: bool = True, user: str = "guest"
) -> AmqpClient:
    """Return a client whose channel is open. The password is the user's name. Raises `OSError` or `Closed`.

    A transaction needs `confirms=False`. The result of `publish` then never comes."""
    _, client = await asyncio.get_running_loop().create_connection(AmqpClient, host, PORT)
    try:
        await client.open(virtual_host, heartbeat_s, user)
        if confirms:
            await client.call("Confirm.Select")
    except BaseException:
        client.abort()
        raise
    return client


class AmqpClient(asyncio.Protocol):
    """A connection with one channel. If the node closes the channel, the client ends the connection too.

    A call that waits raises `Closed` once the connection has ended. The other calls then do nothing."""

    def __init__(self) -> None:
        self.closed: Closed | None = None
        self.deliveries: deque[Delivery] = deque()
        """What has arrived for the consumers, and `receive` has not returned yet."""
        self.returned: list[Delivery] = []
        self.on_delivery: Callable[[Delivery], None] = self.deliveries.append
        self.is_cancelled = False
        """The node has cancelled a consumer, because its queue is gone."""
        self._loop = asyncio.get_running_loop()
        self._changed = asyncio.Event()
        self._replies: deque[Any] = deque()
        self._unconfirmed: dict[int, asyncio.Future[bool | None]] = {}
        self._published = 0
        self._buffer = bytearray()
        self._content: list[Any] = []
        """The frames of the message that is arriving: method, header and parts of the body."""
        self._heard_at = self._loop.time()

    # The connection

    async def open(self, virtual_host: str, heartbeat_s: int, user: str) -> None:
        self._write(PROTOCOL_HEADER)
        await self._reply()
        properties = {"capabilities": CAPABILITIES}
        tune = await self.call(
            "Connection.StartOk", client_properties=properties, response=f"\0{user}\0{user}"
        )
        self.send("Connection.TuneOk", **dict(tune) | {"heartbeat": heartbeat_s})
        if heartbeat_s:
            self._beat(heartbeat_s)
        await self.call("Connection.Open", virtual_host=virtual_host)
        await self.call("Channel.Open")

    async def close(self) -> None:
        """End the connection with the closing handshake."""
        await self.call("Connection.Close", reply_code=200, class_id=0, method_id=0)
        self._end(Closed("the client has closed the connection"))

    def abort(self) -> None:
        """End the connection as a killed process does."""
        self._end(Closed("the client has dropped the connection"))

    def send(self, name: str, /, **fields: Any) -> None:
        """Send a method, which has pamqp's name and fields."""
        channel = 0 if name.startswith("Connection.") else _CHANNEL
        self._write(method_frame(channel, name, **fields))

    async def call(self, name: str, /, **fields: Any) -> Any:
        """Send a method and return its reply. One call runs at a time, and a cancelled one spoils the connection."""
        self.send(name, **fields)
        return await self._reply()

    # Queues and exchanges

    async def declare(self, queue: str = "", arguments: dict[str, Any] | None = None, **flags: bool) -> Any:
        """Return `queue.declare-ok`. The queue is durable unless it is exclusive or auto-delete."""
        flags.setdefault("durable", not (flags.get("exclusive") or flags.get("auto_delete")))
        return await self.call("Queue.Declare", queue=queue, arguments=arguments, **flags)

    async def declare_exchange(self, exchange: str, kind: str, **fields: Any) -> None:
        fields.setdefault("durable", True)
        await self.call("Exchange.Declare", exchange=exchange, exchange_type=kind, **fields)

    async def bind(self, queue: str, exchange: str, routing_key: str = "") -> None:
        await self.call("Queue.Bind", queue=queue, exchange=exchange, routing_key=routing_key)

    async def delete(self, queue: str) -> None:
        await self.call("Queue.Delete", queue=queue)

    # Publishing

    def publish(
        self, exchange: str, routing_key: str, body: bytes, *, mandatory: bool = False, **properties: Any
    ) -> asyncio.Future[bool | None]:
        """Send a message. The result is True for an ack, False for a nack, and None if the connection ends first."""
        confirm: asyncio.Future[bool | None] = self._loop.create_future()
        if self.closed:
            confirm.set_result(None)
            return confirm
        self._published += 1
        self._unconfirmed[self._published] = confirm
        method = method_frame(
            _CHANNEL, "Basic.Publish", exchange=exchange, routing_key=routing_key, mandatory=mandatory
        )
        self._write(method + content_frames(_CHANNEL, body, **properties))
        return confirm

    # Consuming

    async def consume(self, queue: str, prefetch: int = 0, **flags: bool) -> str:
        """Start a consumer, and return its tag."""
        await self.call("Basic.Qos", prefetch_count=prefetch)
        reply = await self.call("Basic.Consume", queue=queue, **flags)
        return str(reply.consumer_tag)

    async def cancel(self, consumer_tag: str) -> None:
        await self.call("Basic.Cancel", consumer_tag=consumer_tag)

    async def receive(self) -> Delivery:
        """Return the next message of any consumer."""
        await self._until(lambda: bool(self.deliveries))
        return self.deliveries.popleft()

    async def get(self, queue: str, no_ack: bool = False) -> Delivery | None:
        reply = await self.call("Basic.Get", queue=queue, no_ack=no_ack)
        return reply if isinstance(reply, Delivery) else None

    def ack(self, delivery: Delivery, multiple: bool = False) -> None:
        self.send("Basic.Ack", delivery_tag=delivery.tag, multiple=multiple)

    def nack(self, delivery: Delivery, requeue: bool = True, multiple: bool = False) -> None:
        self.send("Basic.Nack", delivery_tag=delivery.tag, requeue=requeue, multiple=multiple)

    def reject(self, delivery: Delivery, requeue: bool = False) -> None:
        self.send("Basic.Reject", delivery_tag=delivery.tag, requeue=requeue)

    # What asyncio calls

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def connection_lost(self, exc: Exception | None) -> None:
        self._end(Closed(f"the connection is lost: {exc!r}"))

    def data_received(self, data: bytes) -> None:
        self._heard_at = self._loop.time()
        self._buffer += data
        while len(self._buffer) >= _FRAME_HEADER_BYTES and not self.closed:
            size = _FRAME_HEADER_BYTES + int.from_bytes(self._buffer[3:7]) + 1
            if len(self._buffer) < size:
                break
            _, _, received = frame.unmarshal(bytes(self._buffer[:size]))
            del self._buffer[:size]
            self._on_frame(received)
        self._changed.set()

    # Frames from the node

    def _on_frame(self, received: Any) -> None:
        match received.name:
            case "Heartbeat" | "Connection.Blocked" | "Connection.Unblocked":
                pass
            case "Basic.Deliver" | "Basic.GetOk" | "Basic.Return":
                self._content = [received]
            case "ContentHeader" | "ContentBody":
                self._on_content(received)
            case "Basic.Ack" | "Basic.Nack":
                self._on_confirm(received)
            case "Basic.Cancel":
                self.is_cancelled = True
            case "Channel.Close" | "Connection.Close":
                self.send(received.name + "Ok")
                self._end(Closed(received.reply_text, received.reply_code))
            case _:
                self._replies.append(received)

    def _on_content(self, received: Any) -> None:
        self._content.append(received)
        method, header, *parts = self._content
        if sum(len(part.value) for part in parts) < header.body_size:
            return
        delivery = Delivery(
            tag=getattr(method, "delivery_tag", 0),
            is_redelivered=getattr(method, "redelivered", False),
            routing_key=method.routing_key,
            properties={name: value for name, value in header.properties if value not in (None, "")},
            body=b"".join(part.value for part in parts),
        )
        if method.name == "Basic.Deliver":
            self.on_delivery(delivery)
        elif method.name == "Basic.GetOk":
            self._replies.append(delivery)
        else:
            self.returned.append(delivery)

    def _on_confirm(self, method: Any) -> None:
        last = method.delivery_tag
        assert last in self._unconfirmed, f"a second confirm for publish {last}, or one for no publish"
        tags = [tag for tag in self._unconfirmed if tag <= last] if method.multiple else [last]
        for tag in tags:
            confirm = self._unconfirmed.pop(tag)
            if not confirm.cancelled():
                confirm.set_result(method.name == "Basic.Ack")

    # Waiting and ending

    async def _reply(self) -> Any:
        await self._until(lambda: bool(self._replies))
        return self._replies.popleft()

    async def _until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            if self.closed:
                raise Closed(str(self.closed), self.closed.code)
            self._changed.clear()
            await self._changed.wait()

    def _write(self, data: bytes) -> None:
        if not self.closed:
            self.transport.write(data)

    def _beat(self, heartbeat_s: int) -> None:
        if self._loop.time() - self._heard_at > 2 * heartbeat_s:
            self._end(Closed("the node's heartbeats are missing"))
        if not self.closed:
            self._write(_HEARTBEAT)
            self._loop.call_later(heartbeat_s / 2, self._beat, heartbeat_s)

    def _end(self, reason: Closed) -> None:
        if self.closed:
            return
        self.closed = reason
        self.transport.close()
        self.deliveries.clear()
        for confirm in self._unconfirmed.values():
            if not confirm.cancelled():
                confirm.set_result(None)
        self._unconfirmed.clear()
        self._changed.set()
