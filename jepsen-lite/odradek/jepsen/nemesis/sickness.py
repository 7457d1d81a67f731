"""Faults that make one node or one link of a whole cluster sick. `checkers.liveness` judges them.

The network faults drop packets in silence, so no connection is reset.
Source of the disk's limit: the kernel's admin-guide/cgroup-v1/blkio-controller.rst and admin-guide/cgroup-v2.rst.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from random import Random
from typing import Final

from odradek.jepsen.db import control_groups
from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.db.odradek import INTERNAL
from odradek.jepsen.nemesis.partitions import CLIENTS, Cut, Partition, apart, both_ways
from odradek.jepsen.nemesis.targets import Target

WRITES_PER_S: Final = 10


class SickNetwork(Partition):
    """One network fault of the group `sick`. Its result names one node, also for a link, whose ends are in "cuts"."""

    def start(self) -> Mapping[str, object]:
        (node,) = self._target.found(self._cluster, self._random)
        cuts = self._cuts_around(node)
        if self._kind == "sick-port":
            # Only the destination port, so that the node's own connections to the others keep working.
            self._drop(cuts, self._ports_of([INTERNAL]), ends=("dport",))
        else:
            self._drop(cuts)
        return {"nodes": [node], "aim": self._target.aim, "cuts": [list(cut) for cut in sorted(cuts)]}

    def _cuts_around(self, node: int) -> set[Cut]:
        others = sorted(set(self._cluster.nodes) - {node})
        match self._kind:
            case "sick-vanished":
                return apart([node], [*others, CLIENTS])
            case "sick-isolated":
                return apart([node], others)
            case "sick-port":
                return {(other, node) for other in others}
            case "sick-link":
                return both_ways([(node, self._other_end(others))])
            case "sick-link-one-way":
                other = self._other_end(others)
                return {self._random.choice([(node, other), (other, node)])}
        raise KeyError(self._kind)

    def _other_end(self, others: Sequence[int]) -> int:
        """Choose a broker other than the active controller, whose links only a fault that hits it may cut."""
        controller = self._cluster.controller()
        brokers = [other for other in others if other in self._cluster.roles.brokers and other != controller]
        return self._random.choice(brokers)


class SickDisk:
    """Limits a node to `WRITES_PER_S` writes to its disk. Every sync is then slow, while the process keeps running."""

    name = "sick-disk"

    def __init__(self, number: int, cluster: ServerCluster, random: Random, target: Target) -> None:
        self._number = number
        self._cluster = cluster
        self._random = random
        self._target = target
        self._struck: list[int] = []
        self._moved: tuple[Path, Path] | None = None  # the node's group, and the group where it was

    def start(self) -> Mapping[str, object]:
        self._struck = list(self._target.found(self._cluster, self._random))
        node = self._cluster.nodes[self._struck[0]]
        root = control_groups.cgroup_folder(Path("/proc/mounts").read_text(), "blkio")
        if root is None or node.pid is None:
            raise OSError(f"node {node.id} does not run, or no cgroup can limit its writes")
        is_unified = (root / "cgroup.controllers").exists()
        groups = Path(f"/proc/{node.pid}/cgroup").read_text()
        before = control_groups.group_of(groups, root, "blkio", is_unified)
        group = root / control_groups.group_name(f"{self._number}-{node.id}")
        group.mkdir()
        self._moved = (group, before)
        device = node.image.mount_point.stat().st_dev
        disk = f"{os.major(device)}:{os.minor(device)}"
        if is_unified:
            (group / "io.max").write_text(f"{disk} wiops={WRITES_PER_S}")
        else:
            (group / "blkio.throttle.write_iops_device").write_text(f"{disk} {WRITES_PER_S}")
        control_groups.move_into(group, lambda: node.pids)
        return {"nodes": self._struck, "aim": self._target.aim, "writes_per_s": WRITES_PER_S}

    def stop(self) -> Mapping[str, object]:
        if self._moved is not None:
            group, before = self._moved
            for pid in control_groups.members(group):
                with contextlib.suppress(ProcessLookupError):
                    (before / "cgroup.procs").write_text(pid)
            control_groups.remove(group)
            self._moved = None
        return {"nodes": self._struck}
