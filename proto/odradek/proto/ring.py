"""The ring of brokers, which says who follows whom. The controller and `odradek cluster rebalance` both use it. Pure.

Each pair of a leader and a follower has its own fetches, so the fewer followers a broker has, the more writes share a
fetch. Racks and hosts take turns in the ring, and a leader's followers are the brokers after it.

If racks or hosts differ too much in size, some neighbours may not share a partition, and such a ring is uneven. Then
each broker gets the share of the partitions that is most even within the rules. The shares are laid end to end, by rack
and host, and wound around a circle once for each replica. The brokers above one point of the circle form a replica set,
and any of them may lead. A host's share is at most one turn, so it is never twice in a set.

The ring follows from the brokers' ids, racks and hosts, so nothing is stored. Fixed groups of three would have as few
followers, but one more broker would change most groups. The cost is that a failed broker's load goes to two others
instead of all. Fewer pairs of failed brokers share a partition, but a pair that does shares many. Balance wins over the
ring, because the fullest broker limits a cluster. An upgrade moves no replica, because that could copy most of the
data.

Source: McNaughton's wrap-around rule (Scheduling with deadlines and loss functions, 1959).
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from fractions import Fraction
from functools import lru_cache
from itertools import accumulate, pairwise
from typing import NamedTuple

Replicas = tuple[int, ...]
"""The brokers of a partition, the preferred leader first."""

_Rack = list[list[int]]
"""The brokers of each host in a rack."""


class RingMember(NamedTuple):
    """A broker in the ring. Brokers without a rack share the rack "". `host` is equal for the processes of one host."""

    broker_id: int
    rack: str
    host: int


class Ring(NamedTuple):
    """The brokers in their order, and the replica lists for one replication factor."""

    order: tuple[int, ...]
    shares: Mapping[Replicas, Fraction]
    """The part of all partitions that each list has in an even cluster. The followers may be in any order."""
    is_regular: bool
    """Whether each broker leads one list, of the brokers after it. The lists are then in the ring's order."""


@lru_cache(maxsize=16)
def ring_of(members: frozenset[RingMember], factor: int) -> Ring:
    """Return the ring for partitions with `factor` replicas. There must be that many hosts."""
    racks = _racks(members)
    assert 0 < factor <= sum(map(len, racks)), (factor, racks)
    order = _in_turns([_in_turns(hosts) for hosts in racks])
    twice = order + order
    lists = [tuple(twice[start : start + factor]) for start in range(len(order))]
    limits = _rack_limits(racks, factor)
    if all(_is_spread(replicas, racks, limits) for replicas in lists):
        return Ring(tuple(order), dict.fromkeys(lists, Fraction(1, len(order))), is_regular=True)
    shares = _broker_shares(racks, limits, factor)
    return Ring(tuple(order), _wound(shares, factor), is_regular=False)


def _racks(members: Iterable[RingMember]) -> list[_Rack]:
    """Group the brokers by rack and host, in the order of their ids."""
    hosts: dict[int, list[RingMember]] = defaultdict(list)
    for member in sorted(members):
        hosts[member.host].append(member)
    racks: dict[str, _Rack] = defaultdict(list)
    for processes in hosts.values():
        racks[processes[0].rack].append([one.broker_id for one in processes])
    return list(racks.values())


def _in_turns(groups: Sequence[Sequence[int]]) -> list[int]:
    """Merge the groups so that the brokers of each are far apart."""
    largest_first = sorted(groups, key=len, reverse=True)
    brokers = [broker for group in largest_first for broker in group]
    turns = len(largest_first[0])
    return [broker for turn in range(turns) for broker in brokers[turn::turns]]


def _rack_limits(racks: Sequence[_Rack], factor: int) -> list[tuple[int, int]]:
    """Return the fewest and the most replicas of a partition in each rack, if they are spread as evenly as can be."""
    most = 1
    while sum(min(len(hosts), most) for hosts in racks) < factor:
        most += 1
    return [(min(len(hosts), most - 1), min(len(hosts), most)) for hosts in racks]


def _is_spread(replicas: Replicas, racks: Sequence[_Rack], limits: Sequence[tuple[int, int]]) -> bool:
    chosen = set(replicas)
    used_hosts = [sum(not chosen.isdisjoint(host) for host in hosts) for hosts in racks]
    is_within_limits = all(fewest <= used <= most for used, (fewest, most) in zip(used_hosts, limits))
    return is_within_limits and sum(used_hosts) == len(replicas)


def _broker_shares(
    racks: Sequence[_Rack], limits: Sequence[tuple[int, int]], factor: int
) -> dict[int, Fraction]:
    """Return the part of all partitions that each broker holds, by rack and host."""
    of_racks = [[broker for host in hosts for broker in host] for hosts in racks]
    shares = {broker: Fraction(0) for brokers in of_racks for broker in brokers}
    caps = [(host, 1) for hosts in racks for host in hosts]
    caps += [(brokers, most) for brokers, (_, most) in zip(of_racks, limits)]
    for brokers, (fewest, _) in zip(of_racks, limits):
        _fill(shares, brokers, fewest, caps)
    _fill(shares, list(shares), factor, caps)
    return shares


def _fill(
    shares: dict[int, Fraction], brokers: Collection[int], total: int, caps: Sequence[tuple[list[int], int]]
) -> None:
    """Raise the lowest shares of `brokers` until they add up to `total`. No group in `caps` exceeds its sum."""
    while missing := total - sum(shares[broker] for broker in brokers):
        rooms = [(group, cap - sum(shares[broker] for broker in group)) for group, cap in caps]
        full = {broker for group, room in rooms if not room for broker in group}
        lowest, *higher = sorted({shares[broker] for broker in brokers if broker not in full})
        rising = {broker for broker in brokers if broker not in full and shares[broker] == lowest}
        steps = [Fraction(missing, len(rising))]
        steps += [share - lowest for share in higher]
        steps += [
            Fraction(room, count) for group, room in rooms if (count := len(rising.intersection(group)))
        ]
        shares.update(dict.fromkeys(rising, lowest + min(steps)))


def _wound(shares: Mapping[int, Fraction], factor: int) -> dict[Replicas, Fraction]:
    """Wind the brokers' shares around the circle, and return the replica lists with their shares."""
    brokers = list(shares)
    ends = list(accumulate(shares.values()))
    cuts = sorted({end % 1 for end in ends})
    lists: dict[Replicas, Fraction] = defaultdict(Fraction)
    for begin, end in pairwise([*cuts, Fraction(1)]):
        above = [brokers[bisect_right(ends, begin + turn)] for turn in range(factor)]
        for at, leader in enumerate(above):
            # A broker with a smaller share leads more of its partitions, so that all lead equally many.
            lists[*above[at:], *above[:at]] += (end - begin) / (len(brokers) * shares[leader])
    assert sum(lists.values()) == 1, lists
    return lists
