"""Loads the trailers and blocks of objects, and keeps them in memory for all readers of a broker.

A load goes on even if its reader has left, and its result is *pinned* until it is read or has waited some seconds. So a
reader that asks again always makes progress, however slow the store and however many the other readers. Whatever is not
pinned gives way to new loads, the least recently used first. Read-ahead may pin only half of the cache.
"""

from __future__ import annotations

import asyncio
import logging
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from odradek.common import slices
from odradek.common.slices import Wait
from odradek.node.metadata.remote_objects import RemoteObject
from odradek.node.metadata.tiers import TierKey
from odradek.node.runtime.memory_limit import MemoryClaim
from odradek.node.tiers.object_format import (
    Block,
    BlockPlace,
    CorruptObjectError,
    Trailer,
    read_block,
    read_trailer,
)
from odradek.node.tiers.ports import TierPorts
from odradek.node.tiers.store_reader import StoreReader
from odradek.proto.kafka.errors import ErrorCode

log = logging.getLogger(__name__)

_BYTES_MAX: Final = 256 << 20
_MEMORY_SHARE: Final = 4
"""The cache takes at most a quarter of the memory limit."""
_ENTRY_BYTES: Final = 16 * 1024
"""What each entry counts besides its data, for its Python objects. This also limits the number of entries."""
_PINNED_MS: Final = 10_000
_UNUSED_MS: Final = 30_000
_FAILED_MS: Final = 1_000
"""For so long readers get the error of a failed load, before the next attempt."""
_SWEEP_MS: Final = 500


class ObjectPart(NamedTuple):
    """Names a block of an object, or with no `place` its trailer."""

    key: TierKey
    remote: RemoteObject
    place: BlockPlace | None = None


@dataclass(slots=True, eq=False)
class _CachedPart:
    """A part that is being loaded, or the result of its load."""

    size: int
    loaded: Wait = field(default_factory=Wait)
    result: Trailer | Block | ErrorCode | None = None
    until_ms: int = 0
    """When it stops being pinned, or else when it is dropped."""
    trailer: Trailer | None = None
    """For a block, its object's trailer. A reader needs that to find the block, which may have evicted it."""


