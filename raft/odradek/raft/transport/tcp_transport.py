"""Raft's transport between processes: one connection to each peer, and one from each.

The transport's owner listens and dials, so that Raft can share a port and its TLS and logins with another protocol.
Sending neither blocks nor raises. A broken connection is reported once, as soon as the event loop notices it. A refused
handshake is logged once per reason on each side and retried, because settings are corrected while nodes run.
"""

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from typing import Any, Final

from odradek.raft.ports import Address, Batch, NotAskedError
from odradek.raft.transport.connection import SocketConnection
from odradek.raft.transport.handshake import (
    PROTOCOL_VERSION,
    Handshake,
    HandshakeRefusal,
    HandshakeRequest,
    HandshakeResponse,
    History,
)
from odradek.raft.transport.incoming import IncomingConnections
from odradek.raft.transport.limits import TransportLimits
from odradek.raft.transport.link import Dial, PeerLink
from odradek.raft.transport.peer_addresses import PeerAddresses

logger = logging.getLogger(__name__)

REFUSALS_REMEMBERED_MAX: Final = 64


async def _serve_nothing(_: bytes) -> bytes:
    raise ValueError("this node accepts no requests on its controller listener")


class TcpTransport:
    """Sends Raft messages and forwarded Kafka requests to the other controllers, and receives theirs.

    `cluster_id` returns "" while the cluster has no id yet. This node's own entry in `peers`, if any, is the address
    that it announces. The callback `on_batch` gets a peer's Raft messages in order, and `on_ask` answers a Kafka
    request or raises ValueError. `on_peer_found` and `on_peer_lost` report when a peer connects and disconnects.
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
        self._on_peer_lost = on_peer_lost
        self._on_peer_found = on_peer_found
        self.history = History()
        """The lineage of this node's Raft log, which handshakes compare. It may be set until `start`."""
        self.former_peers: Mapping[int, Address] = {}
        """The peers' addresses in the previous `controller.quorum.voters`, tried as a fallback. Set before `start`."""
        self._handshake = Handshake(node_id, self._peers)
        self._links: dict[int, PeerLink] = {}
        self._incoming = IncomingConnections(node_id, self.limits, self.on_handshake, on_batch, on_ask)
        self._dial: Dial | None = None
        """None before `start` and after `stop`."""
        self._refused: dict[int, str] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    # -- for the node

    @property
    def connected(self) -> tuple[int, ...]:
        """The peers to which this node has an open connection."""
        return tuple(peer for peer, link in self._links.items() if link.is_up)

    @property
    def lost_messages(self) -> dict[int, int]:
        """The number of dropped messages for each peer, because it was unreachable or too slow."""
        return {peer: link.lost_messages for peer, link in self._links.items()}

    def start(self, dial: Dial) -> None:
        """Begin to connect to the peers with `dial`, and to accept their handshakes."""
        assert self._dial is None, "the transport is started already"
        self._dial = dial
        self._adjust()

    def accept(self, connection: SocketConnection, source: str) -> None:
        """Serve a connection that a node at the address `source` has opened. The caller has authenticated it."""
        self._incoming.add(connection, source)

    def address_of(self, peer: int) -> Address | None:
        """Return the address at which a peer last answered, or else its configured one. None for an unknown node."""
        link = self._links.get(peer)
        return self._peers.get(peer) if link is None else link.addresses.answered

    def send(self, to: int, batch: Batch) -> None:
        link = self._links.get(to)
        if link is not None:
            link.send(batch)

    async def ask(self, to: int, frame: bytes, timeout_ms: int) -> bytes:
        """Send a Kafka request to another controller, and return its response.

        Raises NotAskedError if nothing was done. ConnectionError and TimeoutError leave open whether the request was
        carried out.
        """
        link = self._links.get(to)
        if link is None:
            raise NotAskedError(f"the address of node {to} is not known")
        return await link.ask(frame, timeout_ms)

    def set_peers(self, peers: Mapping[int, Address]) -> None:
        """Replace the peers: connections of those that are gone or have moved end soon, new ones are dialled."""
        self._own = peers.get(self.node_id, ("", 0))
        self._peers = _others(self.node_id, peers)
        self._handshake.set_peers(self._peers)
        self._adjust()

    async def stop(self) -> None:
        """Close all connections. No callback is called afterwards."""
        self._dial = None
        self._incoming.close_all("it is shutting down")
        for task in self._tasks:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)
        links, self._links = list(self._links.values()), {}
        await asyncio.gather(*(link.stop() for link in links))

    # -- for the links and the incoming connections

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
        """Report a peer as reachable, and close the connection of another process that claims its node id."""
        peer = response.node_id
        self._handshake.on_link_up(peer, response.incarnation)
        source = self._incoming.incarnation_of(peer)
        if source is not None and not self._handshake.is_heard(peer, source):
            self._incoming.close(peer, f"another process answers at the address of node {peer}")
        if peer in self._links:
            self._on_peer_found(peer)

    def on_link_down(self, peer: int) -> None:
        self._handshake.on_link_down(peer)
        if peer in self._links:
            self._on_peer_lost(peer)

    def on_given_up(self, reason: str) -> None:
        """Stop Raft on this node, because a peer says that the cluster continued without its log."""
        self.history.give_up(reason)

    def on_handshake(self, handshake: HandshakeRequest, source: str) -> HandshakeResponse | HandshakeRefusal:
        """Accept or refuse the handshake of the node at the address `source`."""
        if self._dial is None:
            return HandshakeRefusal(f"node {self.node_id} accepts no Raft connections now", is_passing=True)
        cluster_id, history = self._cluster_id(), self.history
        refusal = self._handshake.check(handshake, cluster_id, history)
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

    # -- connections

    def _adjust(self) -> None:
        """Start and stop links, and close incoming connections, to match the current peers."""
        if self._dial is None:
            return
        for peer, link in list(self._links.items()):
            if self._peers.get(peer) != link.addresses.configured:
                link.take_down()  # at once, so that the loss is told before a new link comes up
                self._spawn(link.stop())
                del self._links[peer]
        for peer in self._incoming.sources:
            if peer not in self._links:
                self._incoming.close(
                    peer, f"controller.quorum.voters of node {self.node_id} does not name node {peer}"
                )
        for peer, address in self._peers.items():
            if peer not in self._links:
                known = PeerAddresses(address, self.former_peers.get(peer))
                callbacks = self.handshake_for, self.on_link_up, self.on_link_down, self.on_given_up
                link = self._links[peer] = PeerLink(peer, known, self.limits, self._dial, *callbacks)
                link.start()

    def _repeat_handshakes(self) -> None:
        """Reconnect to all peers, because this node's empty log has adopted a peer's lineage, which others may lack."""
        for peer in self._incoming.sources:
            self._incoming.close(
                peer, f"node {self.node_id} has changed its cluster history, and connects again"
            )
        for link in self._links.values():
            link.redial()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _log_refusal(self, refusal: HandshakeRefusal, node_id: int, source: str) -> None:
        """Log a refused handshake once per node and reason. Few are remembered, because a caller may claim any id."""
        if refusal.is_passing or self._refused.get(node_id) == refusal.sentence:
            return
        self._refused[node_id] = refusal.sentence
        while len(self._refused) > REFUSALS_REMEMBERED_MAX:
            del self._refused[next(iter(self._refused))]
        logger.error("a Raft connection from %s is rejected: %s", source, refusal.sentence)


def _others(node_id: int, peers: Mapping[int, Address]) -> dict[int, Address]:
    return {peer: address for peer, address in peers.items() if peer != node_id}
