"""The dependencies that are injected into a node: disk, fsync, wall clock, randomness and Raft's network.

`system_ports` returns the real ones, and the simulation passes its own. Timers and sockets come from the event loop."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from random import Random, SystemRandom
from typing import Protocol

from odradek.common.clock import elapsed_ms, wall_ms
from odradek.raft.host import HostSettings
from odradek.raft.ports import Address, Batch
from odradek.raft.transport.connection import SocketConnection
from odradek.raft.transport.handshake import History
from odradek.storage.disk.flusher import FlusherFactory
from odradek.storage.disk.port import Disk
from odradek.storage.limits import DEFAULT_LIMITS, StorageLimits

OnAsk = Callable[[bytes], Awaitable[bytes]]
"""Serves another node's Kafka request, as bytes without a size prefix. Raises ValueError for an unsupported one."""


class RaftTransport(Protocol):
    """Carries Raft messages and Kafka requests between nodes, and manages the connections to the peers."""

    history: History
    """The lineage of this node's Raft log. Peers with a conflicting one are refused. Set before `start`."""
    former_peers: Mapping[int, Address]
    """Set before `start`: where peers listened before `controller.quorum.voters` changed."""

    def start(self, dial: Callable[[Address], Awaitable[SocketConnection]]) -> None:
        """Begin to connect to the peers with `dial`, and to accept their handshakes."""

    def accept(self, connection: SocketConnection, source: str) -> None:
        """Serve a connection that a node at the address `source` has opened to a controller listener."""

    def set_peers(self, peers: Mapping[int, Address]) -> None:
        """Replace the set of nodes that the transport connects to, and their addresses."""

    def address_of(self, peer: int) -> Address | None:
        """Returns the address at which a peer last responded, or else its configured one; None for an unknown node."""

    def send(self, to: int, batch: Batch) -> None:
        """Sends Raft messages to a peer, with the guarantees of `odradek.raft.ports.Transport.send`."""

    async def ask(self, to: int, frame: bytes, timeout_ms: int) -> bytes:
        """Sends an encoded Kafka request to a peer and returns the encoded response. Errors: `TcpTransport.ask`."""

    async def stop(self) -> None: ...


class RaftTransportFactory(Protocol):
    """Creates the `RaftTransport` of a node."""

    def __call__(
        self,
        node_id: int,
        cluster_id: Callable[[], str],
        peers: Mapping[int, Address],
        on_batch: Callable[[Batch], None],
        on_peer_lost: Callable[[int], None],
        on_peer_found: Callable[[int], None],
        on_ask: OnAsk,
    ) -> RaftTransport:
        """Create a transport that runs the callbacks on the event loop. `cluster_id` may be empty in a new cluster."""


class RemoteStore(Protocol):
    """The object store of tiered storage. Its calls raise the OSErrors of `common/object_store/store`, or hang."""

    @property
    def waiting_reason(self) -> str:
        """Why a request was last repeated, for the message of a timeout; or empty."""

    @property
    def refuses_reads(self) -> bool:
        """Whether reads are being repeated because the store fails them, and is not just slow."""

    async def read_part(self, name: str, position: int, size: int) -> bytes: ...
    async def write(self, name: str, data: bytes | bytearray) -> None:
        """Make or replace an object. A write that has failed or was cancelled may still complete later.

        After a success the caller overwrites `data`, unless a view of it is left."""

    async def delete(self, name: str) -> None: ...
    async def sizes(self, folder: str) -> dict[str, int]:
        """List the size of each object below a folder. A listing may leave some out."""

    def close(self) -> None: ...


@dataclass(frozen=True, slots=True)
class NodePorts:
    """The disk, clocks, randomness and Raft transport that a node is constructed with.

    `open_disk` takes the number of files to keep open. `flusher` syncs partition logs and Raft's files. `elapsed_ms`
    also counts the time in which the process or the machine was suspended."""

    open_disk: Callable[[int], Disk]
    flusher: FlusherFactory
    wall_ms: Callable[[], int]
    random: Random
    raft_transport: RaftTransportFactory
    is_threaded: bool = True
    """Whether Raft's fsyncs run in threads. False for the in-memory disk."""
    elapsed_ms: Callable[[], int] = elapsed_ms
    raft_limits: HostSettings = field(default_factory=HostSettings)
    storage_limits: StorageLimits = DEFAULT_LIMITS
    open_remote_store: Callable[[str], RemoteStore] | None = None
    """Opens the store of tiered storage by its URL. None means the real one, `tiers/threaded_store`."""
    terminate: Callable[[bool], None] = lambda is_supervised: None
    """Has the process stop as at SIGTERM; if it is supervised, all processes of its host."""


def system_ports(loop: asyncio.AbstractEventLoop) -> NodePorts:
    """Returns the dependencies of a production node: the real disk and clock, and Raft over TCP."""
    # Imported here, because the test broker in memory also runs on Windows, which lacks what these need.
    from odradek.storage.disk.os_disk import OsDisk
    from odradek.storage.disk.ring_flusher import ring_or_thread

    # Clients get member ids from this source. From those of a `Random` they could compute the incarnation id.
    random = SystemRandom()
    open_disk = partial(OsDisk, call_later=loop.call_later)
    return NodePorts(open_disk, ring_or_thread(loop), wall_ms, random, _tcp_transport, terminate=_terminate)


def _terminate(is_supervised: bool) -> None:
    os.kill(os.getppid() if is_supervised else os.getpid(), signal.SIGTERM)


def _tcp_transport(
    node_id: int,
    cluster_id: Callable[[], str],
    peers: Mapping[int, Address],
    on_batch: Callable[[Batch], None],
    on_peer_lost: Callable[[int], None],
    on_peer_found: Callable[[int], None],
    on_ask: OnAsk,
) -> RaftTransport:
    # Imported here, so that a standalone node never loads protobuf for Raft.
    from odradek.raft.transport.tcp_transport import TcpTransport

    return TcpTransport(node_id, cluster_id, peers, on_batch, on_peer_lost, on_peer_found, on_ask=on_ask)
