"""Detects a running Raft leader, so that `--force-voters` is refused while the other voters still have a quorum."""

from __future__ import annotations

import asyncio

from odradek.raft.core.messages import AppendRequest, Heartbeat, SnapshotChunk
from odradek.raft.ports import Batch


class LeaderWatch:
    """Watches incoming Raft messages for one that only a leader sends."""

    def __init__(self) -> None:
        self._leader_id: asyncio.Future[int] = asyncio.get_running_loop().create_future()

    def on_batch(self, batch: Batch) -> None:
        for _, message in batch:
            if isinstance(message, AppendRequest | Heartbeat | SnapshotChunk) and not self._leader_id.done():
                self._leader_id.set_result(message.sender)

    async def leader(self, timeout_s: float) -> int | None:
        """Return the id of the first node that sends a leader's Raft message, or None after `timeout_s`."""
        await asyncio.wait([self._leader_id], timeout=timeout_s)
        return self._leader_id.result() if self._leader_id.done() else None
