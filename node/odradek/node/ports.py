"""The interfaces through which a node reaches the outside: disk, group commit, wall clock, randomness, Raft's network.

`system_ports` gives the real ones, and the simulation passes its own. Timers and sockets are the event loop's."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from random import Random
from typing import Protocol

from odradek.node.runtime.clock import elapsed_ms, wall_ms
from odradek.raft.host import HostSettings
from odradek.raft.ports import Address, Batch, Relay
from odradek.raft.transport.handshake import History
from odradek.storage.disk.flusher import FlusherFactory
from odradek.storage.disk.os_disk import OsDisk
from odradek.storage.disk.port import Disk
from odradek.storage.disk.ring_flusher import ring_or_thread
from odradek.storage.limits import DEFAULT_LIMITS, StorageLimits

OnAsk = Callable[[bytes], Awaitable[bytes]]
"""Answers a peer's Kafka request; both frames begin at their header. Raises ValueError for what is not served."""


class RaftTransport(Protocol):
    """Carries Raft messages and requests between nodes: Raft's `Transport`, with start, stop and changing peers."""

    history: History
    """Set before `start`; the handshake refuses a peer whose logs have another history."""
    former_peers: Mapping[int, Address]
    """Set before `start`: where peers listened before `controller.quorum.voters` changed."""

    relay: Relay | None
    """Set before `start`: passes Raft's connections through a controller listener with TLS or SASL."""

    @property
    def port(self) -> int:
        """The port on which the transport listens, once it has started."""

    async def start(self, host: str, port: int) -> None:
        """Listen, and begin to connect to the peers. Raises OSError where it cannot listen."""

    def set_peers(self, peers: Mapping[int, Address]) -> None:
        """Replace the peers."""

    def address_of(self, peer: int) -> Address | None:
        """Returns the address at which a peer answered last, or should listen; None for a node that is no peer."""

    def send(self, to: int, batch: Batch) -> None:
        """Sends Raft messages to a peer, with the guarantees of `odradek.raft.ports.Transport.send`."""

    async def ask(self, to: int, frame: bytes, timeout_ms: int) -> bytes:
        """Sends a Kafka request to a peer and returns its response. Raises as `GrpcTransport.ask` does."""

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
        """The callbacks are called on the event loop. `cluster_id` may be empty until the cluster is founded."""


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
    """See `HostSettings.threaded`."""
    elapsed_ms: Callable[[], int] = elapsed_ms
    raft_limits: HostSettings = field(default_factory=HostSettings)
    storage_limits: StorageLimits = DEFAULT_LIMITS


def system_ports(loop: asyncio.AbstractEventLoop) -> NodePorts:
    """Returns the ports of production: the real disk and clock, and Raft over gRPC."""
    return NodePorts(OsDisk, ring_or_thread(loop), wall_ms, Random(os.urandom(16)), _grpc_transport)


def _grpc_transport(
    node_id: int,
    cluster_id: Callable[[], str],
    peers: Mapping[int, Address],
    on_batch: Callable[[Batch], None],
    on_peer_lost: Callable[[int], None],
    on_peer_found: Callable[[int], None],
    on_ask: OnAsk,
) -> RaftTransport:
    # Imported here, so that a standalone node never loads gRPC.
    from odradek.raft.transport.grpc_transport import GrpcTransport

    return GrpcTransport(node_id, cluster_id, peers, on_batch, on_peer_lost, on_peer_found, on_ask=on_ask)
