"""CPU starvation: a cgroup quota on a node's processes together, or busy loops (burners) that compete with all nodes.

Healing moves a throttled process back and removes its group, even if the process has died. Burners exit by themselves
if they are never stopped.

Both cgroup versions work: version 1 has CFS quotas in its cpu hierarchy, and version 2 has cpu.max. Threads that a
process starts later inherit its group.
Source: the kernel's Documentation/scheduler/sched-bwc.rst and admin-guide/cgroup-v2.rst.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from random import Random
from typing import Final, NamedTuple

from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.db.control_groups import cgroup_folder, group_name, group_of, members, move_into, remove
from odradek.jepsen.nemesis.targets import Target, told

_PERIOD_US = 100_000
_SHARES: Final = (0.1, 0.2, 0.3, 0.5)
_BURNS_S = 60
_BURNER = (
    "import sys, time\nend = time.monotonic() + float(sys.argv[1])\nwhile time.monotonic() < end: pass\n"
)


class Hierarchy(NamedTuple):
    """The cgroup hierarchy that has the cpu controller. `unified` means version 2."""

    root: Path
    unified: bool

    def quota(self, share: float) -> dict[str, str]:
        """Return the control files and values that limit a group to a share of one CPU, in writing order."""
        used = int(_PERIOD_US * share)
        if self.unified:
            return {"cpu.max": f"{used} {_PERIOD_US}"}
        return {"cpu.cfs_period_us": str(_PERIOD_US), "cpu.cfs_quota_us": str(used)}

    def group_of(self, text: str) -> Path:
        """Return the group of a process, from the text of its /proc/PID/cgroup."""
        return group_of(text, self.root, "cpu", self.unified)


def hierarchy(mounts: Path = Path("/proc/mounts")) -> Hierarchy | None:
    """Return this machine's cpu hierarchy, or None if it has none."""
    root = cgroup_folder(mounts.read_text())
    return None if root is None else Hierarchy(root, (root / "cgroup.controllers").exists())


class Cpu:
    """Limits each target to 10 to 50 % of a CPU or, one time in three, starts two burners for each CPU."""

    name = "cpu"

    def __init__(
        self,
        number: int,
        cluster: ServerCluster,
        random: Random,
        target: Target,
        where: Hierarchy | None = None,
    ) -> None:
        self._number = number
        self._cluster = cluster
        self._random = random
        self._target = target
        self._where = where or hierarchy()
        self._throttled: list[tuple[Path, Path]] = []  # a node's group, and the group where it was
        self._burners: list[subprocess.Popen[bytes]] = []

    def start(self) -> Mapping[str, object]:
        burns = self._random.random() < 1 / 3
        share = self._random.choice(_SHARES)
        if burns or self._where is None:
            count = 2 * (os.cpu_count() or 1)
            command = [sys.executable, "-c", _BURNER, str(_BURNS_S)]
            self._burners = [subprocess.Popen(command, process_group=0) for _ in range(count)]
            return {"nodes": sorted(self._cluster.nodes), "burners": count}
        struck = self._target.found(self._cluster, self._random)
        try:
            slowed = [node for node in struck if self._throttle(node, self._where, share)]
        except OSError:
            self.stop()
            raise
        return {**told(self._cluster, []), "nodes": slowed, "share": share}

    def _throttle(self, node: int, where: Hierarchy, share: float) -> bool:
        pid = self._cluster.nodes[node].pid
        if pid is None:
            return False
        before = where.group_of(Path(f"/proc/{pid}/cgroup").read_text())
        if where.unified:
            with contextlib.suppress(OSError):  # if this is read-only, cpu is already enabled
                (where.root / "cgroup.subtree_control").write_text("+cpu")
        group = where.root / group_name(f"{self._number}-{node}")
        group.mkdir(exist_ok=True)
        self._throttled.append((group, before))
        for name, value in where.quota(share).items():
            (group / name).write_text(value)
        return move_into(group, lambda: self._cluster.nodes[node].pids)

    def stop(self) -> Mapping[str, object]:
        nodes = sorted(self._target.nodes) if self._throttled else sorted(self._cluster.nodes)
        for burner in self._burners:
            burner.kill()
        for burner in self._burners:
            burner.wait()
        self._burners = []
        for group, before in self._throttled:
            for pid in members(group):
                # An earlier fault on this node may have removed that group. Then `remove` moves the process.
                with contextlib.suppress(ProcessLookupError, FileNotFoundError):
                    (before / "cgroup.procs").write_text(pid)
        while self._throttled:  # after an error, the next stop removes the rest
            remove(self._throttled[-1][0])
            self._throttled.pop()
        return {"nodes": nodes}
