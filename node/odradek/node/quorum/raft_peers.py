"""Tracks the other controllers' addresses and reachability, and owns Raft's transport to them."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import Final

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.listeners import Voter
from odradek.node.metadata.tables import ControllerRecord
from odradek.node.net.own_host import controller_addresses
from odradek.node.ports import RaftTransport
from odradek.node.quorum.controller_connections import ControllerConnections
from odradek.node.quorum.known_voters import KnownVoters
from odradek.node.quorum.leader_watch import LeaderWatch
from odradek.raft.ports import Address, Batch
from odradek.raft.transport.connection import SocketConnection
from odradek.raft.transport.handshake import History

_WATCH_S: Final = 3.0
"""How long `--force-voters` listens for a leader: at least two election timeouts, plus the time to connect."""


class RaftPeers:
    """A controller's Raft connections to the other controllers. The transport starts once another one is known."""

    def __init__(
        self,
        config: NodeConfig,
        known: KnownVoters,
        connect: Callable[..., RaftTransport],
        on_batch: Callable[[Batch], None],
        on_lost: Callable[[int], None],
        on_found: Callable[[int], None],
    ) -> None:
        self._config = config
        self.known = known
        self._on_batch = on_batch
        self._on_lost = on_lost
        self._on_found = on_found
        self._loop = asyncio.get_running_loop()
        self._listener = next(iter(config.controller_listener_names), "")
        """The name of the controller listener that Raft connects to."""
        self.own_addresses = controller_addresses(config)
        self.connections = ControllerConnections(self._accept)
        self.reachable = {config.node_id}
        self._returned_s: dict[int, float] = {}
        """When each lost node became reachable again; infinity while it is lost."""
        self._watch: LeaderWatch | None = None
        """Set while `--force-voters` checks that the other voters have no leader."""
        self.listening: asyncio.Task[None] | None = None
        self.transport: RaftTransport | None = None
        if config.controller_listeners or config.quorum_voters:
            dialled = self.addresses | _by_id(known.given_up)
            self.transport = connect(dialled, self._receive, self._lost, self._found)

    @property
    def addresses(self) -> dict[int, Address]:
        """The addresses of all controllers, this one included. `controller.quorum.voters` overrides discovered ones."""
        own = {self._config.node_id: self.own_addresses[self._listener]} if self.known.is_dynamic else {}
        return self.learned | _by_id(self._config.quorum_voters) | own

    @property
    def learned(self) -> dict[int, Address]:
        return _by_id(self.known.learned)

    def addresses_at(self, listener: str, registered: Mapping[int, ControllerRecord]) -> dict[int, Address]:
        """Return the known addresses of all controllers for the controller listener of this name."""
        if listener == self._listener or listener not in self.own_addresses:
            return self.addresses
        others = {
            one: row.addresses[listener] for one, row in registered.items() if listener in row.addresses
        }
        return others | {self._config.node_id: self.own_addresses[listener]}

    def learn(self, addresses: Mapping[int, Address]) -> bool:
        """Replace the controller addresses that were discovered at run time. Return whether the Raft peers changed."""
        others = sorted(addresses.keys() - {self._config.node_id})
        learned = tuple(Voter(node_id, *addresses[node_id]) for node_id in others)
        if self.transport is None or (learned == self.known.learned and (self.listening or not learned)):
            return False
        self.known = replace(self.known, learned=learned, had_others=True)
        self.transport.set_peers(self.addresses)
        return True

    def back_for_s(self, node_id: int) -> float:
        """Return the seconds since a node reconnected: infinity if it never disconnected, negative while it is down."""
        return self._loop.time() - self._returned_s.get(node_id, -math.inf)

    def listen(self, history: History) -> asyncio.Task[None]:
        """Start Raft's transport in a task, and return the task. That raises ConfigError if the start fails."""
        self.listening = asyncio.create_task(self._listen(history))
        return self.listening

    async def stop(self) -> None:
        if self.listening is not None:
            await asyncio.wait([self.listening])
        if self.transport is not None:
            await self.transport.stop()

    async def _listen(self, history: History) -> None:
        transport, known = self.transport, self.known
        assert transport is not None
        # With `--force-voters` the node starts even if the others dropped it, and keeps the lineage of its log.
        transport.history = History(history.ids, history.is_blank) if known.given_up else history
        transport.former_peers = _by_id(known.moved_from)
        transport.start(self.connections.open)
        if known.given_up:
            await self._refuse_to_give_up_a_quorum()
            transport.set_peers(self.addresses)
            transport.history = history

    async def _refuse_to_give_up_a_quorum(self) -> None:
        """Refuse `--force-voters` with a ConfigError if the other voters still have a leader, and so are not lost."""
        self._watch = LeaderWatch()
        leader_id = await self._watch.leader(_WATCH_S)
        self._watch = None
        if leader_id is not None:
            raise ConfigError(
                f"--force-voters is only for lost voters, but node {leader_id} runs and leads the others: start without"
                " this option"
            )

    def _accept(self, connection: SocketConnection, source: str) -> None:
        assert self.transport is not None, "a node with a controller listener has one"
        self.transport.accept(connection, source)

    def _receive(self, batch: Batch) -> None:
        if self._watch is not None:
            self._watch.on_batch(batch)
        sender = batch[0][1].sender if batch else None
        if sender in self._returned_s and sender not in self.reachable:
            return  # a leader that this node cannot answer would keep it from voting for another
        self._on_batch(batch)

    def _found(self, node_id: int) -> None:
        self.reachable.add(node_id)
        if node_id in self._returned_s:
            self._returned_s[node_id] = self._loop.time()
        self._on_found(node_id)

    def _lost(self, node_id: int) -> None:
        self.reachable.discard(node_id)
        self._returned_s[node_id] = math.inf
        self._on_lost(node_id)


def _by_id(voters: Iterable[Voter]) -> dict[int, Address]:
    return {voter.node_id: (voter.host, voter.port) for voter in voters}
