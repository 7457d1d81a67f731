"""Finds the copies of queues that have outgrown their backup.

The source removes the finished messages that lie behind an unfinished one. The standby has no queue's state, and keeps
them. Filling such a copy again costs only a fraction of what was appended to it since the last time.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from typing import Final

from odradek.client.filling.calls import Calls
from odradek.v1.backup_service_pb2 import BackupManifest
from odradek.v1.cluster_service_pb2 import ListLogDirsRequest, ListNodesRequest

_GROWTH_MAX: Final = 3
_SLACK_BYTES: Final = 16 * 1024 * 1024
"""For each partition, as its oldest segment also has records from before the log's start."""


async def oversized_copies(calls: Calls, manifest: BackupManifest, names: Collection[str]) -> list[str]:
    """Return those of the named topics whose copies are several times their size in a backup. Raises OdradekError."""
    if not names:
        return []
    limits = {one.name: _SLACK_BYTES * len(one.partitions) for one in manifest.snapshot.topics}
    for chunk in manifest.chunks:
        limits[chunk.topic] += _GROWTH_MAX * chunk.size_bytes
    stored = await _stored_bytes(calls, names)
    return [name for name in names if stored[name] > limits[name]]


async def _stored_bytes(calls: Calls, names: Collection[str]) -> Counter[str]:
    """Return the size of each topic, with one replica of each partition."""
    partitions: dict[tuple[str, int], int] = {}
    for node in (await calls.send(ListNodesRequest())).nodes:
        if node.is_broker and node.reachable:
            listed = await calls.send(ListLogDirsRequest(node_id=node.node_id, topics=names))
            replicas = (one for log_dir in listed.log_dirs for one in log_dir.partitions)
            partitions |= {(one.topic, one.partition): one.size_bytes for one in replicas}
    topics: Counter[str] = Counter()
    for (name, _), size_bytes in partitions.items():
        topics[name] += size_bytes
    return topics