class PartCache:
    """The cache of one broker."""

    def __init__(self, ports: TierPorts, reader: StoreReader) -> None:
        self._reader = reader
        self.on_lost: Callable[[ObjectPart, FileNotFoundError | CorruptObjectError], None] = lambda *_: None
        self.bytes_max = min(_BYTES_MAX, ports.memory.limit_bytes // _MEMORY_SHARE)
        self._claim = MemoryClaim(ports.memory)
        self._pinned: dict[ObjectPart, _CachedPart] = {}
        self._pinned_bytes = 0
        self._unpinned: OrderedDict[ObjectPart, _CachedPart] = OrderedDict()
        self._has_room: Wait | None = None
        self._loads: dict[asyncio.Task[None], None] = {}
        self._timer = ports.new_timer(self._sweep)

    def stop(self) -> None:
        self._timer.cancel()
        for load in self._loads:
            load.cancel()

    def trailer(self, key: TierKey, remote: RemoteObject) -> Trailer | ErrorCode | Wait:
        """Return an object's trailer, the error of its load, or what to wait for before asking again."""
        part = ObjectPart(key, remote)
        if not self.has(part):
            for pinned, entry in self._pinned.items():
                if entry.trailer is not None and pinned.remote == remote:
                    return entry.trailer
        found = self._get(part)
        assert not isinstance(found, Block), remote
        return found

    def block(self, key: TierKey, remote: RemoteObject, place: BlockPlace) -> Block | ErrorCode | Wait:
        """Return a block, the error of its load, or what to wait for before asking again."""
        found = self._get(ObjectPart(key, remote, place))
        assert not isinstance(found, tuple), place
        return found

    def has(self, part: ObjectPart) -> bool:
        """Whether a part is in memory, or being loaded."""
        return part in self._pinned or part in self._unpinned

    def read_ahead(self, part: ObjectPart) -> Trailer | Block | ErrorCode | None:
        """Return a part if it is loaded, without counting it as read. Otherwise load it if there is room to spare."""
        entry = self._pinned.get(part) or self._unpinned.get(part)
        if entry is not None:
            return entry.result
        if self._pinned_bytes + _size_of(part) <= self.bytes_max // 2:
            self._begin_load(part)
        return None

    def _get(self, part: ObjectPart) -> Trailer | Block | ErrorCode | Wait:
        entry = self._pinned.get(part) or self._unpinned.get(part)
        if entry is None:
            if self._pinned and self._pinned_bytes + _size_of(part) > self.bytes_max:
                self._has_room = self._has_room or Wait()
                return self._has_room
            entry = self._begin_load(part)
        if entry.result is None:
            return entry.loaded
        if not isinstance(entry.result, ErrorCode):
            self._unpin(part, entry)
        return entry.result

    def _unpin(self, part: ObjectPart, entry: _CachedPart) -> None:
        self._leave_pinned(part)
        entry.until_ms = self._timer.monotonic_ms() + _UNUSED_MS
        self._unpinned[part] = entry
        self._unpinned.move_to_end(part)

    def _leave_pinned(self, part: ObjectPart) -> None:
        entry = self._pinned.pop(part, None)
        if entry is None:
            return
        self._pinned_bytes -= entry.size
        if self._has_room is not None:
            asyncio.get_running_loop().call_soon(self._has_room.end)
            self._has_room = None

    def _begin_load(self, part: ObjectPart) -> _CachedPart:
        entry = _CachedPart(_size_of(part))
        of_trailer = self._unpinned.get(part._replace(place=None))
        if of_trailer is not None and isinstance(of_trailer.result, tuple):
            entry.trailer = of_trailer.result
        self._pinned[part] = entry
        self._pinned_bytes += entry.size
        self._claim.hold(self._claim.size + entry.size)
        while self._claim.size > self.bytes_max and self._unpinned:
            self._evict_oldest()
        load = asyncio.create_task(self._load(part, entry))
        self._loads[load] = None
        load.add_done_callback(self._loads.pop)
        return entry

    def _evict_oldest(self) -> None:
        _, entry = self._unpinned.popitem(last=False)
        self._claim.hold(self._claim.size - entry.size)

    async def _load(self, part: ObjectPart, entry: _CachedPart) -> None:
        try:
            entry.result = await self.read_uncached(part)
        except (FileNotFoundError, CorruptObjectError) as error:
            entry.result = ErrorCode.CORRUPT_MESSAGE
            self.on_lost(part, error)
        except OSError:
            entry.result = ErrorCode.KAFKA_STORAGE_ERROR
        except Exception:
            entry.result = ErrorCode.KAFKA_STORAGE_ERROR
            log.exception("bug: a read of %s failed", part.remote.name(*part.key))
        now_ms = self._timer.monotonic_ms()
        entry.until_ms = now_ms + (_FAILED_MS if isinstance(entry.result, ErrorCode) else _PINNED_MS)
        self._timer.schedule(now_ms + _SWEEP_MS)
        entry.loaded.end()

    async def read_uncached(self, part: ObjectPart) -> Trailer | Block:
        """Read and verify a part. Raises OSError or CorruptObjectError."""
        remote = part.remote
        if part.place is None:
            position = remote.size - remote.trailer_size
            data = await self._reader.read(part.key, remote, position, remote.trailer_size)
            return read_trailer(data, remote.trailer_crc)
        data = await self._reader.read(part.key, remote, part.place.position, part.place.size)
        return await slices.run(read_block(data, part.place))

    def _sweep(self, now_ms: int) -> int | None:
        """Unpin what no reader has come for, forget failures, and free what has not been used for a while."""
        for part, entry in list(self._pinned.items()):
            if entry.result is None or entry.until_ms > now_ms:
                continue
            if isinstance(entry.result, ErrorCode):
                self._leave_pinned(part)
                self._claim.hold(self._claim.size - entry.size)
            else:
                self._unpin(part, entry)
        while self._unpinned and next(iter(self._unpinned.values())).until_ms <= now_ms:
            self._evict_oldest()
        return now_ms + _SWEEP_MS if self._claim.size else None


def _size_of(part: ObjectPart) -> int:
    return _ENTRY_BYTES + (part.remote.trailer_size if part.place is None else part.place.size)
