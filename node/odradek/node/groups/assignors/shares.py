"""Decides for the assignor `uniform` how many partitions of each pool each member gets. Members are positions here."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from odradek.common.slices import Steps, in_order
from odradek.node.groups.assignors.spec import by_step


class Vacancies(NamedTuple):
    """Who gets the free partitions of a pool.

    Each member gets as many as `room` says. Any `spare` members of `optional` get one more: the balance is the same."""

    room: dict[int, int]
    optional: set[int]
    spare: int


class _PoolShares(NamedTuple):
    """The subscribers of a pool, its number of partitions, and how many each member had and gets, unless none."""

    members: list[int]
    size: int
    previous: Mapping[int, int]
    shares: dict[int, int]


class Shares:
    """The number of partitions that each member gets of each pool. A member's *load* is the sum of its shares."""

    def __init__(self, members: int) -> None:
        self._pools: list[_PoolShares] = []
        self._loads = [0] * members
        self._pools_of: dict[int, list[int]] = {}

    def add_pool(self, members: list[int], previous: Mapping[int, int], size: int) -> Steps[None]:
        """Add a pool of `size` partitions. Pools are numbered from 0 in the order of these calls."""
        for some in by_step(members):
            for member in some:
                self._pools_of.setdefault(member, []).append(len(self._pools))
                self._loads[member] += previous.get(member, 0)
            yield
        self._pools.append(_PoolShares(members, size, previous, dict(previous)))

    def of(self, pool: int, member: int) -> int:
        return self._pools[pool].shares.get(member, 0)

    def balance(self) -> Steps[None]:
        """Share out all partitions, so that none could move to a subscriber whose load is smaller by two.

        Partitions without an owner are placed as evenly as possible before any other one moves."""
        everything = range(len(self._pools))
        for number in (yield from in_order(everything, lambda number: len(self._pools[number].members))):
            pool = self._pools[number]
            if pool.size > sum(pool.previous.values()):
                yield from self._fill(pool, pool.previous, set())
            yield
        yield from self._settle(everything, keeps_previous=True)
        yield from self._settle(everything, keeps_previous=False)

    def vacancies(self, number: int) -> Steps[Vacancies]:
        """Return who gets the free partitions of a pool. A member of several pools is never optional, because its load
        counts in the others too."""
        pool, room, optional, spare = self._pools[number], {}, set(), 0
        lowest = yield from self._lowest_load(pool)
        for some in by_step(pool.members):
            for member in some:
                gain = pool.shares.get(member, 0) - pool.previous.get(member, 0)
                above = self._loads[member] - lowest
                if len(self._pools_of[member]) == 1 and above <= min(gain, 1):
                    optional.add(member)
                    room[member] = gain - above
                    spare += above
                elif gain > 0:
                    room[member] = gain
            yield
        return Vacancies(room, optional, spare)

    def _settle(self, numbers: Iterable[int], keeps_previous: bool) -> Steps[None]:
        """Level uneven pools until there is none. This ends, because each one lowers the sum of the squared loads."""
        while numbers:
            changed: set[int] = set()
            for number in numbers:
                pool = self._pools[number]
                fixed = pool.previous if keeps_previous else {}
                if (yield from self._is_uneven(pool, fixed)):
                    yield from self._fill(pool, fixed, changed)
            touched: set[int] = set()
            for member in changed:
                touched.update(self._pools_of[member])
                yield
            numbers = yield from in_order(touched)

    def _lowest_load(self, pool: _PoolShares) -> Steps[int]:
        lowest = self._loads[pool.members[0]]
        for some in by_step(pool.members):
            lowest = min(lowest, *map(self._loads.__getitem__, some))
            yield
        return lowest

    def _is_uneven(self, pool: _PoolShares, fixed: Mapping[int, int]) -> Steps[bool]:
        limit = (yield from self._lowest_load(pool)) + 1
        for some in by_step(pool.shares.items()):
            if any(self._loads[member] > limit and share > fixed.get(member, 0) for member, share in some):
                return True
            yield
        return False

    def _fill(self, pool: _PoolShares, fixed: Mapping[int, int], changed: set[int]) -> Steps[None]:
        """Share out a pool anew, except what is `fixed`, as water fills a basin. Note whose load has `changed`."""
        loads, shares = self._loads, pool.shares
        floors: list[int] = []
        for some in by_step(pool.members):
            floors += [loads[member] - shares.get(member, 0) + fixed.get(member, 0) for member in some]
            yield
        level, extra = yield from _water_level(floors, pool.size - sum(fixed.values()))
        wanted: dict[int, int] = {}
        claims: list[tuple[bool, int, int]] = []
        for pairs in by_step(zip(pool.members, floors, strict=True)):
            for member, floor in pairs:
                if floor <= level:
                    share = wanted[member] = fixed.get(member, 0) + level - floor
                    # One more goes first where it saves a move, then to who has the fewest other pools to draw on.
                    claims.append(
                        (share >= pool.previous.get(member, 0), len(self._pools_of[member]), member)
                    )
                elif member in shares:
                    wanted[member] = fixed.get(member, 0)
            yield
        for first in by_step((yield from in_order(claims))[:extra]):
            for _, _, member in first:
                wanted[member] += 1
            yield
        for pairs in by_step(wanted.items()):
            for member, share in pairs:
                if gain := share - shares.pop(member, 0):
                    loads[member] += gain
                    changed.add(member)
                if share:
                    shares[member] = share
            yield


def _water_level(floors: list[int], amount: int) -> Steps[tuple[int, int]]:
    """Return the highest level to which `amount` can raise all lower floors, and how much is then left."""
    covered = 0
    for some in by_step((yield from in_order(floors))):
        for floor in some:
            if floor * covered > amount:
                return divmod(amount, covered)
            covered += 1
            amount += floor
        yield
    return divmod(amount, covered)
