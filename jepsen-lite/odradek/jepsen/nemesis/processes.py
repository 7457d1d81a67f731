"""Process faults: SIGKILL and SIGSTOP.

Nothing here waits for a node to serve again, because the run measures that time.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from random import Random

from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.db.node import ServerNode
from odradek.jepsen.nemesis.targets import Target, told


class Kill:
    """Sends SIGKILL to all targets at once. `stop` starts those that are down."""

    name = "kill"

    def __init__(self, cluster: ServerCluster, random: Random, target: Target) -> None:
        self._cluster = cluster
        self._random = random
        self._target = target
        self._struck: tuple[int, ...] = ()

    def start(self) -> Mapping[str, object]:
        self._struck = self._target.found(self._cluster, self._random)
        kill([self._cluster.nodes[node] for node in self._struck])
        return told(self._cluster, self._struck, aim=self._target.aim)

    def stop(self) -> Mapping[str, object]:
        started = [node for node in self._struck if spawn_if_down(self._cluster.nodes[node])]
        return {"nodes": started}


class Pause:
    """Sends SIGSTOP to the targets. `stop` resumes them, but does not start one that was killed meanwhile."""

    name = "pause"

    def __init__(self, cluster: ServerCluster, random: Random, target: Target) -> None:
        self._cluster = cluster
        self._random = random
        self._target = target
        self._struck: tuple[int, ...] = ()

    def start(self) -> Mapping[str, object]:
        self._struck = self._target.found(self._cluster, self._random)
        for node in self._struck:
            self._cluster.nodes[node].pause()
        return told(self._cluster, self._struck, aim=self._target.aim)

    def stop(self) -> Mapping[str, object]:
        for node in self._struck:
            self._cluster.nodes[node].resume()
        return {"nodes": sorted(self._struck)}


def kill(nodes: Sequence[ServerNode]) -> None:
    """Kill the nodes in parallel, one thread each."""
    if nodes:
        with ThreadPoolExecutor(len(nodes)) as threads:
            list(threads.map(lambda node: node.kill(), nodes))


def spawn_if_down(node: ServerNode) -> bool:
    """Start the node unless it is running, and return whether it was started."""
    if node.pid is not None:
        return False
    node.spawn()
    return True
