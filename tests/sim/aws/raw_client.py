"""An HTTP client of the AWS listener on a `Stage`, which sends bytes as they are."""

import asyncio
import json
import re

PORT = 9324
QUEUE = {"QueueUrl": "http://node/000000000000/jobs"}


def head(action, *lines):
    return "\r\n".join(
        ["POST / HTTP/1.1", "Host: node", f"X-Amz-Target: AmazonSQS.{action}", *lines, "", ""]
    ).encode()


def request(action, *lines, **parameters):
    body = json.dumps(parameters).encode()
    return head(action, f"Content-Length: {len(body)}", *lines) + body


class RawClient(asyncio.Protocol):
    """A socket whose calls let virtual time pass."""

    def __init__(self, stage):
        self.stage = stage
        self.received = b""
        self.is_closed = False
        loop = stage.client.loop
        connecting = loop.create_task(loop.create_connection(lambda: self, stage.node.address[0], PORT))
        stage.until(connecting.done)
        self.transport = connecting.result()[0]

    def data_received(self, data):
        self.received += data

    def connection_lost(self, exc):
        self.is_closed = True

    def do(self, action, *arguments, seconds=0.5):
        self.stage.client.loop.call_soon(action, *arguments)
        self.stage.wait(seconds)

    def send(self, data, seconds=0.5):
        """Return the statuses of the responses that arrive within `seconds`."""
        self.received = b""
        self.do(self.transport.write, data, seconds=seconds)
        return self.statuses

    @property
    def statuses(self):
        return [int(status) for status in re.findall(rb"HTTP/1.1 (\d+)", self.received)]
