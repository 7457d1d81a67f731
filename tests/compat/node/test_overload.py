"""Idle connections, slow senders, slow readers and oversized frames leave other clients served."""

import socket
import struct
from contextlib import ExitStack, suppress

import pytest
from tests.support.clients import confluent, wire
from tests.support.processes.presets import create_topic
from tests.support.processes.servers import Odradek, Server
from tests.support.waiting import wait_until

from odradek.storage.disk.descriptors import raise_limit

pytestmark = pytest.mark.long
MB = 1024 * 1024
LIMITS = {
    "queued.max.request.bytes": f"{32 * MB}",
    "socket.request.max.bytes": f"{8 * MB}",
    "odradek.connections.max.stall.ms": "300",
    # A Fetch reads one segment, and a response from the small first one would fit into the socket.
    "log.segment.bytes": f"{64 * MB}",
}


@pytest.fixture
def server(tmp_path):
    raise_limit()
    with Server(Odradek(), tmp_path, LIMITS) as server:
        server.start()
        assert_served(server)
        yield server


@pytest.fixture
def connect(server):
    with ExitStack() as stack:
        yield lambda: stack.enter_context(server.connect(30))


def assert_served(server):
    """With records that need memory under the limit."""
    topic, values = create_topic(server), [bytes([number]) * 500_000 for number in range(3)]
    assert confluent.send(server, topic, values) == [0, 1, 2]
    with server.connect(30) as connection:
        assert values[2] in wire.fetch(connection, topic, 0, 2)[2]
    return topic


def assert_cut_at_the_limit(server):
    wait_until(
        lambda: "odradek.connections.max.stall.ms=300" in server.log_tail() or None, 30, server.log_tail
    )


def test_5000_idle_connections(server, connect):
    before = server.resident_bytes()
    idle = [connect() for _ in range(5000)]
    assert_served(server)
    assert all(wire.api_versions(connection) for connection in idle[::100])
    assert server.resident_bytes() - before < 50 * MB


def test_senders_that_stop_inside_their_frames(server, connect):
    before = server.resident_bytes()
    frame = wire.request(wire.PRODUCE, 3, 1, bytes(4 * MB))
    senders = {connect().socket: 0 for _ in range(60)}
    for _ in range(100):
        for sender, sent in senders.items():
            sender.setblocking(False)
            with suppress(OSError):  # the node does not read it, or has closed it
                senders[sender] += sender.send(memoryview(frame)[sent:-1])
    for _ in range(500):
        connect().send(frame[:9])
    assert_served(server)
    assert_cut_at_the_limit(server)
    assert server.resident_bytes() - before < 80 * MB  # of 240 MB


def test_readers_that_do_not_take_their_responses(server, connect):
    topic = create_topic(server)
    confluent.send(server, topic, [bytes(900_000)] * 30)
    before = server.resident_bytes()
    for _ in range(600):
        reader = connect()
        reader.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        reader.send(wire.request(wire.FETCH, 4, 1, wire.fetch_body(topic, 0, 0, max_bytes=50 * MB)))
    assert_served(server)
    assert_cut_at_the_limit(server)
    assert server.resident_bytes() - before < 80 * MB


def test_oversized_frames(server, connect):
    before = server.resident_bytes()
    for size in [8 * MB + 1, 2**31 - 1, -1] * 100:
        (connection := connect()).send(struct.pack(">i", size) + bytes(1000))
        with pytest.raises(wire.Closed):
            connection.receive()
    assert_served(server)
    assert server.resident_bytes() - before < 20 * MB
