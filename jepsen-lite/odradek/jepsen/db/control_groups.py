"""Finds, names and removes the control groups (cgroups) that limit CPU time or writes to a disk.

A group's name holds the id of the process that created it, so a sweep never touches the group of a live process.
"""

from __future__ import annotations

import contextlib
import os
import re
import time
from collections.abc import Callable, Sequence
from pathlib import Path

_OURS = re.compile(r"(?:odradek-jepsen|odk-probe)-(\d+)(?:-.*)?")
_REMOVAL_S = 2.0


def cgroup_folder(mounts: str, controller: str = "cpu") -> Path | None:
    """Return the mount point of a controller's cgroups, from the text of /proc/mounts. Version 1 is preferred to 2."""
    mounted = [line.split(" ")[1:4] for line in mounts.splitlines()]
    first = [
        Path(point)
        for point, kind, options in mounted
        if kind == "cgroup" and controller in options.split(",")
    ]
    second = [Path(point) for point, kind, _ in mounted if kind == "cgroup2"]
    return next(iter(first + second), None)


def group_of(text: str, root: Path, controller: str, unified: bool) -> Path:
    """Return the group of a process below `root`, from the text of its /proc/PID/cgroup. `unified` means version 2."""
    for line in text.splitlines():
        _, controllers, path = line.split(":", 2)
        if controller in controllers.split(",") or (unified and not controllers):
            return root / path.lstrip("/")
    return root


def group_name(purpose: str) -> str:
    """Return a group name with this process's id, so that concurrent runs do not share groups."""
    return f"odradek-jepsen-{os.getpid()}-{purpose}"


def members(group: Path) -> list[str]:
    """Return the ids of a group's processes, or [] if the group does not exist."""
    with contextlib.suppress(FileNotFoundError):
        return (group / "cgroup.procs").read_text().split()
    return []


def move_into(group: Path, pids: Callable[[], Sequence[int]]) -> bool:
    """Move the processes that `pids` lists into a group, and return whether there were any. Raises OSError.

    The list is read twice, because a process may start another before it is moved.
    """
    has_moved = False
    for _ in range(2):
        for pid in pids():
            with contextlib.suppress(ProcessLookupError):
                (group / "cgroup.procs").write_text(str(pid))
                has_moved = True
    return has_moved


def remove(group: Path) -> None:
    """Move a group's remaining processes to its parent, and remove the group. Raises OSError."""
    deadline = time.monotonic() + _REMOVAL_S
    while True:
        for pid in members(group):
            with contextlib.suppress(OSError):
                (group.parent / "cgroup.procs").write_text(pid)
        try:
            group.rmdir()
            return
        except FileNotFoundError:
            return
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.01)


def sweep(root: Path | None = None) -> list[str]:
    """Remove the groups of dead processes below `root`, or in the hierarchies that faults use. Return their names."""
    mounts = Path("/proc/mounts").read_text()
    roots = {root} if root else {cgroup_folder(mounts, "cpu"), cgroup_folder(mounts, "blkio")}
    swept = []
    for group in sorted(group for one in roots if one is not None for group in one.iterdir()):
        made = _OURS.fullmatch(group.name)
        if made and not Path("/proc", made[1]).exists():
            remove(group)
            swept.append(group.name)
    return swept
