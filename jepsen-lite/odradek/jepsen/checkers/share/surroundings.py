"""Facts that the checker of share groups needs and no client sees: the nodes' clocks, and when locks were lost.

Times are ns of the history. Wall times are ms since 1970.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from odradek.jepsen.history import NEVER

MS: Final = 1_000_000


class Window(NamedTuple):
    """A time interval."""

    begin: int
    end: int


class ClockSpan(NamedTuple):
    """An interval in which some node's wall clock may be `offset_ms` ahead of the history's clock."""

    begin: int
    end: int
    offset_ms: int


class Surroundings(NamedTuple):
    """The clocks and state reloads of one run. `clocks` must cover the whole run.

    `reloads(group, key)`: when a leader may have read the state of that share partition anew, in ascending order.
    `lateness`: how long after it was sent a request without an answer may still be carried out.
    `is_calm`: no fault was injected, so no write was repeated.
    `stored_end(group, key, offset)`: when a coordinator first stored that the record is finished, or 0 if unknown.
    """

    clocks: Sequence[ClockSpan]
    reloads: Callable[[str, str], Sequence[Window]]
    lateness: int
    is_calm: bool = False
    stored_end: Callable[[str, str, int], int] = lambda group, key, offset: 0

    def reaches(self, wall_ms: int, since: int) -> int:
        """Return the first time from `since` on at which some clock may show `wall_ms` or more."""
        times = (
            time
            for begin, end, offset_ms in self.clocks
            if (time := max(since, begin, (wall_ms - offset_ms) * MS)) <= end
        )
        return min(times, default=NEVER)

    def lowest_ms(self, since: int, until: int) -> int:
        """Return the lowest wall time that any clock may have shown between two times."""
        return min(
            max(since, begin) // MS + offset_ms
            for begin, end, offset_ms in self.clocks
            if begin <= max(since, until) and since <= end
        )

    def highest_ms(self, since: int, until: int) -> int:
        """Return the highest wall time that any clock may have shown between two times."""
        return max(
            min(until, end) // MS + offset_ms
            for begin, end, offset_ms in self.clocks
            if begin <= until and since <= end
        )
