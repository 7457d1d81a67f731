"""Checks linearizability: whether each operation can have taken effect atomically between its call and its return.

This is the search of Wing and Gong (1993), as Lowe (2017) and Porcupine implement it. It places operations one by one,
earliest call first, and backtracks when it meets the return of an unplaced operation. Each configuration (the placed
operations and the resulting state) is visited once. An operation without a return may be placed at any time after its
call, or never.

A search that would visit more than `limit` configurations ends as unknown, never as linearizable.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from typing import Generic, Literal, NamedTuple, Protocol, TypeVar

from odradek.jepsen.history import NEVER

S = TypeVar("S", bound=Hashable)
Op_contra = TypeVar("Op_contra", contravariant=True)
Op = TypeVar("Op")
K = TypeVar("K", bound=Hashable)

LIMIT = 300_000


class Model(Protocol[S, Op_contra]):
    """The sequential specification of an object."""

    @property
    def initial(self) -> S: ...

    def step(self, state: S, operation: Op_contra) -> tuple[bool, S]:
        """Return whether the operation and its outcome are possible in the state, and the next state."""


class Call(NamedTuple, Generic[Op]):
    """An operation, including its outcome, and its time span. `end` is NEVER if the outcome is unknown."""

    start: int
    end: int
    operation: Op


class Result(NamedTuple):
    """The verdict of a search, and the number of configurations that it explored.

    Unless linearizable, `longest` is the longest valid order, as indices of calls, and `blocked` the call that ends it.
    """

    verdict: Literal["linearizable", "illegal", "unknown"]
    explored: int
    longest: Sequence[int] = ()
    blocked: int | None = None


class _Timeline:
    """A linked list of calls and returns in time order, from which an operation can be removed and put back.

    Entry 0 is the head; 1 to n are the calls, n + 1 to 2n the returns.
    """

    def __init__(self, calls: Sequence[Call[Op]]) -> None:
        count = len(calls)
        entries = [(call.start, 0, place + 1) for place, call in enumerate(calls)]
        # At equal times a call sorts before a return, so the two operations count as concurrent.
        entries += [(call.end, 1, count + place + 1) for place, call in enumerate(calls) if call.end < NEVER]
        order = [0, *(entry for _, _, entry in sorted(entries))]
        self.count = count
        self.next = [0] * (2 * count + 1)
        self._before = [0] * (2 * count + 1)
        for before, after in zip(order, [*order[1:], 0]):
            self.next[before], self._before[after] = after, before
        self._returns = [call.end < NEVER for call in calls]

    def lift(self, call: int) -> None:
        self._unlink(call + 1)
        if self._returns[call]:
            self._unlink(self.count + call + 1)

    def put_back(self, call: int) -> None:
        if self._returns[call]:
            self._link(self.count + call + 1)
        self._link(call + 1)

    def _unlink(self, entry: int) -> None:
        before, after = self._before[entry], self.next[entry]
        self.next[before], self._before[after] = after, before

    def _link(self, entry: int) -> None:
        self.next[self._before[entry]] = self._before[self.next[entry]] = entry


def check(calls: Sequence[Call[Op]], model: Model[S, Op], *, limit: int = LIMIT) -> Result:
    """Search for a linearization of the calls on one object, which may be given in any order."""
    timeline = _Timeline(calls)
    left = sum(call.end < NEVER for call in calls)
    state, placed = model.initial, 0
    visited: set[tuple[int, S]] = set()
    stack: list[tuple[int, S]] = []
    longest: list[int] = []
    blocked: int | None = None
    entry = timeline.next[0]
    while left:
        if entry <= timeline.count:  # a call
            place = entry - 1
            call = calls[place]
            allowed, after = model.step(state, call.operation)
            # A call with an unknown outcome need not be placed if it changes nothing.
            if allowed and (call.end < NEVER or after != state):
                configuration = (placed | 1 << place, after)
                if configuration not in visited:
                    if len(visited) >= limit:
                        return Result(
                            "unknown", len(visited), longest or [call for call, _ in stack], blocked
                        )
                    visited.add(configuration)
                    stack.append((place, state))
                    placed, state = configuration
                    left -= call.end < NEVER
                    timeline.lift(place)
                    entry = timeline.next[0]
                    continue
            entry = timeline.next[entry]
            continue
        if blocked is None or len(stack) > len(longest):
            longest, blocked = [place for place, _ in stack], entry - timeline.count - 1
        if not stack:
            return Result("illegal", len(visited), longest, blocked)
        place, state = stack.pop()
        placed ^= 1 << place
        left += calls[place].end < NEVER
        timeline.put_back(place)
        entry = timeline.next[place + 1]
    return Result("linearizable", len(visited))


def check_objects(
    objects: Mapping[K, Sequence[Call[Op]]], model: Model[S, Op], *, limit: int = LIMIT
) -> dict[K, Result]:
    """Check each object separately, as objects are independent. `limit` applies to each."""
    return {name: check(calls, model, limit=limit) for name, calls in objects.items()}
