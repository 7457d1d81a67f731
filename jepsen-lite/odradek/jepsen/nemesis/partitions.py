"""Network partitions: nftables rules drop packets between namespaces.

Each fault has its own table in each namespace, so partitions can overlap and heal independently. The rules survive
restarts of nodes, and need no running node.

A packet is dropped silently at both ends. Output is filtered before address translation (priority -300 precedes
conntrack and dstnat), and input after the reverse translation (priority 100). So a connection that goes through the
proxy is cut like any other.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from random import Random
from typing import Final, NamedTuple

from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.db.odradek import ports_on
from odradek.jepsen.nemesis.diversions import Enter, removal
from odradek.jepsen.nemesis.targets import Target, told

#: A blocked direction, as (source, destination). A node is named by its id, the clients by 0.
Cut = tuple[int, int]
CLIENTS: Final = 0
#: Listeners that only nodes dial.
BROKER_LISTENERS: Final = ("INTERNAL", "CONTROLLER")
_BOTH_ENDS: Final = ("sport", "dport")


class Place(NamedTuple):
    """A host's namespace and address."""

    namespace: str
    address: str


# -- who is cut from whom (pure)


def both_ways(cuts: Iterable[Cut]) -> set[Cut]:
    return {way for one, other in cuts for way in ((one, other), (other, one))}


def apart(side: Collection[int], others: Collection[int]) -> set[Cut]:
    """Return the cuts that separate `side` from `others` in both directions."""
    return both_ways((one, other) for one in side for other in others if other not in side)


