"""The basic values of Raft: log entries, the hard state, and roles.

A *term* grows with every election, like a leader epoch. An *index* is a position in the log, starting at 1. Index 0
with term 0 is the empty log. Source: Ongaro, "Consensus: Bridging Theory and Practice", 3.3.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import Final, NamedTuple, Protocol

from odradek.raft.core.quorum import Configuration

NO_NODE: Final = -1
"""Stands for no vote or no leader. It is not 0, which is a valid `node.id`."""

NORMAL: Final = 0
"""Kind of an entry that carries a proposal for the state machine."""
NOOP: Final = 1
"""Kind of the empty entry with which a leader opens its term; never shown to the state machine."""
CONFIGURATION: Final = 2
"""Kind of an entry that says who the voters and learners are (`membership`); in force once it is in the log."""


WAITING_ENTRY_BYTES: Final = 700
"""The measured memory overhead in bytes of an entry that is not synced yet. Most entries have less data than this."""


class Entry(NamedTuple):
    """One entry of a Raft log. Its index follows from its position in the list that holds it."""

    term: int
    kind: int
    data: bytes


class HardState(NamedTuple):
    """The state that a Raft member must keep across a crash: its term, its vote, and a lower bound of the commit index.

    `damaged`: acknowledged entries were lost, and the node neither votes nor leads until a leader has resent them.
    `incomplete`: the log began empty, perhaps on a replaced disk, and has no entry of a current leader's term yet.
    Acknowledged entries may be missing, so this node's vote counts only in a unanimous election.
    """

    term: int = 0
    vote: int = NO_NODE
    commit: int = 0
    damaged: bool = False
    incomplete: bool = False


class Role(IntEnum):
    """The role of a member in its Raft group. A pre-candidate collects pre-votes and has not raised its term."""

    FOLLOWER = 0
    PRE_CANDIDATE = 1
    CANDIDATE = 2
    LEADER = 3


@dataclass(frozen=True, slots=True)
class SnapshotMeta:
    """Describes a snapshot: the last entry that it covers, its size in bytes, and the configuration at that entry."""

    index: int
    term: int
    size: int
    configuration: Configuration


class Random(Protocol):
    """The part of `random.Random` that the core draws from."""

    def randrange(self, start: int, stop: int, /) -> int: ...
