"""Tells whether the cluster has been free of faults for long enough that nothing may be slow."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.sim.cluster import Node
from tests.sim.disk import DiskHealth
from tests.sim.network import Weather

if TYPE_CHECKING:
    from tests.sim.world import World

_RECOVERY_S = 4
"""By then, the nodes have missed the heartbeats of the connections that a fault has broken."""


class Calm:
    """Call `look` often. A fault between two looks shows in the counts of faults, starts and elections."""

    def __init__(self, world: World, partitions: list[tuple[str, int]]) -> None:
        self._world = world
        self._partitions = partitions
        self._events = self._count_events()
        self.since_s = world.scheduler.now_us / 1e6
        """When the present calm period began. It lies ahead while the cluster recovers."""

    def look(self) -> None:
        events = self._count_events()
        if events != self._events or not self._is_healthy():
            self.since_s = self._world.scheduler.now_us / 1e6 + _RECOVERY_S
        self._events = events

    def _count_events(self) -> list[object]:
        world = self._world
        faults = sum(times for what, times in world.verdict.counts.items() if what.startswith("fault "))
        starts = [node.incarnation for node in world.cluster.nodes]
        terms = [group.raft.term for node in world.cluster.nodes for group in node.groups.values()]
        places = [world.invariants.replicas.place(partition) for partition in self._partitions]
        return [faults, starts, terms, places]

    def _is_healthy(self) -> bool:
        world = self._world
        network = world.network
        is_connected = not network.has_cuts and network.weather == Weather()
        is_held = world.scheduler.now_us < world.nemesis.ends_us
        return is_connected and not is_held and all(map(_is_well, world.cluster.nodes))


def _is_well(node: Node) -> bool:
    loop = node.machine.loop
    is_serving = loop is not None and node.is_started and not node.is_stopping and not loop.is_frozen
    return is_serving and node.disk.health == DiskHealth() and not node.disk.has_failed_sync
