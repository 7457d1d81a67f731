"""SQS clients in closed loops: each sends a message, receives one and deletes it, with a request for each step.

The load fails if a request fails, or unless each message is received once.
"""

import asyncio
import json
import re
from typing import Any

from tests.bench.scale.meter import Meter, Span
from tests.bench.scale.queue_clients import Ledger, assign_clients, new_queue_names
from tests.bench.scale.rig import Address, Rig, attach

_WARM_UP, _MEASURED = 800, 3_000
_CONTENT_LENGTH = re.compile(rb"content-length: *(\d+)", re.IGNORECASE)


class _Client(asyncio.Protocol):
    """An HTTP connection that speaks SQS's JSON protocol, without signatures."""

    def __init__(self, address: Address) -> None:
        self.queue_url = ""
        self._host = "{}:{}".format(*address)
        self._received = b""
        self._responses: asyncio.Queue[tuple[bytes, bytes]] = asyncio.Queue()

    async def call(self, action: str, **parameters: Any) -> dict[str, Any]:
        body = json.dumps(parameters)
        lines = [
            "POST / HTTP/1.1",
            f"Host: {self._host}",
            "Content-Type: application/x-amz-json-1.0",
            f"X-Amz-Target: AmazonSQS.{action}",
            f"Content-Length: {len(body)}",
            "",
            body,
        ]
        self._transport.write("\r\n".join(lines).encode())
        head, content = await self._responses.get()
        assert head.startswith(b"HTTP/1.1 200"), f"{action} has failed: {content!r}"
        return json.loads(content or b"{}")

    def close(self) -> None:
        self._transport.close()

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        self._received += data
        head, separator, content = self._received.partition(b"\r\n\r\n")
        if separator and len(content) == int(_CONTENT_LENGTH.search(head)[1]):
            self._received = b""
            self._responses.put_nowait((head, content))


async def _work(client: _Client, ledger: Ledger, meter: Meter) -> None:
    url = client.queue_url
    while not meter.is_over:
        await client.call("SendMessage", QueueUrl=url, MessageBody=ledger.new_body().decode())
        # Each client has sent a message before it receives, so the queue has one for each.
        response = await client.call("ReceiveMessage", QueueUrl=url, WaitTimeSeconds=20)
        (message,) = response["Messages"]
        ledger.arrive(message["Body"].encode())
        await client.call("DeleteMessage", QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        meter.add()


async def flow(rig: Rig, queues: int) -> Span:
    ledger, meter = Ledger(), Meter(rig, _WARM_UP, _MEASURED)
    clients = []
    for address, queue in assign_clients(rig.aws_addresses, new_queue_names(queues), rig.seed):
        client = await attach(_Client(address), address)
        client.queue_url = (await client.call("CreateQueue", QueueName=queue))["QueueUrl"]
        clients.append(client)

    await asyncio.gather(*(_work(client, ledger, meter) for client in clients))
    assert not ledger.missing, f"{len(ledger.missing)} messages have not arrived"

    await asyncio.gather(
        *(client.call("DeleteQueue", QueueUrl=client.queue_url) for client in clients[:queues])
    )
    for client in clients:
        client.close()
    return meter.span
