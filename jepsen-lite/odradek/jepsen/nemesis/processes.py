"""Process faults: SIGKILL and SIGSTOP, for whole nodes or for single processes of them.

Nothing here waits for a node to serve again, because the run measures that time.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from random import Random

from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.db.node import ServerNode
from odradek.jepsen.db.process_ids import node_of
from odradek.jepsen.nemesis.targets import Target, told

#: How long a fault waits for a process that an earlier fault has left starting.
_SERVES_WITHIN_S = 10.0
_POLL_S = 0.1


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


class KillProcess:
    """Sends SIGKILL to one process of each target. Its supervisor restarts it, so `stop` has nothing to do."""

    name = "kill-process"

    def __init__(self, cluster: ServerCluster, random: Random, target: Target) -> None:
        self._cluster = cluster
        self._random = random
        self._target = target

    def start(self) -> Mapping[str, object]:
        chosen = self._target.processes(self._cluster, self._random)
        return _strike(self._cluster, chosen, lambda node, process: node.kill_process(process))

    def stop(self) -> Mapping[str, object]:
        return {"nodes": []}


class PauseProcess:
    """Sends SIGSTOP to one process of each target, while the supervisor and the other processes keep running."""

    name = "pause-process"

    def __init__(self, cluster: ServerCluster, random: Random, target: Target) -> None:
        self._cluster = cluster
        self._random = random
        self._target = target
        self._chosen: tuple[int, ...] = ()

    def start(self) -> Mapping[str, object]:
        self._chosen = self._target.processes(self._cluster, self._random)
        return _strike(self._cluster, self._chosen, lambda node, process: node.pause_process(process))

    def stop(self) -> Mapping[str, object]:
        for process in self._chosen:
            self._cluster.nodes[node_of(process)].resume_process(process)
        return {"nodes": sorted(map(node_of, self._chosen))}


def _strike(
    cluster: ServerCluster, processes: Sequence[int], hit: Callable[[ServerNode, int], bool]
) -> Mapping[str, object]:
    """Hit the processes that serve, after a wait for those that are starting. Return the result of the fault."""
    nodes = {process: cluster.nodes[node_of(process)] for process in processes}
    deadline = time.monotonic() + _SERVES_WITHIN_S
    for process, node in nodes.items():
        while _is_starting(node, process) and time.monotonic() < deadline:
            time.sleep(_POLL_S)
    struck = [process for process, node in nodes.items() if hit(node, process)]
    if not struck:
        return {"nodes": [], "did": False}
    return told(cluster, [node_of(process) for process in struck], processes=struck)


def _is_starting(node: ServerNode, process: int) -> bool:
    return node.pid is not None and not node.paused and node.pid_of(process) is None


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
