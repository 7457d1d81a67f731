"""The handshake of Raft connections: checks the protocol version, cluster id, node id and lineage of the log.

Nodes exchange no Raft messages if their cluster ids differ, or their logs diverged through `--force-voters`. A node
without a cluster id yet accepts a cluster's member only after it has reached that member at its configured address.

Of two running processes with one node id, only the one at the configured address is accepted. Each process draws a
random id (its *incarnation*) at its start, and this node learns that of a peer when it connects to it. A caller with
another incarnation is a restarted node or an impostor. It is refused once, and the address is dialled again. The
process that answers there is the real node, and the other one is refused permanently.

`--force-voters` starts a new history, because the lost nodes could return and form a second cluster with the same id.
They cannot rejoin with their old data: both clusters can use the same leader epochs, so replication could not tell
their records apart.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from odradek.common.addresses import format_address
from odradek.raft.core.types import Random
from odradek.raft.ports import Address

PROTOCOL_VERSION: Final = 1
_ID_CHARACTERS: Final = 16
_ALONE: Final = "g"
"""The prefix of the lineage id that a single node draws when it starts a new cluster. Other ids are hexadecimal."""
SUSPECTS_MAX: Final = 16
"""How many processes with a possibly or surely duplicate node id are remembered per peer. The oldest is dropped."""


@dataclass(slots=True)
class History:
    """Identifies the history (lineage) of a node's Raft log, to keep apart logs that diverged under one cluster id.

    `ids` is a chain of random ids of equal length, oldest first. One is added when a single node starts a new cluster,
    and one at each `--force-voters`. A node whose chain is a prefix of a peer's was left behind, and may not rejoin.
    The callback `store` writes a new chain to disk, and `give_up` stops Raft on a node that was left behind.
    """

    ids: str = ""
    is_blank: Callable[[], bool] = lambda: False
    """Whether the log has no entry yet. Such a node may adopt the lineage of any peer."""
    store: Callable[[str], None] = lambda ids: None
    give_up: Callable[[str], None] = lambda reason: None

    def adopt(self, ids: str) -> None:
        self.store(ids)
        self.ids = ids


@dataclass(frozen=True, slots=True)
class HandshakeRequest:
    """Opens a Raft connection: identifies the caller, and names the node `to` that it expects. `cluster_id` is empty
    while there is none yet. `host` and `port` are where the caller listens, if it knows that."""

    protocol_version: int
    cluster_id: str
    node_id: int
    incarnation: int
    to: int
    history: str = ""
    is_blank: bool = False
    host: str = ""
    port: int = 0


@dataclass(frozen=True, slots=True)
class HandshakeResponse:
    """Accepts a Raft connection, and identifies the node that answers."""

    protocol_version: int
    cluster_id: str
    node_id: int
    incarnation: int
    history: str = ""


@dataclass(frozen=True, slots=True)
class HandshakeRefusal:
    """The reason why a Raft connection is refused, as a `sentence` for the operator.

    `is_passing`: the refusal is temporary. `redial`: this node has to reconnect to the caller's address, to learn which
    process is there. `is_given_up`: the caller's log may never take part again.
    """

    sentence: str
    is_passing: bool = False
    redial: bool = False
    is_given_up: bool = False


@dataclass(slots=True)
class _Peer:
    """The processes that have claimed one peer's node id, each by its random id. `linked` answers at the peer's
    address, `suspects` wait for that to be checked again, and `impostors` failed the check."""

    address: Address
    linked: int | None = None
    suspects: dict[int, None] = field(default_factory=dict)
    impostors: dict[int, None] = field(default_factory=dict)


class Handshake:
    """Checks the handshakes of incoming Raft connections against what this node knows of its peers."""

    def __init__(self, node_id: int, peers: Mapping[int, Address]) -> None:
        self._node_id = node_id
        self._peers: dict[int, _Peer] = {}
        self.set_peers(peers)

    def set_peers(self, peers: Mapping[int, Address]) -> None:
        """Replace the peers. What is known about one that stays at its address is kept."""
        kept = self._peers
        self._peers = {
            node_id: kept[node_id] if node_id in kept and kept[node_id].address == address else _Peer(address)
            for node_id, address in peers.items()
            if node_id != self._node_id
        }

    def check(self, caller: HandshakeRequest, cluster_id: str, history: History) -> HandshakeRefusal | None:
        """Return why the caller is refused, or None. `cluster_id` (perhaps empty) and `history` are this node's."""
        sentence = self._mismatch(caller, cluster_id)
        if sentence is not None:
            return HandshakeRefusal(sentence)
        refusal = self._compare_histories(caller, history)
        if refusal is None and caller.node_id not in self._peers:
            return HandshakeRefusal(
                f"controller.quorum.voters of node {self._node_id} does not name node {caller.node_id}"
            )
        return refusal or self._check_incarnation(caller) or self._check_reachable(caller, cluster_id)

    def on_link_up(self, node_id: int, incarnation: int) -> None:
        """Note which process answers at a peer's address. Any other that claimed the node id is refused from now on."""
        peer = self._peers.get(node_id)
        if peer is None:
            return
        peer.linked = incarnation
        peer.impostors.pop(incarnation, None)
        peer.suspects.pop(incarnation, None)
        for suspect in peer.suspects:
            _remember(peer.impostors, suspect)
        peer.suspects.clear()

    def on_link_down(self, node_id: int) -> None:
        """Forget which process answers at a peer's address, because the connection to it broke."""
        if node_id in self._peers:
            self._peers[node_id].linked = None

    def is_heard(self, node_id: int, incarnation: int) -> bool:
        """Whether the connection of the process with this random id (`incarnation`) may stay open. If a different
        process answers at the node's address, this one is refused permanently."""
        peer = self._peers.get(node_id)
        if peer is None:
            return False
        if peer.linked is not None and peer.linked != incarnation:
            _remember(peer.impostors, incarnation)
        return incarnation not in peer.impostors

    def _mismatch(self, caller: HandshakeRequest, cluster_id: str) -> str | None:
        if caller.protocol_version != PROTOCOL_VERSION:
            return (
                f"node {caller.node_id} uses version {caller.protocol_version} of the Raft protocol, "
                f"node {self._node_id} uses version {PROTOCOL_VERSION}"
            )
        if caller.cluster_id and cluster_id and caller.cluster_id != cluster_id:
            return (
                f"node {caller.node_id} belongs to cluster {caller.cluster_id}, "
                f"node {self._node_id} to cluster {cluster_id}"
            )
        if caller.node_id == self._node_id:
            return f"node.id={self._node_id} is set on two nodes: give each node its own"
        if caller.to != self._node_id:
            return (
                f"node {caller.node_id} expects node {caller.to} at the address of node {self._node_id}: "
                "correct the addresses in controller.quorum.voters"
            )
        return None

    def _check_incarnation(self, caller: HandshakeRequest) -> HandshakeRefusal | None:
        peer = self._peers[caller.node_id]
        address = format_address(*peer.address)
        if caller.incarnation in peer.impostors:
            return HandshakeRefusal(
                f"node.id={caller.node_id} is set on two nodes: another process answers at {address}, the"
                " address of that node in controller.quorum.voters"
            )
        if peer.linked is None or peer.linked == caller.incarnation:
            return None
        redial = caller.incarnation not in peer.suspects
        _remember(peer.suspects, caller.incarnation)
        sentence = (
            f"node {caller.node_id} may run twice: node {self._node_id} checks which one answers at {address}"
        )
        return HandshakeRefusal(sentence, is_passing=True, redial=redial)

    def _check_reachable(self, caller: HandshakeRequest, cluster_id: str) -> HandshakeRefusal | None:
        """While this node has no cluster id, refuse a cluster's member that it has not itself connected to. The caller
        may be looking for a former member that had this address."""
        peer = self._peers[caller.node_id]
        if cluster_id or not caller.cluster_id or peer.linked == caller.incarnation:
            return None
        address = format_address(*peer.address)
        sentence = (
            f"node {self._node_id} has no data yet, and cannot reach node {caller.node_id} at {address}, its"
            f" address in controller.quorum.voters of node {self._node_id}"
        )
        return HandshakeRefusal(sentence, is_passing=True)

    def _compare_histories(self, caller: HandshakeRequest, history: History) -> HandshakeRefusal | None:
        theirs, ours, is_blank = caller.history, history.ids, history.is_blank()
        if theirs == ours or caller.is_blank or (is_blank and theirs > ours):
            return None
        if _founding(theirs) != _founding(ours):
            return HandshakeRefusal(
                f"node {caller.node_id} and node {self._node_id} have the data of two different clusters with the same"
                " cluster id: keep the data of one, and start the other node with empty directories"
            )
        if theirs.startswith(ours):
            return HandshakeRefusal(given_up(self._node_id))
        if ours.startswith(theirs):
            return HandshakeRefusal(given_up(caller.node_id), is_given_up=not is_blank)
        return HandshakeRefusal(
            f"node {caller.node_id} and node {self._node_id} continued without each other (`--force-voters`), and their"
            " logs differ: keep the data of one, and start the other node with empty directories"
        )


def founded_alone(random: Random) -> str:
    """Return a random id for the lineage of the Raft log of a new cluster that a single node starts."""
    return f"{_ALONE}{random.randrange(0, 1 << 60):015x}"


def _founding(ids: str) -> str:
    """Return the id that a single node drew when it started this cluster; empty if it began in another way."""
    return ids[:_ID_CHARACTERS] if ids.startswith(_ALONE) else ""


def given_up(node_id: int) -> str:
    """Return the operator's message for a node without which the cluster has continued."""
    return (
        f"the cluster continued without node {node_id} (`--force-voters`), so the data of that node is outdated: start"
        f" node {node_id} with empty directories, which the other nodes fill"
    )


def _remember(known: dict[int, None], incarnation: int) -> None:
    known[incarnation] = None
    while len(known) > SUSPECTS_MAX:
        del known[next(iter(known))]
