"""Resolves a fault's targets when it starts: the planned nodes, or the current leader or controller."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from random import Random
from typing import NamedTuple

from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.db.process_ids import node_of
from odradek.jepsen.nemesis.kinds import Aim


class Target(NamedTuple):
    """The planned targets of a fault. The aim `leader` picks the leader of one of `keys` ("topic/partition")."""

    aim: Aim
    nodes: tuple[int, ...]
    keys: Sequence[str] = ()

    def found(self, cluster: ServerCluster, random: Random) -> tuple[int, ...]:
        """Return the target nodes as of now, or the planned ones if no leader is known."""
        leader = self._leader(cluster, random)
        return self.nodes if leader is None else (node_of(leader),)

    def processes(self, cluster: ServerCluster, random: Random) -> tuple[int, ...]:
        """Return the id of one process of each target node: the leader if the aim has one, or else any."""
        leader = self._leader(cluster, random)
        if leader is not None:
            return (leader,)
        return tuple(random.choice(cluster.roles.ids_on(node)) for node in self.nodes)

    def _leader(self, cluster: ServerCluster, random: Random) -> int | None:
        if self.aim == "leader" and self.keys:
            return cluster.leader_of(random.choice(self.keys))
        return cluster.controller() if self.aim == "controller" else None


def told(cluster: ServerCluster, down: Collection[int], **more: object) -> Mapping[str, object]:
    """Build the result of a fault's `start`: the nodes that are down, and "majority" if no quorum is left."""
    majority = {"majority": True} if cluster.roles.lack_majority(down) else {}
    return {"nodes": sorted(down), **majority, **more}


def minority(nodes: int) -> int:
    """Return the size of the largest minority, but at least 1."""
    return max(1, (nodes - 1) // 2)
