"""Composite faults: a minority is paused or cut off while a node of the majority dies.

If a part fails to start, the earlier parts are healed. Every started part is stopped, even if healing another fails.
Source: the pause-kill and partition-kill faults of Jepsen's NATS suite. A record acknowledged without the minority must
survive the death of a node of the majority, even if that node then forms a quorum with the minority.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence

from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.nemesis.targets import told
from odradek.jepsen.ports import Nemesis


class Composite:
    """A fault made of `parts`, which start `apart_s` seconds apart and heal in the same or the reverse order."""

    def __init__(
        self,
        name: str,
        cluster: ServerCluster,
        parts: Sequence[Nemesis],
        apart_s: float,
        first_heals_first: bool,
        wait: Callable[[float], object] = time.sleep,
    ) -> None:
        self._name = name
        self._cluster = cluster
        self._parts = parts
        self._apart_s = apart_s
        self._first_heals_first = first_heals_first
        self._wait = wait
        self._started: list[Nemesis] = []

    @property
    def name(self) -> str:
        return self._name

    def start(self) -> Mapping[str, object]:
        did: dict[str, object] = {}
        nodes: set[int] = set()
        try:
            for part in self._parts:
                if self._started:
                    self._wait(self._apart_s)
                self._started.append(part)  # first, so that a partial start is healed too
                did[part.name] = done = part.start()
                nodes |= struck(done)
        except Exception:
            self.stop()
            raise
        return told(self._cluster, nodes, parts=did, apart_s=self._apart_s)

    def stop(self) -> Mapping[str, object]:
        order = self._started if self._first_heals_first else self._started[::-1]
        self._started = []
        did: dict[str, object] = {}
        failed: list[Exception] = []
        for place, part in enumerate(order):
            if place:
                self._wait(self._apart_s)
            try:
                did[part.name] = part.stop()
            except Exception as error:  # heal the others; the next stop retries this one
                failed.append(error)
                self._started.append(part)
        if failed:
            if not self._first_heals_first:
                self._started.reverse()
            raise ExceptionGroup(f"healing {self._name}", failed)
        nodes: set[int] = set()
        for done in did.values():
            nodes |= struck(done)
        return {"nodes": sorted(nodes), "parts": did}


def struck(done: object) -> set[int]:
    """Return the node ids in the result of a fault's `start` or `stop`."""
    nodes = done.get("nodes", ()) if isinstance(done, Mapping) else ()
    return {node for node in nodes if isinstance(node, int)} if isinstance(nodes, list | tuple) else set()
