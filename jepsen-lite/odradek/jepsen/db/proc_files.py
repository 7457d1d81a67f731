"""Reads from /proc which children a process has, and whether its threads have stopped or exited."""

from __future__ import annotations

import contextlib
from pathlib import Path


def children_of(pid: int) -> list[int]:
    """Return the ids of a process's children, including those that have exited and are not reaped yet."""
    pids = [int(entry.name) for entry in Path("/proc").iterdir() if entry.name.isdecimal()]
    return [one for one in pids if parent_of(one) == pid]


def parent_of(pid: int) -> int | None:
    """Return the id of a process's parent, or None if there is no such process."""
    fields = _fields(Path(f"/proc/{pid}/stat"))
    return int(fields[1]) if fields else None


def is_stopped(pid: int) -> bool:
    """Return whether every thread of a process is stopped by a signal or has exited."""
    return _states(pid) <= set("TZX")


def has_exited(pid: int) -> bool:
    """Return whether every thread of a process has exited. Only then are its files closed."""
    return _states(pid) <= set("ZX")


def _states(pid: int) -> set[str]:
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        threads = [_fields(task / "stat") for task in Path(f"/proc/{pid}/task").iterdir()]
        return {fields[0] for fields in threads if fields}
    return set()


def _fields(stat: Path) -> list[str]:
    """Return the fields of a stat file that follow the program's name, or [] if its thread is gone."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return stat.read_text(errors="replace").rpartition(") ")[2].split()
    return []
