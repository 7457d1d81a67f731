"""The in-memory disk and the ports of the test broker.

Nothing is made durable, so nothing waits for a sync and no byte is kept twice. The disk outlives a restart of the node,
as a directory would. `storage/disk/memory_disk` is the one that simulates power cuts.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from random import Random
from typing import Any

from odradek.node.ports import NodePorts, RaftTransport, system_ports
from odradek.node.runtime.clock import wall_ms
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.memory_disk import MemoryDisk

ROOT = "/memory"
"""The log directory on the in-memory disk."""


class VolatileDisk(MemoryDisk):
    """A `MemoryDisk` whose files have the time of the clock, and which keeps no durable copy of them."""

    def count(self, operation: str, path: str, on_failure: Callable[[], None] | None = None) -> None:
        """Set the disk's time to the wall clock before each operation."""
        self.now_ms = wall_ms()
        super().count(operation, path, on_failure)

    def sync_node(self, path: str, node: Any) -> None:
        """Count the sync, without making a durable copy."""
        self.syncs += 1


def memory_ports(disk: VolatileDisk) -> NodePorts:
    """Build the ports of a single node on `disk`: no flusher thread, no Raft transport, and the real clock."""
    return NodePorts(
        lambda _: disk,
        SteppedFlusher,
        wall_ms,
        Random(os.urandom(16)),
        _no_transport,
    )


def directory_ports() -> NodePorts:
    """Build the production ports, with real files. Call this on the running loop of the node."""
    import asyncio

    return system_ports(asyncio.get_running_loop())


def _no_transport(*_: Any, **__: Any) -> RaftTransport:
    raise AssertionError("a broker of a test is a cluster of its own")
