"""Counts the TCP connections between processes of this machine. Linux only."""

import contextlib
import itertools
import os
from pathlib import Path

_ESTABLISHED = "01"


def _socket_inodes(pid):
    inodes = set()
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # it was closed meanwhile
            if (target := os.readlink(descriptor)).startswith("socket:["):
                inodes.add(target[len("socket:[") : -1])
    return inodes


def most_between_two(pids):
    """The highest number of connections that any two of the processes have with each other."""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    ends = {row[9]: (row[1], row[2]) for row in rows if row[3] == _ESTABLISHED}
    by_process = [{ends[inode] for inode in _socket_inodes(pid) & ends.keys()} for pid in pids]
    pairs = itertools.combinations(by_process, 2)
    return max(sum((remote, local) in other for local, remote in one) for one, other in pairs)
