"""The messages between the members of a Raft group.

`term` is the sender's term, except in a `PreVoteRequest` and a granted `PreVoteResponse`, which have the term in which
the candidate would campaign. Source: Raft figures 3.1 and 5.3, thesis 9.6 (pre-vote), 3.10 (transfer), 6.4 (reads).
"""

from dataclasses import dataclass
from functools import lru_cache

from odradek.raft.core.quorum import Configuration
from odradek.raft.core.types import Entry


@dataclass(frozen=True, slots=True)
class PreVoteRequest:
    """Asks a voter whether it would vote for the sender in `term`. It changes no state at the receiver."""

    sender: int
    to: int
    term: int
    last_index: int
    last_term: int


@dataclass(frozen=True, slots=True)
class PreVoteResponse:
    """Says whether the sender would vote for the candidate. `incomplete`: its log began empty and has not caught up."""

    sender: int
    to: int
    term: int
    granted: bool
    incomplete: bool = False


@dataclass(frozen=True, slots=True)
class VoteRequest:
    """Asks for a vote, once the candidate's own term and vote are durable. `is_transfer`: the current leader asked for
    this campaign, so recent contact with that leader is no reason to refuse."""

    sender: int
    to: int
    term: int
    last_index: int
    last_term: int
    is_transfer: bool = False


@dataclass(frozen=True, slots=True)
class VoteResponse:
    """Grants or refuses a vote, after it is synced. `incomplete`: the voter's log began empty and has not caught up."""

    sender: int
    to: int
    term: int
    granted: bool
    incomplete: bool = False


@dataclass(frozen=True, slots=True)
class AppendRequest:
    """Replicates the `entries` that follow (`prev_index`, `prev_term`), with the leader's commit index."""

    sender: int
    to: int
    term: int
    prev_index: int
    prev_term: int
    commit: int
    entries: tuple[Entry, ...]


@dataclass(frozen=True, slots=True)
class AppendAccepted:
    """Acknowledges that the follower's log equals the leader's up to `index`, and is durable so far."""

    sender: int
    to: int
    term: int
    index: int


@dataclass(frozen=True, slots=True)
class AppendRejected:
    """Rejects an append, because the follower lacks the leader's entry at `prev_index`.

    (`hint_index`, `hint_term`) is the last entry at which both logs may agree. `log_lost`: the follower lost entries
    that it had acknowledged, and the leader must forget its progress.
    """

    sender: int
    to: int
    term: int
    prev_index: int
    hint_index: int
    hint_term: int
    log_lost: bool


@dataclass(frozen=True, slots=True)
class Heartbeat:
    """Tells a follower that the leader is alive. `commit` is the commit index, capped at what that follower has.
    `read_round` numbers the latest batch of linearizable reads, which waits for a quorum's responses; 0 if none."""

    sender: int
    to: int
    term: int
    commit: int
    read_round: int = 0


@dataclass(frozen=True, slots=True)
class HeartbeatResponse:
    """Answers a heartbeat and echoes its `read_round`, or tells a stale leader the newer term. `in_memory_index` is the
    commit index of a follower that cannot write to its disk and keeps entries in memory, otherwise 0."""

    sender: int
    to: int
    term: int
    read_round: int = 0
    in_memory_index: int = 0


@dataclass(frozen=True, slots=True)
class SnapshotChunk:
    """Carries the bytes from `offset` on of the snapshot (`index`, `index_term`), which has `total` bytes.
    `configuration` is the one in force at `index`."""

    sender: int
    to: int
    term: int
    index: int
    index_term: int
    configuration: Configuration
    total: int
    offset: int
    data: bytes


@dataclass(frozen=True, slots=True)
class SnapshotProgress:
    """Tells the leader that a follower has the snapshot at `index` up to `next_offset`, in memory only."""

    sender: int
    to: int
    term: int
    index: int
    next_offset: int


@dataclass(frozen=True, slots=True)
class TimeoutNow:
    """The leader asks the receiver, which holds its whole log, to campaign at once and without a pre-vote."""

    sender: int
    to: int
    term: int


@dataclass(frozen=True, slots=True)
class ReadIndexRequest:
    """Asks the leader which index a node must have applied for a linearizable read. `read_id` is unique for the sender,
    also across restarts, so that the response to an older read is never taken for this one."""

    sender: int
    to: int
    term: int
    read_id: int


@dataclass(frozen=True, slots=True)
class ReadIndexAccepted:
    """Gives a reader the `index` that covers everything acknowledged before its read began."""

    sender: int
    to: int
    term: int
    read_id: int
    index: int


@dataclass(frozen=True, slots=True)
class ReadIndexRejected:
    """Rejects a read, because the sender is not the leader or has too many reads waiting."""

    sender: int
    to: int
    term: int
    read_id: int


Message = (
    PreVoteRequest
    | PreVoteResponse
    | VoteRequest
    | VoteResponse
    | AppendRequest
    | AppendAccepted
    | AppendRejected
    | Heartbeat
    | HeartbeatResponse
    | SnapshotChunk
    | SnapshotProgress
    | TimeoutNow
    | ReadIndexRequest
    | ReadIndexAccepted
    | ReadIndexRejected
)
FromLeader = AppendRequest | Heartbeat | SnapshotChunk | TimeoutNow
"""The messages that only the leader of `term` sends."""

# An idle group repeats its messages. If they are also the same objects, the transport sees that without comparing them.
same_heartbeat = lru_cache(256)(Heartbeat)
same_response = lru_cache(256)(HeartbeatResponse)
