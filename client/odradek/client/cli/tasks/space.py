"""Checks that the disks have room for a plan of moves. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from odradek.client.cli.tasks.planner import BrokerState, Plan
from odradek.client.descriptions import LogDir
from odradek.client.text.quantities import format_size

_SPARE_PART: Final = 20
_SPARE_BYTES_MAX: Final = 2**30
"""A disk keeps a twentieth free, or this many bytes: a node refuses records before its disk is quite full."""

Sizes = dict[tuple[str, int], int]


def replica_sizes(directories: Sequence[LogDir]) -> Sizes:
    return {(one.topic, one.partition): one.size_bytes for of in directories for one in of.partitions}


def shortages(
    moves: Plan, brokers: Sequence[BrokerState], log_dirs: Mapping[int, Sequence[LogDir]], part: float = 1
) -> list[str]:
    """Describe the disks that lack room for their new replicas. Replicas that leave a disk free nothing, because they
    may be the last to go. A broker that is not in `log_dirs` is not checked. The replicas may take this `part` of
    the room."""
    host = {one.node_id: one.host for one in brokers}
    needed: Counter[tuple[int, int]] = Counter()
    disks: dict[tuple[int, int], LogDir] = {}
    for node, found in sorted(log_dirs.items()):
        directories = [one for one in found if not one.error]
        figures = [(one.total_bytes, one.usable_bytes) for one in directories]
        for index, size in _added_bytes(moves, node, directories).items():
            # Directories on one volume report the same figures, and a host's processes share its volumes.
            disk = host[node], figures.index(figures[index])
            needed[disk] += size
            disks.setdefault(disk, directories[index])
    return [
        f"node {disk[0]} would get {format_size(needed[disk])}, and has room for {format_size(_room(one))}"
        f" on the disk of {one.path}"
        for disk, one in disks.items()
        if needed[disk] > _room(one) * part
    ]


def _added_bytes(moves: Plan, node: int, directories: Sequence[LogDir]) -> Counter[int]:
    """Return what each directory gets, by its index. A node fills the one with the fewest replicas that is not full."""
    begun = {
        (one.topic, one.partition): (index, one.size_bytes)
        for index, of in enumerate(directories)
        for one in of.partitions
    }
    counts = [len(of.partitions) for of in directories]
    added: Counter[int] = Counter()
    for one, new in moves.items():
        if directories and node in new and node not in one.holders:
            index, copied = begun.get((one.topic, one.partition), (None, 0))
            if index is None:
                index = min(range(len(counts)), key=lambda at: (not _room(directories[at]), counts[at]))
                counts[index] += 1
            added[index] += max(one.size_bytes - copied, 0)
    return added


def _room(directory: LogDir) -> int:
    return max(directory.usable_bytes - min(directory.total_bytes // _SPARE_PART, _SPARE_BYTES_MAX), 0)
