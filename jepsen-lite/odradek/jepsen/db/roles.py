"""The division of a cluster's nodes into controllers and brokers."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple


class Roles(NamedTuple):
    """The controllers and the brokers of a cluster. Either every node has both roles, or every node has one."""

    controllers: tuple[int, ...]
    brokers: tuple[int, ...]

    @classmethod
    def of(cls, nodes: Sequence[int], controllers: int = 0) -> Roles:
        """Make the first `controllers` nodes controllers and the rest brokers. With 0, every node is both."""
        return cls(tuple(nodes[:controllers] or nodes), tuple(nodes[controllers:]))

    @property
    def groups(self) -> tuple[tuple[int, ...], ...]:
        """The sets of nodes that hold copies of the same data. Each needs a majority of its own."""
        return (self.brokers,) if self.controllers == self.brokers else (self.controllers, self.brokers)

    def group_of(self, node: int) -> tuple[int, ...]:
        return self.brokers if node in self.brokers else self.controllers

    def lack_majority(self, down: Collection[int]) -> bool:
        """Return whether the cluster cannot serve without these nodes."""
        return any(2 * len(set(down) & set(group)) >= len(group) for group in self.groups)
