"""Raft's transports on real sockets: free ports, a record of what they say, and nodes that are started and stopped."""

import asyncio
import struct

from tests.support.processes.servers import quiet_ports

from odradek.raft.core.messages import Heartbeat
from odradek.raft.transport.connection import SocketConnection
from odradek.raft.transport.limits import TransportLimits
from odradek.raft.transport.tcp_transport import TcpTransport

LOOPBACK = "127.0.0.1"
LIMITS = TransportLimits(retry_first_ms=10, retry_max_ms=50)


def free_ports(count):
    """Such that nobody takes them before they are bound, or while their node is down."""
    return quiet_ports(count)


def addresses(*node_ids):
    return {
        node_id: (LOOPBACK, port) for node_id, port in zip(node_ids, free_ports(len(node_ids)), strict=True)
    }


BUFFER = memoryview(bytearray(1 << 18))


async def connect(transport, address):
    """Let a transport listen at `address` and dial its peers. Returns the server."""
    loop = asyncio.get_running_loop()

    def accept():
        connection = SocketConnection(BUFFER, transport.limits, is_caller=False)
        transport.accept(connection, LOOPBACK)
        return connection

    transport.start(lambda address: dial(address, transport.limits))
    return await loop.create_server(accept, *address)


async def dial(address, limits):
    connection = SocketConnection(BUFFER, limits, is_caller=True)
    await asyncio.get_running_loop().create_connection(lambda: connection, *address)
    return connection


def frame(kind, payload=b"", number=0):
    return struct.pack(">iBI", 5 + len(payload), kind, number) + payload


async def read_frame(reader):
    """Returns the kind, the number and the payload."""
    size, kind, number = struct.unpack(">iBI", await reader.readexactly(9))
    return kind, number, await reader.readexactly(size - 5)


class Record:
    """What a transport told its owner, and a way to wait for it."""

    def __init__(self):
        self.events = []
        self.messages = []
        self.batches = 0
        self._news = asyncio.Event()

    def on_batch(self, batch):
        self.batches += 1
        self.messages.extend(batch)
        self.ring()

    def on_found(self, peer):
        self.note(f"found {peer}")

    def on_lost(self, peer):
        self.note(f"lost {peer}")

    def note(self, event):
        self.events.append(event)
        self.ring()

    def ring(self):
        """Whoever waits looks again."""
        self._news.set()

    async def until(self, condition):
        while not condition():
            self._news.clear()
            await self._news.wait()

    async def heard(self, event, times=1):
        await self.until(lambda: self.events.count(event) >= times)


async def _echo(frame):
    return b"re: " + frame


class Node:
    """A transport, and the record of it."""

    def __init__(self, node_id, peers, cluster_id="abc", limits=LIMITS):
        self.record = Record()
        self.cluster_id = cluster_id
        self.handshakes = 0
        self.address = peers[node_id]
        self.transport = TcpTransport(
            node_id,
            self._name_cluster,
            peers,
            self.record.on_batch,
            self.record.on_lost,
            self.record.on_found,
            limits,
            self._answer,
        )
        self.answer = _echo

    async def _answer(self, frame):
        return await self.answer(frame)

    def _name_cluster(self):
        self.handshakes += 1
        self.record.ring()
        return self.cluster_id

    async def shakes_hands(self, times):
        """Until it has made so many more handshakes, as caller or callee."""
        wanted = self.handshakes + times
        await self.record.until(lambda: self.handshakes >= wanted)

    async def __aenter__(self):
        self._server = await connect(self.transport, self.address)
        return self

    async def __aexit__(self, *_):
        self._server.close()
        await self.transport.stop()

    def say(self, to, term):
        self.transport.send(to, [(0, Heartbeat(self.transport.node_id, to, term, 0))])

    def terms(self):
        """Of what was heard."""
        return [message.term for _, message in self.record.messages]

    async def hears(self, term):
        await self.record.until(lambda: term in self.terms())
