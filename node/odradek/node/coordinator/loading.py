"""Chooses when the coordinator shards of a starting node load their state. Their Raft groups run before that.

Small shards load at once, so the first client finds its coordinator ready. Large ones wait until the node serves its
partitions. The entries and snapshots that a restarted node receives from the leaders count towards the size.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from typing import Final

from odradek.raft.core.messages import AppendRequest, Message, SnapshotChunk
from odradek.raft.group import RaftGroup

WAIT_S_MAX: Final = 10.0
"""Shards load after this time even if the node cannot join its cluster, because snapshots and voter changes need it."""


class ShardLoading:
    """Defers loading the coordinator shards at a node's start if together they hold more than `small_bytes`."""

    def __init__(self, shards: Sequence[RaftGroup], small_bytes: int) -> None:
        """Load the shards at once if they are small. Raises ApplyError or LaterReleaseError for a bad snapshot."""
        self._shards = {group.group_id: group for group in shards}
        self._left_bytes = small_bytes - sum(map(_stored_bytes, shards))
        self._is_starting = True
        if self.is_small:
            for group in shards:
                group.load(at_once=True)
        self._timer = asyncio.get_running_loop().call_later(WAIT_S_MAX, self.load)

    @property
    def is_small(self) -> bool:
        return self._left_bytes >= 0

    def on_batch(self, batch: Iterable[tuple[int, Message]]) -> None:
        if not self._is_starting:
            return
        for group_id, message in batch:
            if group_id in self._shards and isinstance(message, AppendRequest):
                self._left_bytes -= sum(len(entry.data) for entry in message.entries)
            elif group_id in self._shards and isinstance(message, SnapshotChunk):
                self._left_bytes -= len(message.data)
        for group in self._shards.values():
            group.may_apply = self.is_small

    def load(self) -> None:
        self.stop()
        for group in self._shards.values():
            group.load()

    def stop(self) -> None:
        self._is_starting = False
        self._timer.cancel()


def _stored_bytes(group: RaftGroup) -> int:
    snapshot, entries = group.raft.snapshot, group.raft.log.all_entries()
    return (0 if snapshot is None else snapshot.size) + sum(len(entry.data) for entry in entries)