def ring(order: Sequence[int]) -> set[Cut]:
    """Return the cuts of a majorities ring: each node hears a different majority, itself included.

    Of five nodes, each keeps its two neighbours. If a majority is an even number, a node hears one node that does not
    hear it. TCP needs both directions, so three nodes lose each other altogether.
    """
    size = len(order)
    majority = size // 2 + 1
    cuts = set()
    for place, node in enumerate(order):
        reach = [order[(place + step - (majority - 1) // 2) % size] for step in range(majority)]
        cuts |= {(other, node) for other in order if other not in reach and other != node}
    return cuts


# -- the rules (pure)


def table_name(number: int) -> str:
    return f"fault{number}"


def scripts(
    table: str,
    cuts: Iterable[Cut],
    places: Mapping[int, Place],
    ports: Collection[int] = (),
    ends: Sequence[str] = _BOTH_ENDS,
) -> dict[str, str]:
    """Return the `nft -f -` script for each namespace. With `ports`, only TCP with one at its `ends` is dropped."""
    listed = ", ".join(map(str, sorted(ports)))
    matches = [f"tcp {end} {{ {listed} }} " for end in ends] if ports else [""]
    leaving: dict[int, list[str]] = {}
    coming: dict[int, list[str]] = {}
    for source, target in sorted(cuts):
        leaving.setdefault(source, []).append(places[target].address)
        coming.setdefault(target, []).append(places[source].address)
    found = {}
    for host in sorted({*leaving, *coming}):
        chains = [
            *_chain("leaving", "output priority -300", "daddr", leaving.get(host, []), matches),
            *_chain("coming", "input priority 200", "saddr", coming.get(host, []), matches),
        ]
        found[places[host].namespace] = f"table ip {table} {{\n" + "\n".join(chains) + "\n}\n"
    return found


def _chain(
    name: str, hook: str, side: str, addresses: Sequence[str], matches: Sequence[str]
) -> Iterable[str]:
    if not addresses:
        return []
    whom = f"ip {side} {{ {', '.join(addresses)} }}"
    rules = [f"    {whom} {match}drop" for match in matches]
    return [f"  chain {name} {{", f"    type filter hook {hook}; policy accept;", *rules, "  }"]


# -- the faults


class Partition:
    """One network partition of the given kind. The fault's `number` makes the names of its tables unique."""

    def __init__(
        self, kind: str, number: int, cluster: ServerCluster, random: Random, target: Target, enter: Enter
    ) -> None:
        self._kind = kind
        self._table = table_name(number)
        self._cluster = cluster
        self._random = random
        self._target = target
        self._enter = enter
        self._touched: list[str] = []

    @property
    def name(self) -> str:
        return self._kind

    def start(self) -> Mapping[str, object]:
        struck = self._target.found(self._cluster, self._random)
        cuts = cuts_of(self._kind, struck, sorted(self._cluster.nodes), self._random)
        ports = self._ports_of(BROKER_LISTENERS) if self._kind == "partition-brokers" else []
        self._drop(cuts, ports)
        down = cut_off(cuts, sorted(self._cluster.nodes))
        did = told(self._cluster, down)
        return {**did, "nodes": sorted(struck), "cuts": [list(cut) for cut in sorted(cuts)]}

    def _drop(
        self, cuts: Iterable[Cut], ports: Collection[int] = (), ends: Sequence[str] = _BOTH_ENDS
    ) -> None:
        """Install the rules of `scripts` in all namespaces, or in none."""
        rules = scripts(self._table, cuts, self._places(), ports, ends)
        self._touched = list(rules)
        try:
            for namespace, script in rules.items():
                self._enter(namespace, ["nft", "-f", "-"], stdin=script)
        except Exception:
            self.stop()
            raise

    def stop(self) -> Mapping[str, object]:
        touched, self._touched = self._touched, []
        failed: list[Exception] = []
        for namespace in touched:
            try:
                self._enter(namespace, ["nft", "-f", "-"], stdin=removal(self._table))
            except Exception as error:  # heal the others; the next stop retries this one
                failed.append(error)
                self._touched.append(namespace)
        if failed:
            raise ExceptionGroup(f"healing {self._kind} ({self._table})", failed)
        return {"nodes": sorted(self._cluster.nodes), "namespaces": touched}

    def _places(self) -> dict[int, Place]:
        nodes = {node.id: Place(node.namespace, node.address) for node in self._cluster.nodes.values()}
        clients = self._cluster.clients
        return {**nodes, CLIENTS: Place(clients.namespace, clients.address)}

    def _ports_of(self, listeners: Collection[str]) -> list[int]:
        """Return the ports of these listeners in all processes of a broker."""
        roles = self._cluster.roles
        return [
            port
            for name, first_port in self._cluster.ports.items()
            if name in listeners
            for port in ports_on(roles, roles.brokers[0], name, first_port).values()
        ]


def cuts_of(kind: str, struck: Sequence[int], nodes: Sequence[int], random: Random) -> set[Cut]:
    """Return the cuts of a kind of partition. Raises KeyError for any other kind."""
    if (
        kind == "partition-one"
    ):  # isolates a node from the other nodes, and half the time also from the clients
        return apart(struck, [*nodes, CLIENTS] if random.random() < 0.5 else nodes)
    if kind in ("partition-halves", "partition-brokers"):
        return apart(struck, nodes)
    if kind == "partition-ring":
        return ring(struck)
    if kind == "partition-one-way":
        cuts = {(one, other) for one in struck for other in nodes if other not in struck}
        return cuts if random.random() < 0.5 else {(other, one) for one, other in cuts}
    if kind == "partition-clients":
        return apart(struck, [CLIENTS])
    raise KeyError(kind)


def cut_off(cuts: Collection[Cut], nodes: Sequence[int]) -> set[int]:
    """Return the nodes that cannot serve: they are outside a fully connected majority, or clients cannot reach them."""

    def joined(one: int, other: int) -> bool:
        return (one, other) not in cuts and (other, one) not in cuts

    best: set[int] = set()
    for first in nodes:
        group = {first}
        for other in nodes:
            if all(joined(other, member) for member in group):
                group.add(other)
        if all(joined(first, other) for other in group) and len(group) > len(best):
            best = group
    served = {node for node in best if joined(node, CLIENTS)}
    return set(nodes) - (served if 2 * len(best) > len(nodes) else set())
