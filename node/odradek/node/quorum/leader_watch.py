"""Whether other voters go on without this node: only their leader sends certain messages of Raft. Decides nothing."""

from __future__ import annotations

import asyncio

from odradek.raft.core.messages import AppendRequest, Heartbeat, SnapshotChunk
from odradek.raft.ports import Batch


class LeaderWatch:
    def __init__(self) -> None:
        self._leader_id: asyncio.Future[int] = asyncio.get_running_loop().create_future()

    def on_batch(self, batch: Batch) -> None:
        for _, message in batch:
            if isinstance(message, AppendRequest | Heartbeat | SnapshotChunk) and not self._leader_id.done():
                self._leader_id.set_result(message.sender)

    async def leader(self, timeout_s: float) -> int | None:
        """The node that leads a group, as soon as it is heard."""
        await asyncio.wait([self._leader_id], timeout=timeout_s)
        return self._leader_id.result() if self._leader_id.done() else None
