"""Reads from a node's log what the supervisor of `odradek start --processes` has started and restarted."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

START: Final = "-- start "
"""The beginning of the line that the harness writes before each start of a node."""
_SERVES: Final = re.compile(r"node (\d+) serves as process (\d+)")
_RESTARTS: Final = re.compile(
    r"node (\d+) (?:ended with status (\d+)|was killed by signal (\d+)), and starts again"
)


class Exit(NamedTuple):
    """An exit that the supervisor saw after the node's start number `start`. `status` is -signal after a signal."""

    process: int
    start: int
    status: int
    line: str


def pids(log: str) -> dict[int, int]:
    """Return the newest pid of each process that has served since the node's last start, by the process's id."""
    since_start = log.rpartition(START)[2]
    return {int(process): int(pid) for process, pid in _SERVES.findall(since_start)}


def exits(log: str) -> Iterator[Exit]:
    """Yield the exits after which the supervisor restarted a process."""
    for start, part in enumerate(log.split(START)):
        for line in part.splitlines():
            if found := _RESTARTS.search(line):
                process, code, signal = found.groups()
                yield Exit(int(process), start, int(code) if code else -int(signal), line)
