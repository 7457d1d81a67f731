"""Carries calls of the nodes' gRPC methods over the simulated network, since grpcio cannot run in virtual time.

A call has a connection of its own. Its first frame is the method, and None is a half-close.
"""

import asyncio
import logging
import pickle
from contextlib import closing
from functools import partial
from io import BytesIO

from google.protobuf.message import Message

from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.refusal import StatusError, with_statuses

_PORT = 50051
# The streams of a killed node log an error when they are collected after the run.
logging.getLogger("odradek.node.gateway.consume.service").addHandler(logging.NullHandler())


class _OrderedPickler(pickle.Pickler):
    """Sorts the maps of protobuf messages, whose order differs between processes and would change the trace."""

    def reducer_override(self, value):
        if not isinstance(value, Message):
            return NotImplemented
        return type(value), (), {"serialized": value.SerializeToString(deterministic=True)}


class CallEnd(asyncio.Protocol):
    """One end of a call."""

    def __init__(self):
        self._received, self._frames = b"", asyncio.Queue()

    def connection_made(self, transport):
        self._transport, self.close = transport, transport.close

    def connection_lost(self, exc):
        self._frames.put_nowait(ConnectionError("the connection has ended"))

    def data_received(self, data):
        self._received += data
        while len(self._received) >= (end := 4 + int.from_bytes(self._received[:4])):
            self._frames.put_nowait(pickle.loads(self._received[4:end]))
            self._received = self._received[end:]

    async def read(self):
        if isinstance(frame := await self._frames.get(), OSError):
            raise frame
        return frame

    async def write(self, frame):
        if not self._transport.is_closing():
            _OrderedPickler(buffer := BytesIO()).dump(frame)
            data = buffer.getvalue()
            self._transport.write(len(data).to_bytes(4) + data)


class _ServedCall(CallEnd):
    def __init__(self, node, calls):
        super().__init__()
        services = node.broker._node
        self._call = GrpcCall(services, services.router.own)
        self._task = asyncio.create_task(self._serve())
        calls[self._task] = self
        self._task.add_done_callback(calls.pop)
        self._task.add_done_callback(lambda task: task.cancelled() or task.result())
        node._lives += self._task, node.broker

    def connection_lost(self, exc):
        self._task.cancel()

    def send_away(self):
        """As `GrpcServer.send_clients_away`."""
        if self._call.needs_service:
            self.close()

    async def _serve(self):
        method, request = await self.read()
        try:
            answer = await with_statuses(method)(self._call, request or self)
        except StatusError as refusal:
            answer = ConnectionError(refusal.message)
        await self.write(answer)
        self.close()


def _listen(node):
    calls = {}

    def send_clients_away():
        for served in calls.values():
            served.send_away()

    node.broker._node.service_state.subscribe(send_clients_away)
    node.machine.listen(partial(_ServedCall, node, calls), None, _PORT, True)


async def open_call(node, method, request=None):
    """Begin a call, which without a request is a stream. Raises OSError."""
    if node.is_started and _PORT not in node.machine.servers:
        _listen(node)
    async with asyncio.timeout(1):
        _, end = await asyncio.get_running_loop().create_connection(CallEnd, node.machine.address, _PORT)
    await end.write((method, request))
    return end


async def call(node, method, request):
    """Return the response of a unary method. Raises OSError."""
    with closing(await open_call(node, method, request)) as end:
        return await asyncio.wait_for(end.read(), 3)
