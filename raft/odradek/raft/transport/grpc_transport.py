"""Raft's messages between processes, and requests to the one that leads: a gRPC stream to each peer, and a server for
theirs.

Decides nothing: `greeting` judges who belongs together, `grpc_link` when to dial, `outbox` what is lost. Invariants:
`send` neither blocks nor raises; `on_peer_lost` follows each `on_peer_found` once, in the turn of the loop that learns
of the break; the module loads gRPC only when it is started (which costs 0.1 s and 13 MB).

A refusal is one log line on each side until its reason changes, and is tried again: configurations are repaired while
nodes run. Works on uvloop and on asyncio's loops, not on a virtual one: gRPC has a thread of its own.
"""

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from typing import TYPE_CHECKING, Any, Final

from odradek.raft.ports import Address, Batch, NotAskedError, Relay
from odradek.raft.transport.handshake import (
    PROTOCOL_VERSION,
    Handshake,
    HandshakeRefusal,
    HandshakeRequest,
    HandshakeResponse,
    History,
)
from odradek.raft.transport.limits import TransportLimits
from odradek.raft.transport.peer_addresses import PeerAddresses

if TYPE_CHECKING:
    from odradek.raft.transport.grpc_link import PeerLink
    from odradek.raft.transport.grpc_server import RaftServer

logger = logging.getLogger(__name__)

REFUSALS_REMEMBERED_MAX: Final = 64


async def _serve_nothing(_: bytes) -> bytes:
    raise ValueError("this node accepts no requests on its controller listener")


