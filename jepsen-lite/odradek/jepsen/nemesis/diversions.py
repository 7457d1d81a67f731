"""Routes links through the proxy and back, with DNAT rules in the namespace of the dialling host.

A link (dialler, node, listener) belongs to one fault at a time, and other faults skip it. A *standing* behaviour lasts
for the whole run: a fault may overlay it, and restores it afterwards. Each fault has its own nftables tables.

With DNAT the dialler still sees the address that it asked for, so the drop rules of a partition still apply. Open
connections are killed when a diversion begins and when it ends, so that both take effect at once.
"""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.db.odradek import has_listener, ports_on
from odradek.jepsen.db.process_ids import node_of, port_of
from odradek.jepsen.proxy.behaviour import Behaviour
from odradek.jepsen.proxy.controller import Proxy

#: The id that stands for the clients among node ids.
CLIENTS: Final = 0
_STANDING: Final = "standing"


class Link(NamedTuple):
    """The connections from one node (or CLIENTS) to one listener of a process, whose id is `node`."""

    dialler: int
    node: int
    listener: str

    def __str__(self) -> str:
        return f"{self.dialler or 'clients'}->{self.node}/{self.listener}"


class Divert(NamedTuple):
    """A DNAT rule that sends connections for `address`:`port` to `proxy`:`proxy_port`."""

    address: str
    port: int
    proxy: str
    proxy_port: int


Enter = Callable[..., object]
"""The type of `db.network.run_in`, which runs a command in a network namespace."""


# -- rules and commands (pure)


def table_name(fault: int | str) -> str:
    return f"link_{fault}"


def divert_script(table: str, diverts: Iterable[Divert]) -> str:
    """Return the `nft -f -` script that installs the rules in the dialler's namespace."""
    rules = [
        f"    ip daddr {one.address} tcp dport {one.port} dnat to {one.proxy}:{one.proxy_port}\n"
        for one in diverts
    ]
    head = "    type nat hook output priority -100; policy accept;\n"
    return f"table ip {table} {{\n  chain divert {{\n{head}{''.join(rules)}  }}\n}}\n"


def removal(table: str) -> str:
    """Return the nft script that deletes a table. It succeeds if the table does not exist."""
    return f"table ip {table} {{ }}\ndelete table ip {table}\n"


def kill_command(targets: Iterable[tuple[str, int]]) -> list[str]:
    """Return the `ss` command that kills the TCP connections from its namespace to the targets."""
    chosen: list[str] = []
    for address, port in targets:
        chosen += [*(["or"] if chosen else []), "(", "dst", address, "and", "dport", "=", f":{port}", ")"]
    return ["ss", "-K", "-t", "-n", *chosen]


def links_to(
    cluster: ServerCluster, nodes: Iterable[int], listeners: Sequence[str] = (), dialler: int | None = None
) -> list[Link]:
    """Return the links to these nodes in a fixed order, optionally only those of some listeners or one dialler."""
    found = []
    for node in sorted(nodes):
        for listener in ("CLIENT", "GRPC", "AMQP", "AWS", "INTERNAL", "CONTROLLER"):
            if listener not in cluster.ports or (listeners and listener not in listeners):
                continue
            if not has_listener(cluster.roles, node, listener):
                continue
            by_clients = listener in ("CLIENT", "GRPC", "AMQP", "AWS")
            peers = cluster.roles.brokers if listener == "INTERNAL" else sorted(cluster.nodes)
            diallers = [CLIENTS] if by_clients else [other for other in peers if other != node]
            for process in ports_on(cluster.roles, node, listener, cluster.ports[listener]):
                found += [Link(one, process, listener) for one in diallers if dialler in (None, one)]
    return found


# -- putting the proxy in, and taking it out


