"""The test broker's in-memory disk, and its `NodePorts`: the disk, clock and randomness injected into a node.

Nothing is made durable, so nothing waits for an fsync and no byte is stored twice. The disk outlives a restart of the
node, as a directory would. To simulate power cuts, use `storage/disk/memory_disk` instead."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import replace
from random import Random
from typing import Any

from odradek.common.clock import wall_ms
from odradek.node.ports import NodePorts, RaftTransport, system_ports
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.memory_disk import MemoryDisk
from odradek.storage.limits import StorageLimits

ROOT = "/memory"
"""The log directory on the in-memory disk."""


class VolatileDisk(MemoryDisk):
    """An in-memory disk that stamps files with the wall-clock time, and on which fsync is a no-op."""

    def count(self, operation: str, path: str, on_failure: Callable[[], None] | None = None) -> None:
        """Set the disk's time to the wall clock before each operation."""
        self.now_ms = wall_ms()
        super().count(operation, path, on_failure)

    def sync_node(self, path: str, node: Any) -> None:
        """Count an fsync, without making a durable copy of the file."""
        self.syncs += 1


def memory_ports(disk: VolatileDisk) -> NodePorts:
    """Build the dependencies of an in-memory node: `disk`, the real clock, no flusher thread and no Raft transport."""
    return NodePorts(
        lambda _: disk,
        SteppedFlusher,
        wall_ms,
        Random(os.urandom(16)),
        _no_transport,
        storage_limits=StorageLimits(journal_file_bytes=0),  # its syncs cost nothing
    )


def directory_ports() -> NodePorts:
    """Build the production dependencies of a node, with real files. Call this on the node's running event loop."""
    import asyncio

    from odradek.storage.disk.os_disk import OsDisk  # Windows cannot import it

    limits = StorageLimits(reserve_bytes=64 << 10)  # a test suite may leave thousands of directories
    # The application needs descriptors too, so this disk keeps to its assured number of files.
    return replace(system_ports(asyncio.get_running_loop()), open_disk=OsDisk, storage_limits=limits)


def _no_transport(*_: Any, **__: Any) -> RaftTransport:
    raise AssertionError("a broker of a test is a cluster of its own")