class GrpcTransport:
    """Use: `await start(host, port)`, then `send`, `set_peers`, and `await stop()`; all on the loop's thread.

    `cluster_id` is asked at every greeting and may be empty until the cluster is founded. If `peers` names this node
    itself, the peers are told that address. `on_batch` gets what a peer sent, in order, as `RaftHost.receive` takes
    it. `on_ask` returns the response to a peer's request, or raises ValueError for one that is not served.
    `on_peer_found` and `on_peer_lost` say whether what is sent to a peer has a way.
    """

    def __init__(
        self,
        node_id: int,
        cluster_id: Callable[[], str],
        peers: Mapping[int, Address],
        on_batch: Callable[[Batch], None],
        on_peer_lost: Callable[[int], None],
        on_peer_found: Callable[[int], None],
        limits: TransportLimits | None = None,
        on_ask: Callable[[bytes], Awaitable[bytes]] = _serve_nothing,
    ) -> None:
        self.node_id = node_id
        self.limits = limits or TransportLimits()
        self.incarnation = int.from_bytes(os.urandom(8), "big")
        self._cluster_id = cluster_id
        self._own = peers.get(node_id, ("", 0))
        self._peers = _others(node_id, peers)
        self._on_batch = on_batch
        self._on_peer_lost = on_peer_lost
        self._on_peer_found = on_peer_found
        self._on_ask = on_ask
        self.history = History()
        """Of the log here; may be set until `start`."""
        self.former_peers: Mapping[int, Address] = {}
        """Where peers listened before the setting changed, as a second try; may be set until `start`."""
        self.relay: Relay | None = None
        """May be set until `start`."""
        self._handshake = Handshake(node_id, self._peers)
        self._links: dict[int, PeerLink] = {}
        self._server: RaftServer | None = None
        self._port: int | None = None
        self._refused: dict[int, str] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    # -- for the node

    @property
    def port(self) -> int:
        """Where it listens, once started."""
        assert self._port is not None, "the transport is not started"
        return self._port

    @property
    def connected(self) -> tuple[int, ...]:
        """Peers that hear this node now."""
        return tuple(peer for peer, link in self._links.items() if link.is_up)

    @property
    def lost_messages(self) -> dict[int, int]:
        """By peer: what was thrown away, because it was away or did not keep up."""
        return {peer: link.lost_messages for peer, link in self._links.items()}

    async def start(self, host: str, port: int) -> None:
        """Listen, and begin to dial. Raises OSError where it cannot listen."""
        assert self._port is None, "the transport is started already"
        from odradek.raft.transport.grpc_server import RaftServer

        server = RaftServer(self.node_id, self.limits, self.on_handshake, self._on_batch, self._on_ask)
        self._port = await server.start(host, port)
        self._server = server
        self._adjust()

    def address_of(self, peer: int) -> Address | None:
        """Where a peer answered last, or should listen; None for a node that is no peer."""
        link = self._links.get(peer)
        return self._peers.get(peer) if link is None else link.addresses.answered

    def send(self, to: int, batch: Batch) -> None:
        """See `Transport.send`."""
        link = self._links.get(to)
        if link is not None:
            link.send(batch)

    async def ask(self, to: int, frame: bytes, timeout_ms: int) -> bytes:
        """The response of a peer to one request.

        Raises NotAskedError where nothing was done, CannotBeAskedError where the peer has an earlier release;
        ConnectionError and TimeoutError leave open whether the request was carried out.
        """
        link = self._links.get(to)
        if link is None:
            raise NotAskedError(f"the address of node {to} is not known")
        return await link.ask(frame, timeout_ms)

    def set_peers(self, peers: Mapping[int, Address]) -> None:
        """Replace the peers: streams of those that are gone or have moved end soon, new ones are dialled."""
        self._own = peers.get(self.node_id, ("", 0))
        self._peers = _others(self.node_id, peers)
        self._handshake.set_peers(self._peers)
        if self._server is not None:
            self._adjust()

    async def stop(self) -> None:
        """End every stream. Nothing is called any more."""
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)
        links, self._links = list(self._links.values()), {}
        server, self._server = self._server, None
        await asyncio.gather(*(link.stop() for link in links))
        if server is not None:
            await server.stop()

    # -- for the links and the server

    def handshake_for(self, peer: int) -> HandshakeRequest:
        history = self.history
        return HandshakeRequest(
            PROTOCOL_VERSION,
            self._cluster_id(),
            self.node_id,
            self.incarnation,
            peer,
            history.ids,
            history.is_blank(),
            *self._own,
        )

    def on_link_up(self, response: HandshakeResponse) -> None:
        """The peer hears this node until `on_link_down`."""
        peer = response.node_id
        self._handshake.on_link_up(peer, response.incarnation)
        if self._server is not None:
            source = self._server.incarnation_of(peer)
            if source is not None and not self._handshake.is_heard(peer, source):
                self._server.end_stream(peer, f"another process answers at the address of node {peer}")
        if peer in self._links:
            self._on_peer_found(peer)

    def on_link_down(self, peer: int) -> None:
        self._handshake.on_link_down(peer)
        if peer in self._links:
            self._on_peer_lost(peer)

    def on_given_up(self, reason: str) -> None:
        """A peer says that the cluster goes on without the log of this node."""
        self.history.give_up(reason)

    def on_handshake(self, handshake: HandshakeRequest, caller: str) -> HandshakeResponse | HandshakeRefusal:
        """`caller` is gRPC's name for the other end of the connection."""
        source, objection = self.relay.caller(caller) if self.relay else (caller, "")
        cluster_id, history = self._cluster_id(), self.history
        refusal = (
            HandshakeRefusal(objection)
            if objection
            else self._handshake.check(handshake, cluster_id, history)
        )
        link = self._links.get(handshake.node_id)
        if refusal is not None:
            if refusal.redial and link is not None:
                link.redial()
            elif refusal.is_passing and link is not None and not link.is_up:
                link.dial_now()
            self._log_refusal(refusal, handshake.node_id, source)
            return refusal
        self._refused.pop(handshake.node_id, None)
        if history.is_blank() and handshake.history > history.ids:
            history.adopt(handshake.history)
            self._repeat_handshakes()
        if link is not None:
            link.on_told((handshake.host, handshake.port))
            if not link.is_up:
                link.dial_now()
        return HandshakeResponse(PROTOCOL_VERSION, cluster_id, self.node_id, self.incarnation, history.ids)

    # -- streams

    def _adjust(self) -> None:
        """Make the links fit the peers."""
        from odradek.raft.transport.grpc_link import PeerLink

        for peer, link in list(self._links.items()):
            if self._peers.get(peer) != link.addresses.configured:
                link.take_down()  # at once, so that the loss is told before a new link comes up
                self._spawn(link.stop())
                del self._links[peer]
        assert self._server is not None
        for peer in self._server.sources:
            if peer not in self._links:
                self._server.end_stream(
                    peer, f"controller.quorum.voters of node {self.node_id} does not name node {peer}"
                )
        for peer, address in self._peers.items():
            if peer not in self._links:
                known = PeerAddresses(address, self.former_peers.get(peer))
                callbacks = self.handshake_for, self.on_link_up, self.on_link_down, self.on_given_up
                link = self._links[peer] = PeerLink(peer, known, self.limits, self.relay, *callbacks)
                link.start()

    def _repeat_handshakes(self) -> None:
        """All peers, because some may belong to another history than this node does now."""
        if self._server is not None:
            for peer in self._server.sources:
                self._server.end_stream(
                    peer, f"node {self.node_id} has changed its cluster history, and connects again"
                )
        for link in self._links.values():
            link.redial()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _log_refusal(self, refusal: HandshakeRefusal, node_id: int, source: str) -> None:
        """One line per node until the reason changes; strangers may come with any number of ids."""
        if refusal.is_passing or self._refused.get(node_id) == refusal.sentence:
            return
        self._refused[node_id] = refusal.sentence
        while len(self._refused) > REFUSALS_REMEMBERED_MAX:
            del self._refused[next(iter(self._refused))]
        logger.error("a Raft connection from %s is rejected: %s", source, refusal.sentence)


def _others(node_id: int, peers: Mapping[int, Address]) -> dict[int, Address]:
    return {peer: address for peer, address in peers.items() if peer != node_id}
