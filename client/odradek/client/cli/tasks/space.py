"""Checks that the disks have room for a plan of moves. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.client.cli.tasks.planner import BrokerState, Plan
from odradek.client.descriptions import LogDir
from odradek.client.quantities import format_size

_SPARE_PART: Final = 20
_SPARE_BYTES_MAX: Final = 2**30
"""A disk keeps a twentieth free, or this many bytes: a node refuses records before its disk is quite full."""

Sizes = dict[tuple[str, int], int]


def replica_sizes(directories: Sequence[LogDir]) -> Sizes:
    return {(one.topic, one.partition): one.size_bytes for of in directories for one in of.partitions}


def shortages(
    moves: Plan, brokers: Sequence[BrokerState], log_dirs: Mapping[int, Sequence[LogDir]]
) -> list[str]:
    """Describe the hosts that lack room for their new replicas. Replicas that leave a host free nothing, because they
    may be the last to go. A broker that is not in `log_dirs` is not checked."""
    host = {one.node_id: one.host for one in brokers}
    needed: Counter[int] = Counter()
    room: Counter[int] = Counter()
    for node, directories in log_dirs.items():
        copied = replica_sizes(directories)
        needed[host[node]] += sum(
            max(one.size_bytes - copied.get((one.topic, one.partition), 0), 0)
            for one, new in moves.items()
            if node in new and node not in one.holders
        )
        room[host[node]] = max(room[host[node]], _room(directories))  # its processes share the disks
    return [
        f"node {node} would get {format_size(size)}, and has room for {format_size(room[node])}"
        for node, size in sorted(needed.items())
        if size > room[node]
    ]


def _room(directories: Sequence[LogDir]) -> int:
    # Directories on one volume report the same figures.
    volumes = {(one.total_bytes, one.usable_bytes) for one in directories if not one.error}
    return sum(max(free - min(total // _SPARE_PART, _SPARE_BYTES_MAX), 0) for total, free in volumes)
