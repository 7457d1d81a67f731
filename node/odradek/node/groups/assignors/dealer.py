"""Decides for the assignor `uniform` which member gets which free partition of a pool. Members are positions here."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Sequence

from odradek.common.slices import Steps, in_order
from odradek.node.groups.assignors.shares import Vacancies
from odradek.node.groups.assignors.spec import MemberSpec, Partition, Racks, by_step

Holdings = dict[int, dict[bytes, list[int]]]
"""Partition indexes by member and topic id."""
_Claim = tuple[int, int, int]
"""How many partitions of a topic a member has, its room as a negative number, and the member. The least one wins."""


class _Takers:
    """Members that wait for partitions, in two heaps of claims: those that have some of `topic`, and the others.

    A claim only gets weaker while one topic is dealt. So it is enough to correct the one at the top."""

    def __init__(self) -> None:
        self.topic = b""
        self.having: list[_Claim] = []
        self.others: list[_Claim] = []


class Dealer:
    """Adds the free partitions of a pool to `held`.

    Each goes to a member in the rack of a replica if one has room, and there to one with the fewest of its topic."""

    def __init__(self, held: Holdings, vacancies: Vacancies) -> None:
        self._held = held
        self._room, self._optional, self._spare = vacancies

    def deal(self, free: dict[bytes, list[int]], members: Sequence[MemberSpec], racks: Racks) -> Steps[None]:
        anywhere = _Takers()
        by_rack: dict[str, _Takers] = {}
        for some in by_step(self._room.items()):
            for member, room in some:
                heapq.heappush(anywhere.others, (0, -room, member))
                if (rack := members[member].rack) is not None:
                    heapq.heappush(by_rack.setdefault(rack, _Takers()).others, (0, -room, member))
            yield
        if by_rack:
            free = yield from self._place(free, lambda it: [by_rack[r] for r in racks(it) if r in by_rack])
        left = yield from self._place(free, lambda _: [anywhere])
        assert not left, left

    def _place(
        self, free: dict[bytes, list[int]], takers_of: Callable[[Partition], list[_Takers]]
    ) -> Steps[dict[bytes, list[int]]]:
        """Give each partition to the best of its takers, and return the partitions that none has room for."""
        left: dict[bytes, list[int]] = {}
        for topic in (yield from in_order(free)):
            for index in free[topic]:
                best = None
                for takers in takers_of((topic, index)):
                    claim = yield from self._best(takers, topic)
                    if claim is not None and (best is None or claim < best):
                        best = claim
                if best is None:
                    left.setdefault(topic, []).append(index)
                else:
                    self._give(best[-1], topic, index)
                yield
        return left

    def _best(self, takers: _Takers, topic: bytes) -> Steps[_Claim | None]:
        if takers.topic != topic:
            takers.topic = topic
            for some in by_step(takers.having):
                for _, room, member in some:
                    heapq.heappush(takers.others, (0, room, member))
                yield
            takers.having = []
        while heap := takers.others or takers.having:
            member = heap[0][-1]
            room = self._room[member]
            if room or (self._spare and member in self._optional):
                own = self._held.get(member)
                claim = (len(own.get(topic, ())) if own else 0, -room, member)
                if claim == heap[0]:
                    return claim
                heapq.heappop(heap)
                heapq.heappush(takers.having if claim[0] else takers.others, claim)
            else:
                heapq.heappop(heap)
            yield
        return None

    def _give(self, member: int, topic: bytes, index: int) -> None:
        self._held.setdefault(member, {}).setdefault(topic, []).append(index)
        if self._room[member]:
            self._room[member] -= 1
        else:
            self._optional.remove(member)
            self._spare -= 1
