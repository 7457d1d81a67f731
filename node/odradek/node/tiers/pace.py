"""Spreads uploads over time, so that they take little from the writes of clients.

At full speed, a closed segment delays every write for a tenth of a second or so. That is needed only when uploads fall
behind, or when records wait to leave the disks.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

from odradek.common.slices import Wait
from odradek.node.partition.partition import LocalPartition

BYTES_A_SECOND: Final = 80_000_000
PACED_MS_MAX: Final = 10_000
"""A partition that has had records to upload for so long is behind."""
_POLL_S: Final = 0.02


class UploadPace:
    """Lets the uploads of one broker copy one after the other, with pauses, as long as they are not urgent."""

    def __init__(self) -> None:
        self._copies = 0

    @asynccontextmanager
    async def turn(self, is_urgent: Callable[[], bool]) -> AsyncIterator[None]:
        """Wait until no other upload is copying, or until this one is urgent."""
        while self._copies and not is_urgent():  # noqa: ASYNC110 (time and writes make it urgent, without an event)
            await asyncio.sleep(_POLL_S)
        self._copies += 1
        try:
            yield
        finally:
            self._copies -= 1


def pause_for(size: int) -> Wait:
    """Return the pause of an upload that is not urgent, and has just copied `size` bytes."""
    pause = Wait()
    asyncio.get_running_loop().call_later(size / BYTES_A_SECOND, pause.end)
    return pause


def needs_full_speed(partition: LocalPartition, start: int, behind_ms: int) -> bool:
    """Whether the upload from `start` on is urgent. The partition has had records to upload for `behind_ms`."""
    config = partition.log.config
    if behind_ms >= PACED_MS_MAX or config.restore_id:  # a restore waits for its uploads
        return True
    if start < partition.unwanted_end or partition.log.log_dir.writability.lacking_bytes:
        return True
    local = partition.log.local
    assert local is not None, f"{partition} has a segment, but is not loaded"
    oldest = local.segments.number_of(start)
    waiting_segments = len(local.segments) - 1 - oldest
    return 0 <= config.local_bytes <= waiting_segments * local.segments[oldest].size
