"""The division of a cluster's nodes into controllers and brokers."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from odradek.jepsen.db.process_ids import ids_on


class Roles(NamedTuple):
    """The controllers and the brokers of a cluster. Either every node has both roles, or every node has one.

    A node with the broker role runs `processes` processes (see `process_ids`).
    """

    controllers: tuple[int, ...]
    brokers: tuple[int, ...]
    processes: int = 1

    @classmethod
    def of(cls, nodes: Sequence[int], controllers: int = 0, processes: int = 1) -> Roles:
        """Make the first `controllers` nodes controllers and the rest brokers. With 0, every node is both."""
        return cls(tuple(nodes[:controllers] or nodes), tuple(nodes[controllers:]), processes)

    def ids_on(self, node: int) -> tuple[int, ...]:
        """Return the ids of a node's processes. The first is the node's own."""
        return ids_on(node, self.processes if node in self.brokers else 1)

    @property
    def broker_ids(self) -> tuple[int, ...]:
        """The ids of all processes that are brokers."""
        return tuple(process for node in self.brokers for process in self.ids_on(node))

    @property
    def groups(self) -> tuple[tuple[int, ...], ...]:
        """The sets of nodes that hold copies of the same data. Each needs a majority of its own."""
        return (self.brokers,) if self.controllers == self.brokers else (self.controllers, self.brokers)

    def group_of(self, node: int) -> tuple[int, ...]:
        return self.brokers if node in self.brokers else self.controllers

    def lack_majority(self, down: Collection[int]) -> bool:
        """Return whether the cluster cannot serve without these nodes."""
        return any(2 * len(set(down) & set(group)) >= len(group) for group in self.groups)
