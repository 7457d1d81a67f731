"""Who may send Raft messages to this node: the judgement on a stranger's hello.

Decides whether a stream belongs here (cluster, ids, protocol, history), and which of two processes with one node id is
the real one; does not decide when to dial. Invariants: two nodes that both know their cluster and know different ones
never exchange a batch, nor do two with logs of different histories; a node that knows none joins only nodes that it
finds by its own setting; of two living processes with one id, the one that answers at the id's configured address is
heard, and the other is refused for good.

How the last works: a process draws an incarnation when it starts. While our own stream to the address is up, we know
the incarnation that lives there. A hello with another one comes from a restarted node whose death we have not noticed,
or from an impostor: it is refused once and the address is dialled again. Who answers then is the node; the other
incarnation is an impostor.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from odradek.raft.core.types import Random
from odradek.raft.ports import Address

PROTOCOL_VERSION: Final = 1
_ID_CHARACTERS: Final = 16
_ALONE: Final = "g"
"""Begins the id of a founding; the others are hexadecimal."""
SUSPECTS_MAX: Final = 16
"""Incarnations remembered per node, of each sort; the oldest is forgotten first."""


@dataclass(slots=True)
class History:
    """Which history the log of a node belongs to: one cluster id has several after `--force-voters`, and where nodes
    founded clusters apart.

    `ids` has one id if a single node founded the cluster, and one for each time that a node went on without other
    members, oldest first, one directly after the other; all have the same length. A history gives up the logs of those
    that it begins with. `store` makes other ids durable. `give_up` ends consensus on this node, for the reason that it
    is given."""

    ids: str = ""
    is_blank: Callable[[], bool] = lambda: False
    """Whether the log has no entry yet: such a node joins any history."""
    store: Callable[[str], None] = lambda ids: None
    give_up: Callable[[str], None] = lambda reason: None

    def adopt(self, ids: str) -> None:
        self.store(ids)
        self.ids = ids


@dataclass(frozen=True, slots=True)
class HandshakeRequest:
    """Who calls, and the node it expects here. `cluster_id` is empty before the cluster is founded. `host` and `port`:
    where the caller says that it listens; a node of an earlier release says nothing."""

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
    """Who answers."""

    protocol_version: int
    cluster_id: str
    node_id: int
    incarnation: int
    history: str = ""


@dataclass(frozen=True, slots=True)
class HandshakeRefusal:
    """`sentence` is for the operator. `is_passing`: it will be known in a moment whether the caller is welcome.
    `redial`: for that, end our own stream to the node and connect again, to learn who lives there now.
    `is_given_up`: the caller's log may never take part again."""

    sentence: str
    is_passing: bool = False
    redial: bool = False
    is_given_up: bool = False


@dataclass(slots=True)
class _Peer:
    """`linked` is the incarnation that answered our last dial, while that stream is up. Dicts serve as ordered sets."""

    address: Address
    linked: int | None = None
    suspects: dict[int, None] = field(default_factory=dict)
    impostors: dict[int, None] = field(default_factory=dict)


class Handshake:
    """All that a node knows about the identity of its peers."""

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
        """None: the caller is welcome. `cluster_id` and `history` are those of this node; the id may be empty still."""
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
        """`incarnation` answered at the address of the peer `node_id`."""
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
        """Our stream to the peer broke: who lives at its address is open again."""
        if node_id in self._peers:
            self._peers[node_id].linked = None

    def is_heard(self, node_id: int, incarnation: int) -> bool:
        """Whether an open stream of that process may stay. Of another than the one that answers at the address it may
        not, and that process is not heard again."""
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
        host, port = peer.address
        if caller.incarnation in peer.impostors:
            return HandshakeRefusal(
                f"node.id={caller.node_id} is set on two nodes: another process answers at {host}:{port}, the"
                " address of that node in controller.quorum.voters"
            )
        if peer.linked is None or peer.linked == caller.incarnation:
            return None
        redial = caller.incarnation not in peer.suspects
        _remember(peer.suspects, caller.incarnation)
        sentence = (
            f"node {caller.node_id} may run twice: node {self._node_id} checks which one answers"
            f" at {host}:{port}"
        )
        return HandshakeRefusal(sentence, is_passing=True, redial=redial)

    def _check_reachable(self, caller: HandshakeRequest, cluster_id: str) -> HandshakeRefusal | None:
        """A node without a cluster joins nodes that it has found itself. Others may look for a node of their cluster
        that had this address before."""
        peer = self._peers[caller.node_id]
        if cluster_id or not caller.cluster_id or peer.linked == caller.incarnation:
            return None
        host, port = peer.address
        sentence = (
            f"node {self._node_id} has no data yet, and cannot reach node {caller.node_id} at {host}:{port}, its"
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
    """The first id of a history that one node founds."""
    return f"{_ALONE}{random.randrange(0, 1 << 60):015x}"


def _founding(ids: str) -> str:
    """What tells clusters of one id apart; empty for one that several nodes, or an earlier release, founded."""
    return ids[:_ID_CHARACTERS] if ids.startswith(_ALONE) else ""


def given_up(node_id: int) -> str:
    """For the operator."""
    return (
        f"the cluster continued without node {node_id} (`--force-voters`), so the data of that node is outdated: start"
        f" node {node_id} with empty directories, which the other nodes fill"
    )


def _remember(known: dict[int, None], incarnation: int) -> None:
    known[incarnation] = None
    while len(known) > SUSPECTS_MAX:
        del known[next(iter(known))]