class Diversions:
    """The links of a run that go through the proxy. All link faults share one instance."""

    def __init__(self, cluster: ServerCluster, proxy: Proxy, enter: Enter) -> None:
        self._cluster = cluster
        self._proxy = proxy
        self._enter = enter
        self._lock = threading.RLock()
        self._taken: dict[Link, int] = {}
        self._standing: dict[Link, Behaviour] = {}
        self._open: set[Link] = set()
        #: The counters of each standing link at the moment when a fault overlaid it.
        self._before: dict[Link, Mapping[str, int]] = {}

    def free(self, links: Iterable[Link]) -> list[Link]:
        """Return the links that no fault holds."""
        return [link for link in links if link not in self._taken]

    def divert(self, fault: int, wanted: Mapping[Link, Behaviour]) -> list[Link]:
        """Apply behaviours to the links that no other fault holds, and return those links.

        On an error, undo what can be undone and raise OSError, CalledProcessError or the ExceptionGroup of `heal`.
        """
        with self._lock:
            got = {link: behaviour for link, behaviour in wanted.items() if link not in self._taken}
            for link in got:
                self._taken[link] = fault
            try:
                over = [link for link in got if link in self._standing]
                for link in over:
                    self._before[link] = self._proxy.counts(str(link))
                    self._proxy.change(str(link), got[link].over(self._standing[link]))
                self._put_in(table_name(fault), {link: got[link] for link in got if link not in over})
            except Exception:
                self.heal(fault)
                raise
            return list(got)

    def heal(self, fault: int, *, deliver: bool = True) -> Mapping[str, int]:
        """Undo a fault's `divert`, and return the summed counters of its links.

        Held requests are delivered now, or dropped unless `deliver`. Raises ExceptionGroup after trying every link.
        """
        with self._lock:
            links = [link for link, owner in self._taken.items() if owner == fault]
            over = [link for link in links if link in self._standing]
            counts: Counter[str] = Counter()
            failed: list[Exception] = []
            failed += self._take_out(table_name(fault), [link for link in links if link not in over])
            for link in links:
                try:
                    counts.update(
                        self._restore(link, deliver) if link in over else self._close(link, deliver)
                    )
                except OSError as error:
                    failed.append(error)
                del self._taken[link]
            if failed:
                raise ExceptionGroup(f"healing links of fault {fault}", failed)
            return {name: count for name, count in sorted(counts.items()) if count and name != "open"}

    def stand(self, wanted: Mapping[Link, Behaviour]) -> None:
        """Apply standing behaviours until `stand_no_more`. Call it once, before any fault. Raises as `divert` does."""
        with self._lock:
            assert not self._standing and not self._taken, "what stands comes before faults, and once"
            self._standing = dict(wanted)
            try:
                self._put_in(table_name(_STANDING), wanted)
            except Exception:
                self.stand_no_more()
                raise

    def standing_counts(self) -> Mapping[str, int]:
        """Return the summed counters of all standing links."""
        counts: Counter[str] = Counter()
        for link in self._standing:
            counts.update(self._proxy.counts(str(link)))
        return dict(counts)

    def stand_no_more(self) -> Mapping[str, int]:
        """End the standing behaviours after the last fault, and return their counters. Raises as `heal` does."""
        with self._lock:
            links, self._standing = list(self._standing), {}
            failed = self._take_out(table_name(_STANDING), links)
            counts: Counter[str] = Counter()
            for link in links:
                try:
                    counts.update(self._close(link, deliver=True))
                except OSError as error:
                    failed.append(error)
            if failed:
                raise ExceptionGroup("healing standing links", failed)
            return dict(counts)

    def _put_in(self, table: str, wanted: Mapping[Link, Behaviour]) -> None:
        diverts: dict[str, list[Divert]] = {}
        for link, behaviour in wanted.items():
            address, port = self._target(link)
            proxy_port = self._proxy.open(str(link), (address, port), behaviour)
            self._open.add(link)
            divert = Divert(address, port, self._proxy.address, proxy_port)
            diverts.setdefault(self._namespace(link), []).append(divert)
        for namespace, rules in diverts.items():
            self._enter(namespace, ["nft", "-f", "-"], stdin=divert_script(table, rules))
            self._enter(namespace, kill_command((rule.address, rule.port) for rule in rules))

    def _take_out(self, table: str, links: Sequence[Link]) -> list[Exception]:
        """Remove the DNAT rules and kill the diverted connections. Return the errors."""
        failed: list[Exception] = []
        targets: dict[str, list[tuple[str, int]]] = {}
        for link in links:
            targets.setdefault(self._namespace(link), []).append(self._target(link))
        for namespace, found in targets.items():
            try:
                self._enter(namespace, ["nft", "-f", "-"], stdin=removal(table))
                self._enter(namespace, kill_command(found))
            except Exception as error:  # still heal the others
                failed.append(error)
        return failed

    def _restore(self, link: Link, deliver: bool) -> Counter[str]:
        """Restore a link's standing behaviour, and return what its counters gained during the fault."""
        before = self._before.pop(link, {})
        self._proxy.change(str(link), self._standing[link])
        counts = Counter(self._proxy.reset(str(link), deliver=deliver))
        counts.subtract(before)
        return counts

    def _close(self, link: Link, deliver: bool) -> Mapping[str, int]:
        if link not in self._open:
            return {}
        self._open.discard(link)
        return self._proxy.close(str(link), deliver=deliver)

    def _target(self, link: Link) -> tuple[str, int]:
        address = self._cluster.nodes[node_of(link.node)].address
        return address, port_of(link.node, self._cluster.ports[link.listener])

    def _namespace(self, link: Link) -> str:
        host = self._cluster.clients if link.dialler == CLIENTS else self._cluster.nodes[link.dialler]
        return host.namespace
