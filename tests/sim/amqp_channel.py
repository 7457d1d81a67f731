"""A small AMQP client for tests on a `Stage`."""

import asyncio

from tests.support.clients.amqp_wire import content_frames, method_frame

from odradek.node.api.amqp.frames import PROTOCOL_HEADER

PORT = 5672
BODY = bytes(100_000)


class Channel(asyncio.Protocol):
    """A channel to node 1 that does not read its replies."""

    def __init__(self, stage):
        self.stage, loop = stage, stage.client.loop
        stage.until(loop.create_task(loop.create_connection(lambda: self, stage.node.address[0], PORT)).done)
        self.write(PROTOCOL_HEADER + method_frame(0, "Connection.StartOk", response="\0guest\0guest"))
        self.write(method_frame(0, "Connection.TuneOk") + method_frame(0, "Connection.Open"))
        self.send("Channel.Open")
        self.send("Confirm.Select")

    def connection_made(self, transport):
        self.transport = transport

    def write(self, data):
        self.stage.client.loop.call_soon(self.transport.write, data)
        self.stage.wait(0.5)

    def send(self, name, **fields):
        self.write(method_frame(1, name, **fields))

    def publish(self, queue, body=BODY):
        self.write(method_frame(1, "Basic.Publish", routing_key=queue) + content_frames(1, body))
