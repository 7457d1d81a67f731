"""Raft's messages between simulated nodes: each batch may be lost, late, doubled or overtaken.

That is less than a stream gives and all that Raft asks for. A broken connection is noticed as with a stream: when a
process ends, the others hear of it (unless its machine lost its power or a link is cut), and when it is back.

Requests have a connection of the simulated network each, on a port of their own: their answers come late, or
never, where a link is cut, a connection breaks or a node is frozen.
"""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import cast

from tests.sim.loop import HostLoop
from tests.sim.network import Machine, Network, SimServer

from odradek.node.ports import OnAsk
from odradek.raft.ports import Address, Batch, NotAskedError, Relay
from odradek.raft.transport.handshake import History
from odradek.storage.disk.port import DiskError

_ASK_PORT = 9099
_RECONNECT_US = 200_000
_SIZE = struct.Struct(">i")
OnSend = Callable[[int, int, Batch], None]


@dataclass
class RaftDirectory:
    """Who listens for Raft where, now; and who wants to see every batch that is sent (from, to, batch)."""

    network: Network
    on_send: OnSend | None = None
    links: dict[Address, RaftLink] = field(default_factory=dict)

    def on_process_end(self, machine: Machine) -> None:
        """A process is gone; tell those that can be told."""
        gone = [link for link in self.links.values() if link.machine is machine]
        for link in gone:
            del self.links[link.address]
        for link in gone:
            for other in self.links.values():
                self._tell(machine, other, other.on_peer_lost, link.node_id)

    def on_start(self, started: RaftLink) -> None:
        self.links[started.address] = started
        for other in self.links.values():
            if other is not started:
                self._connect(started, other)
                self._connect(other, started)

    def _connect(self, source: RaftLink, target: RaftLink) -> None:
        """Have `target` find the other one, as soon as the link between them lets a connection come about."""
        if self.links.get(source.address) is not source or self.links.get(target.address) is not target:
            return
        network, loop = self.network, target.machine.loop
        if loop is None or network.is_silent(source.machine, target.machine):
            network.scheduler.after(_RECONNECT_US, partial(self._connect, source, target))
        else:

            def find(loop: HostLoop = loop) -> None:
                loop.call_soon(target.on_peer_found, source.node_id)

            network.scheduler.after(network.delay_us(), find)

    def _tell(self, source: Machine, other: RaftLink, hear: Callable[[int], None], node_id: int) -> None:
        if source.has_power:
            self.network.send(source, other.machine, lambda: hear(node_id))


class _Exchange(asyncio.Protocol):
    """One end of a connection that carries frames with their size. `on_frame` gets each."""

    def __init__(self, on_frame: Callable[[_Exchange, bytes], None]) -> None:
        self._on_frame = on_frame
        self._received = bytearray()
        self._transport: asyncio.Transport
        self.is_over: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def connection_lost(self, exc: Exception | None) -> None:
        if not self.is_over.done():
            self.is_over.set_result(None)

    def data_received(self, data: bytes) -> None:
        received = self._received
        received += data
        while len(received) >= _SIZE.size:
            end = _SIZE.size + _SIZE.unpack_from(received)[0]
            if len(received) < end:
                return
            frame = bytes(received[_SIZE.size : end])
            del received[:end]
            self._on_frame(self, frame)

    def write(self, frame: bytes) -> None:
        self._transport.write(_SIZE.pack(len(frame)) + frame)

    def abort(self) -> None:
        self._transport.abort()


class RaftLink:
    """See `RaftTransport`."""

    def __init__(
        self,
        directory: RaftDirectory,
        machine: Machine,
        node_id: int,
        peers: Mapping[int, Address],
        on_batch: Callable[[Batch], None],
        on_peer_lost: Callable[[int], None],
        on_peer_found: Callable[[int], None],
        on_ask: OnAsk,
    ) -> None:
        self.machine = machine
        self.node_id = node_id
        self.address: Address = (machine.address, _ASK_PORT)
        self.on_batch = on_batch
        self.on_peer_lost = on_peer_lost
        self.on_peer_found = on_peer_found
        self._on_ask = on_ask
        self._directory = directory
        self._peers = dict(peers)
        self.history = History()
        self.former_peers: Mapping[int, Address] = {}
        self.relay: Relay | None = None
        self._server: SimServer | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    @property
    def port(self) -> int:
        return self.address[1]

    async def start(self, host: str, port: int) -> None:
        """See `RaftTransport.start`."""
        loop = asyncio.get_running_loop()
        self._server = cast(
            SimServer, await loop.create_server(lambda: _Exchange(self._answer), *self.address)
        )
        self._directory.on_start(self)

    def set_peers(self, peers: Mapping[int, Address]) -> None:
        self._peers = dict(peers)

    def address_of(self, peer: int) -> Address | None:
        """See `RaftTransport.address_of`."""
        return self._peers.get(peer)

    def send(self, to: int, batch: Batch) -> None:
        """See `Transport.send`."""
        directory = self._directory
        if directory.on_send is not None:
            directory.on_send(self.node_id, to, batch)
        address = self._peers.get(to)
        target = None if address is None else directory.network.machines.get(address[0])
        if target is None or address is None:
            return

        def deliver() -> None:
            link = directory.links.get((address[0], _ASK_PORT))
            if link is not None and link.accepts(self):
                link.on_batch(batch)

        directory.network.send(self.machine, target, deliver)

    def accepts(self, sender: RaftLink) -> bool:
        """As `GrpcTransport.on_handshake`: only peers are heard, and a node without a log takes their history."""
        if sender.node_id not in self._peers:
            return False
        try:
            if sender.history.ids > self.history.ids and self.history.is_blank():
                self.history.adopt(sender.history.ids)
        except DiskError:
            return False
        return True

    async def ask(self, to: int, frame: bytes, timeout_ms: int) -> bytes:
        """See `RaftTransport.ask`."""
        if to not in self._peers:
            raise NotAskedError(f"the address of node {to} is not known")
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[bytes] = loop.create_future()

        def on_frame(exchange: _Exchange, frame: bytes) -> None:
            if not answer.done():
                answer.set_result(frame)

        async with asyncio.timeout(timeout_ms / 1000):
            try:
                host, _ = self._peers[to]
                _, exchange = await loop.create_connection(lambda: _Exchange(on_frame), host, _ASK_PORT)
            except OSError as error:
                raise NotAskedError(f"node {to}: {error}") from None
            try:
                exchange.write(frame)
                await asyncio.wait((answer, exchange.is_over), return_when=asyncio.FIRST_COMPLETED)
            finally:
                exchange.abort()
        if not answer.done():
            raise ConnectionResetError(f"the connection to node {to} broke")
        return answer.result()

    def _answer(self, exchange: _Exchange, frame: bytes) -> None:
        async def answer() -> None:
            exchange.write(await self._on_ask(frame))

        task = asyncio.get_running_loop().create_task(answer())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def stop(self) -> None:
        """See `RaftTransport.stop`."""
        if self._server is not None:
            self._server.close()
        if self._directory.links.get(self.address) is self:
            del self._directory.links[self.address]
            for other in self._directory.links.values():
                self._directory._tell(self.machine, other, other.on_peer_lost, self.node_id)
