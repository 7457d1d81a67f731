"""Notices the partitions of a Consume stream that wait for tiered storage, so that the client can tell its user.

Such a wait has no error that would end the stream: the store may come back, and the other partitions go on.
While other partitions get records from the store, one without any may only await its turn (`tiers/load_plan`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from odradek.common.slices import Steps, run
from odradek.node.controller.controller import Controller
from odradek.node.gateway.consume.progress import ConsumeProgress, Progress
from odradek.node.gateway.consume.subscription import TopicPartition
from odradek.node.metadata.tiers import NO_TIER
from odradek.v1 import record_service_pb2 as pb

_LOOK_S: Final = 2.0
_LOOKS: Final = 5
"""A partition has stalled once so many looks have found the stream waiting, and the partition at the same offset."""
_NAMED_MAX: Final = 100


class StallWatch:
    """Tells of each stall once. `is_waiting` says whether the stream has credit, and no records to send."""

    def __init__(
        self,
        controller: Controller,
        progress: Progress,
        is_waiting: Callable[[], bool],
        tell: Callable[[pb.ConsumeResponse], None],
    ) -> None:
        self._controller = controller
        self._progress = progress
        self._is_waiting = is_waiting
        self._tell = tell
        self._looks: dict[tuple[TopicPartition, int], int] = {}
        """How often each partition was seen at its position."""

    async def run(self) -> None:
        while True:
            await asyncio.sleep(_LOOK_S)
            if self._controller.image.tiers and self._is_waiting():
                await run(self._look(list(self._progress.values())))

    def _look(self, partitions: list[ConsumeProgress]) -> Steps[None]:
        has_moved = False
        for key, position in self._looks:
            known = self._progress.get(key)
            has_moved |= known is not None and known.position != position
            yield
        looks = {}
        stalled = pb.Stalled()
        for one in partitions:
            if self._needs_stored_records(one):
                before = self._looks.get((one.key, one.position), 0)
                count = looks[one.key, one.position] = before if has_moved else before + 1
                if before < count == _LOOKS and len(stalled.partitions) < _NAMED_MAX:
                    stalled.partitions.add(topic=one.topic, partition=one.index, offset=one.position)
            yield
        self._looks = looks
        if stalled.partitions:
            self._tell(pb.ConsumeResponse(stalled=stalled))

    def _needs_stored_records(self, one: ConsumeProgress) -> bool:
        if one.is_paused or one.is_withheld or one.topic_id is None:
            return False
        stored = self._controller.image.tiers.get((one.topic_id, one.index), NO_TIER).stored
        return bool(stored) and 0 <= one.position < stored.last.end_offset
