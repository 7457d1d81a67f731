"""What the shell of a consensus group needs from its owner, and the errors it hands back.

Decides nothing. Everything here is called on the event loop's thread.
"""

from collections.abc import Iterator, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Protocol

from odradek.raft.core.messages import Message

Address = tuple[str, int]
"""A host (a name, or an IPv4 or IPv6 address without brackets) and a port."""
Batch = Sequence[tuple[int, Message]]
"""The messages that one node sends another in one turn of the event loop, each with the id of its Raft group."""


class Relay(Protocol):
    """Stands between the gRPC transport and the network, for a node whose port serves another protocol too."""

    def caller(self, peer: str) -> tuple[str, str]:
        """For gRPC's name of a caller: its true address, and why it is refused (empty if it is not)."""

    def proxy_to(self, address: Address) -> AbstractAsyncContextManager[tuple[str, str] | None]:
        """An HTTP proxy and the target to ask it for, good for one connection. None: dial directly.

        Raises OSError, and PermissionError where the peer refuses this node."""


class StateMachine(Protocol):
    """The state that a group replicates. Every node applies the same data in the same order, so `apply` may
    depend on nothing else: no clock, no chance, no set order. An exception from `apply` stops the group, on
    every node, at this very entry; so data is validated before it is proposed. LaterReleaseError stops it on this
    node alone."""

    def apply(self, index: int, data: bytes) -> Iterator[None] | None:
        """Take one committed proposal. Indexes grow, not always by one. An iterator does it in steps (see
        `odradek.common.slices`). Between them, the only call that the machine may get is the loss of leadership."""

    def snapshot(self) -> bytes | Iterator[bytes]:
        """The whole state, after everything applied so far. In pieces where the state may be large: the event loop
        may turn between two of them, and what is applied meanwhile does not change them."""

    def restore(self, data: bytes) -> Iterator[None] | None:
        """Replace the whole state by that of a snapshot. An iterator does it in steps, between which the event loop
        turns: the new state is in force after the last one, and nothing is applied before."""

    def on_leadership(self, is_leader: bool, term: int) -> None:
        """Gained: everything committed in earlier terms is applied, and proposals are accepted now. Lost:
        whatever was proposed and not applied may or may not be applied later."""


class Transport(Protocol):
    """Carries messages between nodes. Never blocks and never raises: a message may be lost, late or
    repeated."""

    def send(self, to: int, batch: Batch) -> None:
        """Hand `batch`, pairs of a group id and a message, to `RaftHost.receive` of node `to`, or lose it. Called
        once per peer and turn of the event loop, with the messages of all groups in order."""


class NoTransport:
    """The transport of a cluster of one node: there is nobody to talk to."""

    def send(self, to: int, batch: Batch) -> None:
        """Lose the messages."""


class NotAskedError(ConnectionError):
    """A request did not reach the other node, or that node refused it unread: nothing was done."""


class CannotBeAskedError(NotAskedError):
    """The other node has an earlier release, which takes no requests beside Raft's messages."""


class RaftError(Exception):
    """What was asked for did not, or did not certainly, happen."""


class NotLeaderError(RaftError):
    """This node does not lead the group (any more). A proposal made before may still be applied later.

    `leader_id` is the leader as far as known, or None.
    """

    def __init__(self, leader_id: int | None) -> None:
        super().__init__("no leader is known" if leader_id is None else f"node {leader_id} leads the group")
        self.leader_id = leader_id


class ProposalTooLargeError(RaftError):
    """The proposal can never be accepted; nothing was done."""


class ProposalQueueFullError(RaftError):
    """Too many bytes wait for commitment; nothing was done, later it may work."""


class MembershipChangeError(RaftError):
    """Another change of membership, or a transfer of leadership, is under way; nothing was done, later it may
    work."""


class TransferError(RaftError):
    """The leadership was not handed over: the other node is no voter, or did not take it in time."""


class RaftStoppedError(RaftError):
    """The host or the group stopped, by request or by a failure (`__cause__`)."""


class GivenUpError(Exception):
    """The cluster went on without the log of this node, which may not take part any more."""


class LaterReleaseError(Exception):
    """A state machine was given an entry or a snapshot that only a later release can read. To leave it out would make
    this node's state another one than that of the other nodes."""

    def __init__(self, what: str) -> None:
        super().__init__(
            f"the cluster uses {what}, which needs a later release of Odradek: start this node with the release of"
            " the other nodes. Its data is kept"
        )


class ApplyError(Exception):
    """The state machine of `group_id` raised while applying or restoring at `index` (`__cause__` says
    what)."""

    def __init__(self, group_id: int, index: int) -> None:
        super().__init__(f"the state machine of group {group_id} failed at index {index}")
        self.group_id = group_id
        self.index = index

    @property
    def reason(self) -> Exception:
        """What an operator is told: an entry of a later release is no failure of the machine."""
        return self.__cause__ if isinstance(self.__cause__, LaterReleaseError) else self
