"""The interfaces that a user of Raft implements, and Raft's errors. All calls are on the event loop's thread."""

from collections.abc import Iterator, Sequence
from typing import Protocol

from odradek.raft.core.messages import Message

Address = tuple[str, int]
"""A host (a name, or an IPv4 or IPv6 address without brackets) and a port."""
Batch = Sequence[tuple[int, Message]]
"""The messages that one node sends another at one time, each with the id of its Raft group."""


class StateMachine(Protocol):
    """The state that a Raft group replicates. Every node applies the same data in the same order.

    So `apply` must not depend on a clock, randomness or set order. An exception from it stops the group on every node
    at that entry: validate data before you propose it. LaterReleaseError stops the group on this node alone.
    """

    def apply(self, index: int, data: bytes) -> Iterator[None] | None:
        """Apply one committed proposal. Indexes increase, but may skip. A slow apply may return a generator, and the
        event loop runs whenever that yields. Meanwhile the only possible call is `on_leadership`, to report a loss."""

    def snapshot(self) -> bytes | Iterator[bytes]:
        """Return the whole state. A large one comes as an iterator of pieces, between which the event loop may run.
        Entries that are applied meanwhile must not change the pieces."""

    def restore(self, data: bytes) -> Iterator[None] | None:
        """Replace the whole state by that of a snapshot. A slow restore may return a generator that yields to the event
        loop. The new state takes effect when that ends, and no entry is applied before."""

    def on_leadership(self, is_leader: bool, term: int) -> None:
        """Note that this node has gained or lost the leadership. At a gain, all commits of earlier terms are applied.
        After a loss, pending proposals may or may not be applied later."""


class Transport(Protocol):
    """Carries Raft messages between nodes. It never blocks or raises: a message may be lost, late or repeated."""

    def send(self, to: int, batch: Batch) -> None:
        """Deliver `batch` to `RaftHost.receive` of node `to`, or drop it."""


class NoTransport:
    """The transport of a single-node cluster, which has no peers."""

    def send(self, to: int, batch: Batch) -> None:
        """Drop the messages."""


class NotAskedError(ConnectionError):
    """A request did not reach the other node, or that node refused it unread: nothing was done."""


class RaftError(Exception):
    """A Raft operation failed, or its outcome is unknown."""


class NotLeaderError(RaftError):
    """This node does not lead the group (any more). A proposal made before may still be applied later.

    `leader_id` is the leader as far as known, or None.
    """

    def __init__(self, leader_id: int | None) -> None:
        super().__init__("no leader is known" if leader_id is None else f"node {leader_id} leads the group")
        self.leader_id = leader_id


class ProposalTooLargeError(RaftError):
    """A proposal exceeds `proposal_bytes_max`, and was not appended."""


class ProposalQueueFullError(RaftError):
    """A proposal was not appended, because too many bytes are uncommitted. A retry may succeed."""


class MembershipChangeError(RaftError):
    """A membership change was refused during another one or a leadership transfer. A retry may succeed."""


class TransferError(RaftError):
    """The leadership was not handed over: the other node is no voter, or did not take it in time."""


class RaftStoppedError(RaftError):
    """The Raft group has stopped on this node, because of a shutdown or a failure. `__cause__` says which."""


class GivenUpError(Exception):
    """The cluster continued without this node (`--force-voters` on another), so its Raft log may never rejoin."""


class LaterReleaseError(Exception):
    """A state machine got an entry or a snapshot that only a later release can read. Skipping it would make this node's
    state differ from that of the others."""

    def __init__(self, what: str) -> None:
        super().__init__(
            f"the cluster uses {what}, which needs a later release of Odradek: start this node with the release of"
            " the other nodes. Its data is kept"
        )


class ApplyError(Exception):
    """The state machine of a Raft group raised `__cause__` while applying an entry or restoring a snapshot."""

    def __init__(self, group_id: int, index: int) -> None:
        super().__init__(f"the state machine of group {group_id} failed at index {index}")
        self.group_id = group_id
        self.index = index

    @property
    def reason(self) -> Exception:
        """The error to report: the cause if it is a LaterReleaseError, which is no bug, and otherwise this error."""
        return self.__cause__ if isinstance(self.__cause__, LaterReleaseError) else self
