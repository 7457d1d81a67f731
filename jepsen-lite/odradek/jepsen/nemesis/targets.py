"""Resolves a fault's targets when it starts: the planned nodes, or the current leader or controller."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from random import Random
from typing import NamedTuple

from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.nemesis.kinds import Aim


class Target(NamedTuple):
    """The planned targets of a fault. The aim `leader` picks the leader of one of `keys` ("topic/partition")."""

    aim: Aim
    nodes: tuple[int, ...]
    keys: Sequence[str] = ()

    def found(self, cluster: ServerCluster, random: Random) -> tuple[int, ...]:
        """Return the target nodes as of now, or the planned ones if no leader is known."""
        node = None
        if self.aim == "leader" and self.keys:
            node = cluster.leader_of(random.choice(self.keys))
        elif self.aim == "controller":
            node = cluster.controller()
        return self.nodes if node is None else (node,)


def told(cluster: ServerCluster, down: Collection[int], **more: object) -> Mapping[str, object]:
    """Build the result of a fault's `start`: the nodes that are down, and "majority" if no quorum is left."""
    majority = {"majority": True} if cluster.roles.lack_majority(down) else {}
    return {"nodes": sorted(down), **majority, **more}


def minority(nodes: int) -> int:
    """Return the size of the largest minority, but at least 1."""
    return max(1, (nodes - 1) // 2)
