"""The node's end of a reader's stream, led by a test step by step."""

import asyncio

import grpc
import grpc.aio
from tests.unit.client.fake_node import refuse

from odradek.v1 import record_service_pb2 as pb


class NodeEnd:
    """One stream: `heard` reads, `say` writes, `end` ends it. Reading past a half-close gives None."""

    def __init__(self, context):
        self._context = context
        self.is_last = False
        self.over = asyncio.get_running_loop().create_future()

    async def heard(self):
        request = await self._context.read()
        return request if isinstance(request, pb.ConsumeRequest) else None

    async def hears(self, kind):
        """The next request of this kind; others before it are read and forgotten."""
        while True:
            request = await self.heard()
            assert request is not None, f"the stream was half-closed before any {kind}"
            if request.WhichOneof("action") == kind:
                return request

    async def say(self, *responses):
        for response in responses:
            await self._context.write(response)

    def end(self, status=None, reason=""):
        """Without a status, later streams end at once too: a consumer that closes may open one more."""
        self.is_last = status is None
        self.over.set_result(None if status in (None, grpc.StatusCode.OK) else (status, reason))


class Streams:
    """Streams that readers open at a node, one after another."""

    def __init__(self, node):
        self._opened = asyncio.Queue()
        self._newest = None
        node.stream = self._serve

    async def _serve(self, context):
        if self._newest is not None and self._newest.is_last:
            return
        end = self._newest = NodeEnd(context)
        self._opened.put_nowait(end)
        outcome = await end.over
        if outcome is not None:
            await refuse(context, outcome[0], outcome[1])

    async def opened(self):
        return await self._opened.get()
