"""Connections with quotas, in virtual time. Produce and Fetch have their real fast paths and handlers."""

import asyncio
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

from tests.support.in_process.data_path import CONTEXT, World

from odradek.common.durations import new_durations
from odradek.node.api.kafka.session import KafkaSession
from odradek.node.api.kafka.table import TABLE
from odradek.node.config import NodeConfig
from odradek.node.metadata.persistent_map import PersistentMap
from odradek.node.metadata.tables import QuotaRecord
from odradek.node.net.connection import KafkaConnection
from odradek.node.net.limits import ConnectionLimits
from odradek.node.net.listener import SocketListener
from odradek.node.quotas.buckets import Quotas
from odradek.node.requests.api import Route
from odradek.node.runtime.memory_limit import MemoryLimit
from odradek.proto.kafka.api import response_class
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.headers import RequestHeader, decode_response_header, encode_request_frame

INCARNATION = b"i" * 16


def row(entity, **limits):
    """`entity`: names by type, with None for a default."""
    parts = [QuotaRecord.Part(entity_type=kind, name=name) for kind, name in sorted(entity.items())]
    return QuotaRecord(entity=parts, limits=[QuotaRecord.Limit(name=n, value=v) for n, v in limits.items()])


class Node:
    """`worked_s` is the clock of work, which only the handlers of a test move."""

    def __init__(self, *rows, **settings):
        self.now_ms, self.worked_s = 1_000_000, 0.0
        loop = asyncio.get_running_loop()
        loop.time, loop.slice_clock = lambda: self.now_ms / 1000, lambda: self.worked_s
        self.image = SimpleNamespace(brokers={2: SimpleNamespace(incarnation_id=INCARNATION)})
        config = NodeConfig({name.replace("_", "."): value for name, value in settings.items()})
        self.quotas = Quotas(lambda: config, lambda: self.image, lambda: self.now_ms, lambda context: True)
        self.set(*rows)
        self.world = World()
        node = self.world.node
        self.routes = {
            api.key: Route(
                api,
                partial(api.handler, node),
                new_durations(),
                api.fast_path and partial(api.fast_path, node),
            )
            for api in TABLE
        }
        self.listener = self.listen(ConnectionLimits(1000, 1000, -1, 1 << 20))

    def listen(self, limits, *shared):
        def open_session(connection):
            return KafkaSession(
                connection, self.routes, lambda _, name: replace(CONTEXT, client_id=name), self.quotas
            )

        return SocketListener("L", limits, open_session, MemoryLimit(1 << 30), self.quotas.admit, *shared)

    def set(self, *rows):
        self.image.quotas = PersistentMap({one.key: one for one in rows})
        self.quotas.on_image(None, self.image)

    def handle(self, key, handler):
        self.routes[key] = self.routes[key]._replace(call=lambda *_: handler(), fast_path=None)

    async def pass_time(self, ms=0):
        self.now_ms += ms
        for _ in range(4):
            self.world.flush()
            await asyncio.sleep(0)

    def connect(self, client_id="c", host="10.0.0.1", listener=None):
        return Client(KafkaConnection(listener or self.listener), client_id, host)


class Client(asyncio.Transport):
    """Also the transport of its connection. Bytes wait in `unread` while the node does not read."""

    def __init__(self, connection, client_id, host):
        super().__init__({"peername": (host, 1)})
        self.connection, self.client_id = connection, client_id
        self.is_read, self.is_closed, self.unread = True, False, b""
        self.responses, self._asked = [], []
        connection.connection_made(self)

    def send(self, *requests, version=12):
        for request in requests:
            header = RequestHeader(request.INFO.key, version, len(self._asked), self.client_id)
            self._asked.append(header)
            self.unread += b"".join(encode_request_frame(header, request))
        self._deliver()

    def _deliver(self):
        if self.is_read and self.unread:
            data, self.unread = self.unread, b""
            self.connection.get_buffer(-1)[: len(data)] = data
            self.connection.buffer_updated(len(data))

    def write(self, data):
        while data:
            end = 4 + int.from_bytes(data[:4])
            frame, data = bytes(data[4:end]), data[end:]
            key, version, *_ = self._asked[int.from_bytes(frame[:4])]
            at = decode_response_header(frame, key, version)[1]
            self.responses.append(decode(response_class(key), version, memoryview(frame), at))

    @property
    def throttles(self):
        return [response.throttle_time_ms for response in self.responses]

    def pause_reading(self):
        self.is_read = False

    def resume_reading(self):
        self.is_read = True
        asyncio.get_running_loop().call_soon(self._deliver)

    def close(self):
        self.is_closed = True
        asyncio.get_running_loop().call_soon(self.connection.connection_lost, None)

    abort = close

    def is_closing(self):
        return self.is_closed

    def get_write_buffer_size(self):
        return 0

    def set_write_buffer_limits(self, high=None, low=None):
        pass
