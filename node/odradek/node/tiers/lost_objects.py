"""Keeps track of the stored objects that are missing or corrupt, so that an operator learns of them.

Any broker may find one in a read. The live broker with the lowest id also lists the store, at its first check of
retention and then daily. A listing may leave files out, so it only chooses the objects to read. Nothing here changes
the store or the metadata, and a broker forgets its findings when it stops.
"""

from __future__ import annotations

import asyncio
import logging
from collections import OrderedDict
from typing import Final

from odradek.common import slices
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import Steps
from odradek.node.metadata.remote_objects import ObjectList
from odradek.node.metadata.tiers import NO_TIER, TierKey
from odradek.node.tiers.cache import ObjectPart, PartCache
from odradek.node.tiers.object_format import CorruptObjectError
from odradek.node.tiers.ports import TierPorts
from odradek.proto.kafka.messages.tiers import UnreadableOffsets

log = logging.getLogger(__name__)

_LISTING_INTERVAL_MS: Final = 24 * 3600 * 1000
_TIMEOUT_S: Final = 300.0
_FAILED_READS_MAX: Final = 32
"""At each check, lost objects are read again in turn, until so many have failed. They may have been put back."""


class LostObjects:
    """The lost objects that one broker knows of."""

    def __init__(self, ports: TierPorts, cache: PartCache) -> None:
        self._ports = ports
        self._cache = cache
        self._lost: OrderedDict[ObjectPart, str] = OrderedDict()
        """Why each cannot be read. The one that has failed last is at the end."""
        self._listing_due_ms = 0
        self._task: asyncio.Task[None] | None = None
        self._warnings = RateLimitedLog(log)
        cache.on_lost = self._add

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def report(self) -> Steps[list[UnreadableOffsets]]:
        """Return the offsets that consumers cannot read. Adjacent objects with the same reason share an entry."""
        found: list[UnreadableOffsets] = []
        last_kind = None
        lost = dict(self._lost)
        for part in sorted(lost, key=lambda one: (one.key, one.remote.base_offset)):
            yield
            if not self._is_needed(part):
                continue
            kind = part.key, lost[part]
            if kind == last_kind and part.remote.base_offset <= found[-1].end_offset:
                found[-1].end_offset = part.remote.end_offset
                continue
            last_kind = kind
            found.append(
                UnreadableOffsets(
                    topic_id=part.key[0],
                    partition=part.key[1],
                    start_offset=part.remote.base_offset,
                    end_offset=part.remote.end_offset,
                    object_name=part.remote.name(*part.key),
                    reason=lost[part],
                )
            )
        return found

    def check(self, now_ms: int) -> None:
        """Read lost objects again, and list the store if that is due. `now_ms` is of the monotonic clock."""
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._check(now_ms))

    def _stored(self, key: TierKey) -> ObjectList:
        return self._ports.image().tiers.get(key, NO_TIER).stored

    def _is_needed(self, part: ObjectPart) -> bool:
        """Whether an object is still stored. One that was dropped meanwhile is rightly missing."""
        return next(self._stored(part.key).following(part.remote.base_offset), None) == part.remote

    def _add(self, part: ObjectPart, error: FileNotFoundError | CorruptObjectError) -> None:
        topic = self._ports.image().topics_by_id.get(part.key[0])
        if topic is None or not self._is_needed(part):
            return
        reason = "it is missing" if isinstance(error, FileNotFoundError) else str(error)
        if part not in self._lost:
            remote = part.remote
            text = "%s-%d: the object %s with the offsets %d to %d cannot be read: %s"
            offsets = remote.base_offset, remote.end_offset - 1
            self._warnings.warn(
                "lost", text, topic.name, part.key[1], remote.name(*part.key), *offsets, reason
            )
        self._lost[part] = reason
        self._lost.move_to_end(part)

    async def _check(self, now_ms: int) -> None:
        image = self._ports.image()
        brokers = image.live_brokers
        has_lowest_id = bool(brokers) and brokers[0].broker_id == self._ports.config.node_id
        try:
            await self._read_again()
            if has_lowest_id and now_ms >= self._listing_due_ms:
                for key in image.tiers:
                    await self._compare_with_listing(key)
                self._listing_due_ms = now_ms + _LISTING_INTERVAL_MS
        except OSError as error:
            text = "the search for missing objects failed, and is repeated: %s"
            self._warnings.warn("listing", text, str(error) or "the store has not answered")

    async def _read_again(self) -> None:
        failures = 0
        for part in list(self._lost):
            if not self._is_needed(part) or await self._is_readable(part):
                del self._lost[part]
                await asyncio.sleep(0)
                continue
            failures += 1
            if failures == _FAILED_READS_MAX:
                return

    async def _compare_with_listing(self, key: TierKey) -> None:
        stored = self._stored(key)
        if not stored:
            return
        folder = stored.first.name(*key).rpartition("/")[0]
        async with asyncio.timeout(_TIMEOUT_S):
            sizes = await self._ports.store.sizes(folder)
        for part in await slices.run(_unlisted(key, stored, sizes)):
            if part not in self._lost:
                await self._is_readable(part)

    async def _is_readable(self, part: ObjectPart) -> bool:
        """Read a part, and note it if it is lost. Raises OSError if the store does not tell."""
        try:
            await self._cache.read_uncached(part)
        except (FileNotFoundError, CorruptObjectError) as error:
            self._add(part, error)
            return False
        return True


def _unlisted(key: TierKey, stored: ObjectList, sizes: dict[str, int]) -> Steps[list[ObjectPart]]:
    """Return the trailers of the objects that a listing lacks, or shows with another size."""
    parts = []
    for remote in stored:
        if sizes.get(remote.name(*key)) != remote.size:
            parts.append(ObjectPart(key, remote))
        yield
    return parts
