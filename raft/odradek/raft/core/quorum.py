"""Computes Raft's majorities: the result of an election, and the index that a quorum has reached.

A majority of n voters is n // 2 + 1, also for an even n, so that any two share a voter. A joint configuration needs a
majority of both halves. Source: Raft thesis 3.4, 3.6, 4.3.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from enum import IntEnum
from functools import cached_property


class VoteResult(IntEnum):
    """The state of an election after the votes so far."""

    PENDING = 0
    WON = 1
    LOST = 2


def quorum_size(voters: int) -> int:
    return voters // 2 + 1


def quorum_value(values: Iterable[int]) -> int:
    """Return the largest value that a majority has reached, given one value per voter (at least one)."""
    ordered = sorted(values)
    return ordered[len(ordered) - quorum_size(len(ordered))]


def vote_result(
    voters: frozenset[int], votes: Mapping[int, bool], incomplete: Collection[int] = ()
) -> VoteResult:
    """Return the state of an election: won with a majority, lost when that is out of reach. Non-voters are ignored.

    `incomplete` voters may lack entries that they acknowledged, so their votes count only if the election is unanimous:
    then the candidate's log is the best that exists.
    """
    yes = {voter for voter in voters if votes.get(voter, False)}
    missing = sum(1 for voter in voters if voter not in votes)
    needed = quorum_size(len(voters))
    vouching = len(yes.difference(incomplete))
    if vouching >= needed or yes == voters:
        return VoteResult.WON
    is_open = vouching + missing >= needed or len(yes) + missing == len(voters)
    return VoteResult.PENDING if is_open else VoteResult.LOST


@dataclass(frozen=True)
class Configuration:
    """The voters and learners of a Raft group. Learners get the log, but never count towards a quorum. During a change
    of voters (joint consensus), `incoming` has the new ones and `outgoing` the old ones, which may be learners too."""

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

    @cached_property
    def voters(self) -> frozenset[int]:
        return self.incoming | self.outgoing

    @cached_property
    def members(self) -> frozenset[int]:
        """All nodes that get the log: voters and learners."""
        return self.voters | self.learners

    def vote_result(self, votes: Mapping[int, bool], incomplete: Collection[int] = ()) -> VoteResult:
        result = vote_result(self.incoming, votes, incomplete)
        if not self.outgoing:
            return result
        other = vote_result(self.outgoing, votes, incomplete)
        if VoteResult.LOST in (result, other):
            return VoteResult.LOST
        return VoteResult.WON if result == other == VoteResult.WON else VoteResult.PENDING

    def quorum_value(self, value_of: Callable[[int], int]) -> int:
        """Return the largest value, such as a log index, reached by a majority of the new voters and of the old
        ones."""
        value = quorum_value(map(value_of, self.incoming))
        return min(value, quorum_value(map(value_of, self.outgoing))) if self.outgoing else value
