"""Implements the assignor `sticky` of streams groups, which places active and standby tasks.

Balance comes first, as in Kafka's StickyTaskAssignor. Within it, a task stays where it is, or goes where its state is.
The members of a process share its state directory, so a process has at most one copy of a task. Members are positions.
"""

from __future__ import annotations

import heapq
from bisect import bisect_left, insort
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple

from odradek.common.slices import Steps, collect, in_order

Task = tuple[str, int]
"""A subtopology id and a partition."""
_Place = tuple[int, float, int]
"""A member's number of tasks, its rank in its process, and the member. The least one gets the next task."""


class StreamsMemberSpec(NamedTuple):
    """One member of a streams group: its previous target, and the offsets that it has reported for its local state."""

    member_id: str
    process_id: str
    active: Collection[Task]
    standby: Collection[Task]
    offsets: Mapping[Task, int]


def assign_sticky(
    members: Sequence[StreamsMemberSpec], tasks: Mapping[str, int], stateful: Collection[str], standbys: int
) -> Steps[list[tuple[list[Task], list[Task]]]]:
    """Return the active and the standby tasks of each member. `tasks` has the task counts by subtopology.

    The numbers of active tasks differ by at most one. Each task of a `stateful` subtopology has `standbys` more copies,
    if there are enough processes. No standby could move to a member that has two tasks fewer."""
    if not members:
        return []
    names = yield from in_order(tasks)
    every = yield from collect((name, partition) for name in names for partition in range(tasks[name]))
    placement = _Placement()
    yield from placement.add_members(members)
    past = yield from _past_of(members)
    yield from _place_active(placement, every, past)
    if copies := min(standbys, placement.processes - 1):
        with_state = set(stateful)
        yield from _place_standbys(placement, every, with_state, copies, past)
        while (yield from _level_standbys(placement)):
            pass
    pairs = zip(placement.active, placement.standby, strict=True)
    return (yield from collect((active, list(standby)) for active, standby in pairs))


class _Past(NamedTuple):
    """The member that ran each task, and those that have its state. These sort standbys first, then by offset."""

    owners: dict[Task, int]
    copies: dict[Task, list[tuple[bool, int, int]]]


def _past_of(members: Sequence[StreamsMemberSpec]) -> Steps[_Past]:
    past = _Past({}, {})
    for position, member in enumerate(members):
        for task in member.active:
            past.owners.setdefault(task, position)
            yield
        for task in member.standby:
            past.copies.setdefault(task, []).append((False, -member.offsets.get(task, 0), position))
            yield
        for task, offset in member.offsets.items():
            past.copies.setdefault(task, []).append((True, -offset, position))
            yield
        yield
    return past


class _Placement:
    """The tasks that each member has so far, and the members in the order of their loads."""

    def __init__(self) -> None:
        self.active: list[list[Task]] = []
        self.standby: list[dict[Task, None]] = []
        self._process_of: list[str] = []
        self._places: list[_Place] = []
        self._by_process: dict[str, list[_Place]] = {}
        self._firsts: list[_Place] = []  # the first of each process, sorted
        self._hosts: dict[Task, set[str]] = {}

    def add_members(self, members: Sequence[StreamsMemberSpec]) -> Steps[None]:
        sizes = Counter(member.process_id for member in members)
        for position, member in enumerate(members):
            siblings = self._by_process.setdefault(member.process_id, [])
            # By this rank, members of equal load take turns so that each process gets tasks in proportion to its size.
            place = (0, (len(siblings) + 0.5) / sizes[member.process_id], position)
            if not siblings:
                insort(self._firsts, place)
            siblings.append(place)
            self._places.append(place)
            self._process_of.append(member.process_id)
            self.active.append([])
            self.standby.append({})
            yield

    @property
    def processes(self) -> int:
        return len(self._by_process)

    def load(self, member: int) -> int:
        return self._places[member][0]

    def copies(self, task: Task) -> int:
        """The number of standbys of a task that has its active member."""
        return len(self._hosts[task]) - 1

    def may_take(self, member: int, task: Task) -> bool:
        return self._process_of[member] not in self._hosts.get(task, ())

    def lightest(self, task: Task | None = None, instead_of: int | None = None) -> int:
        """Return the member with the least load among those that may take `task`, if `instead_of` gives it up."""
        freed = None if instead_of is None else self._process_of[instead_of]
        return next(
            member
            for _, _, member in self._firsts
            if task is None or self.may_take(member, task) or self._process_of[member] == freed
        )

    def lightest_beside(self, member: int) -> int:
        """Return the member with the least load in the process of `member`."""
        return self._by_process[self._process_of[member]][0][-1]

    def add_active(self, member: int, task: Task) -> None:
        self.active[member].append(task)
        self._hosts[task] = {self._process_of[member]}
        self._change_load(member, 1)

    def add_standby(self, member: int, task: Task) -> None:
        self.standby[member][task] = None
        self._hosts[task].add(self._process_of[member])
        self._change_load(member, 1)

    def remove_standby(self, member: int, task: Task) -> None:
        del self.standby[member][task]
        self._hosts[task].remove(self._process_of[member])
        self._change_load(member, -1)

    def _change_load(self, member: int, change: int) -> None:
        siblings, old = self._by_process[self._process_of[member]], self._places[member]
        del self._firsts[bisect_left(self._firsts, siblings[0])]
        del siblings[bisect_left(siblings, old)]
        self._places[member] = (old[0] + change, old[1], member)
        insort(siblings, self._places[member])
        insort(self._firsts, siblings[0])


