"""Deletes dropped objects from the store, and then from their rows. The live broker with the lowest id does this.

It waits for `odradek.remote.storage.delete.delay.ms` first. Until then a former leader's write of the object may still
complete, and a reader with older metadata may still ask for it.
"""

from __future__ import annotations

import asyncio
import logging
from itertools import islice
from typing import Final

from odradek.common import slices
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Steps
from odradek.node.metadata.remote_objects import ObjectList
from odradek.node.metadata.tiers import NO_TIER, TierKey
from odradek.node.tiers.ports import TierPorts
from odradek.node.tiers.row_changes import RowChangeError, RowChanges
from odradek.proto.tier_changes import TierChange

log = logging.getLogger(__name__)

_AT_ONCE: Final = 8
_TIMEOUT_S: Final = 300.0


class ObjectDeletion:
    """Deletes the dropped objects of all partitions, also of deleted topics."""

    def __init__(self, ports: TierPorts, rows: RowChanges) -> None:
        self._ports = ports
        self._rows = rows
        self._task: asyncio.Task[None] | None = None
        self._warnings = RateLimitedLog(log)
        self.problem = ""
        """Why the last round has left objects in the store, or empty."""

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def check(self) -> None:
        """Begin to delete what is due, unless that is under way or another broker's task."""
        live = self._ports.image().live_brokers
        is_own_task = bool(live) and live[0].broker_id == self._ports.config.node_id
        if not is_own_task:
            self.problem = ""
        elif self._task is None or self._task.done():
            self._task = asyncio.create_task(self._delete_due())

    async def _delete_due(self) -> None:
        has_failed = False
        for key in await slices.run(self._due_keys()):
            try:
                while (objects := self._due_objects(key)) is not None:
                    await self._delete_some(key, objects)
            except (OSError, RowChangeError) as error:
                text = "objects that are no longer needed stay in the store until the next attempt: %s"
                problem = str(error) or "the store has not answered"
                self._warnings.warn("delete", text, problem)
                if isinstance(error, OSError):
                    has_failed = True
                    self.problem = problem
        if not has_failed:
            self.problem = ""

    def _due_keys(self) -> Steps[list[TierKey]]:
        keys = []
        for key in self._ports.image().tiers:
            if self._due_objects(key) is not None:
                keys.append(key)
            yield
        return keys

    def _due_objects(self, key: TierKey) -> ObjectList | None:
        """Return the objects that a partition has dropped earliest, if their delay is over."""
        dropped = self._ports.image().tiers.get(key, NO_TIER).dropped
        due_ms = self._ports.wall_ms() - self._ports.config.remote_delete_delay_ms
        return dropped[0].objects if dropped and dropped[0].dropped_ms <= due_ms else None

    async def _delete_some(self, key: TierKey, objects: ObjectList) -> None:
        some = list(islice(objects, _AT_ONCE))
        deletions = (self._ports.store.delete(remote.name(*key)) for remote in some)
        async with asyncio.timeout(_TIMEOUT_S):
            outcomes = await asyncio.gather(*deletions, return_exceptions=True)
        for outcome in outcomes:
            if outcome is not None:
                raise outcome
        await self._rows.make(key, TierChange.FORGET, offset=some[-1].end_offset, remote=some[0])
