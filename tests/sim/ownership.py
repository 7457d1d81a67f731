"""Who owned what in a group, judged by what its members were told: invariants G1 and G3 for epochs and tasks.

A member that was removed may not know it yet, and is no owner. So a claim counts only while its member was certainly in
the group: until it sent a request that the coordinator accepted, and until the earliest time at which a timeout could
have removed it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable
from dataclasses import dataclass, field

from tests.sim.verdict import Verdict

_NEVER = 1 << 62


@dataclass(eq=False)
class Tenure:
    """A member's time in the group, from one join to the next."""

    member: str
    epoch: int = 0
    certain_until_us: int = 0
    claims: list[Claim] = field(default_factory=list, repr=False)


@dataclass(eq=False)
class Claim:
    """A member acts as the only one that has `what`."""

    what: Hashable
    tenure: Tenure
    since_us: int
    released_us: int = _NEVER


class Ownership:
    """The claims of one group. `invariant` names what is broken if two members have the same thing."""

    def __init__(
        self, verdict: Verdict, now_us: Callable[[], int], invariant: Callable[[Hashable], str]
    ) -> None:
        self._verdict = verdict
        self._now_us = now_us
        self._invariant = invariant
        self._claims: dict[Hashable, list[Claim]] = defaultdict(list)

    def on_epoch(self, tenure: Tenure, epoch: int) -> None:
        """The coordinator has told the epoch of a member."""
        self._verdict.check(epoch >= tenure.epoch, "G2 an epoch never goes back", tenure, epoch)
        tenure.epoch = epoch

    def hold(self, tenure: Tenure, things: Collection[Hashable]) -> None:
        """From now on the member has just these."""
        had = set()
        for claim in tenure.claims:
            if claim.released_us == _NEVER:
                had.add(claim.what)
                if claim.what not in things:
                    claim.released_us = self._now_us()
        taken = [Claim(what, tenure, self._now_us()) for what in things if what not in had]
        tenure.claims += taken
        for claim in taken:
            if any(other.released_us == _NEVER for other in self._rivals(claim)):
                self._verdict.count("taken from a zombie")
            self._claims[claim.what].append(claim)
        self._compare(taken)

    def confirm(self, tenure: Tenure, until_us: int) -> None:
        """The member was in the group, or will be, until then."""
        tenure.certain_until_us = max(tenure.certain_until_us, until_us)
        self._compare(tenure.claims)

    def _rivals(self, claim: Claim) -> list[Claim]:
        return [other for other in self._claims[claim.what] if other.tenure.member != claim.tenure.member]

    def _compare(self, claims: Iterable[Claim]) -> None:
        for claim in claims:
            for other in self._rivals(claim):
                if max(claim.since_us, other.since_us) <= min(self._end_us(claim), self._end_us(other)):
                    self._verdict.violate(self._invariant(claim.what), other, claim)

    def _end_us(self, claim: Claim) -> int:
        return min(claim.released_us - 1, claim.tenure.certain_until_us, self._now_us())
