"""Evens out how often each broker is chosen, at the lowest cost. The planner uses it for replicas and for leaders.

This is a minimum-cost flow, solved by successive shortest paths in a graph of the brokers. An edge from a to b is the
cheapest partition that may give up a for b. A path relieves its first broker and loads its last, so it also finds room
that takes several moves to reach. The result has the least sum of squared loads, and of all such the least cost.

Invariant: the choices are the cheapest ones for their loads, so the graph has no negative cycle. Of equally cheap paths
the shortest is taken, which keeps two exchanges of one partition compatible (as in matroid intersection)."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Iterator, Mapping, Sequence
from heapq import heappop, heappush
from itertools import pairwise
from typing import NamedTuple


class Location(NamedTuple):
    """Where a broker runs. A partition has at most one replica on a host, and spreads them evenly over the racks."""

    rack: str
    host: int


class Choice(NamedTuple):
    """The brokers that one partition has `chosen`. Those in `costs` may be exchanged for each other."""

    chosen: list[int]
    costs: Mapping[int, int]


def balance(choices: Sequence[Choice], load: Counter[int], locations: Mapping[int, Location]) -> None:
    """Change `choices` and `load` until the load is even. Each choice must start as the cheapest one that its racks
    allow. `load` counts all choices, also those that are not given because they cannot change."""
    loads = [load[broker] for broker in locations]
    if not choices or max(loads) - min(loads) <= 1:
        return
    graph = _ExchangeGraph(choices, locations)
    while path := _best_path(graph, load):
        graph.exchange(path)
        load[path[0]] -= 1
        load[path[-1]] += 1


def _best_path(graph: _ExchangeGraph, load: Counter[int]) -> list[int]:
    """Return brokers along which exchanges make the load more even, or as even and cheaper. Empty if there are none."""
    for level in sorted({load[broker] for broker in graph.weights}, reverse=True)[:-1]:
        distance, previous = graph.shortest_paths(
            [broker for broker in graph.weights if load[broker] == level]
        )
        gains = [(load[one] + 1 - level, distance[one], one) for one in previous]
        if gains and (best := min(gains))[:2] < (0, 0):
            path = [best[2]]
            while path[-1] in previous:
                path.append(previous[path[-1]])
            return path[::-1]
    return []


class _ExchangeGraph:
    """Keeps, for each pair of brokers, the cheapest exchange of the first for the second."""

    def __init__(self, choices: Sequence[Choice], locations: Mapping[int, Location]) -> None:
        self._choices = choices
        self._locations = locations
        self._versions = [0] * len(choices)
        self._heaps: dict[tuple[int, int], list[tuple[int, int, int]]] = defaultdict(list)
        """Weight, index and version of the choices that allow an exchange. Outdated versions are dropped at the top."""
        self.weights: dict[int, dict[int, int]] = {broker: {} for broker in locations}
        for index in range(len(choices)):
            self._offer(index)
        for pair in self._heaps:
            self._refresh(*pair)

    def shortest_paths(self, sources: Sequence[int]) -> tuple[dict[int, int], dict[int, int]]:
        """Return each broker's distance from the nearest of `sources`, and its predecessor (Bellman-Ford)."""
        distance = dict.fromkeys(sources, 0)
        previous = {}
        waiting = deque(sources)
        while waiting:
            old = waiting.popleft()
            so_far = distance[old]
            for new, weight in self.weights[old].items():
                through = so_far + weight
                if new not in distance or through < distance[new]:
                    distance[new], previous[new] = through, old
                    if new not in waiting:
                        waiting.append(new)
        return distance, previous

    def exchange(self, path: Sequence[int]) -> None:
        steps = [(self._heaps[old, new][0][1], old, new) for old, new in pairwise(path)]
        changed = {index for index, _, _ in steps}
        pairs = {pair for index in changed for pair in self._exchanges(index)}
        for index, old, new in steps:
            chosen = self._choices[index].chosen
            chosen[chosen.index(old)] = new
        for index in changed:
            self._versions[index] += 1
            pairs.update(self._offer(index))
        for pair in pairs:
            self._refresh(*pair)

    def _offer(self, index: int) -> list[tuple[int, int]]:
        costs, pairs = self._choices[index].costs, list(self._exchanges(index))
        version = self._versions[index]
        scale = len(self._locations)
        for pair in pairs:
            old, new = pair
            # The 1 counts the edges of a path, and never outweighs a difference in cost.
            weight = (costs[new] - costs[old]) * scale + 1
            heappush(self._heaps[pair], (weight, index, version))
        return pairs

    def _refresh(self, old: int, new: int) -> None:
        heap = self._heaps[old, new]
        while heap and heap[0][2] != self._versions[heap[0][1]]:
            heappop(heap)
        if heap:
            self.weights[old][new] = heap[0][0]
        else:
            self.weights[old].pop(new, None)

    def _exchanges(self, index: int) -> Iterator[tuple[int, int]]:
        """Yield the pairs of a chosen broker and one that can take its place without a worse spread."""
        chosen, costs = self._choices[index]
        racks = Counter(self._locations[one].rack for one in chosen)
        hosts = {self._locations[one].host for one in chosen}
        free = [(one, *self._locations[one]) for one in costs if one not in chosen]
        for old in chosen:
            old_rack, old_host = self._locations[old]
            for new, rack, host in free if old in costs else ():
                is_as_spread = rack == old_rack or racks[rack] < racks[old_rack]
                if is_as_spread and (host == old_host or host not in hosts):
                    yield old, new
