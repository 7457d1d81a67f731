"""Computes Raft's majorities: the result of an election, and the index that a quorum has reached.

A majority of n voters is n // 2 + 1, also for an even n, so that any two share a voter. A joint configuration needs a
majority of both halves. Source: Raft thesis 3.4, 3.6, 4.3.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from enum import IntEnum


class VoteResult(IntEnum):
    """The state of an election after the votes so far."""

    PENDING = 0
    WON = 1
    LOST = 2


def quorum_size(voters: int) -> int:
    return voters // 2 + 1


def quorum_value(values: Iterable[int]) -> int:
    """The largest value that a quorum has reached (one value per voter). `values` must not be empty."""
    ordered = sorted(values)
    return ordered[len(ordered) - quorum_size(len(ordered))]


def vote_result(
    voters: frozenset[int], votes: Mapping[int, bool], incomplete: Collection[int] = ()
) -> VoteResult:
    """Won when a quorum said yes, lost when that can no longer happen. Votes of non-voters do not count.

    Those of `incomplete` voters, whose logs may lack what they acknowledged, count only when every voter said yes: then
    the candidate's log is the best that exists.
    """
    yes = {voter for voter in voters if votes.get(voter, False)}
    missing = sum(1 for voter in voters if voter not in votes)
    needed = quorum_size(len(voters))
    vouching = len(yes.difference(incomplete))
    if vouching >= needed or yes == voters:
        return VoteResult.WON
    is_open = vouching + missing >= needed or len(yes) + missing == len(voters)
    return VoteResult.PENDING if is_open else VoteResult.LOST


@dataclass(frozen=True, slots=True)
class Configuration:
    """The voters and learners of a Raft group. `outgoing` has the old voters during a joint configuration, and is
    otherwise empty. `learners` get the log and never count; an outgoing voter may be one already."""

    incoming: frozenset[int]
    outgoing: frozenset[int] = frozenset()
    learners: frozenset[int] = frozenset()

    def __post_init__(self) -> None:
        if not self.incoming:
            raise ValueError("a configuration needs at least one voter")
        if both := self.incoming & self.learners:
            raise ValueError(f"voters cannot be learners at once: {sorted(both)}")

    @property
    def is_joint(self) -> bool:
        return bool(self.outgoing)

    @property
    def voters(self) -> frozenset[int]:
        return self.incoming | self.outgoing

    @property
    def members(self) -> frozenset[int]:
        """All nodes that get the log: voters and learners."""
        return self.incoming | self.outgoing | self.learners

    def vote_result(self, votes: Mapping[int, bool], incomplete: Collection[int] = ()) -> VoteResult:
        result = vote_result(self.incoming, votes, incomplete)
        if not self.outgoing:
            return result
        other = vote_result(self.outgoing, votes, incomplete)
        if VoteResult.LOST in (result, other):
            return VoteResult.LOST
        return VoteResult.WON if result == other == VoteResult.WON else VoteResult.PENDING

    def quorum_value(self, value_of: Callable[[int], int]) -> int:
        """Return the largest value, such as a log index or a time of contact, that a quorum of both halves has
        reached."""
        value = quorum_value(map(value_of, self.incoming))
        return min(value, quorum_value(map(value_of, self.outgoing))) if self.outgoing else value