def _place_active(placement: _Placement, tasks: list[Task], past: _Past) -> Steps[None]:
    each, spare = divmod(len(tasks), len(placement.active))

    def offer(member: int, task: Task) -> bool:
        nonlocal spare
        load = placement.load(member)
        if load > each or (load == each and not spare):
            return False
        spare -= load == each
        placement.add_active(member, task)
        return True

    # By partition, so that a member keeps a part of each subtopology, and gives up a part of each.
    free = []
    for task in (yield from in_order(tasks, lambda task: task[1])):
        if task not in past.owners or not offer(past.owners[task], task):
            free.append(task)
        yield
    cold = []
    for task in free:
        warm = [member for _, _, member in (yield from in_order(past.copies.get(task, ())))]
        if task in past.owners:
            warm.append(past.owners[task])
        for member in warm:
            yield
            if offer(member, task) or offer(placement.lightest_beside(member), task):
                break
        else:
            cold.append(task)
        yield
    for task in (yield from in_order(cold)):
        placement.add_active(placement.lightest(), task)
        yield


def _place_standbys(
    placement: _Placement, tasks: list[Task], stateful: set[str], copies: int, past: _Past
) -> Steps[None]:
    """Give each stateful task its standbys: where they were, else where its state is, else on the lightest members."""
    short = []
    for task in tasks:
        yield
        if task[0] not in stateful:
            continue
        known = yield from in_order(past.copies.get(task, ()))
        if task in past.owners:
            known.insert(bisect_left(known, (True,)), (True, 0, past.owners[task]))
        for _, _, member in known:
            if placement.copies(task) < copies and placement.may_take(member, task):
                placement.add_standby(member, task)
            yield
        short.append(task)
    for task in short:
        yield
        while placement.copies(task) < copies:
            placement.add_standby(placement.lightest(task), task)
            yield


def _level_standbys(placement: _Placement) -> Steps[bool]:
    """Move standbys from the heaviest members to those with at least two tasks fewer. Return whether any has moved.

    A member first gives up what it got last, which is what it has no state for."""
    givers: list[tuple[int, int]] = []
    untried = []
    for member, standby in enumerate(placement.standby):
        untried.append(list(standby))
        heapq.heappush(givers, (-placement.load(member), member))
        yield
    has_moved = False
    while givers:
        giver = heapq.heappop(givers)[1]
        limit = placement.load(giver) - 2
        if untried[giver] and placement.load(placement.lightest()) <= limit:
            task = untried[giver].pop()
            taker = placement.lightest(task, instead_of=giver)
            if placement.load(taker) <= limit:
                placement.remove_standby(giver, task)
                placement.add_standby(taker, task)
                has_moved = True
            heapq.heappush(givers, (-placement.load(giver), giver))
        yield
    return has_moved
