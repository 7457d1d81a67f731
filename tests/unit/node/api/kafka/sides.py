"""A node with or without the fast paths of Produce and Fetch, and a connection that records what it writes."""

from collections import Counter
from functools import partial
from types import SimpleNamespace

from tests.support.in_process.data_path import CONTEXT, Place, Topic, World

from odradek.common.durations import new_durations
from odradek.node.api.kafka.session import KafkaSession
from odradek.node.api.kafka.table import TABLE
from odradek.node.net.connection import PeerError
from odradek.node.requests.api import Route
from odradek.proto.kafka.codec import DecodeError

LONG_NAME = "n" * 200


class Side(World):
    """A node, and the connection of its sessions."""

    peer_host, peer_port = "client", 1
    memory = shortcut = None

    def __init__(self, config, *, has_fast_paths):
        super().__init__()
        self.topics.config = config
        self.topics.known["t"].partitions = [Place(replicas=(1, 2))] * 2
        self.topics.known[LONG_NAME] = Topic(LONG_NAME, b"n" * 16)
        self.written, self.handled = [], Counter()
        shard = SimpleNamespace(heartbeat=lambda command, now_ms: 1000 + len(repr(command)))  # no real error
        self.node.coordinators = SimpleNamespace(read=lambda *_: shard, monotonic_ms=int)
        self.routes = {
            api.key: Route(
                api,
                partial(self.handle, api.handler),
                new_durations(),
                partial(api.fast_path, self.node) if has_fast_paths else None,
            )
            for api in TABLE
            if api.fast_path
        }
        self.session = self.connect()

    def connect(self):
        return KafkaSession(self, self.routes, lambda *_: CONTEXT)

    def handle(self, handler, context, request, version):
        self.handled[request.INFO.key] += 1
        return handler(self.node, context, request, version)

    def write(self, buffers):
        self.written.append(b"".join(buffers))

    def close(self):
        self.written.append("closed")

    def send(self, frame):
        if self.session.unanswered():
            self.session = self.connect()
        try:
            self.session.receive(memoryview(bytearray(frame)))
        except (DecodeError, PeerError):
            self.close()
        self.turn()
